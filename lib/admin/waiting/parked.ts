import { AdminError } from '../../core/errors/admin.js';
import { listed } from '../../core/errors/describe.js';
import type { EntityName, ParkedEntity } from '../../core/store/store-admin.js';
import type { ActionResult } from '../api/common.js';
import type * as Api from '../api/waiting.js';
import * as is from '../shared/arguments.js';
import type { AdminContext } from '../shared/context.js';
import type { EventMask } from '../shared/event-mask.js';
import { Failures } from '../shared/failures.js';
import { toIsoTime } from '../shared/format.js';
import { resolveKey } from '../shared/key-alias.js';
import type { ReadableEntity, Store } from '../shared/store.js';
import { waitingRules } from './outbox.js';

export class Parked implements Api.StanAdminParked {
  constructor(private readonly context: Pick<AdminContext, 'stores' | 'directory' | 'masks'>) {}

  async list(query: Api.WaitingQuery = {}): Promise<Api.WaitingPage<Api.ParkedItem>> {
    is.assertArguments('parked.list', query, waitingRules);
    const { service: name, subject } = query;
    const consumers = name === undefined ? [undefined] : await this.listGroups(name);
    const failures = new Failures();
    const lists = await failures.readStores(this.context.stores, async (store) => {
      const found: ReadableEntity[] = [];
      for (const consumer of consumers)
        found.push(...(await store.listParked({ consumer, subject }, is.countNeeded(query))));
      return found;
    });
    if (lists.length === 0) failures.throwIfAny();
    const entities = lists.flat().sort((one, other) => one.sinceMs - other.sinceMs);
    const page = is.slicePage(entities, query);
    const items = await this.context.masks.map(page.items, toItem);
    return { ...page, items, sources: lists.length, unavailable: failures.list };
  }

  async retry(request: Api.ParkedRequest): Promise<ActionResult> {
    is.assertRequest('parked.retry', request, entityRules, itemKeys);
    const { store, entity } = await this.find(request);
    return { done: await store.write((admin) => admin.retryParked(entity)), remaining: 0, warnings: [] };
  }

  async skip(request: Parameters<Api.StanAdminParked['skip']>[0]): Promise<ActionResult> {
    const rules = { ...entityRules, upTo: is.required(is.wholeNumber(0)), ifParked: is.oneOf('delete', 'reject') };
    is.assertRequest('parked.skip', request, rules, itemKeys);
    const { stream, key, upTo, ifParked = 'reject' } = request;
    const { store, entity, expected, version } = await this.find(request);
    const name = `version ${version} of ${stream} ${key}`;
    if (version <= upTo && ifParked === 'reject')
      throw new AdminError(
        'STAN_REJECTED',
        `${name} has arrived and is parked, so skipping up to ${upTo} would delete it: list the parked events again to see the ` +
          "versions that are still missing, or pass ifParked: 'delete'; nothing was changed",
      );
    await store.write((admin) => admin.skipVersions(entity, upTo));
    const others = version < upTo ? `, and any other up to version ${upTo}` : '';
    const warnings = version <= upTo ? [`deleted the parked event with ${name}${others}`] : [];
    return { done: Math.max(0, upTo - expected + 1), remaining: 0, warnings };
  }

  /** Skipping an unknown entity would create it, in a store that may belong to another service. */
  private async find({ service, stream, key }: Api.ParkedRequest): Promise<FoundEntity> {
    const failures = new Failures();
    const search = async (consumer: string): Promise<FoundEntity[]> => {
      const found = await failures.readStores(this.context.stores, async (store) => {
        const parked = await findEntity(store, { consumer, stream, key });
        if (parked === undefined) return undefined;
        const { expected, version } = parked;
        return { store, entity: { consumer, stream, key: parked.key }, expected, version };
      });
      return found.slice(0, 1);
    };
    const [exact] = await search(service);
    if (exact !== undefined) return exact;
    failures.throwIfAny();
    const groups = (await this.listGroups(service)).filter((group) => group !== service);
    const [found, ...others] = (await Promise.all(groups.map(search))).flat();
    failures.throwIfAny();
    if (found === undefined)
      throw new AdminError('STAN_NOT_FOUND', `"${service}" has no parked events of ${stream} ${key}`);
    if (others.length === 0) return found;
    const names = listed([found, ...others].map(({ entity }) => `"${entity.consumer}"`));
    throw new AdminError('STAN_REJECTED', `${stream} ${key} is parked in ${names}: name one; nothing was changed`);
  }

  /** A store records events under the name of their group. */
  private async listGroups(name: string): Promise<string[]> {
    return (await this.context.directory.read({ name })).listGroups(name);
  }
}

async function findEntity(store: Store, { key: given, ...scope }: EntityName): Promise<ParkedEntity | undefined> {
  const scan = async (): Promise<string[]> => (await store.listParked(scope, maxScannedEntities)).map(({ key }) => key);
  const [found] = await store.listParked({ ...scope, key: await resolveKey(given, 'key', scan) }, 1);
  return found;
}

const maxScannedEntities = 100_000;

interface FoundEntity extends Pick<ParkedEntity, 'expected' | 'version'> {
  readonly store: Store;
  readonly entity: EntityName;
}

const entityRules = { service: is.required(is.text), stream: is.required(is.text), key: is.required(is.text) };
const itemKeys = ['state', 'expected', 'version', 'subject', 'attempts', 'error', 'parked', 'since'];

function toItem(entity: ParkedEntity, mask: EventMask): Api.ParkedItem {
  const { consumer: service, stream, subject, expected, version, attempts, parked } = entity;
  const state = version > expected ? 'missing' : attempts > 0 ? 'failing' : 'due';
  const [key, error, since] = [mask.key(entity.key), mask.error(entity.lastError), toIsoTime(entity.sinceMs)];
  return { service, stream, key, state, expected, version, subject, attempts, error, parked, since };
}

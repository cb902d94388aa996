import { AdminError } from '../../core/errors/admin.js';
import type { EntityName, ParkedEntity } from '../../core/store/store-admin.js';
import type { ActionResult } from '../api/common.js';
import type * as Api from '../api/waiting.js';
import * as is from '../shared/arguments.js';
import { Failures } from '../shared/failures.js';
import { toIsoTime } from '../shared/format.js';
import type { Store } from '../shared/store.js';
import { waitingRules } from './outbox.js';

export class Parked implements Api.StanAdminParked {
  constructor(private readonly stores: readonly Store[]) {}

  async list(query: Api.WaitingQuery = {}): Promise<Api.WaitingPage<Api.ParkedItem>> {
    is.assertArguments('parked.list', query, waitingRules);
    const filter = { consumer: query.service, subject: query.subject };
    const failures = new Failures();
    const lists = await failures.readStores(this.stores, (store) =>
      store.read((admin) => admin.listParked(filter, is.countNeeded(query))),
    );
    if (lists.length === 0) failures.throwIfAny();
    const entities = lists.flat().sort((one, other) => one.sinceMs - other.sinceMs);
    return { ...is.slicePage(entities.map(toItem), query), sources: lists.length, unavailable: failures.list };
  }

  async retry(request: Api.ParkedRequest): Promise<ActionResult> {
    is.assertRequest('parked.retry', request, entityRules, itemKeys);
    const { store, entity } = await this.find(request);
    return { done: await store.write((admin) => admin.retryParked(entity)), remaining: 0, warnings: [] };
  }

  async skip(request: Parameters<Api.StanAdminParked['skip']>[0]): Promise<ActionResult> {
    const rules = { ...entityRules, upTo: is.required(is.wholeNumber(0)), ifParked: is.oneOf('delete', 'reject') };
    is.assertRequest('parked.skip', request, rules, itemKeys);
    const { stream, key, upTo, ifParked = 'delete' } = request;
    const { store, entity, expected, version } = await this.find(request);
    const name = `version ${version} of ${stream} ${key}`;
    if (version <= upTo && ifParked === 'reject')
      throw new AdminError(
        'STAN_REJECTED',
        `${name} has arrived and is parked, so skipping up to ${upTo} would delete it: see parked.list() for the ` +
          'versions that are still missing; nothing was changed',
      );
    await store.write((admin) => admin.skipVersions(entity, upTo));
    const others = version < upTo ? `, and any other up to version ${upTo}` : '';
    const warnings = version <= upTo ? [`deleted the parked event with ${name}${others}`] : [];
    return { done: Math.max(0, upTo - expected + 1), remaining: 0, warnings };
  }

  /** Skipping an unknown entity would create it, in a store that may belong to another service. */
  private async find({ service, stream, key }: Api.ParkedRequest): Promise<FoundEntity> {
    const entity = { consumer: service, stream, key };
    const failures = new Failures();
    const [found] = await failures.readStores(this.stores, async (store) => {
      const [parked] = await store.read((admin) => admin.listParked(entity, 1));
      return parked === undefined ? undefined : { store, entity, expected: parked.expected, version: parked.version };
    });
    if (found !== undefined) return found;
    failures.throwIfAny();
    throw new AdminError('STAN_NOT_FOUND', `"${service}" has no parked events of ${stream} ${key}`);
  }
}

interface FoundEntity extends Pick<ParkedEntity, 'expected' | 'version'> {
  readonly store: Store;
  readonly entity: EntityName;
}

const entityRules = { service: is.required(is.text), stream: is.required(is.text), key: is.required(is.text) };
const itemKeys = ['state', 'expected', 'version', 'subject', 'attempts', 'error', 'parked', 'since'];

function toItem({ consumer, lastError, sinceMs, ...entity }: ParkedEntity): Api.ParkedItem {
  const state = entity.version > entity.expected ? 'missing' : entity.attempts > 0 ? 'failing' : 'due';
  return { service: consumer, ...entity, state, error: lastError, since: toIsoTime(sinceMs) };
}

import { AdminError } from '../../core/errors/admin.js';
import { covers } from '../../core/options/subject-patterns.js';
import { formatGroup } from '../../core/util/format.js';
import type * as Api from '../api/activity.js';
import type { ActionResult, Page } from '../api/common.js';
import { addDeadLetters } from '../dead-letters/add-dead-letters.js';
import * as is from '../shared/arguments.js';
import type { AdminContext } from '../shared/context.js';
import { toIsoTime } from '../shared/format.js';

export class Running implements Api.StanAdminRunning {
  constructor(private readonly context: AdminContext) {}

  async list(query: Api.RunningQuery = {}): Promise<Page<Api.RunningEvent>> {
    is.assertArguments('running.list', query, { ...is.paging, service: is.text, subject: is.pattern });
    const page = is.slicePage(await this.find(query), query);
    // A run has no error, so only a key is worth reading its event.
    const keyed = page.items.filter(({ key }) => key !== undefined);
    const keys = new Map(await this.context.masks.map(keyed, (run, mask) => [run, mask.key(run.key)] as const));
    return { ...page, items: page.items.map((run) => ({ ...run, key: keys.get(run) })) };
  }

  async cancel(request: Api.CancelRequest): Promise<ActionResult> {
    const event = { service: is.required(is.text), subject: is.required(is.subject) };
    is.assertRequest(
      'running.cancel',
      request,
      { ...event, sequence: is.required(is.sequence), by: is.text },
      itemKeys,
    );
    const { service, subject, sequence, by } = request;
    const found = (await this.find(request)).filter((run) => run.sequence === sequence);
    const exact = found.filter((run) => run.service === service);
    const runs = exact.length > 0 ? exact : found;
    if (runs.length === 0)
      throw new AdminError(
        'STAN_NOT_FOUND',
        `no instance of "${service}" is running ${subject} #${sequence}: the run may have ended; nothing was changed`,
      );
    if (!runs.some(({ canCancel }) => canCancel))
      throw new AdminError(
        'STAN_REJECTED',
        `${subject} #${sequence} cannot be dead-lettered: it is already acked, or "${service}" lacks the ` +
          'option deadLetter or control; nothing was changed',
      );
    // A group of the service that has not started the event must keep it.
    const [name = service, other] = new Set(runs.map(formatGroup));
    const selected = other === undefined ? name : service;
    return addDeadLetters(this.context, { service: selected, subject, sequences: [sequence], by });
  }

  private async find({ service: only, subject = '>' }: Api.RunningQuery): Promise<Api.RunningEvent[]> {
    await this.context.session.connect();
    // Instances reply at once, although the query lasts a second.
    const askedAtMs = Date.now();
    const [replies, directory] = await Promise.all([
      this.context.instances.queryActivity(),
      this.context.directory.read({ name: only }),
    ]);
    return replies
      .flatMap(({ clientId, handlers }) =>
        handlers.flatMap(({ service, runs = [] }) => runs.map((run) => ({ ...run, service, clientId }))),
      )
      .filter((run) => directory.matches(only, run.service, run.subject) && covers(subject, run.subject))
      .sort((one, other) => other.forMs - one.forMs)
      .map((run) => ({
        service: run.service,
        ...directory.getOwner(run.service, run.subject),
        subject: run.subject,
        sequence: run.sequence,
        key: run.key,
        handler: run.handler,
        clientId: run.clientId,
        startedAt: toIsoTime(askedAtMs - run.forMs),
        canCancel: run.canCancel,
        cancelledBy: run.cancelledBy,
      }));
  }
}

const itemKeys = ['owner', 'key', 'handler', 'clientId', 'startedAt', 'canCancel', 'cancelledBy'];

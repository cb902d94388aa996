import { vi } from 'vitest';
import type { ForgetRequest } from '../../lib/admin/api/forget.js';
import { forget } from '../../lib/admin/forget/forget.js';
import type { AdminContext } from '../../lib/admin/shared/context.js';
import type { ChannelInfo, ConsumerDetails, SubscriptionDetails } from '../../lib/core/reports/channel-info.js';
import type { ServiceSelector } from '../../lib/core/store/service-records.js';

/** An offline durable of the group `orders`. Its consumer is named after its subject. */
export function durable(subject: string, fields: object = {}, consumer: object = {}): SubscriptionDetails {
  return {
    subject,
    queueGroup: 'orders',
    durableName: 'orders',
    isDurable: true,
    isOffline: true,
    readers: [],
    consumer: { stream: 'shop', name: subject, subjects: [subject], isForeign: false, ...consumer },
    ...fields,
  } as unknown as SubscriptionDetails;
}

/** Another program's consumer that is named like the service. */
export const foreign = (subject: string, subjects: string[]): SubscriptionDetails =>
  durable(subject, {}, { name: 'orders', subjects, isForeign: true });

export interface ForgetState {
  /** A subject with `@` is a view. On subjects that begin with `billing`, the group belongs to another service. */
  readonly subscriptions: readonly SubscriptionDetails[];
  /** The last message of a channel; `undefined` if the channel counts a message, but sends none. */
  readonly messages?: Readonly<Record<string, Buffer | undefined>>;
  readonly target?: object;
  /** The handlers of the running instances. */
  readonly handlers?: readonly object[];
  /** What the event store counts for any selector. Without it, there is no store. */
  readonly inboxCount?: number;
  readonly unavailable?: string;
}

/** Runs `forget orders` on a fixed state of JetStream and an event store, and records what it reads and changes. */
export function createForgetFixture(state: ForgetState) {
  const { subscriptions, handlers = [], inboxCount, unavailable } = state;
  const messages = { ...state.messages };
  const read: string[] = [];
  const removed: string[] = [];
  const deleted: ServiceSelector[] = [];
  const subjects = new Set([...subscriptions.map(({ subject }) => subject), ...Object.keys(messages)]);
  const channels = [...subjects].map((subject): ChannelInfo => ({
    subject,
    isView: subject.includes('@'),
    events: subject in messages ? 1 : 0,
    bytes: 0,
    firstSequence: 1,
    lastSequence: 1,
    subscriptions: subscriptions.filter((subscription) => subscription.subject === subject),
  }));
  const source = {
    channel: async (name: string) => channels.find(({ subject }) => subject === name),
    async *channels(onUnavailable: (what: string) => void) {
      if (unavailable !== undefined) onUnavailable(unavailable);
      yield* channels;
    },
    removeConsumer: async ({ name }: ConsumerDetails) => removed.push(name),
  };
  const driver = {
    on: () => () => undefined,
    async subscribe({ subject }: { subject: string }, onEvent: (event: object) => void) {
      read.push(subject);
      const data = messages[subject];
      if (data !== undefined) onEvent({ subject, sequence: 1, timestampNs: 1, data, headerText: '' });
      return { hasEvents: data !== undefined, close: () => undefined };
    },
  };
  const publish = vi.fn(async (subject: string, data: Buffer) => (messages[subject] = data));
  const storeAdmin = {
    outbox: { exists: () => true },
    listParked: () => [],
    getServiceRecords: (selector: ServiceSelector) => ({
      count: () => ({ versions: 0, inbox: inboxCount, parked: 0, runs: 0 }),
      delete: () => deleted.push(selector),
    }),
  };
  const query = async (work: (admin: object) => unknown) => work(storeAdmin);
  const target = {
    service: 'orders',
    groups: ['orders'],
    control: 'orders:control',
    includes: (group: string, subject: string): boolean =>
      target.groups.includes(group) && !subject.startsWith('billing'),
    history: [],
    others: [],
    ...state.target,
  };
  const context = {
    session: { channels: async () => source, connect: async () => ({ driver, publish }), log: () => undefined },
    directory: { read: async () => ({ list: () => [], resolve: () => target }) },
    instances: { query: async () => ({ instances: [{ handlers }] }) },
    stores: inboxCount === undefined ? [] : [{ read: query, write: query }],
  } as unknown as AdminContext;
  const run = (request: Partial<ForgetRequest> = {}) => forget(context, { service: 'orders', ...request });
  return { context, run, read, removed, deleted, publish };
}

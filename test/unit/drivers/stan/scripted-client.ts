import { EventEmitter, getEventListeners } from 'node:events';

import { resolveConnectionOptions } from '../../../../lib/core/options/resolve-server.js';
import type { ResolvedConnectionOptions, StanConnectionOptions } from '../../../../lib/core/options/connection.js';
import type { DriverSubscriptionRequest, PublishAttemptError } from '../../../../lib/core/driver/driver.js';
import { stanOptionNames } from '../../../../lib/drivers/stan/stan-option-names.js';
import { StanSession } from '../../../../lib/drivers/stan/stan-session.js';
import { FakeClock } from '../../../support/fake-clock.js';

/** Default subscription settings. */
export const plainRequest: DriverSubscriptionRequest = {
  subject: 'orders',
  queueGroup: undefined,
  durableName: undefined,
  startAt: 'first',
  ackWaitMs: 30_000,
  maxInFlight: 100,
  manualAck: true,
  resumeAt: () => 'first',
};

/** A fake of the vendor's NATS client, whose input the test scripts. */
export class ScriptedNats extends EventEmitter {
  info: { server_id?: string; max_payload?: number } | null = { server_id: 'server-1', max_payload: 1_048_576 };
  closed = false;
  inbound: Buffer | null = null;
  pstate = 0;
  url = {};
  infoReceived = true;
  stream: object | null = { writableLength: 0, write: (bytes: Buffer) => this.written.push(bytes.toString('latin1')) };
  readonly options = {};
  readonly currentServer = { url: new URL('nats://127.0.0.1:4222') };
  readonly unsubscribed: number[] = [];
  readonly written: string[] = [];
  /** Ping requests that are waiting for a reply. */
  readonly requests: { readonly timeoutMs: number; readonly reply: (reply: unknown) => void }[] = [];
  closeCount = 0;

  requestOne(...[, , , timeoutMs, reply]: [string, Buffer, object, number, (reply: unknown) => void]): void {
    this.requests.push({ timeoutMs, reply });
  }

  /** Replies to the oldest request. */
  reply(reply: unknown): void {
    this.requests.shift()?.reply(reply);
  }

  /** Delivers a message to the subscription with this sid. */
  receive(sid: number, payload: Buffer): void {
    this.inbound = Buffer.concat([Buffer.from(`MSG _INBOX.x ${String(sid)} ${String(payload.length)}\r\n`), payload]);
    this.inbound = Buffer.concat([this.inbound, Buffer.from('\r\n')]);
    this.processInbound();
  }

  processInbound(): void {
    this.inbound = null;
  }

  unsubscribe(sid: number): void {
    this.unsubscribed.push(sid);
  }

  sendCommand(): void {}
  flushPending(): void {}
  createConnection(): void {}
  checkNkeyMismatch(): void {}
  closeStream(): void {}
  setupHandlers(): void {}
  selectServer(): object {
    return this.currentServer;
  }

  close(): void {
    this.closed = true;
    this.closeCount += 1;
  }
}

/** A fake of the vendor's subscription, pending until the test scripts the server's reply. */
export class ScriptedSubscription extends EventEmitter {
  ackInbox: string | undefined = '_STAN.acks';
  closeCount = 0;

  constructor(
    readonly inboxSub: number,
    readonly subject: string,
    readonly queueGroup: string | undefined,
    readonly options: Record<string, unknown>,
    /** Gets a message that the client has parsed. */
    readonly onParsed: (text: string) => void,
  ) {
    super();
  }

  get inbox(): string {
    return `_INBOX.${String(this.inboxSub)}`;
  }

  close(): void {
    this.closeCount += 1;
  }
}

/** Records the arguments of its setters, by name. */
function vendorOptions(): Record<string, unknown> {
  const given: Record<string, unknown> = {};
  return new Proxy(given, {
    get: (_, name: string | symbol) =>
      typeof name === 'string' && name.startsWith('set')
        ? function (this: unknown, value: unknown = true) {
            given[name.slice(3)] = value;
            return this;
          }
        : given[String(name)],
  });
}

/** The vendor's client; it has connected once the test emits `connect`. */
export class ScriptedClient extends EventEmitter {
  nc: ScriptedNats | undefined = new ScriptedNats();
  pubPrefix: string | undefined = '_STAN.pub.x';
  ackSubject = '_STAN.acks.y';
  connId = Buffer.alloc(22, 'c');
  pingRequests: string | undefined = '_STAN.pings';
  pingBytes: Buffer | undefined = Buffer.from('id');
  pingTimer: object = {};
  readonly options = {};
  ackSubscription: number | undefined = 1;
  readonly subscriptions: ScriptedSubscription[] = [];
  readonly subMap: Record<string, ScriptedSubscription> = {};
  readonly ends: string[] = [];
  closeCount = 0;

  removeAck(): undefined {
    return undefined;
  }

  processMsg(): (text: string) => void {
    return () => undefined;
  }

  subscriptionOptions(): Record<string, unknown> {
    return vendorOptions();
  }

  subscribe(subject: string, groupOrOptions: unknown, options?: Record<string, unknown>): ScriptedSubscription {
    const group = typeof groupOrOptions === 'string' ? groupOrOptions : undefined;
    const given = options ?? (groupOrOptions as Record<string, unknown>);
    const made = new ScriptedSubscription(10 + this.subscriptions.length, subject, group, given, this.processMsg());
    this.subscriptions.push(made);
    this.subMap[made.inbox] = made;
    return made;
  }

  cleanupOnClose(): void {}

  closeWithError(event: string): void {
    this.ends.push(event);
  }

  close(): void {
    this.closeCount += 1;
  }
}

interface Report {
  readonly what: string;
  readonly error?: Error;
}

/** A session over a scripted client, with a fake clock. */
export class SessionHarness {
  readonly client = new ScriptedClient();
  readonly clock: FakeClock;
  readonly reported: Report[] = [];
  readonly session: StanSession;
  readonly ended: Promise<Error>;
  readonly options: ResolvedConnectionOptions;
  private readonly aborting = new AbortController();

  constructor({
    options = {},
    possibleRestartCount = 0,
    clock = new FakeClock(),
    vendorConnect,
  }: {
    readonly options?: Partial<StanConnectionOptions>;
    readonly possibleRestartCount?: number;
    readonly clock?: FakeClock;
    readonly vendorConnect?: () => unknown;
  } = {}) {
    this.clock = clock;
    this.options = resolveConnectionOptions(
      {
        clusterId: 'test-cluster',
        clientId: 'orders',
        servers: ['nats://127.0.0.1:4222', 'nats://127.0.0.1:4223'],
        connectTimeoutMs: 300,
        pingIntervalMs: 5_000,
        maxPingsOut: 2,
        ...options,
      },
      stanOptionNames,
    );
    const record = (what: string) => (error?: unknown) => {
      this.reported.push(error instanceof Error ? { what, error } : { what });
    };
    this.session = new StanSession(
      this.options,
      {
        onTransportLost: record('transportLost'),
        onTransportRestored: record('transportRestored'),
        onSilent: record('silent'),
        onResponsive: (silentMs) => record(`responsive after ${String(silentMs)}`)(),
        onLost: (error, forgotten) => record(forgotten ? 'forgotten' : 'lost')(error),
        onWarning: record('warning'),
        onRefused: record('refused'),
        onForbidden: (subject, action) => record(`must not ${action} to ${subject}`)(),
      },
      { possibleRestartCount, clock, vendorConnect: vendorConnect ?? (() => this.client) },
    );
    this.ended = new Promise((resolve) => this.session.onEnd(resolve));
  }

  /** A session that has been opened. */
  static async opened(setup: ConstructorParameters<typeof SessionHarness>[0] = {}): Promise<SessionHarness> {
    const harness = new SessionHarness(setup);
    const opening = harness.open();
    harness.client.emit('connect');
    await opening;
    return harness;
  }

  get nats(): ScriptedNats {
    const { nc } = this.client;
    if (nc === undefined) throw new Error('the client has no connection');
    return nc;
  }

  get reportedTypes(): string[] {
    return this.reported.map(({ what }) => what);
  }

  open(attempt = 1): Promise<void> {
    return this.session.open(attempt, this.aborting.signal);
  }

  abort(): void {
    this.aborting.abort();
  }

  /** The abort listeners that are still registered. */
  abortListenerCount(): number {
    return getEventListeners(this.aborting.signal, 'abort').length;
  }

  publish(): { outcome: 'open' | 'stored' | PublishAttemptError['outcome']; cause: Error | undefined } {
    const attempt: ReturnType<SessionHarness['publish']> = { outcome: 'open', cause: undefined };
    this.session.publish(
      'orders',
      Buffer.from('{}'),
      (error) => Object.assign(attempt, { outcome: error?.outcome ?? 'stored', cause: error?.cause }),
      '',
    );
    return attempt;
  }
}

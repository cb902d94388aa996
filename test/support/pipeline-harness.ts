import type { DeadLetter } from '../../lib/core/dead-letters/dead-letter.js';
import type { DeliveryEvent } from '../../lib/core/delivery/delivery-event.js';
import type { DeliveryPipelineSetup } from '../../lib/core/delivery/pipeline-setup.js';
import { DeliveryPipeline } from '../../lib/core/delivery/delivery-pipeline.js';
import type { Run } from '../../lib/core/delivery/run.js';
import type { Limit } from '../../lib/core/limits/limit.js';
import { resolveSubscriptionOptions } from '../../lib/core/options/resolve-subscription.js';
import type { StanSubscriptionOptions } from '../../lib/core/options/subscription.js';
import { reserveTimeout } from '../../lib/core/options/timeout.js';
import { decodeJson } from '../../lib/core/payload/decoder.js';
import { FakeClock, settled } from './fake-clock.js';
import { FakeMessage } from './fake-driver.js';

/** Thrown by a test's handler; the harness classifies by it. */
export class FinalFailure extends Error {}
export class LaterFailure extends Error {
  constructor(
    readonly delayMs: number,
    readonly throttle = false,
  ) {
    super(`later, in ${String(delayMs)} ms`);
  }
}

/** One run of the test's handler, which ends when the test says so. */
export interface HandlerRun {
  readonly data: unknown;
  readonly delivery: Run;
  readonly sequence: number;
  /** Pass `'skipped'` to report that the handler did not need to run. */
  succeed(outcome?: 'skipped' | 'left'): Promise<void>;
  fail(error: unknown): Promise<void>;
}

export interface ArrivalOptions {
  readonly data?: string;
  readonly redeliveryCount?: number;
  readonly timestampNs?: number;
  /** False once the session that delivered it is dead. */
  readonly isReachable?: () => boolean;
}

/** A delivery pipeline with a manual clock, and a handler whose runs the test completes. */
export class PipelineHarness {
  readonly clock = new FakeClock();
  readonly runs: HandlerRun[] = [];
  readonly events: DeliveryEvent[] = [];
  readonly deadLetters: DeadLetter[] = [];
  readonly pipeline: DeliveryPipeline;
  /** If set, publishing a dead letter fails with this error. */
  deadLetterFailure: Error | undefined;
  /** Called before a dead letter is stored. */
  onDeadLetter: (deadLetter: DeadLetter) => void = () => undefined;
  /** The trace that each message belongs to. */
  traceId: string | undefined;
  /** Whether success events have listeners. */
  hasListeners = false;
  /** Reads the bytes of an event. */
  decode: (bytes: Buffer) => unknown = decodeJson;
  /** A handler that replaces the one that the test completes, and has ended when it returns. */
  handleAtOnce: ((data: unknown, delivery: Run) => void) | undefined;
  /** The limit of `perKey.perSecond`, for every key. */
  keyRate: Limit | undefined;
  /** Called with each delivery event. */
  onEvent: (event: DeliveryEvent) => void = () => undefined;

  /** Its broker cannot extend an ack wait, unless `setup` says so; see `JetStreamHarness`. */
  constructor(
    options: StanSubscriptionOptions = {},
    createLimit?: (clock: FakeClock) => Limit,
    setup: Partial<DeliveryPipelineSetup> = {},
  ) {
    const resolved = resolveSubscriptionOptions(options, undefined);
    this.pipeline = new DeliveryPipeline({
      options: setup.canExtendAckWait === true ? resolved : reserveTimeout(resolved),
      handlerName: 'Tickets.created',
      service: 'orders',
      clientId: 'orders-0',
      decode: (message) => this.decode(message.data),
      handle: (data, delivery) => this.handle(data, delivery),
      classifier: {
        isFinal: (error) => error instanceof FinalFailure,
        retryLaterMs: (error) => (error instanceof LaterFailure ? error.delayMs : undefined),
        throttles: (error) => error instanceof LaterFailure && error.throttle,
      },
      storeDeadLetter: async (_subject, deadLetter) => {
        if (this.deadLetterFailure !== undefined) throw this.deadLetterFailure;
        this.onDeadLetter(deadLetter);
        this.deadLetters.push(deadLetter);
      },
      emit: (event) => {
        this.events.push(event);
        this.onEvent(event);
      },
      hasListeners: () => this.hasListeners,
      getTraceId: () => this.traceId,
      clock: this.clock,
      limits: createLimit && [createLimit(this.clock)],
      createKeyRate: () => this.keyRate,
      ...setup,
    });
  }

  /** Delivers a message, and lets promises settle. */
  async arrive(sequence: number, options: ArrivalOptions = {}): Promise<FakeMessage> {
    const message = makeMessage(sequence, options);
    this.pipeline.accept(message);
    await settled();
    return message;
  }

  /** The newest run of the handler. */
  lastRun(): HandlerRun {
    const run = this.runs.at(-1);
    if (run === undefined) throw new Error('the handler has not run');
    return run;
  }

  eventsOf<Type extends DeliveryEvent['type']>(type: Type): Extract<DeliveryEvent, { type: Type }>[] {
    return this.events.filter((event): event is Extract<DeliveryEvent, { type: Type }> => event.type === type);
  }

  private handle(data: unknown, delivery: Run): Promise<unknown> {
    if (this.handleAtOnce !== undefined) {
      this.handleAtOnce(data, delivery);
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      this.runs.push({
        data,
        delivery,
        sequence: delivery.message.sequence,
        succeed: async (outcome) => {
          resolve(outcome);
          await settled();
        },
        fail: async (error) => {
          // The test says what is thrown, errors or not.
          // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors
          reject(error);
          await settled();
        },
      });
    });
  }
}

/** A pipeline on a broker with in-progress acks and naks. The test gives its messages the methods that it needs. */
export class JetStreamHarness extends PipelineHarness {
  constructor(...[options, createLimit, setup]: ConstructorParameters<typeof PipelineHarness>) {
    super(options, createLimit, { canExtendAckWait: true, ...setup });
  }
}

export function makeMessage(sequence: number, options: ArrivalOptions = {}): FakeMessage {
  const { data = '{}', redeliveryCount = 0, isReachable = () => true } = options;
  const timestampNs = options.timestampNs ?? 1_700_000_000_000_000_000 + sequence * 1_000_000;
  const bytes = Buffer.from(data, 'utf8');
  return new FakeMessage(
    'ticket:created',
    sequence,
    timestampNs,
    redeliveryCount > 0,
    redeliveryCount,
    bytes,
    isReachable,
  );
}

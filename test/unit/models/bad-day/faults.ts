import type { StanBroker } from 'nestjs-stan/broker';

import type { Random } from '../../../support/random.js';
import type { Link } from '../ordinary-day/virtual-network.js';
import { elapse } from '../ordinary-day/virtual-time.js';
import type { Rules } from './rules.js';

/** The steps at which data is at risk, and what can go wrong at each. */
const faultsByStep = {
  run: ['kill', 'stop', 'cut', 'brokerRestart'],
  commit: ['error', 'conflict', 'slow', 'kill', 'stop', 'databaseDown'],
  commitReply: ['error', 'slow', 'kill', 'cut', 'silence'],
  relay: ['error', 'slow', 'kill', 'stop'],
  relayReply: ['error', 'slow', 'kill', 'silence', 'brokerRejects', 'forget'],
  publish: ['cut', 'silence', 'delay', 'brokerRejects', 'forget'],
  publishReply: ['cut', 'silence', 'delay', 'kill', 'brokerRestart'],
  deadLetter: ['cut', 'silence', 'stop', 'brokerRejects'],
  deadLetterReply: ['cut', 'silence', 'kill'],
  dueTime: ['cut', 'silence', 'kill', 'stop', 'brokerRejects', 'databaseDown'],
} as const;

/** How long an instance takes to notice a silent connection. */
const silenceMs = 4_000;

/** Outside of the relay, these give no reason to publish an event again. */
const harmlessFaults: readonly Fault[] = ['error', 'conflict'];

export type Step = keyof typeof faultsByStep;

/** Faults at random times would seldom hit a step that takes a millisecond, so each fault waits for its step. */
export class Faults {
  private waiting: PlannedFault[] = [];
  /** The share of the other steps of the database that fail. */
  private errorRate = 0;
  private databaseDownUntilMs = 0;
  private brokerOutages = Promise.resolve();

  constructor(
    private readonly random: Random,
    private readonly broker: StanBroker,
    private readonly rules: Rules,
    private readonly isJetStream: boolean,
  ) {}

  begin(durationMs: number): void {
    this.waiting = this.plan(this.random.integer(4, 12), durationMs);
    this.errorRate = this.random.pick([0, 0.03, 0.1]);
  }

  async end(): Promise<void> {
    this.waiting = [];
    this.errorRate = 0;
    await this.brokerOutages;
  }

  assertDatabaseUp(process: Process): void {
    if (process.isKilled || Date.now() < this.databaseDownUntilMs) throw createConnectionError();
  }

  /** Applies the fault that waits for this step, if any. Only a step of the database can reject or take time. */
  async reach(step: Step, process: Process): Promise<void> {
    if (process.isKilled) return;
    const fault = this.take(step);
    if (fault === undefined) return;
    const ms = this.random.pick([300, 2_500, 7_000]);
    this.rules.record(`${fault} (${ms} ms) at the ${step} of ${process.name}`);
    if (!harmlessFaults.includes(fault) || step.startsWith('relay')) this.rules.disturbed(ms + silenceMs);
    switch (fault) {
      case 'error':
        throw createConnectionError();
      case 'conflict':
        throw new ConflictError('could not serialize access');
      case 'slow':
        this.rules.blocked(ms);
        return elapse(ms);
      case 'databaseDown':
        this.rules.blocked(ms);
        this.databaseDownUntilMs = Date.now() + ms;
        return;
      case 'kill':
      case 'stop':
        return process.replace?.(fault, ms);
      case 'cut':
        process.link.cut();
        return;
      case 'forget':
        if (this.isJetStream) {
          process.link.cut();
          return;
        }
        this.rules.blocked(process.replace === undefined ? 0 : silenceMs);
        return void this.broker.faults.forgetClient(process.name);
      case 'silence':
        this.rules.blocked(process.replace === undefined ? 0 : silenceMs);
        process.link.silence(undefined);
        return;
      case 'delay':
        this.rules.blocked(process.replace === undefined ? 0 : ms);
        process.link.silence(ms);
        return;
      case 'brokerRejects':
      case 'brokerRestart':
        this.brokerOutages = this.brokerOutages.then(() => this.interruptBroker(fault === 'brokerRestart', ms));
    }
  }

  private plan(count: number, durationMs: number): PlannedFault[] {
    return Array.from({ length: count }, () => {
      const step = this.random.pick(Object.keys(faultsByStep) as Step[]);
      const fromMs = Date.now() + this.random.integer(0, durationMs * 0.8);
      return {
        step,
        fault: this.random.pick<Fault>(faultsByStep[step]),
        fromMs,
        skips: this.random.integer(0, step === 'dueTime' || step.startsWith('dead') ? 0 : 5),
      };
    });
  }

  private take(step: Step): Fault | undefined {
    const planned = this.waiting.find((each) => each.step === step && each.fromMs <= Date.now());
    if (planned === undefined || planned.skips-- > 0)
      return faultsByStep[step][0] === 'error' && this.random.chance(this.errorRate) ? 'error' : undefined;
    this.waiting = this.waiting.filter((each) => each !== planned);
    return planned.fault;
  }

  private async interruptBroker(restarts: boolean, ms: number): Promise<void> {
    const { broker } = this;
    this.rules.blocked(ms);
    this.rules.disturbed(ms);
    if (restarts) await broker.stop();
    const resume: () => unknown = restarts
      ? () => broker.restart()
      : broker.faults.refuseToStore('no space left on device');
    await elapse(ms);
    await resume();
  }
}

export interface Process {
  readonly name: string;
  readonly link: Link;
  isKilled: boolean;
  /** Ends the process, and starts another one after `downMs`. */
  replace?(how: 'kill' | 'stop', downMs: number): void;
}

export class ConflictError extends Error {}

type Fault = (typeof faultsByStep)[Step][number];

interface PlannedFault {
  readonly step: Step;
  readonly fault: Fault;
  readonly fromMs: number;
  /** How often it still lets the step pass, so that it can hit the middle of a burst. */
  skips: number;
}

function createConnectionError(): Error {
  return Object.assign(new Error('Connection terminated unexpectedly'), { code: 'ECONNRESET' });
}

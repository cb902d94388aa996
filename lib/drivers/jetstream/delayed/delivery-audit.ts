import { SubscribeFailedError } from '../../../core/errors/connection.js';
import { errorText } from '../../../core/errors/describe.js';
import { PeriodicTask } from '../../../core/util/periodic-task.js';
import type { Reconnector } from '../../shared/reconnector.js';
import { isForbidden, JetStreamApiError } from '../connection/jetstream-api.js';
import type { JetStreamApi, StreamInfo } from '../connection/jetstream-api.js';
import { checkDelivery } from './check-delivery.js';
import type { DueSource } from './due-sources.js';

export const auditIntervalMs = 30_000;

export interface DeliveryAuditHost {
  readonly reconnector: Pick<Reconnector, 'clock' | 'stopped' | 'isConnected' | 'report' | 'problems'>;
  version(): string;
  /** The subjects and patterns that this connection subscribes to, or emits delayed events to. */
  subjects(): Iterable<string>;
  hasEmitted(pattern: string): boolean;
  /** The schedule stream, after repairing its settings. */
  findStream(): Promise<StreamInfo | undefined>;
  /** Restores the source of a subject if it is missing. */
  repair(later: StreamInfo, target: StreamInfo, subject: string): Promise<DueSource>;
}

/** Checks every 30 s that the delayed events of this connection's subjects arrive, and reports a problem if they do not. */
export class DeliveryAudit {
  private readonly task: PeriodicTask;
  /** Subjects that had delayed events at their last check. */
  private readonly inUse = new Set<string>();
  /** Subjects whose last check failed. */
  private readonly failing = new Set<string>();
  private isForbidden = false;

  constructor(
    private readonly api: JetStreamApi,
    private readonly host: DeliveryAuditHost,
  ) {
    const { clock, stopped: signal } = host.reconnector;
    this.task = new PeriodicTask({ clock, signal, intervalMs: auditIntervalMs, run: () => this.run() });
  }

  /** Call it for each new connection, whose permissions may differ. */
  start(): void {
    this.isForbidden = false;
    this.task.start();
  }

  /** Never rejects. */
  private async run(): Promise<void> {
    const { reconnector } = this.host;
    const subjects = new Set([...this.host.subjects(), ...this.failing]);
    let finding: Promise<StreamInfo | undefined> | undefined;
    for (const subject of subjects) {
      if (this.isForbidden || !reconnector.isConnected || reconnector.stopped.aborted) return;
      try {
        const later = await (finding ??= this.host.findStream());
        if (later === undefined || !(await this.check(later, subject))) this.inUse.delete(subject);
        this.failing.delete(subject);
        reconnector.problems.clear(describeDelayed(subject));
      } catch (error) {
        this.onFailure(subject, error);
      }
    }
  }

  private check(later: StreamInfo, subject: string): Promise<boolean> {
    const getSource = (target: StreamInfo, eventSubject: string): Promise<DueSource> => {
      this.inUse.add(subject);
      return this.host.repair(later, target, eventSubject);
    };
    return checkDelivery({ api: this.api, later, version: this.host.version(), getSource }, subject);
  }

  private onFailure(subject: string, error: unknown): void {
    const isTransient = !(error instanceof JetStreamApiError) || error.isTransient;
    if (!this.inUse.has(subject)) {
      // A service that has no use for delayed events needs no access to their stream, and the server logs each violation.
      this.isForbidden = isForbidden(error);
      if (this.isForbidden || (isTransient && !this.host.hasEmitted(subject))) return;
    }
    const isRepeated = this.failing.has(subject);
    this.failing.add(subject);
    if (isTransient && !isRepeated) return;
    this.host.reconnector.report(
      describeDelayed(subject),
      { kind: 'delayed-events', subject },
      toDelayedWarning(subject, error),
    );
  }
}

export function toDelayedWarning(subject: string, cause: unknown): SubscribeFailedError {
  const advice = cause instanceof JetStreamApiError ? cause.classification.advice : undefined;
  const details = { about: describeDelayed(subject), advice: advice ?? 'they are checked again every 30 s', cause };
  return new SubscribeFailedError(subject, errorText(cause), details);
}

function describeDelayed(subject: string): string {
  return `delayed events of "${subject}"`;
}

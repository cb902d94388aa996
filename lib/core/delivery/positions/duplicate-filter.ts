import type { DriverMessage } from '../../driver/driver.js';
import type { ResolvedSubscriptionOptions, StartAt } from '../../options/subscription.js';
import type { Clock } from '../../util/clock.js';
import { HandledMemory } from './handled-memory.js';
import { ResumePosition } from './resume-position.js';

/** Recognizes the messages that were handled here. The server sends one again if its ack was lost or late. */
export class DuplicateFilter {
  private readonly handled = new HandledMemory(handledCapacity);
  /** Undefined for a durable, whose position the server keeps. */
  private readonly position: ResumePosition | undefined;

  constructor(
    private readonly options: ResolvedSubscriptionOptions,
    clock: Clock,
  ) {
    if (options.durableName !== undefined) return;
    const { startAt, queueGroup, maxInFlight, ackWaitMs } = options;
    const isGroupMember = queueGroup !== undefined;
    const setup = { isGroupMember, maxInFlight, ackWaitMs, handled: this.handled };
    this.position = new ResumePosition(startAt, () => clock.nowMs(), setup);
  }

  /** Where the next session starts; see the driver port. */
  resumeAt(serverChanged: boolean): StartAt {
    return this.position?.resumeAt(serverChanged) ?? this.options.startAt;
  }

  isHandled(message: DriverMessage): boolean {
    const isHandled = this.position?.shouldSkip(message) ?? this.handled.has(message.sequence, message.timestampNs);
    return isHandled && message.isWantedAgain?.() !== true;
  }

  /** False for an event that another instance has acked, or that is too old to be remembered. */
  hasAcked(sequence: number, timestampNs: number): boolean {
    return this.handled.has(sequence, timestampNs);
  }

  /** Call it for every arrival, since a server restart resets the position. */
  arrived(message: DriverMessage, isSettled: boolean): void {
    if (isSettled) this.position?.skipped(message);
    else this.position?.received(message);
  }

  settled(message: DriverMessage): void {
    if (this.position === undefined) this.handled.remember(message.sequence, message.timestampNs);
    else this.position.settled(message);
  }
}

/** How many of the newest sequences are remembered as handled. */
const handledCapacity = 65_536;

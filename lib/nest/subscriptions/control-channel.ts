import { isDoneWithin } from '../../core/clock.js';
import { parseDeadLetterRequests } from '../../core/delivery/dead-letter-requests.js';
import type { DeadLetterRequests } from '../../core/delivery/dead-letter-requests.js';
import {
  PauseHistory,
  encodeChangeHeader,
  encodePauses,
  newerPausesVersion,
  parsePauses,
  pausesVersion,
} from '../../core/delivery/pauses.js';
import type { StanPause } from '../../core/delivery/pauses.js';
import type { Driver, DriverSubscriptionRequest } from '../../core/driver/driver.js';
import { NewerEventVersionError } from '../../core/errors/delivery.js';

/** How long a start waits for the last event of the control channel. STAN does not say that a channel is empty. */
const emptyAfterMs = 1_000;
/** How long a slow server may take to send an event that it says it has. */
const sentAfterMs = 30_000;

/** The channel of a service that says which of its subjects are paused; see {@link encodePauses}. */
export class ControlChannel {
  /** Of the pauses that stand on the channel, if only a newer release can read them. */
  private newerVersion: number | undefined;
  private readonly history = new PauseHistory();
  /** What this instance has published last. */
  private own: Buffer | undefined;

  constructor(
    private readonly driver: Driver,
    private readonly subject: string,
    private readonly store: (subject: string, data: Buffer, headerText: string) => Promise<void>,
    /** Called if the changes of others could not be stored again. */
    private readonly onFailure: (error: unknown) => void,
    /** Kept up to date with the requests of `dead-letters add`, which share this channel. */
    private readonly requests: DeadLetterRequests,
  ) {}

  /** Why its pauses are not followed here; `undefined` if they are. */
  get problem(): string | undefined {
    if (this.newerVersion === undefined) return undefined;
    return (
      `the pauses on "${this.subject}" are of a newer release (version ${this.newerVersion}, this one reads ` +
      `${pausesVersion}) and are not followed here; start that release`
    );
  }

  /** Every instance reads the channel by itself, from its last event on. */
  async open(onChange: (paused: readonly StanPause[]) => void): Promise<void> {
    let found: () => void;
    const first = new Promise<void>((resolve) => (found = resolve));
    const request: DriverSubscriptionRequest = {
      subject: this.subject,
      queueGroup: undefined,
      durableName: undefined,
      startAt: 'lastReceived',
      ackWaitMs: 30_000,
      maxInFlight: 16,
      manualAck: false,
      resumeAt: () => 'lastReceived',
    };
    const { hasEvents } = await this.driver.subscribe(request, ({ data, headerText }) => {
      const paused = parsePauses(data);
      this.newerVersion = newerPausesVersion(data);
      if (paused !== undefined) {
        this.requests.replace(parseDeadLetterRequests(data));
        onChange(this.history.add(paused, headerText));
      }
      if (this.own?.equals(data) === true) this.restore();
      found();
    });
    // With an event in it, the next start need not wait.
    const isEmpty =
      hasEvents === false || !(await isDoneWithin(hasEvents === true ? sentAfterMs : emptyAfterMs, first));
    if (isEmpty) await this.publish([], '');
  }

  /**
   * Stores the pauses after a change of one subject, or after none.
   * @throws NewerEventVersionError (STAN_NEWER_EVENT_VERSION) if it would replace pauses of a newer release
   */
  async publish(paused: readonly StanPause[], changed: string): Promise<void> {
    const { subject, newerVersion } = this;
    if (newerVersion !== undefined) throw new NewerEventVersionError(subject, undefined, newerVersion, pausesVersion);
    this.own = encodePauses(paused, this.requests.all);
    await this.store(this.subject, this.own, encodeChangeHeader(this.subject, changed));
  }

  /** Of two changes at the same time, the later list lacks the other one. The instance that has written it stores both. */
  private restore(): void {
    const missing = this.history.undone();
    this.own = undefined;
    if (missing !== undefined) this.publish(missing, '').catch(this.onFailure);
  }
}

import type { Driver } from '../../core/driver/driver.js';
import { SubscribeFailedError } from '../../core/errors/connection.js';
import { isError } from '../../core/errors/describe.js';
import { PublishRefusedError } from '../../core/errors/publish.js';
import { describeProblem, toProblem } from '../../core/reports/problems.js';
import type { ProblemRegistry, ProblemScope } from '../../core/reports/problems.js';
import { allowManyListeners } from '../../core/util/abort-listeners.js';
import { systemClock } from '../../core/util/clock.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';

const retryIntervalMs = 60_000;

/**
 * Opens the channels that a service uses by default, such as those for pauses and replays. If the server rejects one,
 * for example at its channel limit, the service runs without it, health reports what is missing, and it is retried.
 */
export class OptionalChannels {
  private readonly closed = new AbortController();

  constructor(
    private readonly problems: ProblemRegistry,
    private readonly warn: (text: string) => void,
  ) {
    // There is a channel, and so a listener, for each service and dead-letter subject.
    allowManyListeners(this.closed.signal);
  }

  /** Creates the channels of the handlers first, so that optional channels do not use up the server's limit. */
  async createRequiredChannels(driver: Pick<Driver, 'ensureChannel'>, subjects: ReadonlySet<string>): Promise<void> {
    const make = async (subject: string): Promise<void> => {
      try {
        await driver.ensureChannel(subject);
      } catch (error) {
        // Subscribing its handler reports a permanent rejection. A transient one has already used up the time limit.
        if (!isRejection(error) || error.retryable) throw error;
      }
    };
    await Promise.all([...subjects].map(make));
  }

  /**
   * Resolves even if the server rejects the channel; rejects for any other error.
   * @param without - what does not work without the channel
   */
  async open(scope: ProblemScope, without: string, open: () => Promise<void>): Promise<void> {
    const retry = new PeriodicTask({
      clock: systemClock,
      intervalMs: retryIntervalMs,
      signal: this.closed.signal,
      // Any other error means that the connection is down, so that is retried too.
      run: () => attempt(),
    });
    const attempt = async (): Promise<void> => {
      try {
        await open();
        this.problems.clear(retry);
        retry.stop();
      } catch (error) {
        if (!isRejection(error)) throw error;
        const rejection = toProblem(scope, error);
        const problem = { ...rejection, cause: `${without}: ${rejection.cause}` };
        if (this.problems.report(retry, problem)) this.warn(describeProblem(problem));
        retry.start();
      }
    };
    await attempt();
  }

  close(): void {
    this.closed.abort();
  }
}

function isRejection(error: unknown): error is SubscribeFailedError | PublishRefusedError {
  return isError(error) && (error instanceof SubscribeFailedError || error instanceof PublishRefusedError);
}

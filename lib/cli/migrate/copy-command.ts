import { formatCount, formatNumber } from '../../core/util/format.js';
import { copyChannels } from '../../migrate/copy/copy-channels.js';
import type { CopyOptions, CopyProgress } from '../../migrate/copy/copy-channels.js';
import { readChannels } from '../../migrate/endpoints/channel-state.js';
import { describeProblem, describeWithAdvice } from '../../migrate/endpoints/copier-problems.js';
import type { Endpoints } from '../../migrate/endpoints/endpoints.js';
import { assertSameSource } from '../../migrate/endpoints/same-events.js';
import { watchForbidden } from '../../migrate/preflight/forbidden-subjects.js';
import { untilAborted } from '../../migrate/endpoints/open-endpoints.js';
import { completeNewStreams, runPreflight, createPreflightError } from '../../migrate/preflight/preflight.js';
import type { NewStreams } from '../../migrate/preflight/preflight.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine, printMessage } from '../shared/cli-io.js';
import { printJson } from '../shared/output.js';
import { exitCodes } from '../shared/program.js';
import { Progress } from '../shared/progress.js';
import type { EndpointFlags } from './endpoint-flags.js';
import { createStopSignal, connectEndpoints } from './endpoint-flags.js';
import { afterFinish } from './format.js';
import type { NextSteps } from './next-steps.js';

export interface CopyFlags extends EndpointFlags {
  readonly once?: boolean;
  readonly replicas?: number;
  readonly maxBytes?: number;
}

const lineEveryMs = 10_000;
/** A copier that follows live channels always lags a little. A backlog this small gets no progress bar. */
const fewEvents = 1_000;

/**
 * `migrate copy`: runs until the migration is finished, it is interrupted or, with `--once`, every channel has caught
 * up.
 */
export function runCopy(flags: CopyFlags, io: CliIo, steps: NextSteps): Promise<number> {
  const stop = createStopSignal(io);
  return connectEndpoints(flags, io, async (endpoints) => {
    const preflight = checkPreflight(endpoints, flags, io);
    await Promise.race([preflight, untilAborted(stop)]);
    stop.throwIfAborted();
    const interrupted = new AbortController();
    stop.addEventListener('abort', () => interrupted.abort());
    const forbidden = new Set<string>();
    void watchForbidden(endpoints.jetstream.connection, (subject) => {
      if (forbidden.has(subject)) return;
      forbidden.add(subject);
      printMessage(
        io.stderr,
        `the user of --to is not allowed to publish to "${subject}": add it to the user's permissions`,
      );
      if (flags.once === true) interrupted.abort();
    });
    let printed = { atMs: -Infinity, isLevel: true };
    const bar = new Progress(io.stderr);
    const onProgress = (progress: CopyProgress): void => {
      const { copied, behind } = progress;
      if (io.stderr.isTTY === true && behind > fewEvents) {
        bar.show(copied, copied + behind);
        return;
      }
      bar.stop();
      const [atMs, isLevel] = [io.now().getTime(), behind === 0];
      const hasJustCaughtUp = isLevel && !printed.isLevel;
      if (atMs - printed.atMs < lineEveryMs && !hasJustCaughtUp) return;
      printed = { atMs, isLevel };
      printLine(io.stderr, describe(progress));
    };
    const last = await copyChannels(endpoints, {
      once: flags.once === true,
      ...(await preflight),
      signal: interrupted.signal,
      onProgress,
      onWarning: (message) => {
        bar.stop();
        printMessage(io.stderr, message);
      },
    }).finally(() => bar.stop());
    if (flags.once === true) stop.throwIfAborted();
    if (flags.json === true) printJson(io, toJson(last));
    else printLine(io.stdout, `${describe(last)}\n${describeNextStep(last, flags, steps)}`);
    return last.problems.length === 0 && forbidden.size === 0 ? exitCodes.fine : exitCodes.found;
  });
}

/**
 * Rejects a new copy that could not complete. A copy that has already started only warns and continues, because
 * services may be reading from it.
 */
async function checkPreflight(
  endpoints: Endpoints,
  { replicas, maxBytes }: NewStreams,
  io: CliIo,
): Promise<Pick<CopyOptions, 'replicas' | 'maxBytes'>> {
  const channels = await readChannels(endpoints);
  await assertSameSource(endpoints, channels);
  const streams = completeNewStreams(endpoints.jetstream, channels, { replicas, maxBytes });
  const hasStarted = channels.some(({ stream }) => stream !== undefined);
  const scope = { channels, ...streams, skipsSlowTraces: hasStarted };
  const failures = await runPreflight(endpoints.jetstream, ['copy'], scope);
  if (failures.length > 0 && !hasStarted) throw createPreflightError(failures);
  for (const { text } of failures) printMessage(io.stderr, text);
  return streams;
}

function describeNextStep({ isFinished }: CopyProgress, { once = false }: CopyFlags, steps: NextSteps): string {
  if (isFinished) return afterFinish(steps);
  return `next: ${once ? steps.after('migrate status') : steps.after('migrate copy', 'it has to run until the migration ends')}`;
}

function toJson({ problems, ...progress }: CopyProgress): unknown {
  return {
    ...progress,
    problems: problems.map(({ channel, error }) => ({ channel, problem: describeWithAdvice(error) })),
  };
}

function describe({ channels, behind, copied, problems }: CopyProgress): string {
  const state = behind === 0 ? 'all caught up' : `${formatNumber(behind)} events behind`;
  return [
    `${formatCount(channels, 'channel')}, ${formatCount(copied, 'event')} copied, ${state}`,
    ...problems.map(({ channel, error }) => describeProblem({ channel, problem: describeWithAdvice(error) })),
  ].join('\n');
}

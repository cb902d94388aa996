import { setTimeout as pause } from 'node:timers/promises';
import { formatNumber } from '../../core/util/format.js';
import { JetStreamApiError } from '../../drivers/jetstream/connection/jetstream-api.js';
import { readAfterCatchUp, waitForCatchUp } from '../../migrate/endpoints/catch-up.js';
import type { ChannelState } from '../../migrate/endpoints/channel-state.js';
import { readChannels } from '../../migrate/endpoints/channel-state.js';
import type { ChannelProblem } from '../../migrate/endpoints/copier-problems.js';
import { allChannels, describeProblem, requestProblems } from '../../migrate/endpoints/copier-problems.js';
import type { Endpoints } from '../../migrate/endpoints/endpoints.js';
import { noCopier } from '../../migrate/endpoints/lag-error.js';
import { isCopierRunning } from '../../migrate/endpoints/live-clients.js';
import { findMismatch, markDiverged } from '../../migrate/endpoints/same-events.js';
import { listServices } from '../../migrate/positions/list-services.js';
import type { Service } from '../../migrate/positions/service.js';
import { formatServiceName } from '../../migrate/positions/service.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine, printMessage } from '../shared/cli-io.js';
import { printJson, printTable } from '../shared/output.js';
import { exitCodes } from '../shared/program.js';
import type { EndpointFlags } from './endpoint-flags.js';
import { withInterruptibleEndpoints } from './endpoint-flags.js';
import { getLocation, listMembers, toServiceJson } from './format.js';
import type { NextSteps } from './next-steps.js';
import { isCaughtUp, isOpen, isStuck, suggestNextStep } from './suggest-next-step.js';

export interface StatusFlags extends EndpointFlags {
  readonly wait?: boolean;
}

/** Without `--wait`: how long events that are in flight get to arrive before they count as lag. */
const graceMs = 2_000;
const retryDelayMs = 200;
const lineEveryMs = 10_000;

/** `migrate status`: reports the progress of each channel and service. Exits with 0 if every channel has caught up. */
export function runStatus(flags: StatusFlags, io: CliIo, steps: NextSteps): Promise<number> {
  return withInterruptibleEndpoints(flags, io, async (endpoints) => {
    const channels =
      flags.wait === true
        ? await waitUntilCaughtUp(endpoints, io)
        : await markDiverged(endpoints, await readAfterCatchUp(endpoints, { timeoutMs: graceMs, isExempt: isStuck }));
    const { services, readers } = await listServices(endpoints);
    const isRunning = await isCopierRunning(endpoints.stan);
    const problems = isRunning ? await readProblems(endpoints, channels) : [];
    if (flags.json === true) printJson(io, { ...toJson(channels, services), readers, problems });
    else {
      printStatus(channels, services, io);
      const mismatch = findMismatch(channels);
      if (mismatch !== undefined) printMessage(io.stdout, `warning: ${mismatch.message}`);
      const opened = new Set(channels.filter(isOpen).map(({ channel }) => channel.name));
      for (const { clientId, channel } of readers) {
        const what = opened.has(channel)
          ? 'and misses the events of publishers on JetStream'
          : 'and "migrate open" waits for it';
        printLine(io.stdout, `${clientId} reads ${channel} from STAN without a durable name, ${what}`);
      }
      for (const problem of problems) printMessage(io.stdout, describeProblem(problem));
      if (!isRunning && !channels.every(isCaughtUp)) printLine(io.stdout, noCopier);
      printLine(io.stdout, await suggestNextStep(endpoints, channels, services, steps));
    }
    return channels.every(isCaughtUp) ? exitCodes.fine : exitCodes.found;
  });
}

/** A channel that has caught up may still carry the error of an earlier attempt. */
async function readProblems(
  { stan }: Endpoints,
  channels: readonly ChannelState[],
): Promise<readonly ChannelProblem[]> {
  const problems = (await requestProblems(stan)) ?? [];
  return channels.every(isCaughtUp) ? problems.filter(({ channel }) => channel === allChannels) : problems;
}

async function waitUntilCaughtUp(endpoints: Endpoints, io: CliIo): Promise<ChannelState[]> {
  // Waiting does not help a channel that is stuck.
  const options = { stallTimeoutMs: lineEveryMs, timeoutMs: lineEveryMs, isExempt: isStuck };
  for (let printedAt = io.now().getTime(); ;) {
    const result = await waitForCatchUp(() => readChannels(endpoints), options).catch(ignoreUnavailable);
    const states =
      result === undefined ? undefined : await markDiverged(endpoints, result.states).catch(ignoreUnavailable);
    const mismatch = findMismatch(states?.filter((state) => !isStuck(state)) ?? []);
    if (result?.outcome === 'caughtUp' && states !== undefined && mismatch === undefined) return states;
    if (io.now().getTime() - printedAt >= lineEveryMs) {
      printedAt = io.now().getTime();
      const behind = states?.reduce((sum, state) => sum + state.behind, 0);
      const copier = (await isCopierRunning(endpoints.stan)) ? '' : `; ${noCopier}`;
      printMessage(
        io.stderr,
        behind === undefined ? 'JetStream does not respond' : `${formatNumber(behind)} events behind${copier}`,
      );
      if (mismatch !== undefined) printMessage(io.stderr, mismatch.message);
      for (const problem of (await requestProblems(endpoints.stan)) ?? [])
        printMessage(io.stderr, describeProblem(problem));
    }
    await pause(retryDelayMs);
  }
}

/** A cluster that has lost a member responds again once it has elected a leader. */
function ignoreUnavailable(error: unknown): undefined {
  if (!(error instanceof JetStreamApiError) || error.status !== 503) throw error;
}

function printStatus(channels: readonly ChannelState[], services: readonly Service[], io: CliIo): void {
  printTable(
    io,
    [{ title: 'channel' }, { title: 'last', isNumber: true }, { title: 'copy' }, { title: 'stage' }],
    channels.map((state) => [
      state.channel.name,
      formatNumber(state.channel.last_seq),
      describeCopy(state),
      state.stream?.stage ?? '',
    ]),
  );
  if (services.length > 0) {
    printLine(io.stdout, '');
    printTable(
      io,
      [{ title: 'service' }, { title: 'location' }, { title: 'connected to STAN' }],
      services.map((service) => [
        formatServiceName(service),
        locationLabels[getLocation(service)],
        listMembers(service).join(', '),
      ]),
    );
  }
}

function describeCopy({ channel, stream, isTaken, isDiverged, behind }: ChannelState): string {
  if (isTaken) return 'not a copy';
  if (stream === undefined) return 'none';
  if (isDiverged) return 'diverged';
  if (behind > 0) return `${formatNumber(behind)} behind`;
  return stream.stage === 'finished' && (stream.copiedTo ?? 0) > channel.last_seq ? 'ahead' : 'equal';
}

const locationLabels = { stan: 'on STAN', moving: 'partly moved', moved: 'moved' } as const;

function toJson(channels: readonly ChannelState[], services: readonly Service[]): object {
  return {
    isLevel: channels.every(isCaughtUp),
    channels: channels.map(({ channel, stream, behind }) => ({
      channel: channel.name,
      last: channel.last_seq,
      behind,
      stage: stream?.stage ?? null,
      stream: stream?.name ?? null,
    })),
    services: services.map(toServiceJson),
  };
}

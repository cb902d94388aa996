import { setTimeout as pause } from 'node:timers/promises';
import { JetStreamApiError } from '../../drivers/jetstream/jetstream-api.js';
import { listServices } from '../../migrate/positions/list-services.js';
import type { Service } from '../../migrate/positions/service.js';
import type { ChannelState } from '../../migrate/endpoints/channel-state.js';
import { readChannels } from '../../migrate/endpoints/channel-state.js';
import { requestProblems } from '../../migrate/endpoints/copier-problems.js';
import { getEventMismatchWarnings } from '../../migrate/endpoints/same-events.js';
import { isCopierRunning } from '../../migrate/endpoints/live-clients.js';
import type { Endpoints } from '../../migrate/endpoints/endpoints.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine, printMessage } from '../shared/cli-io.js';
import { printJson, printTable } from '../shared/output.js';
import { exitCodes } from '../shared/program.js';
import { isCaughtUp, isOpen, isStuck, suggestNextStep } from './suggest-next-step.js';
import type { NextSteps } from './next-steps.js';
import { count, listMembers, formatServiceName, getLocation } from './format.js';
import type { EndpointFlags } from './endpoint-flags.js';
import { withInterruptibleEndpoints } from './endpoint-flags.js';

export interface StatusFlags extends EndpointFlags {
  readonly wait?: boolean;
}

const pollIntervalMs = 200;
const lineEveryMs = 10_000;

/** `migrate status`: reports the progress of each channel and service. Exits with 0 if every channel has caught up. */
export function runStatus(flags: StatusFlags, io: CliIo, steps: NextSteps): Promise<number> {
  return withInterruptibleEndpoints(flags, io, async (endpoints) => {
    const channels = flags.wait === true ? await waitUntilCaughtUp(endpoints, io) : await readChannels(endpoints);
    const { services, readers } = await listServices(endpoints);
    const problems = channels.every(isCaughtUp) ? [] : ((await requestProblems(endpoints.stan)) ?? []);
    if (flags.json === true) printJson(io, { ...toJson(channels, services), readers, problems });
    else {
      printStatus(channels, services, io);
      for (const warning of await getEventMismatchWarnings(endpoints, channels))
        printLine(io.stdout, `warning: ${warning}`);
      const opened = new Set(channels.filter(isOpen).map(({ channel }) => channel.name));
      for (const { clientId, channel } of readers) {
        const what = opened.has(channel)
          ? 'and gets nothing of publishers that have moved'
          : 'and "migrate open" waits for it';
        printLine(io.stdout, `${clientId} reads ${channel} from STAN without a durable name, ${what}`);
      }
      for (const { channel, problem } of problems) printLine(io.stdout, `${channel} is not copied: ${problem}`);
      printLine(io.stdout, await suggestNextStep(endpoints, channels, services, steps));
    }
    return channels.every(isCaughtUp) ? exitCodes.fine : exitCodes.found;
  });
}

async function waitUntilCaughtUp(endpoints: Endpoints, io: CliIo): Promise<ChannelState[]> {
  let printedAt = io.now().getTime();
  for (;;) {
    const channels = await readChannels(endpoints).catch(ignoreUnavailable);
    // Waiting does not help a channel that is stuck.
    if (channels?.every((state) => isStuck(state) || isCaughtUp(state)) === true) return channels;
    if (io.now().getTime() - printedAt >= lineEveryMs) {
      printedAt = io.now().getTime();
      const behind = channels?.reduce((sum, state) => sum + state.behind, 0);
      const state =
        behind === undefined
          ? 'JetStream does not answer'
          : `${count(behind)} events behind${(await isCopierRunning(endpoints.stan)) ? '' : '; start "migrate copy"'}`;
      printMessage(io.stderr, state);
      for (const { channel, problem } of (await requestProblems(endpoints.stan)) ?? [])
        printMessage(io.stderr, `${channel} is not copied: ${problem}`);
    }
    await pause(pollIntervalMs);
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
      ...[state.channel.name, count(state.channel.last_seq)],
      state.isTaken
        ? 'not its own'
        : state.stream === undefined
          ? 'none'
          : state.behind === 0
            ? 'equal'
            : `${count(state.behind)} behind`,
      state.stream?.stage ?? '',
    ]),
  );
  if (services.length > 0) {
    printLine(io.stdout, '');
    printTable(
      io,
      [{ title: 'service' }, { title: 'place' }, { title: 'connected to STAN' }],
      services.map((service) => [
        formatServiceName(service),
        locationLabels[getLocation(service)],
        listMembers(service).join(', '),
      ]),
    );
  }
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
    services: services.map((service) => ({
      service: service.name,
      clientId: service.clientId ?? null,
      place: getLocation(service),
      running: listMembers(service),
    })),
  };
}

import { formatBytes, formatNumber } from '../../core/util/format.js';
import type { ChannelState } from '../../migrate/endpoints/channel-state.js';
import { eventsPerSecond, planMove } from '../../migrate/plan-move.js';
import type { MovePlan } from '../../migrate/plan-move.js';
import type { DurablePosition, Service } from '../../migrate/positions/service.js';
import { formatServiceName } from '../../migrate/positions/service.js';
import type { CliIo } from '../shared/cli-io.js';
import { printLine } from '../shared/cli-io.js';
import { printJson, printTable } from '../shared/output.js';
import type { EndpointFlags } from './endpoint-flags.js';
import { withInterruptibleEndpoints } from './endpoint-flags.js';
import { closedChannelsNotice, getLocation, toServiceJson } from './format.js';
import type { NextSteps } from './next-steps.js';
import { suggestNextStep } from './suggest-next-step.js';

export interface PlanFlags extends EndpointFlags {
  readonly replicas?: number;
  readonly maxBytes?: number;
}

/** `migrate plan`: lists channels and services, and reports what cannot be migrated. */
export async function runPlan(flags: PlanFlags, io: CliIo, steps: NextSteps): Promise<void> {
  const { plan, next } = await withInterruptibleEndpoints(flags, io, async (endpoints) => {
    const plan = await planMove(endpoints, flags);
    const { channels, services, canCopy } = plan;
    const next = canCopy
      ? await suggestNextStep(endpoints, channels, services, steps)
      : `next: ${steps.after('migrate plan', 'after fixing what would make "migrate copy" fail')}`;
    return { plan, next };
  });
  if (flags.json === true) {
    printJson(io, toJson(plan));
    return;
  }
  const { channels, services, readers, warnings, seconds } = plan;
  const positions = positionsByChannel(services);
  printTable(
    io,
    [
      { title: 'channel' },
      { title: 'events', isNumber: true },
      { title: 'sequences' },
      { title: 'size', isNumber: true },
      { title: 'services' },
    ],
    channels.map((state) => toRow(state, positions.get(state.channel.name) ?? [])),
  );
  for (const { channel, clientId, queueGroup } of readers) {
    const who = queueGroup === undefined ? `reader "${clientId}"` : `group "${queueGroup}"`;
    printLine(io.stdout, `will not move: ${who} of ${channel} has no durable name`);
  }
  for (const warning of warnings) printLine(io.stdout, `warning: ${warning}`);
  if (services.length > 0 && channels.some(({ stream }) => (stream?.stage ?? 'copying') === 'copying'))
    printLine(io.stdout, closedChannelsNotice);
  if (seconds > 0)
    printLine(io.stdout, `about ${formatNumber(seconds)} s at ${formatNumber(eventsPerSecond)} events a second`);
  printLine(io.stdout, next);
}

/** The durables of one service on one channel. */
interface ChannelService {
  readonly name: string;
  readonly isMoved: boolean;
  readonly positions: DurablePosition[];
}

function positionsByChannel(services: readonly Service[]): Map<string, ChannelService[]> {
  const found = new Map<string, ChannelService[]>();
  for (const service of services) {
    const [name, isMoved] = [formatServiceName(service), getLocation(service) === 'moved'];
    for (const [channel, positions] of Map.groupBy(service.positions, (position) => position.channel))
      found.getOrInsert(channel, []).push({ name, isMoved, positions });
  }
  return found;
}

function toRow({ channel }: ChannelState, services: readonly ChannelService[]): string[] {
  const { name, msgs, first_seq: first, last_seq: last, bytes } = channel;
  const sequences =
    msgs === 0 ? `none, ${formatNumber(last)} so far` : `${formatNumber(first)} - ${formatNumber(last)}`;
  return [name, formatNumber(msgs), sequences, formatBytes(bytes), describeServices(services)];
}

function describeServices(services: readonly ChannelService[]): string {
  return services
    .map(({ name, isMoved, positions }) => {
      const unacked = positions.reduce((sum, { pendingCount }) => sum + pendingCount, 0);
      const members = [...new Set(positions.flatMap((position) => position.members))];
      const state = members.length === 0 ? 'stopped' : `running: ${members.join(', ')}`;
      return `${name} (${formatNumber(unacked)} unacked, ${isMoved ? 'moved' : state})`;
    })
    .join(', ');
}

function toJson({ channels, services, readers, warnings, seconds }: MovePlan): unknown {
  return {
    channels: channels.map(({ channel, stream, behind }) => ({
      channel: channel.name,
      events: channel.msgs,
      first: channel.first_seq,
      last: channel.last_seq,
      bytes: channel.bytes,
      behind,
      stage: stream?.stage ?? null,
    })),
    services: services.map((service) => ({
      ...toServiceJson(service),
      positions: service.positions.map(({ channel, durableName, pendingCount, lastSent }) => ({
        channel,
        durable: durableName,
        unacked: pendingCount,
        lastSent,
      })),
    })),
    readers,
    warnings,
    seconds,
  };
}

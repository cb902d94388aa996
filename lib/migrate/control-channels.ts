import { parseDeadLetterRequests } from '../core/dead-letters/dead-letter-requests.js';
import type { Driver } from '../core/driver/driver.js';
import { isSameDurable, parseMovedDurables } from '../core/instances/moved-durables.js';
import type { MovedDurable } from '../core/instances/moved-durables.js';
import { activePauses, encodePauses, parsePauses } from '../core/instances/pauses.js';
import type { StanPause } from '../core/instances/pauses.js';
import { parseSubscriptionRecord } from '../core/instances/subscription-record.js';
import type { RecordedSubscription } from '../core/instances/subscription-record.js';
import { resolvePublishOptions } from '../core/options/resolve-server.js';
import { getServiceOfControl } from '../core/options/service.js';
import { PublishLedger } from '../core/publishing/publish-ledger.js';
import type { ChannelInfo } from '../core/reports/channel-info.js';
import { inParallel } from '../core/util/in-parallel.js';
import { decodeHeaders, isForbidden, unlessMissing } from '../drivers/jetstream/connection/jetstream-api.js';
import { readStanTimestampNs } from '../drivers/jetstream/nats-headers.js';
import { findCopiedStream } from './endpoints/copied-stream.js';
import type { JetStreamEndpoint, StanEndpoint } from './endpoints/endpoints.js';
import { createProbeClientId } from './endpoints/tool-names.js';
import type { DurableIdentity, MovedPosition } from './positions/service.js';

const readConcurrency = 8;

/** How long the last message of a channel that has one may take. */
const readTimeoutMs = 10_000;

/** Reads and changes the control channels on STAN, where a service finds its pauses and the durables that have moved. */
export class ControlChannels {
  private constructor(
    private readonly driver: Driver,
    private readonly stan: StanEndpoint,
  ) {}

  /** The session is closed with the endpoint. */
  static async open(stan: StanEndpoint): Promise<ControlChannels> {
    return new ControlChannels(await stan.open(createProbeClientId()), stan);
  }

  /** The services' records of their subscriptions, by control channel, newest first. */
  async readRecords(channels: readonly ChannelInfo[]): Promise<Map<string, readonly RecordedSubscription[]>> {
    const controls = channels.filter(({ subject, events }) => events > 0 && getServiceOfControl(subject) !== undefined);
    const found = await inParallel(controls, readConcurrency, async ({ subject }) => {
      const last = await this.driver.readLast(subject, readTimeoutMs);
      return last === undefined ? [] : [{ subject, ...last }];
    });
    const newestFirst = found.flat().sort((one, other) => other.timestampNs - one.timestampNs);
    return new Map(newestFirst.map(({ subject, data }) => [subject, parseSubscriptionRecord(data) ?? []]));
  }

  /** Makes these durables wait if their service starts on STAN. */
  async addMoved(control: string, positions: readonly MovedPosition[], jetstream: JetStreamEndpoint): Promise<void> {
    // The service does not read this channel, and a message would create it.
    if ((await this.stan.monitoring.channelz(control)) === undefined) return;
    const last = (await this.readLast(control)) ?? encodePauses([]);
    const moved = parseMovedDurables(last);
    const added = positions.map(toMovedDurable).filter((one) => !moved.some((other) => isSameDurable(one, other)));
    if (added.length === 0) return;
    // The copier forwards this message, so it must not undo a pause on JetStream.
    const onJetStream = [...moved, ...positions.filter(({ wasDone }) => wasDone).map(toMovedDurable)];
    await this.store(control, last, await mergePauses(last, jetstream, control, onJetStream), [...moved, ...added]);
  }

  /** Lets these durables run on STAN again, with the pauses that they have on JetStream. */
  async removeMoved(control: string, positions: readonly MovedPosition[], jetstream: JetStreamEndpoint): Promise<void> {
    const last = (await this.readLast(control)) ?? (await recoverLast(jetstream, control));
    const moved = parseMovedDurables(last);
    const returned = positions.map(toMovedDurable);
    const left = moved.filter((one) => !returned.some((other) => isSameDurable(one, other)));
    // After an earlier run, the pauses on STAN may be the newer ones.
    if (left.length === moved.length && positions.every(({ wasDone }) => wasDone)) return;
    const paused = await mergePauses(last, jetstream, control, [...moved, ...returned]);
    if (left.length < moved.length || paused.length > 0 || parsePauses(last)?.length !== 0)
      await this.store(control, last, paused, left);
  }

  /** Lets these durables run on STAN at the positions that they had before the move. Resolves with those that waited. */
  async abandonMove<Durable extends DurableIdentity>(
    control: string,
    durables: readonly Durable[],
  ): Promise<Durable[]> {
    const last = await this.readLast(control);
    if (last === undefined) return [];
    const moved = parseMovedDurables(last);
    const waiting = durables.filter((one) => moved.some((other) => isSameDurable(toMovedDurable(one), other)));
    const left = moved.filter((one) => !waiting.some((other) => isSameDurable(one, toMovedDurable(other))));
    if (waiting.length > 0) await this.store(control, last, parsePauses(last) ?? [], left);
    return waiting;
  }

  /** `undefined` if the channel is empty or missing. Reading would create a missing channel. */
  private async readLast(control: string): Promise<Buffer | undefined> {
    const channel = await this.stan.monitoring.channelz(control);
    if (channel === undefined || channel.msgs === 0) return undefined;
    return (await this.driver.readLast(control, readTimeoutMs))?.data;
  }

  private async store(
    control: string,
    last: Buffer,
    paused: readonly StanPause[],
    moved: readonly MovedDurable[],
  ): Promise<void> {
    // The channel has another purpose, or the format of a newer release.
    if (parsePauses(last) === undefined) return;
    const data = encodePauses(paused, parseDeadLetterRequests(last), parseSubscriptionRecord(last), moved);
    const ledger = new PublishLedger({ driver: this.driver, options: resolvePublishOptions(), isRepeated: true });
    await new Promise<void>((resolve, reject) => {
      ledger.publish(control, data, { settle: (error) => (error === undefined ? resolve() : reject(error)) });
    });
  }
}

/**
 * Stands in for the last message of a control channel that STAN has lost, as in the restart of a memory store. It omits
 * the requests of `dead-letters add`, whose sequences may mean other events on STAN.
 */
export async function recoverLast(jetstream: JetStreamEndpoint, control: string): Promise<Buffer> {
  const data = (await readLastOnJetStream(jetstream, control))?.data ?? encodePauses([]);
  return encodePauses(parsePauses(data) ?? [], [], parseSubscriptionRecord(data), parseMovedDurables(data));
}

async function readLastOnJetStream(
  jetstream: JetStreamEndpoint,
  control: string,
): Promise<{ readonly data: Buffer; readonly isCopy: boolean } | undefined> {
  // A user with narrow permissions has none for the stream of a service without a control channel.
  const stream = await findCopiedStream(jetstream, control).catch((error: unknown) => {
    if (!isForbidden(error)) throw error;
  });
  if (stream === undefined) return undefined;
  const last = await unlessMissing(jetstream.api.getEvent(stream.name, { last_by_subj: control }));
  if (last === undefined) return undefined;
  const isCopy = readStanTimestampNs(decodeHeaders(last)) !== undefined;
  return { data: Buffer.from(last.message.data ?? '', 'base64'), isCopy };
}

/** All pauses on JetStream, and those on STAN of the subjects that are not read on JetStream. */
async function mergePauses(
  lastOnStan: Buffer,
  jetstream: JetStreamEndpoint,
  control: string,
  onJetStream: readonly MovedDurable[],
): Promise<readonly StanPause[]> {
  const onStan = parsePauses(lastOnStan) ?? [];
  const last = onJetStream.length === 0 ? undefined : await readLastOnJetStream(jetstream, control);
  // If the last message there is a copy, STAN has that message or a newer one.
  if (last === undefined || last.isCopy) return onStan;
  const paused = parsePauses(last.data);
  if (paused === undefined) return onStan;
  const isDecided = ({ subject, group }: StanPause): boolean =>
    onJetStream.some((one) => one.subject === subject) ||
    paused.some((one) => one.subject === subject && one.group === group);
  return activePauses([...paused, ...onStan.filter((pause) => !isDecided(pause))]);
}

function toMovedDurable({ channel, durableName, queueGroup, clientId }: DurableIdentity): MovedDurable {
  return { subject: channel, durableName, queueGroup, clientId };
}

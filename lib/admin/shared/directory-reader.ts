import type { Driver } from '../../core/driver/driver.js';
import type { RunningInstance } from '../../core/instances/instance-query.js';
import { parseSubscriptionRecord } from '../../core/instances/subscription-record.js';
import type { RecordedSubscription } from '../../core/instances/subscription-record.js';
import { getControlSubject, getServiceOfControl, isServiceName } from '../../core/options/service.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { isDoneWithin } from '../../core/util/clock.js';
import { inParallel } from '../../core/util/in-parallel.js';
import type { ChannelList } from './channel-list.js';
import { readChannel, readConcurrency, readLast } from './channel-reader.js';
import { getChannelVersion } from './channel-version.js';
import type { Instances } from './instances.js';
import { isControlSubject } from './internal-subscriptions.js';
import { ignoreUnavailable } from './session.js';
import type { Session } from './session.js';
import { listClaims } from './list-claims.js';
import { ServiceDirectory } from './service-directory.js';

/** Reads the services' records of their subscriptions. Whatever it cannot read in time is left to the broker's names. */
export class DirectoryReader {
  /** By control channel. A record is read again when its channel has changed. */
  private readonly cache = new Map<string, { readonly version: string; readonly record: StoredRecord }>();

  constructor(
    private readonly session: Session,
    private readonly channelList: ChannelList,
    private readonly instances: Instances,
  ) {}

  /** Never rejects. */
  async read(query: DirectoryQuery = {}): Promise<ServiceDirectory> {
    const { control } = query;
    const channels = query.channels ?? (await this.listChannels());
    const controls = (channels ?? (await this.findNamed(query))).filter(({ subject }) =>
      control === undefined ? isControlSubject(subject) : subject === control,
    );
    const reported = new Set(control === undefined ? query.instances?.map((instance) => instance.control) : []);
    const otherwiseNamed = channels?.filter(({ subject }) => reported.has(subject) && !isControlSubject(subject)) ?? [];
    const records = await this.readRecords([...controls, ...otherwiseNamed]);
    const services = controls.flatMap(({ subject }) => getServiceOfControl(subject) ?? []);
    const create = (running: readonly RunningInstance[]): ServiceDirectory => {
      const instances = running.filter((instance) => instance.control === (control ?? instance.control));
      return new ServiceDirectory(listClaims({ channels, records, instances }), services);
    };
    const directory = create(query.instances ?? []);
    if (query.instances !== undefined || !directory.hasRivals) return directory;
    // After a rename, both names have a record of the group.
    return this.instances.query().then(
      ({ instances }) => create(instances),
      () => directory,
    );
  }

  /**
   * For commands that need no session on STAN, and so may be unable to open one. Reads nothing if each group has a control
   * channel of its own name.
   */
  async readIfNeeded(query: DirectoryQuery): Promise<ServiceDirectory> {
    if (this.session.isJetStream) return this.read(query);
    const channels = query.channels ?? (await this.listChannels());
    const claims = listClaims({ channels, records: new Map(), instances: [] });
    const isNeeded = claims.some(({ source }) => source === 'name');
    return isNeeded ? this.read({ ...query, channels }) : new ServiceDirectory(claims);
  }

  /** The user may lack the permission, and STAN needs its monitoring port. */
  private async listChannels(): Promise<readonly ChannelInfo[] | undefined> {
    if (!this.session.hasChannels) return undefined;
    const listing = this.channelList.read(ignoreUnavailable).catch(() => undefined);
    return (await isDoneWithin(maxReadMs, listing)) ? listing : undefined;
  }

  /** The one control channel that the query points to. */
  private async findNamed({ name = '', control, mayCreateChannel }: DirectoryQuery): Promise<ControlState[]> {
    const [service] = name.split('/');
    const subject = control ?? (isServiceName(service) ? getControlSubject(service) : undefined);
    if (subject === undefined) return [];
    if (!this.session.hasChannels) return mayCreateChannel === true ? [{ subject }] : [];
    const finding = this.session
      .channels()
      .then((source) => source.channel(subject, ignoreUnavailable))
      .catch(() => undefined);
    const found = (await isDoneWithin(maxReadMs, finding)) ? await finding : undefined;
    return found === undefined ? [] : [found];
  }

  /** Newest first. */
  private async readRecords(controls: readonly ControlState[]): Promise<Map<string, readonly RecordedSubscription[]>> {
    const filled = controls.filter(({ events }) => events !== 0);
    const reading = inParallel(filled, readConcurrency, async (channel) => {
      try {
        const { driver } = await this.session.connect();
        const version = getChannelVersion(driver, channel);
        if (channel.events !== undefined && this.cache.get(channel.subject)?.version === version) return;
        this.cache.set(channel.subject, { version, record: await readRecord(driver, channel) });
      } catch {
        // The user may lack the permission to read the channels of other services.
      }
    });
    if (filled.length > 0) await isDoneWithin(maxReadMs, reading);
    const found = filled.flatMap(({ subject }) => {
      const { record } = this.cache.get(subject) ?? {};
      return record === undefined ? [] : { subject, ...record };
    });
    found.sort((one, other) => other.storedAtMs - one.storedAtMs);
    return new Map(found.map(({ subject, entries }) => [subject, entries]));
  }
}

export interface DirectoryQuery {
  /** All channels, if the caller has listed them. */
  readonly channels?: readonly ChannelInfo[] | undefined;
  /** The replies of the instances, if the caller has asked them. */
  readonly instances?: readonly RunningInstance[] | undefined;
  /** Leaves out what services with other control channels claim. */
  readonly control?: string | undefined;
  /** The name to resolve. If the channels cannot be listed, only the record of that service is read. */
  readonly name?: string | undefined;
  /** Allows reading that record on STAN without monitoring, which creates a channel that is missing. */
  readonly mayCreateChannel?: boolean;
}

type ControlState = Pick<ChannelInfo, 'subject'> & Partial<ChannelInfo>;

interface StoredRecord {
  readonly entries: readonly RecordedSubscription[];
  readonly storedAtMs: number;
}

const maxReadMs = 5_000;
const maxSearchedMessages = 1_000;

/** A pause that a release before 0.5.0 has stored has no record, so the last message may lack it. */
async function readRecord(driver: Driver, { subject, events }: ControlState): Promise<StoredRecord> {
  const hasRecord = ({ data }: { readonly data: Buffer }): boolean => parseSubscriptionRecord(data) !== undefined;
  let message = await readLast(driver, subject);
  if (message !== undefined && !hasRecord(message) && events !== 1) {
    const sequence = message.sequence - maxSearchedMessages;
    const startAt = (events ?? message.sequence) > maxSearchedMessages && sequence > 0 ? { sequence } : 'first';
    message = (await readChannel(driver, subject, { startAt, isWanted: hasRecord })).at(-1);
  }
  if (message === undefined) return { entries: [], storedAtMs: 0 };
  return { entries: parseSubscriptionRecord(message.data) ?? [], storedAtMs: message.storedAt.getTime() };
}

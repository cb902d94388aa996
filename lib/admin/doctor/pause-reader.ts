import type { RunningInstance } from '../../core/instances/instance-query.js';
import { activePauses, broadcastGroup, findGroupPause } from '../../core/instances/pauses.js';
import type { StanPause } from '../../core/instances/pauses.js';
import { getServiceName } from '../../core/reports/channel-info.js';
import type { ChannelInfo } from '../../core/reports/channel-info.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { isFollowed, readPauses } from '../pauses/control-channel.js';
import { readConcurrency } from '../shared/channel-reader.js';
import { getChannelVersion } from '../shared/channel-version.js';
import { isInternal } from '../shared/internal-subscriptions.js';
import type { ServiceDirectory } from '../shared/service-directory.js';
import type { Session } from '../shared/session.js';
import type { Snapshot, StoredPause } from './snapshot.js';

/**
 * Finds the stored pause of each subscription. The broker alone shows no sign of one: a paused subscription stays open
 * during a long run or after a kill, and disappears if it has no durable.
 */
export class PauseReader {
  /** By control channel, so that an unchanged one is not read again. */
  private lists = new Map<string, PauseList>();

  constructor(private readonly session: Session) {}

  async read(
    channels: readonly ChannelInfo[],
    instances: readonly RunningInstance[],
    directory: ServiceDirectory,
  ): Promise<Snapshot['pauses']> {
    const readers = listReaders(channels, instances, directory);
    const wanted = new Set(readers.map(({ control }) => control));
    const controls = channels.filter(({ subject }) => wanted.has(subject));
    const lists = new Map(
      await inParallel(controls, readConcurrency, async (one) => [one.subject, await this.readList(one)] as const),
    );
    this.lists = lists;
    const byGroup = new Map<string, StoredPause[]>();
    for (const { name, group, subject, control } of readers) {
      const { paused = [], isHeld = false } = lists.get(control) ?? {};
      const pause = findGroupPause(activePauses(paused), subject, group);
      if (pause !== undefined) byGroup.getOrInsert(name, []).push({ ...pause, isHeld });
    }
    return byGroup;
  }

  private async readList(control: ChannelInfo): Promise<PauseList> {
    const version = getChannelVersion((await this.session.connect()).driver, control);
    const isHeld = isFollowed(control);
    const known = this.lists.get(control.subject);
    if (known?.version === version) return { ...known, isHeld };
    // Lacking permission to read it must not hide other findings. The remedy for an offline service mentions pauses.
    return readPauses(this.session, control).then(
      (paused = []) => ({ version, paused, isHeld }),
      () => ({ version: undefined, paused: [], isHeld }),
    );
  }
}

interface PauseList {
  readonly version: string | undefined;
  readonly paused: readonly StanPause[];
  readonly isHeld: boolean;
}

interface Reader {
  /** See `getServiceName()`. */
  readonly name: string;
  /** The `group` of a pause that stops only this reader. */
  readonly group: string;
  readonly subject: string;
  readonly control: string;
}

/** The subscriptions on the broker, and the handlers of the running instances. */
function listReaders(
  channels: readonly ChannelInfo[],
  instances: readonly RunningInstance[],
  directory: ServiceDirectory,
): Reader[] {
  const readers = new Map<string, Reader>();
  const add = (name: string, subject: string, isBroadcast: boolean): void => {
    const control = directory.getControl(name, subject);
    readers.set(`${name} ${subject}`, { name, group: isBroadcast ? broadcastGroup : name, subject, control });
  };
  for (const { clientId, control, handlers = [] } of instances)
    if (control !== undefined) for (const { service, subject } of handlers) add(service, subject, service === clientId);
  for (const one of channels.flatMap(({ subscriptions }) => subscriptions))
    if (!isInternal(one)) add(getServiceName(one), one.subject, (one.queueGroup ?? one.durableName) === undefined);
  return [...readers.values()];
}

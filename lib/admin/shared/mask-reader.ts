import type { ChannelInfo } from '../../core/reports/channel-info.js';
import type { OutboxEntry } from '../../core/store/outbox-admin.js';
import type { ParkedContent } from '../../core/store/store-admin.js';
import { inParallel } from '../../core/util/in-parallel.js';
import { readConcurrency, readFirst } from './channel-reader.js';
import { Deadline } from './deadline.js';
import type { EventMask } from './event-mask.js';
import type { EventView } from './event-view.js';
import { ignoreUnavailable } from './session.js';
import type { Session } from './session.js';
import type { Store } from './store.js';

interface EventAddress {
  readonly subject?: string | undefined;
  readonly sequence?: number | undefined;
  /** For a parked event, which its store keeps even after the broker has dropped it. */
  readonly readParked?: () => Promise<ParkedContent | undefined>;
}

/** Reads the events that retry records, instances and the lists of a store only name, to learn their hidden values. */
export class MaskReader {
  private readonly cache = new Map<string, Promise<EventMask | undefined>>();
  private clearedAtMs = 0;

  constructor(
    private readonly session: Session,
    private readonly view: EventView,
  ) {}

  /** Maps each item with the mask of its event. Never waits longer than `timeMs` for the broker. */
  async map<Item extends EventAddress, Result>(
    items: readonly Item[],
    apply: (item: Item, mask: EventMask, isTimedOut: boolean) => Result,
    timeMs = 3_000,
  ): Promise<Result[]> {
    const { view } = this;
    if (!view.needsPayloads) return items.map((item) => apply(item, view.mask(), false));
    const deadline = new Deadline(timeMs);
    const channels: Channels = new Map();
    return inParallel(items, readConcurrency, async (item) => {
      const mask = deadline.isOver ? undefined : this.get(item, channels);
      const isRead = mask !== undefined && (await deadline.waitFor(mask));
      return apply(item, isRead ? await mask : view.mask(), !isRead);
    });
  }

  /** `undefined` if the event has left the outbox. */
  async readOutbox(store: Store, entry: OutboxEntry): Promise<EventMask | undefined> {
    if (!this.view.isRedacting) return this.view.mask();
    const { service, subject, id, ref, addedAtMs, headerText } = entry;
    return this.readOnce(JSON.stringify([service, subject, id, ref, addedAtMs]), async () => {
      const data = await store.read(({ outbox }) => outbox.readPayload(entry));
      return data === undefined ? undefined : this.view.mask(data, headerText);
    });
  }

  private async get({ subject, sequence, readParked }: EventAddress, channels: Channels): Promise<EventMask> {
    if (subject === undefined || sequence === undefined) return this.view.mask();
    const reading = this.readOnce(`${subject} ${sequence}`, async () => {
      const parked = await readParked?.();
      return parked === undefined
        ? this.read(subject, sequence, channels)
        : this.view.mask(parked.data, parked.headerText);
    });
    return (await reading.catch(() => undefined)) ?? this.view.mask();
  }

  private async readOnce(key: string, read: () => Promise<EventMask | undefined>): Promise<EventMask | undefined> {
    if (this.cache.size > maxCached || performance.now() - this.clearedAtMs > cacheMs) {
      this.cache.clear();
      this.clearedAtMs = performance.now();
    }
    try {
      return await this.cache.getOrInsertComputed(key, read);
    } catch (error) {
      this.cache.delete(key);
      throw error;
    }
  }

  private async read(subject: string, sequence: number, channels: Channels): Promise<EventMask | undefined> {
    // On STAN, reading an unknown channel would create it.
    const channel = await channels.getOrInsertComputed(subject, async () =>
      (await this.session.channels()).channel(subject, ignoreUnavailable),
    );
    const isStored = channel !== undefined && sequence >= channel.firstSequence && sequence <= channel.lastSequence;
    const event = isStored ? await readFirst((await this.session.connect()).driver, subject, sequence) : undefined;
    return event?.sequence === sequence ? this.view.mask(event.data, event.headerText) : undefined;
  }
}

/** The lookups of one call, by subject. Each lists all subscriptions of its subject. */
type Channels = Map<string, Promise<ChannelInfo | undefined>>;

const maxCached = 5_000;
/** A recreated stream has other events at the same sequences. */
const cacheMs = 300_000;

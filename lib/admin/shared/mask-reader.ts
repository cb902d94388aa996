import { inParallel } from '../../core/util/in-parallel.js';
import { readConcurrency, readFirst } from './channel-reader.js';
import { Deadline } from './deadline.js';
import type { EventMask } from './event-mask.js';
import type { EventView } from './event-view.js';
import { ignoreUnavailable } from './session.js';
import type { Session } from './session.js';

interface EventAddress {
  readonly subject?: string | undefined;
  readonly sequence?: number | undefined;
}

/** Reads the events that retry records, parked events and instances only name, to learn their hidden values. */
export class MaskReader {
  private readonly cache = new Map<string, Promise<EventMask>>();
  private clearedAtMs = 0;

  constructor(
    private readonly session: Session,
    private readonly view: EventView,
  ) {}

  /** Maps each item with the mask of its event. Never waits longer than `timeMs` for the broker. */
  async map<Item extends EventAddress, Result>(
    items: readonly Item[],
    apply: (item: Item, mask: EventMask) => Result,
    timeMs = 3_000,
  ): Promise<Result[]> {
    const { view } = this;
    if (!view.needsPayloads) return items.map((item) => apply(item, view.mask()));
    if (this.cache.size > maxCached || performance.now() - this.clearedAtMs > cacheMs) {
      this.cache.clear();
      this.clearedAtMs = performance.now();
    }
    const deadline = new Deadline(timeMs);
    return inParallel(items, readConcurrency, async (item) => {
      const mask = deadline.isOver ? undefined : this.get(item);
      return apply(item, mask !== undefined && (await deadline.waitFor(mask)) ? await mask : view.strictMask);
    });
  }

  private async get({ subject, sequence }: EventAddress): Promise<EventMask> {
    if (subject === undefined || sequence === undefined) return this.view.mask();
    const key = `${subject} ${sequence}`;
    try {
      return await this.cache.getOrInsertComputed(key, () => this.read(subject, sequence));
    } catch {
      this.cache.delete(key);
      return this.view.mask();
    }
  }

  private async read(subject: string, sequence: number): Promise<EventMask> {
    // On STAN, reading an unknown channel would create it.
    const channel = await (await this.session.channels()).channel(subject, ignoreUnavailable);
    const isStored = channel !== undefined && sequence >= channel.firstSequence && sequence <= channel.lastSequence;
    const event = isStored ? await readFirst((await this.session.connect()).driver, subject, sequence) : undefined;
    return event?.sequence === sequence ? this.view.mask(event.data, event.headerText) : this.view.mask();
  }
}

const maxCached = 5_000;
/** A recreated stream has other events at the same sequences. */
const cacheMs = 300_000;

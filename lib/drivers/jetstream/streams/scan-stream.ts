import type { StoredEvent } from '../connection/jetstream-api.js';

/**
 * Reads the matching messages in a range of sequences without a consumer, in order. One request returns one message, so
 * each round walks several segments at once. Their length follows the density of the messages.
 * @param getNext - returns the first matching message from a sequence on
 */
export async function* scanStream(
  getNext: (sequence: number) => Promise<StoredEvent | undefined>,
  after: number,
  upTo: number,
): AsyncGenerator<{ readonly sequence: number; readonly events: StoredEvent[] }> {
  const walk = async (from: number, to: number): Promise<{ events: StoredEvent[]; next: number }> => {
    const events: StoredEvent[] = [];
    for (let next = from; next <= to;) {
      const event = await getNext(next);
      if (event === undefined || event.message.seq > to) return { events, next: event?.message.seq ?? Infinity };
      events.push(event);
      next = event.message.seq + 1;
    }
    return { events, next: to + 1 };
  };
  // The first rounds are narrow, so that a few messages cost a few requests.
  let [width, length] = [1, perSegment];
  for (let from = after + 1; from <= upTo; width = Math.min(maxWidth, width * 2)) {
    const starts = Array.from({ length: width }, (_, index) => from + index * length).filter((start) => start <= upTo);
    const segments = await Promise.all(starts.map((start) => walk(start, Math.min(upTo, start + length - 1))));
    const events = segments.flatMap((segment) => segment.events);
    from = segments.at(-1)?.next ?? Infinity;
    length = Math.max(perSegment, Math.ceil(length * Math.min(4, (width * perSegment) / events.length)));
    yield { sequence: Math.min(upTo, from - 1), events };
  }
}

const maxWidth = 32;
const perSegment = 16;

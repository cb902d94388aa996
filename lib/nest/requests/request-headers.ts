import type { CoreHeaders, HeaderList } from '../../core/driver/core-nats.js';
import { describeValue } from '../../core/errors/describe.js';
import { InvalidHeadersError } from '../../core/errors/publish.js';
import { isObject } from '../../core/options/rules.js';

/** No stream name has a dot, so a stream that captures the subject of a request refuses to store it. */
export const noStreamHeader = ['Nats-Expected-Stream', 'nestjs-stan.request'] as const;

/** Marks a message as an event for JetStream. */
export const eventIdHeader = 'Nats-Msg-Id';

/**
 * Validates the headers of a `NatsRecord`: an object, a `Map`, or the result of the NATS client's `headers()`.
 * @throws InvalidHeadersError (STAN_INVALID_HEADERS)
 */
export function toHeaderList(headers: unknown, subject: string, kind: 'request' | 'reply'): HeaderList {
  if (headers === undefined || headers === null) return [];
  const fail = (reason: string): never => {
    throw new InvalidHeadersError(subject, reason, { kind });
  };
  if (!isObject(headers)) return fail(`expected an object or a Map, got ${describeValue(headers)}`);
  const entries = Symbol.iterator in headers ? [...(headers as Iterable<[unknown, unknown]>)] : Object.entries(headers);
  return entries.flatMap(([name, values]) => {
    if (typeof name !== 'string' || !/^[!-9;-~]+$/.test(name))
      return fail(`the name ${describeValue(name)} must be printable ASCII without spaces and colons`);
    if (name === eventIdHeader) return fail(`${name} marks an event; use another name`);
    // A handler of Nest's NATS transport may pass on the headers that it has received.
    if (name === noStreamHeader[0]) return [];
    return [values as unknown].flat().map((value) => {
      // The value is not shown, since it may be a token.
      if (typeof value !== 'string' || /[\r\n]/.test(value)) return fail(`"${name}" must be a string of one line`);
      return [name, value] as const;
    });
  });
}

/** For telemetry: lowercase names, and the first value of each. */
export function toHeaderMap(headers: Iterable<readonly [string, string | string[]]> = []): Map<string, string> {
  const map = new Map<string, string>();
  for (const [name, values] of headers)
    if (!map.has(name.toLowerCase())) map.set(name.toLowerCase(), [values].flat()[0] ?? '');
  return map;
}

/** The `metadata` of a packet, which carries the headers if the client has none. A repeated name has an array. */
export function toMetadata(headers: HeaderList): object {
  const byName = new Map<string, string | string[]>();
  for (const [name, value] of headers) {
    const earlier = byName.get(name);
    byName.set(name, earlier === undefined ? value : [earlier, value].flat());
  }
  return Object.fromEntries(byName);
}

/** The `metadata` of a packet, with the methods that read the NATS client's headers. */
export class MetadataHeaders implements CoreHeaders {
  readonly code = 0;
  private readonly byName = new Map<string, string[]>();

  constructor(metadata: object) {
    for (const [name, given] of Object.entries(metadata)) {
      const values = [given as unknown].flat().filter((value) => typeof value === 'string');
      if (values.length > 0) this.byName.set(name, values);
    }
  }

  get(name: string): string {
    return this.values(name)[0] ?? '';
  }

  values(name: string): string[] {
    return this.byName.get(name) ?? [];
  }

  has(name: string): boolean {
    return this.byName.has(name);
  }

  keys(): string[] {
    return [...this.byName.keys()];
  }

  delete(name: string): void {
    this.byName.delete(name);
  }

  [Symbol.iterator](): Iterator<[string, string[]]> {
    return this.byName.entries();
  }
}

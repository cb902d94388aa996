import { findScheduleId } from '../../core/cron/occurrence.js';
import { InvalidOptionError } from '../../core/errors/options.js';
import { decodeHeaders } from '../../core/payload/headers.js';
import type { EventQuery } from '../api/events.js';
import type { EventView } from '../shared/event-view.js';
import { isKeyAlias, isKeyOrAlias } from '../shared/key-alias.js';
import { isUnreadable, readPayload } from '../shared/payload.js';
import { createFieldFinder, createFieldMatcher, getField } from '../shared/payload-fields.js';

/** Tests events against the `id`, `key` or `where` of a query, after redaction. */
export class EventMatcher {
  /** How many payloads were not JSON. */
  unreadable = 0;
  readonly matchesAll: boolean;
  private readonly header: readonly [name: string, value: string] | undefined;
  private readonly hasField: ((data: unknown) => boolean) | undefined;

  /** @throws InvalidOptionError unless the query selects in exactly one way */
  constructor(
    { id, key, where, sequence, order }: Omit<EventQuery, 'subject'>,
    private readonly view: EventView,
    method: 'events' | 'search' = 'events',
  ) {
    const owner = `StanAdmin.${method}()`;
    const selectors = method === 'events' ? 'id, key, where and sequence' : 'id, key and where';
    const given = Object.entries({ id, key, where, sequence }).filter(([, value]) => value !== undefined);
    this.matchesAll = given.length === 0 && order === 'newest';
    if (given.length !== 1 && !this.matchesAll)
      throw new InvalidOptionError('query', `exactly one of ${selectors}`, Object.fromEntries(given), { owner });
    const [, path, value = id] = fieldQuery.exec(where ?? '') ?? [];
    if (where !== undefined && value === undefined)
      throw new InvalidOptionError('where', 'field=value', where, { owner });
    this.header = id !== undefined ? ['id', id] : key !== undefined ? ['key', key] : undefined;
    if (value === undefined) return;
    const matches = createMatcher(value, where);
    const find = path === undefined ? (data: unknown) => [getField(data, 'id')] : createFieldFinder(path.trim());
    this.hasField = (data) => find(data).some(matches);
  }

  /** Whether the payload of an event with these stored headers is worth reading. */
  mayMatch(headerText: string): boolean {
    return this.hasField !== undefined || this.hasStoredHeader(headerText);
  }

  matches(event: MatchedEvent): boolean {
    const { data, headerText } = event;
    return (
      this.matchesAll || this.matchesHeaders(headerText, data) || this.isOccurrence(event) || this.matchesPayload(data)
    );
  }

  private hasStoredHeader(headerText: string): boolean {
    if (this.header === undefined) return false;
    const [name, value] = this.header;
    return isKeyOrAlias(value, decodeHeaders(headerText).get(name));
  }

  private matchesHeaders(headerText: string, data: Buffer): boolean {
    // Compare the stored value first, which needs no redaction of the payload.
    if (this.header === undefined || !this.hasStoredHeader(headerText)) return false;
    const [name, value] = this.header;
    return this.view.headers(headerText, this.view.mask(data, headerText))[name] === value;
  }

  /** The id of a schedule matches its occurrences. If `redact` hides that id, only its alias does. */
  private isOccurrence(event: MatchedEvent): boolean {
    const [name, value = ''] = this.header ?? [];
    const scheduleId = name === 'id' ? findScheduleId(event) : undefined;
    if (!isKeyOrAlias(value, scheduleId)) return false;
    if (isKeyAlias(value)) return true;
    const { data, headerText } = event;
    return (
      this.view.headers(headerText, this.view.mask(data, headerText))['id'] === decodeHeaders(headerText).get('id')
    );
  }

  private matchesPayload(stored: Buffer): boolean {
    const data = this.hasField === undefined ? undefined : this.view.data(stored);
    if (this.hasField === undefined || data === undefined) return false;
    const payload = readPayload(data);
    if (isUnreadable(payload)) this.unreadable += 1;
    return payload.kind === 'json' && this.hasField(payload.value);
  }
}

interface MatchedEvent {
  readonly subject: string;
  readonly data: Buffer;
  readonly headerText: string;
}

/** People write `name = Ann` and `name="Ann"` too. An id is taken literally. */
function createMatcher(value: string, where: string | undefined): (field: unknown) => boolean {
  const trimmed = value.trim();
  const quoted = /^(["'])(.*)\1$/s.exec(trimmed)?.[2];
  const matchers = (where === undefined ? [value] : [...new Set([value, trimmed])]).map(createFieldMatcher);
  return (field) =>
    (where !== undefined && quoted !== undefined && field === quoted) || matchers.some((matches) => matches(field));
}

export const fieldQuery = /^([^=]+)=(.*)$/s;

import type { HiddenValues } from './hidden-values.js';
import { toKeyAlias } from './key-alias.js';
import type { Redaction } from './redaction.js';

/** What replaces an error text that may quote a hidden value. */
export const hiddenError = '[hidden]';

/** Hides the redacted values of one event in the texts that describe it. */
export class EventMask {
  /** @param values - `undefined` if the event's payload is not available, so that any error or key may quote a secret */
  constructor(
    private readonly redact: Redaction | undefined,
    private readonly values: HiddenValues | undefined,
  ) {}

  /** For an id or a header. The option `redact` may return `undefined` for a header that the event lacks. */
  text<Text extends string | undefined>(text: Text): Text | string {
    return text === undefined ? text : (this.values?.replace(text) ?? text);
  }

  /** For an id by which actions select an event. */
  id(id: string): string {
    return this.text(id) === id ? id : toKeyAlias(id);
  }

  /** For a message, a stack or a cause. */
  error<Text extends string | undefined>(text: Text): Text | string {
    const { redact, values } = this;
    if (redact === undefined || text === undefined || text === '') return text;
    if (redact.hidesPayloads || values === undefined) return hiddenError;
    // Names come first, since a hidden value may be the word by which another is recognized.
    return values.replace(redact.error(text), true);
  }

  /** A hidden key becomes its alias, which keeps rows apart and which actions accept. */
  key<Key extends string | undefined>(key: Key): Key | string {
    if (this.redact === undefined || key === undefined) return key;
    return this.redact.hidesPayloads || this.values?.replace(key) !== key ? toKeyAlias(key) : key;
  }
}

import { createHash } from 'node:crypto';
import type { StanAdminRedaction } from '../api/options.js';
import type { HiddenValues } from './hidden-values.js';
import { redacted } from './secret-values.js';

/** What replaces an error text that may quote a hidden value. */
export const hiddenError = '[hidden]';

/** Hides the redacted values of one event in the texts that describe it. */
export class EventMask {
  /**
   * @param values - `undefined` if the event's payload is not available
   * @param isStrict - whether to assume that an unavailable payload has hidden values
   */
  constructor(
    private readonly redact: StanAdminRedaction | undefined,
    private readonly values: HiddenValues | undefined,
    private readonly isStrict = redact?.isStrict === true,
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
    if (redact.hidesPayloads === true || (values === undefined && this.isStrict)) return hiddenError;
    // Names come first, since a hidden value may be the word by which another is recognized.
    const shown = redact.error?.(text) ?? text;
    return values?.replace(shown) ?? shown.replace(quotedRow, `$1${redacted}`);
  }

  /** A hidden key becomes its alias, which keeps rows apart and which actions accept. */
  key<Key extends string | undefined>(key: Key): Key | string {
    if (this.redact === undefined || key === undefined) return key;
    const isHidden = this.values === undefined ? this.isStrict : this.values.replace(key) !== key;
    return isHidden || this.redact.hidesPayloads === true ? toKeyAlias(key) : key;
  }
}

/** Drizzle and Postgres quote the values of a row without their names. */
const quotedRow = /(\bparams: |Failing row contains ).*/s;

/** The same in every process, since an action may reach another replica than the list did. */
export function toKeyAlias(key: string): string {
  return `[redacted ${createHash('sha256').update(key).digest('hex').slice(0, 8)}]`;
}

export const isKeyAlias = (key: string): boolean => /^\[redacted [\da-f]{8}\]$/.test(key);

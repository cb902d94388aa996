import { EventView } from '../../lib/admin/shared/event-view.js';
import { Redactor } from '../../lib/admin/shared/redactor.js';

/** The view of a dashboard that has these words in its option `redact`. */
export function createRedactingView(words: readonly string[] = []): EventView {
  const redactor = new Redactor(words);
  return new EventView(
    {
      payload: (data) => redactor.redactPayload(data),
      headers: (headers) => redactor.redactHeaders(headers),
      error: (text) => redactor.redactText(text),
      isStrict: words.length > 0,
    },
    Infinity,
  );
}

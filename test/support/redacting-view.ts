import { EventView } from '../../lib/admin/shared/event-view.js';

/** The view of a dashboard that has these words in its option `redact`. */
export function createRedactingView(secretNames: readonly string[] = []): EventView {
  return new EventView({ payload: (data) => data, headers: (headers) => headers, secretNames }, Infinity);
}

import { useEffect, useState } from 'preact/hooks';
import { toSearch } from './api.js';
import type { Query } from './api.js';

/** The filters of a screen, which live in the URL. */
export type Filters = Readonly<Partial<Record<string, string>>>;

export const href = (screen: string, query: Query = {}): string => `#/${screen}${toSearch(query)}`;

/** `replace` keeps each keystroke of a filter out of the browser's history. */
export function navigate(screen: string, query: Query, replace = false): void {
  if (replace) location.replace(href(screen, query));
  else location.assign(href(screen, query));
}

export function useLocation(): { screen: string; filters: Filters } {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = (): void => setHash(location.hash);
    update();
    addEventListener('hashchange', update);
    return () => removeEventListener('hashchange', update);
  }, []);
  const [, screen = '', search] = /^#\/([^?]*)(.*)/.exec(hash) ?? [];
  return { screen, filters: Object.fromEntries(new URLSearchParams(search)) };
}

import { createContext } from 'preact';
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import { get, toSearch } from './api.js';
import type { ApiError, Query } from './api.js';

/** Neither field is set while it loads. Both are set if a refresh has failed. */
export interface Resource<Data> {
  readonly data?: Data | undefined;
  readonly error?: ApiError | undefined;
  readonly reload: () => void;
}

/** `revision` counts the user's actions; each reloads everything. */
export const RefreshContext = createContext({ isRefreshing: true, revision: 0 });

const refreshMs = 5_000;

interface ResourceOptions {
  /** With `'untilLoaded'`, only a failed request is repeated, as while a queue is being indexed. @defaultValue true */
  readonly polls?: boolean | 'untilLoaded';
  readonly everyMs?: number;
  /** While it returns true, polling does not change the data. */
  readonly isHeld?: () => boolean;
}

/** Loads a route and keeps it fresh. An `undefined` route loads nothing. */
export function useResource<Data>(
  route: string | undefined,
  query: Query = {},
  { polls = true, everyMs = refreshMs, isHeld }: ResourceOptions = {},
): Resource<Data> {
  const { isRefreshing, revision } = useContext(RefreshContext);
  const path = route === undefined ? undefined : route + toSearch(query);
  const [state, setState] = useState<{ path?: string; data?: Data | undefined; error?: ApiError }>({});
  const [reloads, setReloads] = useState(0);
  const isPolling = useRef(false);
  isPolling.current = polls !== false && isRefreshing;

  useEffect(() => {
    if (path === undefined) return undefined;
    let isCurrent = true;
    let isDone = polls === false;
    let timer: number | undefined;
    const load = async (isPoll: boolean): Promise<void> => {
      const isWanted = (): boolean =>
        isCurrent && (!isPoll || (isPolling.current && !document.hidden && isHeld?.() !== true));
      try {
        const data = isWanted() ? await get<Data>(path) : undefined;
        if (data !== undefined && isWanted()) {
          setState({ path, data });
          isDone = polls !== true;
        }
      } catch (failure) {
        const error = failure as ApiError;
        if (isCurrent) setState((last) => ({ path, data: last.path === path ? last.data : undefined, error }));
      }
      if (isCurrent && !isDone) timer = window.setTimeout(() => void load(true), everyMs);
    };
    const reloadIfVisible = (): void => {
      if (isPolling.current && !isDone && !document.hidden) setReloads((count) => count + 1);
    };
    void load(false);
    document.addEventListener('visibilitychange', reloadIfVisible);
    return () => {
      isCurrent = false;
      clearTimeout(timer);
      document.removeEventListener('visibilitychange', reloadIfVisible);
    };
  }, [path, polls, revision, reloads]);

  const reload = (): void => {
    setState({});
    setReloads((count) => count + 1);
  };
  return state.path === path ? { data: state.data, error: state.error, reload } : { reload };
}

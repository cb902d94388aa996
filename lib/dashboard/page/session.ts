import { createContext } from 'preact';
import type { ComponentChildren } from 'preact';
import { useContext } from 'preact/hooks';
import type { Overview } from '../../admin/api/overview.js';
import type { DashboardInfo } from '../server/api-types.js';
import type { Query } from './api.js';
import type { Resource } from './use-resource.js';

/** An action that the user confirms in a dialog. */
export interface Action {
  readonly title: string;
  /** Explains the effect, and may have form fields. */
  readonly content: ComponentChildren;
  readonly confirmLabel: string;
  /** @defaultValue 'Cancel' */
  readonly dismissLabel?: string;
  readonly isDestructive?: boolean;
  readonly route: string;
  readonly body: (form: FormData) => object;
  readonly describeResult: (done: number) => string;
  /** Why nothing was done, if the server gives no reason. */
  readonly noEffectReason?: string;
  /** Returns the query of `dead-letters/outcome`, if the action has an outcome to follow. */
  readonly getOutcomeQuery?: (form: FormData, done: number) => Query | undefined;
}

/** What all screens share. */
export interface Session {
  readonly info: DashboardInfo;
  readonly overview: Resource<Overview>;
  readonly confirm: (action: Action) => void;
  /** Runs a harmless action without a dialog. */
  readonly run: (route: string, body: object, describeResult: (done: number) => string) => void;
  readonly notify: (message: string) => void;
}

export const SessionContext = createContext<Session | undefined>(undefined);

export const useSession = (): Session => useContext(SessionContext) as Session;

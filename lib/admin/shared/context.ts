import { hostname, userInfo } from 'node:os';
import type { Mutex } from '../../core/util/synchronization.js';
import type { StanAdminLimits } from '../api/options.js';
import type { DirectoryReader } from './directory-reader.js';
import type { ChannelList } from './channel-list.js';
import type { EventView } from './event-view.js';
import type { Instances } from './instances.js';
import type { MaskReader } from './mask-reader.js';
import type { Session } from './session.js';
import type { Store } from './store.js';

/** What the operations of one `StanAdmin` share. */
export interface AdminContext {
  readonly session: Session;
  readonly monitoringUrls: readonly string[];
  readonly instances: Instances;
  readonly channelList: ChannelList;
  readonly directory: DirectoryReader;
  readonly stores: readonly Store[];
  readonly view: EventView;
  readonly masks: MaskReader;
  readonly limits: Readonly<Record<keyof StanAdminLimits, number>>;
  /** True if the caller chose the client id. */
  readonly hasOwnClientId: boolean;
  /** Orders this admin's own calls of `whileLocked()`, by subject. */
  readonly lockMutexes: Map<string, Mutex>;
  /** See `StanAdminOptions.mayCreateChannels`. */
  readonly mayCreateChannels: boolean;
}

export function currentUser(): string {
  try {
    return `${userInfo().username}@${hostname()}`;
  } catch {
    // A container may run under a user id that has no name.
    return `unknown@${hostname()}`;
  }
}

import type { ActionResult } from './api/common.js';
import type { StanAdminDeadLetters } from './api/dead-letters.js';
import type { EventPage, EventQuery } from './api/events.js';
import type { ForgetRequest, ForgetResult } from './api/forget.js';
import type { StanAdminOptions } from './api/options.js';
import type { Overview, OverviewQuery, Pause, PauseRequest, ResumeRequest } from './api/overview.js';
import type { StanAdminDelayed, StanAdminOutbox, StanAdminParked } from './api/waiting.js';

/**
 * Inspects and operates a running system. It connects on first use, and again after an outage.
 * @publicApi
 */
export declare class StanAdmin {
  readonly driver: 'stan' | 'jetstream';
  readonly deadLetters: StanAdminDeadLetters;
  readonly outbox: StanAdminOutbox;
  readonly parked: StanAdminParked;
  readonly delayed: StanAdminDelayed;
  constructor(options?: StanAdminOptions);
  overview(query?: OverviewQuery): Promise<Overview>;
  events(query: EventQuery): Promise<EventPage>;
  pause(request: PauseRequest): Promise<ActionResult>;
  resume(request: ResumeRequest): Promise<ActionResult>;
  paused(): Promise<readonly Pause[]>;
  forget(request: ForgetRequest): Promise<ForgetResult>;
  close(): Promise<void>;
}

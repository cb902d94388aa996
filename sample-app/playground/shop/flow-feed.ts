import type { MessageEvent } from '@nestjs/common';
import { Injectable } from '@nestjs/common';
import type { Observable } from 'rxjs';
import { Subject, defer, from, fromEvent, map, merge, of } from 'rxjs';
import type { FlowEntry, FlowOutcome } from '../instance/service-messages.js';
import { Instances } from './instances.js';

/** How many entries a page shows when it is opened. */
export const remembered = 150;

/** Server-sent events for the open pages. */
@Injectable()
export class FlowFeed {
  private readonly entries: FlowEntry[] = [];
  /** Counted here, since a page gets only the last entries. */
  private readonly totals: Record<FlowOutcome | 'redelivered', number> = {
    published: 0,
    counted: 0,
    parked: 0,
    stale: 0,
    failed: 0,
    dead: 0,
    redelivered: 0,
  };
  private readonly flow = new Subject<FlowEntry>();
  private readonly expiredTraces = new Subject<string>();
  private readonly changes = new Subject<void>();

  constructor(private readonly instances: Instances) {
    instances.on('flow', (entry) => this.note(entry));
    instances.on('changed', () => this.changes.next());
  }

  /** A stream for one page: the instances as they are, the last entries and the totals, then everything as it happens. */
  open(): Observable<MessageEvent> {
    const states = merge(of(undefined), this.changes).pipe(
      map(() => ({ type: 'instances', data: this.instances.views() })),
    );
    const entries = merge(
      defer(() => from([...this.entries])),
      this.flow,
    ).pipe(map((entry) => ({ type: 'flow', data: entry })));
    const totals = merge(of(undefined), this.flow).pipe(map(() => ({ type: 'totals', data: { ...this.totals } })));
    const deadLetters = fromEvent(this.instances, 'deadLettered').pipe(map(() => ({ type: 'dead-letters', data: {} })));
    const expired = this.expiredTraces.pipe(map((traceId) => ({ type: 'trace-expired', data: traceId })));
    return merge(states, entries, totals, deadLetters, expired);
  }

  /** The last entries of one trace, in the order in which they came. */
  ofTrace(traceId: string): readonly FlowEntry[] {
    return this.entries.filter((entry) => entry.traceId === traceId);
  }

  private note(entry: FlowEntry): void {
    this.totals[entry.outcome] += 1;
    if (entry.redeliveries) this.totals.redelivered += 1;
    this.entries.push(entry);
    this.flow.next(entry);
    if (this.entries.length <= remembered) return;
    const traceId = this.entries.shift()?.traceId;
    if (traceId !== undefined && this.ofTrace(traceId).length === 0) this.expiredTraces.next(traceId);
  }
}

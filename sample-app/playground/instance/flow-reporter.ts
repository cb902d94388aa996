import { setTimeout as delay } from 'node:timers/promises';
import { ConsoleLogger } from '@nestjs/common';
import type { CallHandler, ExecutionContext, INestApplication, NestInterceptor } from '@nestjs/common';
import { context, propagation, trace } from '@opentelemetry/api';
import { ClientStan, NonRetriableException, ServerStan, StanOutbox } from 'nestjs-stan';
import type { StanContext } from 'nestjs-stan';
import type { Observable } from 'rxjs';
import { defer, mergeMap, tap } from 'rxjs';
import type { ShopEvents, Subject } from '../../shared/shop-events.js';
import { positionHeader } from './service-messages.js';
import type { FlowEntry, Position } from './service-messages.js';
import type { SupervisorLink } from './supervisor-link.js';

/** Reports to the page what happens to the events of an instance, and injects the faults that the page asks for. */
export class FlowReporter implements NestInterceptor {
  private readonly logger = new ConsoleLogger('VersionGate', { logLevels: ['log'] });

  constructor(
    private readonly supervisor: SupervisorLink,
    private readonly instance: string,
  ) {}

  /** Reports what no interceptor sees: published, parked and duplicate events, and new dead letters. */
  attach(app: INestApplication): void {
    this.watchOutbox(app.get(StanOutbox, { strict: false }), app.get(ClientStan, { strict: false }));
    this.watchServer(app.get(ServerStan, { strict: false }));
  }

  intercept(execution: ExecutionContext, next: CallHandler): Observable<unknown> {
    if (execution.getType() !== 'rpc') return next.handle();
    const rpc = execution.switchToRpc();
    const delivery = rpc.getContext<StanContext>();
    const attributes = {
      subject: delivery.getSubject(),
      sequence: delivery.getSequence(),
      redeliveries: delivery.getRedeliveryCount(),
      ...getPosition(rpc.getData<ShopEvents[Subject]>()),
      ...getTrace(),
    };
    return defer(() => this.injectFaults()).pipe(
      mergeMap(() => next.handle()),
      tap({
        // The commit follows immediately. If it fails, the event is delivered and reported again.
        complete: () => this.report({ ...attributes, outcome: 'counted' }),
        error: (error: unknown) => {
          const outcome = error instanceof NonRetriableException ? 'dead' : 'failed';
          this.report({ ...attributes, outcome, reason: error instanceof Error ? error.message : String(error) });
        },
      }),
    );
  }

  private watchOutbox(outbox: StanOutbox, client: ClientStan): void {
    const add = outbox.add.bind(outbox);
    outbox.add = async (transaction, subject, event, options) => {
      const position = JSON.stringify(getPosition(event as ShopEvents[Subject]));
      const marked = { ...options, headers: { ...options?.headers, [positionHeader]: position } };
      if (this.supervisor.faults.twice) await add(transaction, subject, event, marked);
      return add(transaction, subject, event, marked);
    };
    client.on('publishSettled', ({ subject, headers, error }) => {
      const position = headers.get(positionHeader);
      if (error !== undefined || position === undefined) return;
      const entry = { subject, ...(JSON.parse(position) as Position), ...getTrace(Object.fromEntries(headers)) };
      this.report({ ...entry, outcome: 'published' });
    });
  }

  private watchServer(server: ServerStan): void {
    server.on('parked', ({ subject, sequence, stream, key, version }) => {
      const early = `version ${version} of ${stream} ${key} came before version ${version - 1}`;
      this.logger.log(`${subject} #${sequence} is parked: ${early}`);
      this.report({ outcome: 'parked', subject, sequence, redeliveries: 0, id: key, version });
    });
    server.on('deliverySkipped', ({ subject, sequence, deliveries, counted }) => {
      if (counted === undefined) return;
      const { key: id, version } = counted;
      this.report({ outcome: 'stale', subject, sequence, redeliveries: deliveries - 1, id, version });
    });
    server.on('unparked', ({ outcome, subject, sequence, key: id, version }) => {
      // An event that is applied is reported by the interceptor.
      if (outcome === 'stale') this.report({ outcome, subject, sequence, redeliveries: 0, id, version });
    });
    server.on('deadLettered', () => this.supervisor.send({ type: 'deadLettered' }));
  }

  private async injectFaults(): Promise<void> {
    const { slowMs } = this.supervisor.faults;
    if (slowMs > 0) await delay(slowMs);
    if (this.supervisor.takePoison()) throw new NonRetriableException('rejected on purpose');
    if (this.supervisor.takeFailure()) throw new Error('failed on purpose');
  }

  private report(entry: Omit<FlowEntry, 'instance' | 'at'>): void {
    this.supervisor.send({ type: 'flow', entry: { ...entry, instance: this.instance, at: Date.now() } });
  }
}

/** The ticket that an event is about, and the event's number among those of that ticket. */
function getPosition(event: ShopEvents[Subject]): Position {
  return { id: 'ticketId' in event ? event.ticketId : event.id, version: 'turn' in event ? event.turn : event.version };
}

/** The trace that the headers carry, or else the active one. */
function getTrace(headers: Record<string, string> = {}): { readonly traceId?: string } {
  const traceId = trace.getSpan(propagation.extract(context.active(), headers))?.spanContext().traceId;
  return traceId === undefined || /^0+$/.test(traceId) ? {} : { traceId };
}

import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';

import { describeProblem } from '../../core/reports/problems.js';
import type { Problem } from '../../core/reports/problems.js';
import { systemClock } from '../../core/util/clock.js';
import type { ClockTimer } from '../../core/util/clock.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import { listDecoratedHandlers } from '../diagnostics/ignored-methods.js';
import type { DecoratedHandler } from '../diagnostics/ignored-methods.js';
import type { SafeLogger } from '../log/log.js';
import { getDeclarations } from '../metadata/handler-metadata.js';
import { onHttpListening } from '../patches/http-listen.js';
import type { TransportServer } from '../compat/nest-versions.js';
import { observeTransportStarts } from '../patches/transport-starts.js';
import { isRealServer } from '../server-stan.js';
import type { ServerStan } from '../server-stan.js';
import type { ServerRegistration } from '../server/server-registration.js';

/**
 * Logs what an app's main.ts must change for the handlers of a service to work. It checks shortly after HTTP or any transport
 * has begun to listen, so scripts and the REPL are never checked.
 */
export class BootstrapCheck {
  private readonly registration: ServerRegistration;
  /** Includes servers that are still connecting or have failed, since they report that themselves. */
  private readonly started = new Set<TransportServer>();
  private readonly warnings = new WarningFilter();
  private readonly timers: ClockTimer[] = [];
  private usesStartService = false;
  private isCancelled = false;

  constructor(
    private readonly server: ServerStan,
    private readonly modules: ModulesContainer,
    private readonly http: HttpAdapterHost | undefined,
    private readonly log: SafeLogger,
  ) {
    this.registration = server.serverLifecycle.registration;
    observeTransportStarts(modules, {
      onStarting: (transport, isRepeated) => {
        this.addStarted(transport);
        if (isRepeated && this.usesStartService) this.logOnce('warn', repeatedStart);
      },
      onListening: () => this.schedule(),
    });
  }

  watchHttp(): void {
    if (this.http === undefined) return;
    onHttpListening(this.http, () => {
      this.watchHealth();
      this.schedule();
    });
  }

  /** The server counts as started from now on, however long the app's lifecycle hooks take. */
  onStartService(): void {
    this.usesStartService = true;
    this.addStarted(this.server);
  }

  cancel(): void {
    this.isCancelled = true;
    startedApps.delete(this);
    for (const timer of this.timers) timer.cancel();
  }

  private addStarted(server: TransportServer): void {
    this.started.add(server);
    if (!this.isCancelled) startedApps.add(this);
  }

  private schedule(): void {
    if (this.isCancelled || this.registration.options.publishOnly) return;
    const timer = systemClock.startTimer(graceMs, () => this.logUnsubscribed(listDecoratedHandlers(this.modules)));
    timer.unref();
    this.timers.push(timer);
  }

  private logUnsubscribed(handlers: readonly DecoratedHandler[]): void {
    const running = this.listRunningTransports();
    const own = handlers.filter((handler) =>
      this.needsServer(handler)
        ? !running.has(this.server.transportId)
        : handler.transport === undefined && running.size === 0,
    );
    // A handler that names no transport may be meant for another process with the same modules, and a connected server
    // may be started after a warm-up.
    const level =
      own.some((handler) => this.needsServer(handler)) && !this.registration.isAttached() ? 'error' : 'warn';
    if (own.length > 0) this.logOnce(level, describeProblem(toProblem(own, this.describeStart())));

    for (const handler of handlers) {
      const { transport, extras } = handler;
      const isForOtherCluster =
        typeof transport === 'symbol' && transport !== this.server.transportId && getDeclarations(extras) !== undefined;
      if (!isForOtherCluster || running.has(transport)) continue;
      const remedy = `connect a ServerStan with the transport id ${String(transport)}, using setTransportId()`;
      this.logOnce('warn', describeProblem(toProblem([handler], remedy)));
    }
  }

  /** There is no grace period, since one successful readiness probe lets a deploy stop the old instance. */
  private watchHealth(): void {
    if (this.isCancelled || this.registration.options.publishOnly || this.registration.isAttached()) return;
    const handlers = listDecoratedHandlers(this.modules);
    this.registration.setNotStarted(() => {
      // Any transport runs the event handlers that name none.
      const isIdle = this.listRunningTransports().size === 0;
      const own = handlers.filter(
        (handler) =>
          this.needsServer(handler) || (isIdle && handler.transport === undefined && !handler.isMessageHandler),
      );
      if (own.length === 0) return undefined;
      return this.isReplaced() ? replacedServer : toProblem(own, this.describeStart());
    });
  }

  private listRunningTransports(): ReadonlySet<unknown> {
    const { service } = this.registration.options;
    const apps = [...startedApps].filter(({ registration }) => registration.options.service === service);
    return new Set(apps.flatMap(({ started }) => [...started]).map(({ transportId }) => transportId));
  }

  /** Whether the app has created and started a server in place of the module's. */
  private isReplaced(): boolean {
    const servers = [...this.started].filter(isRealServer);
    return !this.usesStartService && servers.some(({ transportId }) => transportId === this.server.transportId);
  }

  /** Whether a handler names this server, or is a request handler that the server is meant to run. */
  private needsServer({ transport, isMessageHandler }: DecoratedHandler): boolean {
    if (transport !== undefined) return transport === this.server.transportId;
    return isMessageHandler && this.registration.options.answerRequests;
  }

  private describeStart(): string {
    if (this.registration.isAttached())
      return 'call app.startAllMicroservices() after app.listen(), unless the app calls it later';
    const adapter: unknown = this.http?.httpAdapter;
    return adapter === undefined || adapter === null
      ? 'use NestFactory.create(), add the other transport with app.connectMicroservice(), and call startService(app)'
      : 'start the app with startService(app, port)';
  }

  private logOnce(level: 'warn' | 'error', text: string): void {
    if (this.warnings.allows(text)) this.log[level](text);
  }
}

/** A main.ts may create two apps from one module, one for HTTP and one for a transport. Either can run a handler. */
const startedApps = new Set<BootstrapCheck>();

/** How long a listening app has to start its other transports. */
const graceMs = 1_000;

const repeatedStart =
  'a transport is being started a second time, so its handlers may run twice: startService() starts all transports; ' +
  'remove the later startAllMicroservices()';

const replacedServer: Problem = {
  kind: 'setup',
  cause: 'health checks the ServerStan of forRoot(), but the app has started another one in its place',
  isPublic: true,
  remedy: 'pass app.get(ServerStan) as the strategy',
};

function toProblem(handlers: readonly DecoratedHandler[], remedy: string): Problem {
  const names = handlers.map(({ name }) => name).join(', ');
  const missed = handlers.some(({ isMessageHandler }) => isMessageHandler) ? 'events or requests' : 'events';
  return { kind: 'setup', cause: `${names} will get no ${missed}`, remedy, isPublic: true };
}

import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';

import { describeProblem } from '../../core/reports/problems.js';
import type { Problem } from '../../core/reports/problems.js';
import { systemClock } from '../../core/util/clock.js';
import type { ClockTimer } from '../../core/util/clock.js';
import { WarningFilter } from '../../core/util/warning-filter.js';
import { listDecoratedHandlers } from '../diagnostics/ignored-methods.js';
import type { DecoratedHandler } from '../diagnostics/ignored-methods.js';
import type { SafeLogger } from '../log/log.js';
import { getDeclarations, patternText } from '../metadata/handler-metadata.js';
import { onHttpListening } from '../patches/nest-versions.js';
import type { TransportServer } from '../patches/nest-versions.js';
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
      onListening: () => this.schedule({ setsHealth: false }),
    });
  }

  watchHttp(): void {
    if (this.http !== undefined) onHttpListening(this.http, () => this.schedule({ setsHealth: true }));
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

  private schedule({ setsHealth }: { readonly setsHealth: boolean }): void {
    if (this.isCancelled || this.registration.options.publishOnly) return;
    const timer = systemClock.startTimer(graceMs, () => {
      const handlers = listDecoratedHandlers(this.modules);
      const replacement = this.findReplacement();
      this.logUnsubscribed(handlers);
      if (replacement !== undefined) this.logMissingDefaults(replacement);
      if (setsHealth) this.setHealth(handlers, replacement !== undefined);
    });
    timer.unref();
    this.timers.push(timer);
  }

  private logUnsubscribed(handlers: readonly DecoratedHandler[]): void {
    const { service } = this.registration.options;
    const apps = [...startedApps].filter(({ registration }) => registration.options.service === service);
    const running = new Set(apps.flatMap(({ started }) => [...started]).map(({ transportId }) => transportId));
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

  private logMissingDefaults(replacement: ServerRegistration): void {
    const { service, subscription, publishOnly } = replacement.options;
    if (service !== undefined || publishOnly || choosesConsumer(subscription)) return;
    const intended = this.registration.options;
    if (intended.subscription.queueGroup === false && intended.subscription.durableName === false) return;
    const names = replacement
      .listHandlers([])
      .filter(({ isEventHandler, options }) => isEventHandler && !choosesConsumer(options))
      .map(({ name, pattern }) => name ?? patternText(pattern));
    if (names.length === 0) return;
    this.logOnce(
      'warn',
      `no queue group or durable for ${[...new Set(names)].join(', ')}: new ServerStan() does not get the options of ` +
        `forRoot() for "${intended.service ?? ''}", so events published during a restart are missed, and every instance ` +
        `handles each event; ${useModuleServer}, or set subscription: broadcast() if that is intended`,
    );
  }

  private setHealth(handlers: readonly DecoratedHandler[], isReplaced: boolean): void {
    const own = handlers.filter((handler) => this.needsServer(handler));
    if (own.length === 0 || this.registration.isAttached()) return;
    this.registration.setNotStarted(isReplaced ? replacedServer : toProblem(own, this.describeStart()));
  }

  /** A server that the app has created and started in place of the module's. */
  private findReplacement(): ServerRegistration | undefined {
    if (this.usesStartService || this.registration.isAttached()) return undefined;
    const servers = [...this.started].filter(isRealServer);
    return servers.find(({ transportId }) => transportId === this.server.transportId)?.serverLifecycle.registration;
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

const useModuleServer = 'pass app.get(ServerStan) as the strategy';

const replacedServer: Problem = {
  kind: 'setup',
  cause: 'health checks the ServerStan of forRoot(), but the app has started another one in its place',
  remedy: useModuleServer,
  isPublic: true,
};

function toProblem(handlers: readonly DecoratedHandler[], remedy: string): Problem {
  const names = handlers.map(({ name }) => name).join(', ');
  const missed = handlers.some(({ isMessageHandler }) => isMessageHandler) ? 'events or requests' : 'events';
  return { kind: 'setup', cause: `${names} will get no ${missed}`, remedy, isPublic: true };
}

/** `false` is a choice too. */
function choosesConsumer(options: { readonly queueGroup?: unknown; readonly durableName?: unknown }): boolean {
  return options.queueGroup !== undefined || options.durableName !== undefined;
}

import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';

import { systemClock } from '../../core/clock.js';
import type { ClientStan } from '../client-stan.js';
import { findHandlers } from './ignored-methods.js';
import { SafeLogger } from '../log/log.js';
import { ServerStan } from '../server-stan.js';

/** How long an app that answers HTTP may take to start its events. */
const startsWithinMs = 1_000;

interface WatchedService {
  readonly server: ServerStan;
  /** Undefined if a test has replaced it with a mock. */
  readonly client: ClientStan | undefined;
  readonly modules: ModulesContainer;
  readonly http: HttpAdapterHost | undefined;
  /** Variables of the environment that are not set, with what is taken instead. */
  readonly missing: readonly string[];
}

/** Says so if a service cannot work as it was started: without its handlers, or without the address of its server. */
export class ServiceWatch {
  readonly server: ServerStan;
  readonly missing: readonly string[];
  readonly log = new SafeLogger(ServerStan.name);
  private hasLoggedMissing = false;
  private starting: Promise<void> | undefined;
  /** Set if another service of the app runs the handlers. */
  private isDelegated = false;

  constructor({ server, client, modules, http, missing }: WatchedService) {
    this.server = server;
    this.missing = missing;
    server.on('connectAttemptFailed', () => this.logMissingVariables());
    client?.on('connectAttemptFailed', () => this.logMissingVariables());
    // An app without HTTP has no adapter.
    http?.listen$.subscribe(() => {
      systemClock.startTimer(startsWithinMs, () => this.findForgotten(modules)).unref();
    });
  }

  /** Returns the start that is under way, or was successful; one that has failed may be tried again. */
  startOnce(start: () => Promise<void>): Promise<void> {
    this.starting ??= start().catch((error: unknown) => {
      this.starting = undefined;
      throw error;
    });
    return this.starting;
  }

  /** Nest gives all handlers of an app to one server. */
  standFor(others: readonly ServiceWatch[]): void {
    const names = others.filter(({ isDelegated: hasDeputy }) => !hasDeputy).map(({ server }) => `"${server.service}"`);
    for (const other of others) other.isDelegated = true;
    if (names.length === 0) return;
    this.log.warn(
      `this app imports StanModule.forRoot() for ${names.join(', ')}, too, but all its handlers run as ` +
        `"${this.server.service}": make an app of its own for each service, by NestFactory.create()`,
    );
  }

  /** Such a server is often left from the time before `StanModule.forRoot()`. */
  findDoubles(servers: readonly unknown[]): void {
    if (!servers.some((one) => one instanceof ServerStan && this.server.isDoubledBy(one))) return;
    this.log.warn(
      `each event is handled twice: this app connects another ServerStan beside "${this.server.service}"; remove its ` +
        'connectMicroservice(), or give it and its handlers a transport id of their own',
    );
  }

  private logMissingVariables(): void {
    if (this.hasLoggedMissing || this.missing.length === 0) return;
    this.hasLoggedMissing = true;
    this.log.warn(`not set in the environment: ${this.missing.join(', ')}`);
  }

  private findForgotten(modules: ModulesContainer): void {
    const { server } = this;
    const names = findHandlers(modules, server.transportId);
    if (names.length === 0 || server.isAttached() || this.isDelegated) return;
    const problem = `${names.join(', ')} get no events: start the app by startService(app, port)`;
    server.notStarted(problem);
    this.log.error(problem);
  }
}

import type { HttpAdapterHost, ModulesContainer } from '@nestjs/core';

import { observeTransportStarts } from '../patches/transport-starts.js';
import type { ServerStan } from '../server-stan.js';

/** Tells an application context, such as a script or the REPL, from an app that serves HTTP or has a transport. */
export class AppKind {
  /** A microservice that is initialized before it listens looks like an application context until this is called. */
  onTransportStart: (() => void) | undefined;
  private hasTransport = false;

  constructor(
    private readonly server: ServerStan,
    modules: ModulesContainer,
    private readonly http: HttpAdapterHost | undefined,
  ) {
    observeTransportStarts(modules, {
      onStarting: () => void (this.hasTransport = true),
      onListening: () => this.onTransportStart?.(),
    });
  }

  /** Reliable from the lifecycle hooks on: a testing module gets its HTTP adapter after its providers. */
  get isContext(): boolean {
    const adapter: unknown = this.http?.httpAdapter;
    if (adapter !== undefined && adapter !== null) return false;
    return !this.hasTransport && !this.server.serverLifecycle.registration.isAttached();
  }
}

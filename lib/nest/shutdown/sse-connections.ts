import type { Server, ServerResponse } from 'node:http';

import { systemClock } from '../../core/util/clock.js';
import { PeriodicTask } from '../../core/util/periodic-task.js';

/**
 * Ends the Server-Sent Events connections of an HTTP server at shutdown. Nest waits for every open response, and these
 * never finish; browsers reconnect by themselves. Other requests are left to finish.
 */
export class SseConnections {
  private readonly responses = new Set<ServerResponse>();
  private readonly sweeps = new PeriodicTask({
    clock: systemClock,
    intervalMs: sweepIntervalMs,
    run: () => this.sweep(),
  });
  private sweepCount = 0;

  constructor(
    private readonly http: Server,
    private readonly warn: (text: string) => void,
  ) {
    http.prependListener('request', (_request, response: ServerResponse) => {
      this.responses.add(response);
      response.once('close', () => this.responses.delete(response));
    });
  }

  /** Polls until the HTTP server has closed, since a request may start its stream only now. */
  close(): void {
    this.sweeps.start();
  }

  private sweep(): void {
    for (const response of this.responses) if (isEventStream(response)) response.destroy();
    this.sweepCount += 1;
    if (this.sweepCount === sweepsUntilWarning && this.responses.size > 0)
      this.warn(
        `stopping: waiting for ${this.responses.size} open HTTP requests; to end them at shutdown, create the app with ` +
          'forceCloseConnections: true',
      );
    if (!this.http.listening && this.responses.size === 0) this.sweeps.stop();
  }
}

/** Also the time in which a last message from a lifecycle hook is flushed. */
const sweepIntervalMs = 100;
const sweepsUntilWarning = 50;

function isEventStream(response: ServerResponse): boolean {
  // `getHeader()` misses headers that were only passed to `writeHead()`, as Nest does. Node keeps those as text.
  const sent: unknown = Reflect.get(response, '_header');
  if (typeof sent === 'string') return /^content-type: *text\/event-stream/im.test(sent);
  return [response.getHeader('content-type'), response.req.headers.accept].some((type) =>
    String(type).startsWith('text/event-stream'),
  );
}

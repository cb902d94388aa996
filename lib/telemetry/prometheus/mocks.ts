/* A test may replace a server, a client or an outbox with a mock, which has only their public members. */
import { tryInspect } from '../../core/delivery/failures/classify-failure.js';
import type { Problem } from '../../core/reports/problems.js';
import type { ClientStan } from '../../nest/client-stan.js';
import type { ServerStan } from '../../nest/server-stan.js';

/** An automatic mock has the method, but it may throw or return something else. */
export function listProblems(source: { listProblems?(): readonly Problem[] } | undefined): readonly Problem[] {
  const problems = tryInspect(() => source?.listProblems?.());
  return Array.isArray(problems) ? (problems as readonly Problem[]) : [];
}

export function getPending(client: ClientStan): { readonly count: number; readonly bytes: number } {
  const { count, bytes } = tryInspect(() => client.pending()) ?? {};
  return typeof count === 'number' && typeof bytes === 'number' ? { count, bytes } : { count: 0, bytes: 0 };
}

/** Undefined for a mock. */
export function getServerState({ serverState }: Partial<ServerStan>): ServerStan['serverState'] | undefined {
  return serverState?.requestListeners instanceof Set ? serverState : undefined;
}

/** The metrics leave out a mock of a server, unless the test has stubbed its `load()`. */
export function hasLoad(server: ServerStan): boolean {
  return Array.isArray(server.load());
}

import { createServer } from 'node:http';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { InvalidArgumentError } from 'commander';
import { readVariable } from '../core/environment/environment.js';
import { parseList, parseText } from '../core/options/parse-settings.js';
import { isHostName, isLoopback } from '../dashboard/server/access.js';
import { DashboardApi } from '../dashboard/server/dashboard-api.js';
import { DashboardServer } from '../dashboard/server/dashboard-server.js';
import { isRedactableName } from '../admin/shared/redactor.js';
import { traceUrlRule } from '../admin/shared/trace-url.js';
import { routes } from '../dashboard/server/routes.js';
import type { Route } from '../dashboard/server/routes.js';
import { toAdminOptions } from './shared/admin.js';
import type { CliIo } from './shared/cli-io.js';
import { printLine, printMessage, UsageError } from './shared/cli-io.js';
import type { ConnectionFlags } from './shared/connection.js';
import { addConnectionFlags } from './shared/connection.js';
import { openDatabase } from './shared/database.js';
import { listen } from './shared/listen.js';
import { createProgram, onRun, repeatable, runProgram, schemaFlag } from './shared/program.js';

interface DashboardFlags extends ConnectionFlags {
  readonly listen: string;
  readonly allowWrites?: boolean;
  readonly auth: boolean;
  readonly payloads: boolean;
  readonly redact?: readonly string[];
  readonly allowedHost?: readonly string[];
  readonly label?: string;
  readonly traceUrl?: string;
  readonly database?: readonly string[];
  readonly schema: string;
}

const passwordVariable = 'STAN_DASHBOARD_PASSWORD';

/** Runs `nestjs-stan dashboard`: serves the page until stopped, even while the broker is down. */
export function runDashboard(argv: readonly string[], io: CliIo): Promise<number> {
  const description = `Serves the web dashboard. Set ${passwordVariable} to require a password.`;
  const program = addConnectionFlags(createProgram('dashboard', description, io), io)
    .option('--listen <[host:]port>', 'where to serve the page', parseText, '127.0.0.1:4280')
    .option('--allow-writes', 'enable actions such as replay and pause')
    .option('--no-auth', 'serve without a password on an address other than loopback')
    .option('--allowed-host <name>', 'a host name to serve without a password (repeatable)', collect(isHostName))
    .option('--redact <name>', 'also hide fields and headers with this name (repeatable)', collect(isRedactableName))
    .option('--no-payloads', 'neither show nor search payloads and error texts')
    .option('--label <text>', 'shown in the header and in dialogs, such as "production"', parseText)
    .option('--trace-url <url>', 'links events to their traces; {traceId} is replaced', toTraceUrl)
    .option(
      '--database <url>',
      'a Postgres or MongoDB event store, for outbox and parked events (repeatable)',
      repeatable(parseText),
    )
    .option(...schemaFlag);
  onRun(program, (flags: DashboardFlags) => serve(flags, io));
  return runProgram(program, argv, io);
}

async function serve(flags: DashboardFlags, io: CliIo): Promise<void> {
  const { host, port } = parseAddress(flags.listen);
  const password = readVariable(io.env, passwordVariable);
  if (password === undefined && flags.auth && !isLoopback(host))
    throw new UsageError(
      `--listen ${flags.listen} is reachable from other machines: set ${passwordVariable}, or pass --no-auth`,
    );
  const options = await toAdminOptions(flags, io);
  const stores = await Promise.all((flags.database ?? []).map((url) => openDatabase({ url, schema: flags.schema })));
  const admin = { ...options, stores, traceUrl: flags.traceUrl };
  const api = new DashboardApi({ admin, redact: flags.redact ?? [], payloads: flags.payloads });
  const dashboard = new DashboardServer(api, {
    auth: password === undefined ? 'none' : { password },
    allowedHosts: flags.allowedHost ?? [],
    readOnly: flags.allowWrites !== true,
    user: undefined,
    label: flags.label,
    logger: { log: (line) => printLine(io.stdout, line), error: (line) => printMessage(io.stderr, line) },
  });
  const server = createServer((request, response) => void respond(dashboard, request, response));
  try {
    await listen(server, host, port, '; choose another address with --listen');
    const url = `http://${host.includes(':') ? `[${host}]` : host}:${(server.address() as AddressInfo).port}/`;
    printLine(io.stdout, `Dashboard: ${url}`);
    if (flags.allowWrites !== true) printMessage(io.stderr, 'read-only; --allow-writes enables actions');
    api.startSampling();
    await io.untilStopped();
  } finally {
    server.close();
    server.closeAllConnections();
    await dashboard.close();
    await Promise.all(stores.map((store) => store.close()));
  }
}

async function respond(dashboard: DashboardServer, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const path = (request.url ?? '/').replace(/\?.*/s, '').slice(1) as Route;
  const isRoute = routes.get(path) === (request.method === 'HEAD' ? 'GET' : request.method);
  const { status, headers, body } = await dashboard.respond(isRoute ? path : undefined, {
    raw: request,
    native: request,
  });
  response.writeHead(status, headers).end(body);
}

function parseAddress(text: string): { host: string; port: number } {
  const [, host = '127.0.0.1', port] = /^(?:\[?([^\]]+?)\]?:)?(\d{1,5})$/.exec(text) ?? [];
  if (port === undefined || Number(port) > 65_535)
    throw new UsageError(`--listen takes a port or host:port, got "${text}"`);
  return { host, port: Number(port) };
}

function toTraceUrl(text: string): string {
  const url = parseText(text);
  if (!traceUrlRule.accepts(url)) throw new InvalidArgumentError(`Expected ${traceUrlRule.expected}.`);
  return url;
}

/** Parses a flag that can be repeated, or have several names separated by commas. */
function collect(accepts: (name: string) => boolean): (text: string, earlier?: string[]) => string[] {
  return (text, earlier = []) => {
    const names = parseList(text);
    if (names.length === 0 || !names.every(accepts)) throw new InvalidArgumentError('Expected a plain name.');
    return [...earlier, ...names];
  };
}

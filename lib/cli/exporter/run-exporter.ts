import { createServer } from 'node:http';
import type { Server, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { readChannels } from '../../admin/shared/session.js';
import { StanError } from '../../core/errors/base.js';
import { errorText } from '../../core/errors/describe.js';
import { parseText } from '../../core/options/parse-settings.js';
import type { ChannelInfo, ChannelSource, LagOf } from '../../core/reports/channel-info.js';
import { findListedChannel, findSubscription } from '../../core/reports/channel-info.js';
import { withAdmin } from '../shared/admin.js';
import type { CliIo } from '../shared/cli-io.js';
import { printMessage, UsageError } from '../shared/cli-io.js';
import type { ConnectionFlags } from '../shared/connection.js';
import { addConnectionFlags, isJetStream, createMonitoring, withChannels } from '../shared/connection.js';
import type { DatabaseFlags } from '../shared/database.js';
import { listen } from '../shared/listen.js';
import { createProgram, onRun, runProgram, schemaFlag } from '../shared/program.js';
import { DoctorPoll } from './doctor-poll.js';
import { MetricsPage } from './metrics-page.js';

/** The polling interval between scrapes, for counting lost events. */
const pollIntervalMs = 5_000;

/** Runs `nestjs-stan exporter`: serves lag, findings and server metrics until stopped, even while the services are down. */
export function runExporter(argv: readonly string[], io: CliIo): Promise<number> {
  const description = 'Serves /metrics for Prometheus and /lag for KEDA, from a process of its own.';
  const program = addConnectionFlags(createProgram('exporter', description, io), io)
    .option('--listen <host:port>', 'where to serve; in a container use 0.0.0.0:7777', parseText, '127.0.0.1:7777')
    .option(
      '--database <url>',
      'also check the outbox and parked events in this Postgres or MongoDB database',
      parseText,
    )
    .option(...schemaFlag);
  onRun(program, async ({ clientId, ...flags }: ExporterFlags) => {
    const address = parseAddress(flags.listen);
    return withChannels(
      { ...flags, ...(clientId !== undefined && { clientId }), staysOn: true, onStandby: 'ignore' },
      io,
      (channels) =>
        // On STAN a given client id would clash with another replica. The default limits bound the index of dead letters.
        withAdmin(flags, io, (admin) => serve(channels, new DoctorPoll(admin), { ...flags, address }, io), {
          limits: {},
        }),
    );
  });
  return runProgram(program, argv, io);
}

interface ExporterFlags extends ConnectionFlags, Partial<DatabaseFlags> {
  readonly listen: string;
}

async function serve(
  channels: ChannelSource,
  doctor: DoctorPoll,
  flags: ConnectionFlags & { readonly address: Address },
  io: CliIo,
): Promise<void> {
  const exporter = new Exporter(channels, doctor, flags);
  const server = createHttpServer(exporter);
  await listen(server, flags.address.host, flags.address.port);
  const timer = setInterval(() => void exporter.poll(), pollIntervalMs);
  doctor.start();
  const { address, port } = server.address() as AddressInfo;
  printMessage(io.stderr, `serving /metrics and /lag on ${address}:${port}`);
  await io.untilStopped();
  clearInterval(timer);
  doctor.stop();
  server.closeAllConnections();
  await new Promise((resolve) => server.close(resolve));
}

class Exporter {
  private readonly page = new MetricsPage();
  private pendingRead: Promise<readonly ChannelInfo[] | undefined> | undefined;

  constructor(
    private readonly channels: ChannelSource,
    private readonly doctor: DoctorPoll,
    private readonly flags: ConnectionFlags,
  ) {}

  /**
   * Resolves with all channels, or `undefined` if the broker does not respond. Concurrent callers share one request.
   */
  poll(): Promise<readonly ChannelInfo[] | undefined> {
    this.pendingRead ??= this.read().finally(() => (this.pendingRead = undefined));
    return this.pendingRead;
  }

  async respond(url: URL, response: ServerResponse): Promise<void> {
    if (url.pathname === '/metrics') await this.serveMetrics(response);
    else if (url.pathname === '/lag') await this.serveLag(url.searchParams, response);
    else
      send(response, 404, {
        error: 'not found; the routes are /metrics and /lag?channel=C&durable=D[&queue=Q][&client=ID]',
      });
  }

  private async serveMetrics(response: ServerResponse): Promise<void> {
    const channels = await this.poll();
    const server = isJetStream(this.flags)
      ? undefined
      : await createMonitoring(this.flags)
          .serverz()
          .catch(() => undefined);
    response.writeHead(200, { 'content-type': 'text/plain; version=0.0.4; charset=utf-8' });
    response.end(this.page.write(channels, server, this.doctor.latest));
  }

  /** An unknown name must not report a lag of 0, or the service would be scaled to zero. */
  private async serveLag(query: URLSearchParams, response: ServerResponse): Promise<void> {
    const [subject, durableName, queueGroup, clientId] = ['channel', 'durable', 'queue', 'client'].map(
      (name) => query.get(name) || undefined,
    );
    if (subject === undefined || (durableName ?? queueGroup ?? clientId) === undefined) {
      send(response, 400, { error: 'pass the parameter channel, and at least one of durable, queue and client' });
      return;
    }
    try {
      const unavailable: string[] = [];
      const channel = await findListedChannel(this.channels, subject, (what) => unavailable.push(what));
      const lag = channel === undefined ? undefined : findLag(channel, { durableName, queueGroup, clientId });
      // Rejects if the subscription may be on an unavailable server.
      if (lag === undefined && unavailable.length > 0) await findListedChannel(this.channels, subject);
      if (lag === undefined) send(response, 404, { error: 'the server knows no such subscription' });
      else send(response, 200, { lag: lag.total, behind: lag.behind, unacked: lag.unacked });
    } catch (error) {
      if (!(error instanceof StanError)) throw error;
      send(response, 503, { error: error.message });
    }
  }

  private async read(): Promise<readonly ChannelInfo[] | undefined> {
    try {
      const unavailable: string[] = [];
      const found = await readChannels(this.channels, (what) => unavailable.push(what));
      this.page.observe(found, unavailable.length);
      return found;
    } catch (error) {
      if (error instanceof StanError) return undefined;
      throw error;
    }
  }
}

/** `durableQueue('orders')` uses one name for both, so the durable name alone also matches. */
function findLag(channel: ChannelInfo, query: LagOf) {
  const { durableName, queueGroup } = query;
  const exact = findSubscription(channel, query);
  if (exact !== undefined || queueGroup !== undefined || durableName === undefined) return exact;
  return findSubscription(channel, { durableName, queueGroup: durableName });
}

function send(response: ServerResponse, status: number, body: object): void {
  response.writeHead(status, { 'content-type': 'application/json' });
  response.end(`${JSON.stringify(body)}\n`);
}

interface Address {
  readonly host: string;
  readonly port: number;
}

/** A port alone has no safe meaning: loopback would go unscraped in a pod, and all interfaces would be open to anybody. */
function parseAddress(text: string): Address {
  const [, host = '', port = ''] = /^(?:\[?([^\]]*?)\]?:)?(\d{1,5})$/.exec(text) ?? [];
  if (port === '' || Number(port) > 65_535) throw new UsageError(`--listen takes host:port, got "${text}"`);
  if (host === '')
    throw new UsageError(
      `--listen needs a host, got "${text}": use 0.0.0.0:${port} to be scraped from other machines, as in a ` +
        `container, or 127.0.0.1:${port}`,
    );
  return { host, port: Number(port) };
}

function createHttpServer(exporter: Exporter): Server {
  return createServer((request, response) => {
    const url = URL.parse(request.url ?? '/', 'http://exporter');
    if (url === null) send(response, 400, { error: 'no URL' });
    else
      exporter.respond(url, response).catch((error: unknown) => {
        const reason = errorText(error);
        if (response.headersSent) response.destroy();
        else send(response, 500, { error: reason });
      });
  });
}

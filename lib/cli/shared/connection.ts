import { readFile } from 'node:fs/promises';
import { hostname, userInfo } from 'node:os';
import type { Command } from 'commander';
import { Option } from 'commander';
import { driverFor } from '../../drivers/choose-driver.js';
import type { ChannelInfo, ChannelSource } from '../../core/channel-info.js';
import type { Driver } from '../../core/driver/driver.js';
import { MonitoredChannels, StanMonitoring } from '../../monitoring/index.js';
import { isHttpUrls } from '../../monitoring/monitoring-options.js';
import { DuplicateClientIdError } from '../../core/errors/connection.js';
import { formatShellOption } from '../../core/errors/shell-command.js';
import {
  describeFileError,
  mayBeCredentials,
  redactPath,
  redactSecrets,
  redactServerUrl,
} from '../../core/errors/redact.js';
import { resolveConnectionOptions, resolvePublishOptions } from '../../core/options/resolve-server.js';
import { parseServerUrls, uniqueClientId, StanConnectionOptions } from '../../core/options/connection.js';
import {
  parsePath,
  parseSecret,
  parseText,
  parseKeyword,
  parseList,
  splitBeforeSchemes,
} from '../../core/options/parse-settings.js';
import type { PublishOutcome } from '../../core/publishing/publish-queue.js';
import { PublishLedger } from '../../core/publishing/publish-ledger.js';
import { stanOptionNames } from '../../drivers/stan/stan-option-names.js';
import { readDriverName, parseMonitoringUrls, readVariable } from '../../core/environment/environment.js';
import { readLoginVariables, loginVariables, toClientOptions } from '../../drivers/login.js';
import { jetstream } from '../../jetstream/jetstream.js';
import type { CliIo } from './cli-io.js';
import { printMessage, UsageError } from './cli-io.js';
import { toMilliseconds } from './program.js';

/** The server address and credentials, from the flags of {@link addConnectionFlags} and the environment. */
export interface ConnectionFlags {
  readonly driver: string;
  readonly servers: string;
  readonly cluster: string;
  /** The monitoring URLs of the STAN servers, joined by commas; see {@link resolveMonitoringUrl}. */
  readonly monitoring?: string;
  readonly user?: string;
  readonly password?: string;
  readonly token?: string;
  /** This and the `tls…` flags are file paths. */
  readonly creds?: string;
  readonly tlsCa?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly clientId?: string;
  /** How long the server may be unreachable, in milliseconds. */
  readonly timeout: number;
  /** For long-running commands: once connected, reconnect indefinitely. */
  readonly staysOn?: boolean;
}

/** A session that lasts for one command. */
export interface BrokerConnection {
  readonly driver: Driver;
  /** Resolves once the server has stored the bytes; rejects with a StanError. */
  publish(subject: string, data: Buffer, headerText?: string): Promise<void>;
}

/** The credential flags: syntax, `Login` key, help text and parser. */
const loginFlags = [
  ['--user <name>', 'user', 'user name, if it is not in the URL', parseSecret],
  ['--password <text>', 'password', 'password, if it is not in the URL', parseSecret],
  ['--token <text>', 'token', 'token, if it is not in the URL', parseSecret],
  ['--creds <file>', 'creds', 'credentials file of a user', parsePath],
  ['--tls-ca <file>', 'ca', 'CA certificates to verify the server with', parsePath],
  ['--tls-cert <file>', 'cert', 'client certificate', parsePath],
  ['--tls-key <file>', 'key', 'private key of the client certificate', parsePath],
] as const;

/** Shown in `--help` instead of a default that may be a secret. */
export const shownDefault = 'from the environment';

/** Adds the connection flags. Environment variables provide their defaults. */
export function addConnectionFlags(command: Command, io: Pick<CliIo, 'env'>): Command {
  const driver = new Option('--driver <name>', 'which broker it is (NATS_DRIVER)')
    .choices(['stan', 'jetstream'])
    .default(readDriverName(io.env), redactSecrets(readDriverName(io.env)));
  const parseChoice = driver.parseArg;
  driver.argParser((text) => parseChoice?.(parseKeyword(text), undefined));
  return addServerFlags(command, io)
    .addOption(driver)
    .option('--client-id <id>', 'client id to connect with', parseText);
}

const urlFlags: readonly string[] = ['servers', 'monitoring', 'to'];
const fileFlags: readonly string[] = ['creds', 'to-creds', 'tls-ca', 'tls-cert', 'tls-key'];
const secretFlags: readonly string[] = ['password', 'token'];

/** Formats a flag for a suggested command, with secrets redacted. */
export function typedFlag(name: string, value: string): string {
  if (secretFlags.includes(name)) return formatShellOption(name, '***');
  if (fileFlags.includes(name)) return formatShellOption(name, redactPath(value));
  if (!urlFlags.includes(name)) return formatShellOption(name, redactSecrets(value));
  return formatShellOption(name, splitBeforeSchemes(value).map(redactServerUrl).join());
}

/** The connection flags (and `others`) that were passed to a command, for repeating in a suggested command. */
export function typedFlags(command: Command, others: readonly string[] = []): string[] {
  const names = [
    'driver',
    'servers',
    'cluster',
    'monitoring',
    ...loginFlags.map(([flags]) => new Option(flags).name()),
  ];
  return command.options.flatMap((option) => {
    const [name, key] = [option.name(), option.attributeName()];
    const isSelected = [...names, ...others].includes(name) && command.getOptionValueSource(key) === 'cli';
    return isSelected ? [typedFlag(name, String(command.getOptionValue(key)))] : [];
  });
}

/** The connection flags without `--driver` and `--client-id`. */
export function addServerFlags(command: Command, { env }: Pick<CliIo, 'env'>): Command {
  const given = readVariable(env, 'NATS_MONITORING_URL');
  const monitoring = given && readMonitoring(given);
  const cluster = readVariable(env, 'NATS_CLUSTER_ID') ?? 'test-cluster';
  const servers = readVariable(env, 'NATS_URL') ?? String(new StanConnectionOptions().servers);
  command
    .addOption(
      // Help shows the default, which must not show a password.
      new Option('--servers <urls>', 'comma-separated server URLs (NATS_URL)').default(
        servers,
        redactServerUrl(servers),
      ),
    )
    .addOption(
      new Option('--cluster <id>', 'cluster id of the server (NATS_CLUSTER_ID)')
        .argParser(parseText)
        .default(cluster, redactSecrets(cluster)),
    )
    .addOption(
      new Option('--monitoring <urls>', 'comma-separated monitoring URLs of all STAN servers (NATS_MONITORING_URL)')
        .argParser(readMonitoring)
        .default(monitoring, monitoring && redactServerUrl(monitoring)),
    );
  const login = readLoginVariables(env);
  for (const [flags, part, help, read] of loginFlags) {
    const option = new Option(flags, `${help} (${loginVariables[part]})`).default(login[part], shownDefault);
    command.addOption(option.argParser((text) => read(text)));
  }
  return command.option('--timeout <ms>', 'how long to wait for the server, in milliseconds', toMilliseconds, 10_000);
}

export function isJetStream({ driver }: Pick<ConnectionFlags, 'driver'>): boolean {
  // Commander does not check a default from the environment against the choices.
  if (driver !== 'stan' && driver !== 'jetstream')
    throw new UsageError(`there is no driver "${redactSecrets(driver)}": NATS_DRIVER takes stan or jetstream`);
  return driver === 'jetstream';
}

/**
 * Returns the monitoring URLs that were given, or port 8222 of the first server.
 * @throws UsageError for an invalid URL
 */
export function resolveMonitoringUrl({ monitoring, servers }: Pick<ConnectionFlags, 'monitoring' | 'servers'>): string {
  if (monitoring !== undefined) {
    const urls = parseMonitoringUrls(monitoring);
    if (isHttpUrls(urls)) return urls.join(',');
    throw new UsageError(
      `--monitoring (NATS_MONITORING_URL) takes a URL such as http://stan:8222, not "${redactServerUrl(monitoring)}"`,
    );
  }
  const urls = parseServerUrls(servers, {});
  const [firstPart = ''] = splitBeforeSchemes(parseList(servers).join(','));
  const candidates = urls.slice(0, parseList(firstPart).length);
  const first = candidates.find((url, index) => !mayBeCredentials(url, index, candidates)) ?? '';
  return `http://${new URL(first).hostname}:8222`;
}

const readMonitoring = (text: string): string => parseMonitoringUrls(text).join(',');

/**
 * Converts the flags to client options, reading the files that they name.
 * @throws UsageError for a file that cannot be read
 */
export async function toConnectionOptions(flags: ConnectionFlags): Promise<StanConnectionOptions> {
  const { servers, cluster, clientId = uniqueClientId('nestjs-stan-cli'), timeout, staysOn = false } = flags;
  return {
    clusterId: cluster,
    clientId,
    servers,
    driver: isJetStream(flags) ? jetstream() : undefined,
    reconnect: { firstConnectTimeoutMs: timeout, giveUpAfterMs: staysOn ? undefined : timeout },
    connection: await readClientOptions(flags),
  };
}

function readClientOptions(flags: ConnectionFlags): Promise<Readonly<Record<string, unknown>>> {
  const { user, password, token, creds, tlsCa: ca, tlsCert: cert, tlsKey: key } = flags;
  return toClientOptions({ user, password, token, creds, ca, cert, key }, (part, path) =>
    readFlagFile(part === 'creds' ? '--creds' : `--tls-${part}`, path),
  );
}

/**
 * Reads a file that a flag names.
 * @throws UsageError that names the flag
 */
export async function readFlagFile(flag: string, path: string): Promise<string>;
export async function readFlagFile(flag: string, path: string | undefined): Promise<string | undefined>;
export async function readFlagFile(flag: string, path: string | undefined): Promise<string | undefined> {
  if (!path) return undefined;
  return readFile(path, 'utf8').catch((error: unknown) => {
    throw new UsageError(`${flag} cannot be read: ${describeFileError(path, error)}`);
  });
}

/** Opens a session for `work` and always closes it. Failed connection attempts are reported on stderr. */
export function withBrokerConnection<T>(
  flags: ConnectionFlags,
  io: CliIo,
  work: (connection: BrokerConnection) => Promise<T>,
): Promise<T> {
  return withSession(flags, io, async (connect) => work(await connect()));
}

/**
 * Gives `work` read-only access to the server's channels, through the monitoring port or the JetStream API. `connect`
 * opens a session on first use.
 */
export function withChannels<T>(
  flags: ConnectionFlags,
  io: CliIo,
  work: (channels: ChannelSource, connect: Connect) => Promise<T>,
): Promise<T> {
  return withSession(flags, io, async (connect) => {
    if (!isJetStream(flags)) return work(new MonitoredChannels(createMonitoring(flags)), connect);
    return work((await connect()).driver.channels as ChannelSource, connect);
  });
}

/** Opens the command's session on the first call, and returns the same session afterwards. */
export type Connect = () => Promise<BrokerConnection>;

async function withSession<T>(flags: ConnectionFlags, io: CliIo, work: (connect: Connect) => Promise<T>): Promise<T> {
  let driver: Driver | undefined;
  let connection: Promise<BrokerConnection> | undefined;
  const open = async (): Promise<BrokerConnection> => {
    const options = resolveConnectionOptions(await toConnectionOptions(flags), stanOptionNames);
    const opened = (driver = driverFor(options));
    reportConnection(opened, flags, io);
    await opened.connect();
    const ledger = new PublishLedger({ driver: opened, options: resolvePublishOptions(), isRepeated: true });
    return {
      driver: opened,
      publish: (subject, data, headerText) => publishWith(ledger, { subject, data, headerText }),
    };
  };
  try {
    return await work(() => (connection ??= open()));
  } finally {
    await driver?.close();
  }
}

function reportConnection(driver: Driver, { timeout, staysOn }: ConnectionFlags, io: CliIo): void {
  let wasOpen = false;
  let last = '';
  driver.on((event) => {
    if (event.type === 'transportLost') {
      wasOpen = true;
      printMessage(io.stderr, 'the connection to the server is lost; connecting again');
    }
    if (event.type === 'transportRestored' || event.type === 'sessionRestored')
      printMessage(io.stderr, 'connected again');
    if (event.type !== 'connectAttemptFailed') return;
    const { error } = event;
    // If the command gives up, its final error gives the reason.
    const why =
      wasOpen && staysOn === true ? error.message : `no session with the server yet; trying for ${timeout} ms`;
    // This error advises another client id, which would bypass the command's lock.
    const text = error instanceof DuplicateClientIdError ? 'another command is running; waiting for it to finish' : why;
    if (text !== last) printMessage(io.stderr, text);
    last = text;
  });
}

/** Lists all channels, sorted by name. `onUnavailable` is called for those whose servers are down. */
export async function readChannels(
  source: ChannelSource,
  onUnavailable: (what: string) => void,
): Promise<ChannelInfo[]> {
  const found: ChannelInfo[] = [];
  for await (const channel of source.channels(onUnavailable)) found.push(channel);
  return found.sort((one, other) => (one.subject < other.subject ? -1 : 1));
}

/** Returns a function that reports each unavailable item once on stderr. */
export function createUnavailableReporter(io: CliIo): (what: string) => void {
  const reported = new Set<string>();
  return (what) => {
    if (!reported.has(what)) printMessage(io.stderr, `left out: ${what}, whose servers are down`);
    reported.add(what);
  };
}

export function createMonitoring(flags: ConnectionFlags): StanMonitoring {
  return new StanMonitoring({ url: resolveMonitoringUrl(flags), timeoutMs: flags.timeout });
}

export function currentUser(): string {
  try {
    return `${userInfo().username}@${hostname()}`;
  } catch {
    // A container may run under a user id that has no name.
    return `unknown@${hostname()}`;
  }
}

interface ToPublish {
  readonly subject: string;
  readonly data: Buffer;
  readonly headerText: string | undefined;
}

function publishWith(ledger: PublishLedger, { subject, data, headerText }: ToPublish): Promise<void> {
  return new Promise((resolve, reject) => {
    const settle: PublishOutcome['settle'] = (error) => {
      if (error === undefined) resolve();
      else reject(error);
    };
    ledger.publish(subject, data, { settle }, headerText);
  });
}

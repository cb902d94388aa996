import { Command, Option } from 'commander';
import { DirectoryReader } from '../../admin/shared/directory-reader.js';
import { ChannelList } from '../../admin/shared/channel-list.js';
import { describeLeftOut } from '../../admin/shared/failures.js';
import { Instances } from '../../admin/shared/instances.js';
import { toolPrefix } from '../../admin/shared/internal-subscriptions.js';
import { Session } from '../../admin/shared/session.js';
import type { BrokerConnection } from '../../admin/shared/session.js';
import {
  jetStreamAccessSettings,
  readJetStreamAccess,
  withJetStreamAccess,
} from '../../core/environment/connection-variables.js';
import type { JetStreamAccess } from '../../core/environment/connection-variables.js';
import { readDriverName, parseMonitoringUrls, readVariable } from '../../core/environment/environment.js';
import {
  describeFileError,
  mayBeCredentials,
  redactPath,
  redactSecrets,
  redactServerUrl,
} from '../../core/errors/redact.js';
import { formatShellOption } from '../../core/errors/shell-command.js';
import { parseServerUrls, uniqueClientId, StanConnectionOptions } from '../../core/options/connection.js';
import {
  parsePath,
  parseSecret,
  parseText,
  parseKeyword,
  parseList,
  splitBeforeSchemes,
} from '../../core/options/parse-settings.js';
import { resolveConnectionOptions } from '../../core/options/resolve-server.js';
import type { ChannelSource } from '../../core/reports/channel-info.js';
import { readLoginVariables, loginVariables, readLoginFile, toClientOptions } from '../../drivers/login.js';
import type { LoginFile } from '../../drivers/login.js';
import { stanOptionNames } from '../../drivers/stan/stan-option-names.js';
import { jetstream } from '../../jetstream/jetstream.js';
import { StanMonitoring } from '../../stan-monitoring/index.js';
import type { OnStandby } from '../../stan-monitoring/index.js';
import { isHttpUrls } from '../../stan-monitoring/monitoring-options.js';
import type { CliIo } from './cli-io.js';
import { printMessage, UsageError } from './cli-io.js';
import { helpGroups } from './help.js';
import { toMilliseconds } from './program.js';

/** The server address and credentials, from the flags of {@link addConnectionFlags} and the environment. */
export interface ConnectionFlags extends JetStreamAccess {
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
  const driver = new Option('--driver <name>', 'the kind of broker (NATS_DRIVER)')
    .choices(['stan', 'jetstream'])
    .default(readDriverName(io.env), redactSecrets(readDriverName(io.env)));
  const parseChoice = driver.parseArg;
  driver.argParser((text) => parseChoice?.(parseKeyword(text), undefined));
  const clientId = new Option('--client-id <id>', 'client id to connect with').argParser((text) => parseText(text));
  return addServerFlags(command, io)
    .addOption(driver.helpGroup(helpGroups.connection))
    .addOption(clientId.helpGroup(helpGroups.connection));
}

/** For a command that needs no broker, so that a script can pass the same flags to every command. */
export function acceptConnectionFlags(command: Command): Command {
  for (const { flags } of addConnectionFlags(new Command(), { env: {} }).options)
    command.addOption(new Option(flags).hideHelp());
  return command;
}

function toAccessOption(name: keyof JetStreamAccess, env: CliIo['env']): Option {
  const { flag, help, variable } = jetStreamAccessSettings[name];
  const value = readJetStreamAccess(env)[name];
  const option = new Option(flag, `${help} (${variable})`).default(value === false ? undefined : value);
  if (name === 'tlsFirst') option.helpGroup(helpGroups.login);
  return option.required ? option.argParser((text) => parseText(text)) : option;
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
    ...Object.values(jetStreamAccessSettings).map(({ flag }) => new Option(flag).name()),
  ];
  return command.options.flatMap((option) => {
    const [name, key] = [option.name(), option.attributeName()];
    const isSelected = [...names, ...others].includes(name) && command.getOptionValueSource(key) === 'cli';
    if (!isSelected) return [];
    return option.isBoolean() ? `--${name}` : typedFlag(name, String(command.getOptionValue(key)));
  });
}

/** The connection flags without `--driver` and `--client-id`. */
export function addServerFlags(command: Command, { env }: Pick<CliIo, 'env'>): Command {
  const given = readVariable(env, 'NATS_MONITORING_URL');
  const monitoring = given && readMonitoring(given);
  const cluster = readVariable(env, 'NATS_CLUSTER_ID') ?? 'test-cluster';
  const servers = readVariable(env, 'NATS_URL') ?? String(new StanConnectionOptions().servers);
  command
    .optionsGroup(helpGroups.connection)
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
      new Option('--monitoring <urls>', 'comma-separated monitoring URLs of all servers (NATS_MONITORING_URL)')
        .argParser(readMonitoring)
        .default(monitoring, monitoring && redactServerUrl(monitoring)),
    );
  const login = readLoginVariables(env);
  for (const [flags, part, help, read] of loginFlags) {
    const option = new Option(flags, `${help} (${loginVariables[part]})`).default(login[part], shownDefault);
    command.addOption(option.argParser((text) => read(text)).helpGroup(helpGroups.login));
  }
  for (const name of ['jsDomain', 'inboxPrefix', 'tlsFirst'] as const) command.addOption(toAccessOption(name, env));
  command.option('--timeout <ms>', 'how long to wait for the server, in milliseconds', toMilliseconds, 10_000);
  // Flags that the command adds later are its own.
  return command.optionsGroup('Options:');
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
  const { servers, cluster, clientId = uniqueClientId(`${toolPrefix}cli`), timeout, staysOn = false } = flags;
  const connection = await readClientOptions(flags);
  return {
    clusterId: cluster,
    clientId,
    servers,
    driver: isJetStream(flags) ? jetstream(flags.jsDomain ? { domain: flags.jsDomain } : {}) : undefined,
    reconnect: { firstConnectTimeoutMs: timeout, giveUpAfterMs: staysOn ? undefined : timeout },
    connection: isJetStream(flags) ? withJetStreamAccess(connection, flags) : connection,
  };
}

function readClientOptions(flags: ConnectionFlags): Promise<Readonly<Record<string, unknown>>> {
  const { user, password, token, creds, tlsCa: ca, tlsCert: cert, tlsKey: key } = flags;
  return toClientOptions({ user, password, token, creds, ca, cert, key }, (part, path) =>
    readFlagFile(part === 'creds' ? '--creds' : `--tls-${part}`, part, path),
  );
}

/**
 * Reads a file that a flag names.
 * @throws UsageError that names the flag
 */
export function readFlagFile(flag: string, part: LoginFile, path: string): Promise<string> {
  return readLoginFile(part, path).catch((error: unknown) => {
    throw new UsageError(`${flag} cannot be read: ${describeFileError(path, error)}`);
  });
}

/**
 * Gives `work` read-only access to the server's channels, through the monitoring port or the JetStream API. `connect`
 * opens a session on first use. Failed connection attempts are reported on stderr.
 */
export async function withChannels<T>(
  flags: ConnectionFlags & { readonly onStandby?: OnStandby | undefined },
  io: CliIo,
  work: (
    channels: ChannelSource,
    connect: () => Promise<BrokerConnection>,
    instances: Instances,
    directory: DirectoryReader,
  ) => Promise<T>,
): Promise<T> {
  const setup = {
    options: resolveConnectionOptions(await toConnectionOptions(flags), stanOptionNames),
    monitoring: isJetStream(flags) ? undefined : createMonitoring(flags),
  };
  const session = new Session({ ...setup, log: (message) => printMessage(io.stderr, message) });
  const instances = new Instances(session);
  // On STAN, a command that reads only the monitoring port may lack the server's address, cluster id or login.
  const optional = session.isJetStream ? session : new Session({ ...setup, log: () => undefined, isOptional: true });
  const directory = new DirectoryReader(
    optional,
    new ChannelList(optional),
    optional === session ? instances : new Instances(optional),
  );
  try {
    return await work(await session.channels(flags.onStandby), () => session.connect(), instances, directory);
  } finally {
    await Promise.all([...new Set([session, optional])].map((each) => each.close()));
  }
}

/** Returns a function that reports each unavailable item once on stderr. */
export function createUnavailableReporter(io: CliIo): (what: string) => void {
  const reported = new Set<string>();
  return (what) => {
    if (!reported.has(what)) printMessage(io.stderr, describeLeftOut(what));
    reported.add(what);
  };
}

export function createMonitoring(flags: ConnectionFlags): StanMonitoring {
  return new StanMonitoring({ url: resolveMonitoringUrl(flags), timeoutMs: flags.timeout });
}

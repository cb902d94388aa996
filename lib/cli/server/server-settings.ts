import { BrokerLimits } from '../../broker/options/broker-limits.js';
import { StanBrokerOptions } from '../../broker/options/stan-broker.options.js';
import { Flag, getFlags } from '../../core/options/flags.js';
import type { DeclaredFlag } from '../../core/options/flags.js';

const storeTypes = ['MEMORY', 'FILE'] as const;

/** Command-line options other than the broker's own. */
export class CommandOptions {
  @Flag({
    kind: 'text',
    names: ['st', 'store'],
    value: '<MEMORY|FILE>',
    oneOf: storeTypes,
    help: 'where state is kept',
  })
  store: (typeof storeTypes)[number] = 'MEMORY';

  @Flag({ kind: 'file', names: ['dir'], value: '<directory>', help: 'directory of the file store' })
  directory: string | undefined = undefined;

  @Flag({ kind: 'secret', names: ['user'], value: '<name>', help: 'user name required from clients' })
  user: string | undefined = undefined;

  @Flag({ kind: 'secret', names: ['pass'], value: '<password>', help: 'password required from clients' })
  password: string | undefined = undefined;

  @Flag({ kind: 'secret', names: ['auth'], value: '<token>', help: 'token required from clients' })
  token: string | undefined = undefined;

  @Flag({ kind: 'file', names: ['l', 'log'], value: '<file>', help: 'log file; lines are appended' })
  logFile: string | undefined = undefined;

  /** Prints what the broker does, message by message. */
  @Flag({ kind: 'switch', names: ['SDV', 'SV', 'stan_trace', 'D', 'debug', 'V', 'trace', 'DV'], help: 'the same' })
  @Flag({ kind: 'switch', names: ['SD', 'stan_debug'], help: 'print what the server does' })
  debug = false;

  @Flag({ kind: 'switch', names: ['T', 'logtime'], help: 'accepted and ignored: lines always have a timestamp' })
  logTime = true;

  @Flag({ kind: 'switch', names: ['h', 'help'], help: 'print this help' })
  showHelp = false;

  @Flag({ kind: 'switch', names: ['v', 'version'], help: 'print the version' })
  showVersion = false;
}

type Mutable<Options> = { -readonly [Name in keyof Options]-?: Options[Name] };
type NotFromFlags = 'limits' | 'auth' | 'tls' | 'store' | 'clock' | 'logger';

/** The parsed command line of `nestjs-stan server`. */
export interface ServerSettings
  extends Mutable<Omit<StanBrokerOptions, NotFromFlags>>, Mutable<Omit<BrokerLimits, 'channels'>>, CommandOptions {}

/** The options of the broker that a flag sets. */
export const brokerFlags: readonly DeclaredFlag[] = getFlags(StanBrokerOptions);
/** The limits that a flag sets. */
export const limitFlags: readonly DeclaredFlag[] = getFlags(BrokerLimits);
export const commandFlags: readonly DeclaredFlag[] = getFlags(CommandOptions);

/** The real server's defaults, except that it listens on loopback only. */
export function defaultSettings(): ServerSettings {
  return { ...new StanBrokerOptions(), ...new BrokerLimits(), ...new CommandOptions() } as ServerSettings;
}

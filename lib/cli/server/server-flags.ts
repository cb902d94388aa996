import { redactSecrets } from '../../core/errors/redact.js';
import { parseDuration } from '../../core/options/durations.js';
import type { DeclaredFlag, FlagKind } from '../../core/options/flags.js';
import { parsePath, parseSecret, parseText } from '../../core/options/parse-settings.js';
import { UsageError } from '../shared/cli-io.js';
import { parseBoolean } from '../../core/options/parse-settings.js';
import { parseCount, parseSize } from '../shared/go-values.js';
import type { ServerSettings } from './server-settings.js';
import { brokerFlags, commandFlags, limitFlags } from './server-settings.js';

/** Every flag, in the order of the help text. */
export const serverFlags: readonly DeclaredFlag[] = [...brokerFlags, ...limitFlags, ...commandFlags];

/** The parser and description of each kind of flag. */
const kinds: Readonly<Record<FlagKind, FlagType>> = {
  text: { expected: 'a string', read: parseText },
  secret: { expected: 'a string', read: parseSecret },
  file: { expected: 'a path', read: parsePath },
  number: {
    value: '<number>',
    expected: 'a whole number, 0 or more',
    read: parseCount,
  },
  duration: { value: '<duration>', expected: 'a duration such as 5s or 1m30s', read: parseDuration },
  size: { value: '<size>', expected: 'a size such as 1024 or 64MB', read: parseSize },
  switch: { expected: 'true or false', read: parseBoolean },
};

interface FlagType {
  readonly value?: string;
  /** Completes "takes …". */
  readonly expected: string;
  /** Returns `undefined` for an invalid value. */
  readonly read: (text: string) => unknown;
}

/** The placeholder for a flag's value in the help text; `undefined` for a boolean flag. */
export function valueName({ kind, value }: DeclaredFlag): string | undefined {
  return value ?? kinds[kind].value;
}

/**
 * Parses a flag's value into the settings.
 * @param shown - the flag as it was typed
 * @throws UsageError for an invalid value
 */
export function applyFlag(flag: DeclaredFlag, settings: ServerSettings, text: string, shown: string): void {
  const { read, expected } = kinds[flag.kind];
  const value = flag.oneOf === undefined ? read(text) : parseChoice(flag.oneOf, text, shown);
  if (value === '') throw new UsageError(`${shown} needs a value`);
  if (value === undefined) throw new UsageError(`${shown} takes ${expected}, got "${redactSecrets(text)}"`);
  Object.assign(settings, { [flag.option]: value });
}

function parseChoice(allowed: readonly string[], text: string, shown: string): string {
  const value = parseText(text).toUpperCase();
  if (allowed.includes(value)) return value;
  const names = allowed.join(' or ');
  if (value === 'SQL') throw new UsageError(`${shown} SQL: the embedded broker keeps its state in ${names}`);
  throw new UsageError(`${shown} takes ${names}, got "${redactSecrets(text)}"`);
}

/** Flags of nats-streaming-server that the embedded broker does not support. */
export const foreignFlags: readonly string[] = [
  'ft_group clustered cluster_node_id cluster_bootstrap cluster_peers routes cluster_log_path',
  'cluster_sync cluster cluster_allow_add_remove_node cluster_log_cache_size cluster_log_snapshots',
  'cluster_raft_logging cluster_trailing_logs',
  'file_compact_enabled file_buffer_size file_crc file_sync file_fds_limit file_auto_sync',
  'file_compact_frag file_compact_interval file_compact_min_size file_crc_poly file_parallel_recovery',
  'file_read_buffer_size file_slice_archive_script file_slice_max_age file_slice_max_bytes',
  'file_slice_max_msgs file_truncate_bad_eof',
  'sql_driver sql_source sql_no_caching sql_max_open_conns sql_bulk_insert_limit',
  'secure tls_client_key tls_client_cert tls_client_cacert tls tlscert tlskey tlsverify tlscacert ms',
  'https_port help_tls',
  'ns nats_server sc stan_config c config sl signal encrypt encryption_cipher encryption_key',
  'replace_durable P pid s syslog r remote_syslog syslog_name',
].flatMap((names) => names.split(' '));

/** Adds one dash to a short flag name and two to a long one. */
export function spell(name: string): string {
  return name.length > 3 ? `--${name}` : `-${name}`;
}

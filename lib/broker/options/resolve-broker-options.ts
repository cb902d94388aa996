import { createSecureContext } from 'node:tls';
import type { TlsOptions } from 'node:tls';

import { errorText, ignoreRejection } from '../../core/errors/describe.js';
import { printableStack } from '../../core/errors/printable.js';
import { readOptionGroup, assertKnownNames } from '../../core/options/read-options.js';
import type { Resolved } from '../../core/options/read-options.js';
import { BrokerOptionError, BrokerStartError, brokerOptionPath } from '../base/errors.js';
import { MemoryStore } from '../store/memory-store.js';
import type { Store } from '../store/store.js';
import { LimitTable } from './channel-limits.js';
import { StanBrokerOptions, isStore, stanBrokerDefaults, storeExpected } from './stan-broker.options.js';
import type { BrokerAuth, BrokerLogger } from './stan-broker.options.js';

/**
 * @throws BrokerOptionError (STAN_INVALID_OPTION)
 * @throws BrokerStartError (STAN_BROKER_START_FAILED) for TLS material that is none
 */
export function resolveBrokerOptions(input: StanBrokerOptions): ResolvedBrokerOptions {
  const given = readOptionGroup(StanBrokerOptions, input, brokerOptionPath());
  const { limits, auth, tls, store, logger, ...complete } = { ...stanBrokerDefaults, ...given };
  if (complete.jetstream) assertNoStanOptions(given);
  return Object.freeze({
    ...complete,
    limits: new LimitTable(limits),
    auth: auth === undefined ? undefined : checkAuth(auth),
    tls: tls === undefined ? undefined : checkTls(tls),
    store: makeStore(store),
    logger: logger === undefined ? silentLogger : toSafeLogger(logger),
  });
}

/** On JetStream, limits are part of each stream's configuration. */
function assertNoStanOptions({ limits, store = 'memory' }: StanBrokerOptions): void {
  if (limits !== undefined)
    throw new BrokerOptionError('limits', limits, 'to be left out with jetstream: true', {
      conflict: 'cannot be combined with jetstream: true; set the limits on each stream instead',
    });
  if (store !== 'memory')
    throw new BrokerOptionError('store', store, "'memory' with jetstream: true", {
      conflict: 'cannot be combined with jetstream: true, which keeps everything in memory; remove it',
    });
}

interface ResolvedParts {
  limits: LimitTable;
  auth: BrokerAuth | undefined;
  tls: TlsOptions | undefined;
  store: Store;
  logger: BrokerLogger;
}

/** Options of a broker, complete and checked. */
export type ResolvedBrokerOptions = Resolved<StanBrokerOptions, ResolvedParts>;

const silentLogger: BrokerLogger = Object.freeze({
  error: () => undefined,
  warn: () => undefined,
  info: () => undefined,
  debug: () => undefined,
});

function checkAuth(value: BrokerAuth): BrokerAuth {
  assertKnownNames(['user', 'pass', 'token'], value, brokerOptionPath('auth'));
  const needed: readonly unknown[] = 'token' in value ? [value.token] : [value.user, value.pass];
  if (needed.every((credential) => typeof credential === 'string' && credential !== '')) return value;
  throw new BrokerOptionError('auth', value, '{ user, pass } or { token }, none of them empty');
}

/** Validated up front, so that the first connection does not fail instead. The error does not include the key. */
function checkTls(tls: TlsOptions): TlsOptions {
  if (tls.pfx === undefined && tls.SNICallback === undefined && (tls.key === undefined || tls.cert === undefined)) {
    throw new BrokerStartError('tls needs a key and a cert (or a pfx); no client could connect without them');
  }
  try {
    createSecureContext(tls);
    return tls;
  } catch (cause) {
    const reason = errorText(cause);
    throw new BrokerStartError(
      `tls cannot be used: ${reason}; check that key, cert and ca are PEM strings that belong together`,
      { cause },
    );
  }
}

function makeStore(value: NonNullable<StanBrokerOptions['store']>): Store {
  if (value === 'memory') return new MemoryStore();
  const made: unknown = typeof value === 'function' ? value() : value;
  if (isStore(made)) return made;
  throw new BrokerOptionError('store', made, storeExpected);
}

type Level = keyof BrokerLogger;

/**
 * Errors and rejections of the logger are ignored, so that it cannot stop the broker. Messages contain names chosen by
 * clients, so control characters are escaped.
 */
export function toSafeLogger(logger: BrokerLogger): BrokerLogger {
  // Typed as void, yet an async method returns a promise.
  const returning: Record<Level, (message: string) => unknown> = logger;
  const call =
    (level: Level) =>
    (message: string): void => {
      try {
        ignoreRejection(returning[level](printableStack(message)));
      } catch (thrown) {
        ignoreRejection(thrown);
      }
    };
  return Object.freeze({ error: call('error'), warn: call('warn'), info: call('info'), debug: call('debug') });
}

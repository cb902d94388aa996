import { driverChoice } from '../core/driver/driver.js';
import { InvalidOptionError } from '../core/errors/options.js';
import { optionSources } from '../core/options/connection.js';
import type { StanDriverChoice } from '../core/options/connection.js';
import { getDefaults, optionName, readOptionGroup } from '../core/options/read-options.js';
import type { OptionLocation } from '../core/options/read-options.js';
import { getOptionNames } from '../core/options/rules.js';
import { covers } from '../core/options/subject-patterns.js';
import { JetStreamDriver, jetStreamBroker } from '../drivers/jetstream/jetstream-driver.js';
import {
  JetStreamNamedStreamOptions,
  JetStreamOptions,
  JetStreamStreamOptions,
} from '../drivers/jetstream/jetstream-options.js';
import type { DeclaredStream, StreamSettings } from '../drivers/jetstream/jetstream-options.js';
import { toStreamName } from '../drivers/jetstream/streams/jetstream-streams.js';

/**
 * Selects JetStream as the `driver` of `ServerStan`, `ClientStan` or `StanModule`. Handlers, options and delivery rules
 * stay the same. Needs the package `@nats-io/transport-node`, which is loaded when a connection is opened.
 * @throws InvalidOptionError (STAN_INVALID_OPTION), naming the option
 * @example
 * ```ts
 * StanModule.forRoot({ service: 'orders', driver: jetstream({ stream: { maxAgeMs: 7 * 24 * 3_600_000 } }) });
 * ```
 * @publicApi
 */
export function jetstream(options: JetStreamOptions = {}): StanDriverChoice {
  const location = { owner: 'jetstream()' };
  const { stream, declare = [], ...given } = readOptionGroup(JetStreamOptions, options, location);
  const resolved = Object.freeze({
    streams: 'create' as const,
    existing: 'keep' as const,
    domain: undefined,
    extendAckWait: false,
    streamName: toStreamName,
    consumers: 'create' as const,
    consumerName: undefined,
    ...given,
    stream: toSettings(readOptionGroup(JetStreamStreamOptions, stream ?? {}, { ...location, path: 'stream' })),
    declare: readDeclared(declare, location),
  });
  if (resolved.existing === 'update' && resolved.streams === 'require')
    throw new InvalidOptionError('existing', "'keep'", 'update', {
      ...location,
      conflict: "cannot be 'update' with streams: 'require', which never changes a stream; remove one of them",
    });
  const choice = driverChoice(
    jetStreamBroker,
    (connection, clock) => new JetStreamDriver(connection, resolved, { clock }),
  );
  optionSources.set(choice, resolved);
  return choice;
}

function readDeclared(declare: readonly unknown[], location: OptionLocation): DeclaredStream[] {
  const streams = declare.map((one, index): DeclaredStream => {
    const at = { ...location, path: `declare[${index}]` };
    const { name, subjects, ...settings } = readOptionGroup(JetStreamNamedStreamOptions, one, at);
    if (name === undefined || subjects === undefined) {
      const missing = name === undefined ? 'name' : 'subjects';
      throw new InvalidOptionError(optionName(at, missing), 'to be set', undefined, at);
    }
    return { name, subjects, settings: toSettings(settings) };
  });
  assertNoOverlaps(streams, location);
  return streams;
}

/** The server would reject the second of two streams with the same subject. */
function assertNoOverlaps(streams: readonly DeclaredStream[], { owner }: OptionLocation): void {
  for (const [index, { name, subjects }] of streams.entries())
    for (const other of streams.slice(index + 1)) {
      const shared = other.subjects.find((subject) =>
        subjects.some((one) => covers(one, subject) || covers(subject, one)),
      );
      if (shared === undefined && other.name !== name) continue;
      const conflict =
        shared === undefined
          ? `has two streams named "${name}"; rename or merge them`
          : `has "${shared}" in the streams "${name}" and "${other.name}"; a subject can belong to only one stream`;
      throw new InvalidOptionError('declare', 'names and subjects that no other stream has', shared ?? other.name, {
        owner,
        conflict,
      });
    }
}

function toSettings(given: JetStreamStreamOptions): StreamSettings {
  const names = getOptionNames(JetStreamStreamOptions) as (keyof JetStreamStreamOptions)[];
  return Object.freeze({
    ...getDefaults(JetStreamStreamOptions),
    ...given,
    given: names.filter((name) => given[name] !== undefined),
  });
}

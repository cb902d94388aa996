import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { ChannelLimits } from '../../../../lib/broker/options/broker-limits.js';
import { StanBrokerOptions } from '../../../../lib/broker/options/stan-broker.options.js';
import { InboxOptions, VersionOptions } from '../../../../lib/core/options/exactly-once.js';
import { ReconnectOptions, StanConnectionOptions } from '../../../../lib/core/options/connection.js';
import { StanPublishOptions } from '../../../../lib/core/options/publish.js';
import {
  OwnClientOptions,
  OwnServerOptions,
  StanDrainOptions,
} from '../../../../lib/core/options/server-and-client.js';
import { DeadLetterOptions, RetryOptions, StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { getOptionNames } from '../../../../lib/core/options/rules.js';
import { StanMonitoringOptions } from '../../../../lib/stan-monitoring/monitoring-options.js';

const folder = new URL('../../../../lib/core/options/', import.meta.url);

/** These defaults are documented in prose because they depend on another option; see resolve-subscription.spec.ts. */
const dependent: Readonly<Record<string, string>> = {
  concurrency: 'maxInFlight',
  consumer: 'the queue group (by default the service) and the subject, as `orders/payment:created`',
  onUndecodable: "'deadLetter' if one is set, else 'leave'",
};

const groups: readonly [file: string, group: new () => object][] = [
  ['connection.ts', ReconnectOptions],
  ['connection.ts', StanConnectionOptions],
  ['../../stan-monitoring/monitoring-options.ts', StanMonitoringOptions],
  ['publish.ts', StanPublishOptions],
  ['server-and-client.ts', StanDrainOptions],
  ['server-and-client.ts', OwnServerOptions],
  ['server-and-client.ts', OwnClientOptions],
  ['subscription.ts', RetryOptions],
  ['subscription.ts', DeadLetterOptions],
  ['subscription.ts', StanSubscriptionOptions],
  ['exactly-once.ts', VersionOptions],
  ['exactly-once.ts', InboxOptions],
];

const brokerGroups: typeof groups = [
  ['../../broker/options/stan-broker.options.ts', StanBrokerOptions],
  ['../../broker/options/broker-limits.ts', ChannelLimits],
];

interface DocumentedOption {
  readonly name: string;
  readonly text: string;
}

function documentedOptions(file: string, className: string): DocumentedOption[] {
  const source = readFileSync(new URL(file, folder), 'utf8');
  const [, body = ''] = new RegExp(`export class ${className} [^{]*\\{\\n(.*?)\\n\\}`, 's').exec(source) ?? [];
  const options = body.matchAll(/\/\*\*(.*?)\*\/\s+(?:(?:@|\/\/)[^\n]*\n\s+)*(?:declare )?readonly (\w+)\??:/gs);
  return [...options].map(([, text = '', name = '']) => ({ name, text: text.replace(/^\s*\* ?/gm, '') }));
}

function written(value: unknown): string {
  if (typeof value === 'function') return String(value);
  return typeof value === 'string' ? `'${value}'` : String(value);
}

describe.each([...groups, ...brokerGroups])('%s, %o', (file, group) => {
  const options = documentedOptions(file, group.name);

  it('documents exactly the actual defaults', () => {
    const documented = options.flatMap(({ name, text }) => {
      const value = /^@defaultValue (.+)$/m.exec(text)?.[1];
      return value === undefined ? [] : [[name, value] as const];
    });
    const expected = [...Object.entries(new group()).map(([name, value]) => [name, written(value)] as const)];
    for (const [name, words] of Object.entries(dependent)) {
      if (options.some((option) => option.name === name)) expected.push([name, words]);
    }
    expect(Object.fromEntries(documented)).toEqual(Object.fromEntries(expected));
  });

  it('gives every option a docstring and a rule', () => {
    expect(options.map(({ name }) => name)).toEqual(getOptionNames(group));
  });
});

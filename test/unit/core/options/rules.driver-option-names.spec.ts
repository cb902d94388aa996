import { readdirSync, readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { getOptionNames } from '../../../../lib/core/options/rules.js';
import { ReconnectOptions } from '../../../../lib/core/options/connection.js';
import { clientOptionGroups, serverOptionGroups } from '../../../../lib/core/options/server-and-client.js';
import { RetryOptions, StanSubscriptionOptions } from '../../../../lib/core/options/subscription.js';
import { stanOptionNames } from '../../../../lib/drivers/stan/stan-option-names.js';

const core = new URL('../../../../lib/core/', import.meta.url);
const { passedOn, setByDriver, otherNames } = stanOptionNames;

/** Core uses these names too: for the subject of a replay, and for a subscription setting in the driver interface. */
const ours = ['deadLetterSubject', 'manualAck'];

/** A single word, such as `url` or `timeout`, is not specific to a client. */
const isDistinctive = (name: string) => /[a-z][A-Z]/.test(name) && !ours.includes(name);

describe('client-specific option names', () => {
  it('appear only in their driver, never in core', () => {
    const theirs = [...passedOn, ...setByDriver, ...Object.values(otherNames).flat()].filter(isDistinctive);
    const files = readdirSync(core, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.ts'));
    const found = files.flatMap((file) => {
      const code = readFileSync(new URL(file, core), 'utf8').replace(/\/\*[^]*?\*\/|\/\/.*/g, '');
      const words = new Set(code.match(/\w+/g));
      return theirs.filter((name) => words.has(name)).map((name) => `${file}: ${name}`);
    });
    expect(files.length).toBeGreaterThan(40);
    expect(found).toEqual([]);
  });

  it('map to existing options', () => {
    const groups = [...serverOptionGroups, ...clientOptionGroups];
    const known = [...groups, ReconnectOptions, StanSubscriptionOptions, RetryOptions].flatMap(getOptionNames);
    const unknown = Object.keys(otherNames).filter((name) => !known.includes(name) && !passedOn.includes(name));
    expect(unknown).toEqual([]);
  });
});

import { describe, expect, it, vi } from 'vitest';
import type { CopiedStream } from '../../../../lib/migrate/endpoints/copied-stream.js';
import { createSourceId, findSourceIds, selectOwnCopies } from '../../../../lib/migrate/endpoints/copy-source.js';
import type { StanEndpoint } from '../../../../lib/migrate/endpoints/endpoints.js';
import type { Channelz } from '../../../../lib/stan-monitoring/index.js';

const source = { clusterId: 'shop', servers: 'nats://stan:4222' };
const [local, secondLocal] = [createSourceId(source), createSourceId(source)];
const remote = createSourceId({ ...source, servers: 'nats://staging:4222' });

type LastSequences = Record<string, number>;

const toChannels = (sequences: LastSequences) =>
  new Map(Object.entries(sequences).map(([name, last]) => [name, { name, last_seq: last } as Channelz]));
const copy = (channel: string, sourceId?: string, fields: Partial<CopiedStream> = {}) =>
  ({ channel, sourceId, cluster: 'shop', stage: 'copying', ...fields }) as CopiedStream;

describe('findSourceIds', () => {
  it.each<[string, LastSequences, CopiedStream[], string[]]>([
    ['without channels, finds the id of its address', {}, [copy('a', local), copy('b', remote)], [local]],
    ['without channels, finds an id that two copies share', {}, [copy('a', local), copy('b', local)], [local]],
    ['without channels, finds none if its address has two', {}, [copy('a', local), copy('b', secondLocal)], []],
    [
      'with unused channels, considers only their copies',
      { a: 0 },
      [copy('a', local), copy('b', secondLocal)],
      [local],
    ],
    ['with unused channels, ignores another address', { a: 0 }, [copy('a', remote)], []],
    ['with used channels, finds all their ids', { a: 1, b: 1 }, [copy('a', local), copy('b', remote)], [local, remote]],
    ['with used channels, ignores unused ones', { a: 0, b: 1 }, [copy('a', local), copy('b', remote)], [remote]],
    ['with used channels, ignores missing ones', { b: 1 }, [copy('a', local)], []],
    ['ignores a copy of another cluster', { a: 1 }, [copy('a', local, { cluster: 'other' })], []],
    ['ignores a copy without an id', { a: 1 }, [copy('a')], []],
  ])('%s', (_, channels, copies, ids) => {
    expect([...findSourceIds(source, toChannels(channels), copies)]).toEqual(ids);
  });

  it('recognizes its address with other credentials', () => {
    const stan = { ...source, servers: 'nats://ann:secret@stan:4222' };
    expect([...findSourceIds(stan, new Map(), [copy('a', local)])]).toEqual([local]);
  });
});

describe('selectOwnCopies', () => {
  function createStan() {
    const storez = vi.fn(async () => ({ limits: { max_inactivity: 0, channels: { idle: { max_inactivity: 1 } } } }));
    return { storez, stan: { ...source, monitoring: { storez } } as unknown as StanEndpoint };
  }

  it.each<[string, LastSequences, CopiedStream, string[]]>([
    ['selects a missing channel with its source id', { a: 1 }, copy('b', local), ['a', 'b']],
    ['skips a missing channel with another source id', { a: 1 }, copy('b', remote), ['a']],
    ['skips a missing channel without a source id', { a: 1 }, copy('b'), ['a']],
    ['selects an existing channel without a source id', { b: 1 }, copy('b'), ['b']],
    ['skips a missing channel with max_inactivity', { a: 1 }, copy('idle', local), ['a']],
    ['skips a finished copy if STAN has other channels', { a: 1 }, copy('b', local, { stage: 'finished' }), ['a']],
    ['selects a finished copy if STAN has no channels', {}, copy('b', local, { stage: 'finished' }), ['a', 'b']],
    ['skips a copy of another cluster', { a: 1, b: 1 }, copy('b', local, { cluster: 'other' }), ['a']],
  ])('%s', async (_, channels, second, expected) => {
    const own = await selectOwnCopies(createStan().stan, toChannels(channels), [copy('a', local), second]);
    expect(own.map(({ channel }) => channel)).toEqual(expected);
  });

  it('does not query the limits if no channel is missing', async () => {
    const { stan, storez } = createStan();
    await selectOwnCopies(stan, toChannels({ a: 1 }), [copy('a', local)]);
    expect(storez).not.toHaveBeenCalled();
  });
});

// @module-tag slow
import { join } from 'node:path';
import { MongoClient } from 'mongodb';
import type { StanEventStore } from 'nestjs-stan';
import { fromMongo, MongoEventStore } from 'nestjs-stan/mongodb';
import { fromPg, PostgresEventStore } from 'nestjs-stan/postgres';
import { MemoryEventStore } from 'nestjs-stan/testing';
import { describe, expect, it } from 'vitest';
import * as digests from '../../lib/core/exactly-once/version-digest.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import { upTo } from '../support/contract.js';
import { buildLastRelease, isShallowClone } from '../support/last-release.js';
import { describeWithMongo, useMongo } from '../support/mongodb/use-mongodb.js';
import { createLibraries } from '../support/postgres/adapters.js';
import { usePostgres } from '../support/postgres/use-postgres.js';

const postgres = usePostgres();
const { adapters } = createLibraries(cleanUpAfterTest);

describe('the digests of a MemoryEventStore', () => itKeepsDigests(async () => new MemoryEventStore()));

describe.each(Object.keys(adapters))('the digests on Postgres with %s', (name) => {
  itKeepsDigests(async () => new PostgresEventStore(await adapters[name](postgres.url), { schema: postgres.schema() }));
});

describe('the digests on Postgres', () => {
  itWorksBesideLastRelease('postgres', async (old) => {
    const options = { schema: postgres.schema() };
    return [
      new old.PostgresEventStore(old.fromPg(postgres.pool), options),
      new PostgresEventStore(fromPg(postgres.pool), options),
    ];
  });
});

describeWithMongo('the digests on MongoDB', () => {
  const mongo = useMongo();
  const connect = async () => {
    const client = await MongoClient.connect(`${mongo.server.url}${mongo.database()}`);
    cleanUpAfterTest(() => client.close());
    return client;
  };
  itKeepsDigests(async () => new MongoEventStore(fromMongo(await connect())));
  itWorksBesideLastRelease('mongodb', async (old) => {
    const client = await connect();
    return [new old.MongoEventStore(old.fromMongo(client)), new MongoEventStore(fromMongo(client))];
  });
});

function itKeepsDigests(open: () => Promise<StanEventStore>): void {
  it('are those of the oldest and the 15 latest versions, in both modes', async () => {
    const store = await open();
    await store.prepare();
    for (const mode of ['every', 'latest'] as const) {
      const { apply, listReused } = useEntity(store, digests, mode);
      for (const version of upTo(19).keys()) await apply(version);
      const kept = [
        0,
        ...upTo(15)
          .keys()
          .map((index) => index + 4),
      ];
      expect(await listReused(19, 'deleted')).toEqual(kept);
    }
  });
}

function itWorksBesideLastRelease(
  entryPoint: string,
  open: (old) => Promise<[old: StanEventStore, current: StanEventStore]>,
): void {
  const title = 'count in a rolling deploy from the last release and back';
  if (isShallowClone()) {
    it.skip(`${title} (skipped: a shallow clone lacks the last release)`);
    return;
  }
  it(title, { timeout: 300_000 }, async () => {
    const folder = join(await buildLastRelease(), 'dist/lib');
    const stores = await open(await import(join(folder, 'stores', entryPoint, 'index.js')));
    for (const store of stores) await store.prepare();
    const old = useEntity(stores[0], await import(join(folder, 'core/exactly-once/version-digest.js')));
    const current = useEntity(stores[1], digests);

    for (const [version, writer] of [old, current, current, old, current].entries()) {
      await writer.apply(version);
      for (const reader of [old, current]) expect(await reader.listReused(version + 1, 'updated')).toEqual([]);
      // 3.0.0 ignores the digests of later releases.
      for (const reader of [writer, current])
        expect(await reader.listReused(version + 1, 'updated', 'another payload')).toContain(version);
    }
    expect(await current.listReused(5, 'deleted')).toEqual([0, 1, 2, 3, 4]);
  });
}

/** One entity, as the store and the digests of one release see it. */
function useEntity(
  store: StanEventStore,
  { computeDigest, isReusedVersion }: typeof digests,
  mode: 'every' | 'latest' = 'every',
) {
  const toEntity = (version: number, subject = 'updated', payload = `payload ${version}`) => {
    const digest = computeDigest(version, { subject, headerText: '', data: Buffer.from(payload) }, undefined, mode);
    return {
      consumer: 'orders',
      stream: mode,
      key: 'a',
      version,
      first: 0,
      mode,
      unknownKey: 'first',
      digest,
    } as const;
  };
  return {
    apply: async (version: number) =>
      expect(await store.transaction((tx) => store.advance(tx, toEntity(version)))).toBe('next'),
    /** The versions below `count` at which this event would become a dead letter. */
    listReused: async (count: number, subject: string, payload?: string) => {
      const stored = await store.transaction(async (tx) => store.readDigest?.(tx, toEntity(0)));
      return [...upTo(count).keys()].filter((version) => isReusedVersion(toEntity(version, subject, payload), stored));
    },
  };
}

import type { StanEventStore } from 'nestjs-stan';
import { StanAdmin } from 'nestjs-stan/admin';
import { expect } from 'vitest';
import { fresh } from './fresh.js';

/** Runs every operation of `openAdmin()` on an empty store, through `StanAdmin` where that needs no broker. */
export async function checkStoreAdmin(store: StanEventStore, stores = [store]): Promise<void> {
  const [service, subject, now] = [fresh('orders'), 'ticket:updated', Date.now()];
  await store.prepare();
  const outbox = store.openOutbox!(service, () => undefined);
  await outbox.prepare();
  const payload = Buffer.from('{"id":"a"}');
  for (const [id, dueAtMs] of [['due', undefined] as const, ['later', now + 60_000] as const]) {
    const event = { id, subject, key: undefined, headerText: '', payload, ttlMs: undefined, dueAtMs };
    await store.transaction((tx) => outbox.add(tx, { ...event, addedAtMs: dueAtMs ?? now }));
  }
  for (const version of [2, 3]) {
    const event = { handler: 'Tickets.updated', subject, sequence: version, timestampNs: 1, headerText: '', payload };
    const state = { parkedAtMs: now, attempts: 0, notBeforeMs: 0, lastError: undefined };
    const entity = { consumer: service, stream: 'ticket', key: 'a', version };
    await store.transaction((tx) => store.park(tx, { ...entity, ...event, ...state }, 0));
  }
  await store.transaction((tx) => store.recordInbox(tx, `${service}/${subject}`, 'first', now));

  const admin = new StanAdmin({ stores });
  const waitingSince = new Date(now).toISOString();
  expect(await admin.outbox.list({ limit: 1 })).toMatchObject({ items: [{ id: 'due', waitingSince }], next: '1' });
  expect((await admin.delayed.list()).items).toMatchObject([
    { id: 'later', dueAt: new Date(now + 60_000).toISOString() },
  ]);
  expect(await admin.outbox.retry()).toMatchObject({ done: 0 });
  const copies: Buffer[] = [];
  await admin.outbox.discard({ id: 'due', confirm: (_event, data) => void copies.push(data) });
  expect(copies).toEqual([payload]);

  const entity = { service, stream: 'ticket', key: 'a' };
  const gap = { ...entity, subject, state: 'missing', expected: 0, version: 2, parked: 2 };
  expect((await admin.parked.list({ service, subject })).items).toMatchObject([gap]);
  // No broker has these events, so only the stored payload shows whether the key is a redacted value.
  const redact = { payload: (data: Buffer) => data, headers: (headers) => headers };
  expect((await new StanAdmin({ stores, redact }).parked.list()).items).toMatchObject([gap]);
  expect((await admin.parked.list({ subject: 'other' })).items).toEqual([]);
  expect((await admin.overview()).waiting).toEqual({ outbox: 0, parked: 2, delayed: 1 });
  expect(await admin.outbox.discardAll({ subject, confirm: () => undefined, keepsNew: true })).toMatchObject({
    done: 1,
    warnings: [],
  });
  expect(await admin.parked.retry(entity)).toMatchObject({ done: 2 });
  await expect(admin.parked.skip({ ...entity, upTo: 2 })).rejects.toMatchObject({
    code: 'STAN_REJECTED',
    message: expect.stringContaining('version 2 of ticket a has arrived and is parked'),
  });
  expect((await admin.parked.list()).items).toMatchObject([gap]);
  expect(await admin.parked.skip({ ...entity, upTo: 0, ifParked: 'reject' })).toMatchObject({ done: 1, warnings: [] });
  expect(await admin.parked.skip({ ...entity, upTo: 2, ifParked: 'delete' })).toMatchObject({
    done: 2,
    warnings: ['deleted the parked event with version 2 of ticket a'],
  });
  expect((await admin.parked.list()).items).toMatchObject([{ state: 'due', expected: 3, parked: 1 }]);
  const due = { consumer: service, stream: 'ticket', key: 'a', version: 3 };
  for (const isUncounted of [true, false, true])
    await store.transaction((tx) => store.failParked(tx, due, { notBeforeMs: 0, lastError: 'busy', isUncounted }));
  expect((await admin.parked.list()).items).toMatchObject([{ attempts: 1 }]);
  await expect(admin.parked.skip({ ...entity, key: 'b', upTo: 1 })).rejects.toMatchObject({ code: 'STAN_NOT_FOUND' });

  const storeAdmin = stores[0].openAdmin!();
  const event = {
    subject,
    sequence: 3,
    ids: ['first', 'other'],
    entity: { key: 'a', version: 3 },
    services: [service],
  };
  expect(await storeAdmin.readEventRecords(event)).toMatchObject({
    inbox: [{ id: 'first' }],
    parked: [{ version: 3 }],
    versions: [{ version: 2 }],
  });
  const records = storeAdmin.getServiceRecords({ service, consumers: [] });
  expect(await records.count()).toEqual({ versions: 1, inbox: 1, parked: 1, runs: 0 });
  await records.delete();
  expect(await records.count()).toEqual({ versions: 0, inbox: 0, parked: 0, runs: 0 });
}

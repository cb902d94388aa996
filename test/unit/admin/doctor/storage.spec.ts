import { expect, it } from 'vitest';
import { StorageMonitor } from '../../../../lib/admin/doctor/storage.js';

it("tests the server's limit when nats-server 2.10 reports a reservation that has wrapped around", async () => {
  const account = { storage: 8e6, memory: 0, reserved_storage: 2 ** 64, limits: { max_storage: -1, max_memory: -1 } };
  const probes: unknown[] = [];
  const request = (subject: string, body: unknown) => {
    if (subject !== 'INFO') probes.push(body);
    return Promise.resolve(account);
  };
  const session = { jetStreamApi: () => ({ request }), connect: () => ({ driver: { native: () => ({}) } }) };
  await new StorageMonitor(session as never).findFull();
  expect(probes).toMatchObject([{ max_bytes: 10e6 }]);
});

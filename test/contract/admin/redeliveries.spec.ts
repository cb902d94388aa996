// @module-tag slow
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract, listenerFor } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { eventually } from '../../support/wait.js';

contract(
  'StanAdmin.redeliveries()',
  (t) => {
    it('lists an event that has failed and waits for its ack wait, with its error', async () => {
      const [service, subject] = [fresh('orders'), fresh('paid')];
      const fail = () => Promise.reject(new Error('no stock'));
      await t.app({ controllers: [listenerFor(subject, { ackWaitMs: 600_000 }, fail)], server: { service } });
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring });
      cleanUpAfterTest(() => admin.close());
      await (await t.client()).emitAsync(subject, {});

      const items = [{ service, subject, sequence: expect.any(Number), error: expect.stringContaining('no stock') }];
      await eventually(async () => expect(await admin.redeliveries({ service })).toMatchObject({ items }), {
        timeoutMs: 30_000,
      });
    });
  },
  { clock: 'real' },
);

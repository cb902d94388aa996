import type { StanContext } from 'nestjs-stan';
import { ClientStan } from 'nestjs-stan';
import { describe, expect, it } from 'vitest';

import type { IncompatibleDependencyError } from '../../lib/core/errors/options.js';
import { driverChoice } from '../../lib/core/driver/driver.js';
import { stanBroker, StanDriver } from '../../lib/drivers/stan/stan-driver.js';
import type { VendorConnect } from '../../lib/drivers/stan/stan-client.js';
import { cleanUpAfterTest } from '../support/cleanup.js';
import type { Contract } from '../support/contract.js';
import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { loadRenamedConnect } from '../support/renamed-vendor.js';

const driverOver = (connect: VendorConnect) =>
  driverChoice(stanBroker, (options) => new StanDriver(options, { vendorConnect: connect }));

/** Publishes, handles, fails once and publishes again, with headers and with an event larger than one chunk. */
async function runScenario(t: Contract, connect: VendorConnect): Promise<{ seen: unknown[]; log: readonly string[] }> {
  const subject = fresh('ticket');
  const seen: unknown[] = [];
  let failures = 0;
  const listener = listenerFor(
    subject,
    { startAt: 'first', ackWaitMs: 1_000 },
    (data: { id: number; text: string }, context: StanContext) => {
      if (data.id === 2 && failures++ === 0) throw new Error('not yet');
      seen.push([data.id, data.text.length, context.getHeader('id'), context.isRedelivered()]);
    },
  );
  const driver = driverOver(connect);
  const app = await t.app({ controllers: [listener], server: { driver } });
  const client = await t.client({ driver });
  for (const id of [1, 2, 3])
    await client.emitAsync(subject, { id, text: 'ü'.repeat(id * 60_000) }, { id: `id-${String(id)}` });
  await t.eventually(() => seen.length === 3, { timeoutMs: 10_000 });
  await t.eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));
  return { seen, log: app.log.filter(({ level }) => level === 'warn').map(({ text }) => text) };
}

const whole = [
  [1, 60_000, 'id-1', false],
  [3, 180_000, 'id-3', false],
  [2, 120_000, 'id-2', true],
];

/** What `connect()` rejects with. */
async function getConnectError(t: Contract, connect: VendorConnect, servers = t.broker.url) {
  const { clusterId } = t.broker;
  const options = { clusterId, clientId: fresh('publisher'), servers, driver: driverOver(connect) };
  const client = new ClientStan(options);
  cleanUpAfterTest(() => client.close());
  return (await client.connect().then(
    () => undefined,
    (error: unknown) => error,
  )) as IncompatibleDependencyError | undefined;
}

contract(
  'client library versions',
  (t) => {
    describe('a version of nats that lacks an internal used only for speed', () => {
      it.each([
        ['sendCommand', 'sent by the publish() of the package'],
        ['flushPending', 'sent by the publish() of the package'],
        ['processInbound', 'parsed by the package itself'],
        ['pstate', 'parsed by the package itself'],
        ['inbound', 'parsed by the package itself'],
        ['selectServer', 'server URLs are read by the package itself'],
      ])('still delivers every event, with a warning: %s', async (name, says) => {
        const { seen, log } = await runScenario(t, loadRenamedConnect({ nats: [name] }));
        expect(seen).toEqual(whole);
        const line = log.find((text) => text.includes(`Client.${name} must be`));
        expect(line).toMatch(/nats 1\.4\.\d+: /);
        expect(line).toContain(says);
      });

      it('is rejected if a server URL needs that internal', async () => {
        const connect = loadRenamedConnect({ nats: ['selectServer'] });
        const error = await getConnectError(t, connect, `nats://us%3Aer:p%40ss@127.0.0.1:${String(t.broker.port)}`);
        expect(error?.code).toBe('STAN_INCOMPATIBLE_DEPENDENCY');
        expect(error?.message).toContain('Client.selectServer');
      });
    });

    it('delivers every event if only the library can distinguish publish acks from other messages', async () => {
      const { seen, log } = await runScenario(t, loadRenamedConnect({ stan: ['ackSubscription'] }));
      expect(seen).toEqual(whole);
      const line = log.find((text) => text.includes('Stan.ackSubscription must be'));
      expect(line).toContain('acks of publishes are parsed by the package itself');
    });

    it.each(['pubAckMap', 'pubAckOutstanding'])('delivers every event if its client has no %s', async (name) => {
      const { seen, log } = await runScenario(t, loadRenamedConnect({ stan: [name] }));
      expect(seen).toEqual(whole);
      expect(log.join('\n')).not.toContain('must be');
    });

    it('logs no warning if all internals are present', async () => {
      const { seen, log } = await runScenario(t, loadRenamedConnect({}));
      expect(seen).toEqual(whole);
      expect(log.join('\n')).not.toContain('must be');
    });

    it.each(['removeAck', 'closeWithError', 'processMsg', 'nc'])(
      'a client without %s is rejected immediately, with both versions',
      async (name) => {
        const error = await getConnectError(t, loadRenamedConnect({ stan: [name] }));
        expect(error).toMatchObject({
          code: 'STAN_INCOMPATIBLE_DEPENDENCY',
          retryable: false,
          dependency: 'node-nats-streaming',
          version: '0.3.2',
          testedVersion: '0.3.2',
          member: `Stan.${name}`,
        });
      },
    );

    it.each(['pubPrefix', 'ackSubject', 'connId', 'pingBytes', 'pingTimer'])(
      'a client without %s is rejected once it has connected',
      async (name) => {
        const error = await getConnectError(t, loadRenamedConnect({ stan: [name] }));
        expect(error).toMatchObject({ code: 'STAN_INCOMPATIBLE_DEPENDENCY', member: `Stan.${name}` });
      },
    );

    it("a client that does not expose the server's INFO is rejected", async () => {
      const error = await getConnectError(t, loadRenamedConnect({ nats: ['info'] }));
      expect(error).toMatchObject({ code: 'STAN_INCOMPATIBLE_DEPENDENCY', dependency: 'nats', member: 'Client.info' });
    });

    it('a subscription that cannot send acks is rejected', async () => {
      const driver = driverOver(loadRenamedConnect({ stan: ['ackInbox'] }));
      const listener = listenerFor(fresh('ticket'), {}, () => undefined);
      await expect(t.app({ controllers: [listener], server: { driver } })).rejects.toMatchObject({
        code: 'STAN_INCOMPATIBLE_DEPENDENCY',
        member: 'Subscription.ackInbox',
      });
    });
  },
  { needs: ['stanWire'] },
);

// The versions of Nest differ in how they shut down, so each stack runs this file with its own.
import { describe, expect, it } from 'vitest';
import { contract, emitAll } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { nestVersion } from '../support/nest-version.js';
import { startServiceProcess } from '../support/service-process.js';
import { eventually } from '../support/wait.js';

contract(
  'a process that gets a signal while its handlers run',
  (t) => {
    describe.each([
      ['with StanModule.forRoot()', true],
      ['as a microservice', false],
    ])('%s', (_how, usesModule) => {
      const ids = [1, 2, 3];
      const waitForAcks = (subject: string) =>
        eventually(async () => expect(await t.broker.facts.pendingCount(subject)).toBe(0));

      async function startBusyService(ackWaitMs: number) {
        const { url, clusterId } = t.broker;
        const names = { clientId: fresh('pod'), subject: fresh('orders'), group: fresh('billing') };
        const subscription = { concurrency: ids.length, ackWaitMs };
        const options = { url, clusterId, broker: t.name, ...names, usesModule, subscription };
        const service = await startServiceProcess({ ...options, waitsForSigterm: true, workMs: 200 });
        expect(service.nestVersion).toBe(nestVersion);
        await emitAll(await t.client(), options.subject, ids);
        await eventually(() => expect(new Set(service.started)).toEqual(new Set(ids)));
        return { service, options };
      }

      it('leaves their events to its successor after SIGKILL', async () => {
        const { service, options } = await startBusyService(2_000);
        service.kill('SIGKILL');
        expect(await service.ended()).toBe('SIGKILL');
        const successor = await startServiceProcess(options);
        await eventually(() => expect(new Set(successor.done)).toEqual(new Set(ids)), { timeoutMs: 30_000 });
        await waitForAcks(options.subject);
      });

      it('finishes them before onModuleDestroy(), acks their events and exits after SIGTERM', async () => {
        const { service, options } = await startBusyService(60_000);
        service.kill('SIGTERM');
        expect(await service.ended()).toBe('SIGTERM');
        const afterSignal = service.facts.slice(ids.length);
        expect(afterSignal).toMatchObject([...ids.map((done) => ({ done })), { destroyed: true }]);
        await waitForAcks(options.subject);
      });
    });
  },
  { clock: 'real' },
);

// @module-tag slow
import { expect, it } from 'vitest';
import { contract } from '../../support/contract.js';
import { fresh } from '../../support/fresh.js';
import { startCommand } from '../../support/run-command.js';

const options = { clock: 'real', heartbeat: { intervalMs: 200, timeoutMs: 200, failCount: 2 } } as const;

contract(
  'tail',
  (t) => {
    it.each(['kept', 'lost'] as const)('resumes after a server restart with the stored events %s', async (state) => {
      const subject = fresh('ticket');
      const publish = async (...ids: string[]) => {
        const client = await t.rawClient();
        for (const id of ids) await client.publish(subject, id);
        await client.close();
      };
      await publish('a', 'b', 'c');
      const { io, ended } = startCommand(t.broker, 'tail', subject, '--timeout', '1000');
      const seen = () =>
        io
          .out()
          .split('\n')
          .map((line) => line.split('  ')[2]);
      await t.eventually(() => io.err().includes('waiting for events'));
      await publish('d', 'e');
      await t.eventually(() => seen().length === 3);
      await t.broker.restart({ state });
      await publish('f', 'g');
      await t.eventually(() => seen().length === 5, { timeoutMs: 20_000 });
      io.stop();
      expect(await ended).toBe(0);
      expect(seen().sort()).toEqual(['d', 'e', 'f', 'g', undefined]);
    });
  },
  options,
);

// @module-tag slow
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';
import { splitDeadLetter } from '../../../lib/core/dead-letters/dead-letter-parts.js';
import { encodeDoneMarker, parseDeadLetter } from '../../../lib/core/dead-letters/dead-letter.js';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { contract } from '../../support/contract.js';
import { createDeadLetterBytes } from '../../support/dead-letters.js';
import { fresh } from '../../support/fresh.js';

const [first, second] = [createDeadLetterBytes({ sequence: 1 }), createDeadLetterBytes({ sequence: 2 })];

contract(
  'a done marker',
  (t) => {
    /** A new admin has no index yet, like a command. */
    function connect() {
      const { url: servers, clusterId, driver, monitoringUrl: monitoring } = t.broker;
      const admin = new StanAdmin({ servers, clusterId, driver, monitoring });
      cleanUpAfterTest(() => admin.close());
      return admin.deadLetters;
    }

    async function createQueue(...messages: Buffer[]) {
      const queue = fresh('dead');
      const client = await t.rawClient();
      for (const message of messages) await client.publish(queue, message);
      const add = (message: Buffer) => client.publish(queue, message);
      return { queue, add, sequences: await t.broker.facts.sequences(queue) };
    }

    /** Drops a dead letter in a queue of its own, and returns the marker. */
    async function dropElsewhere(...messages: Buffer[]) {
      const { queue, sequences } = await createQueue(...messages);
      const deadLetters = connect();
      await deadLetters.drop({ queue, all: true });
      return (await deadLetters.exportEntry({ queue, sequence: sequences.at(-1)! })).done!;
    }

    /** Oldest first. `list` uses the index and `show` does not, so both are read. */
    async function readStates(queue: string) {
      const deadLetters = connect();
      const { items } = await deadLetters.list({ queue, state: 'all' });
      for (const { sequence, state } of items)
        expect((await deadLetters.exportEntry({ queue, sequence })).done?.action ?? 'open').toBe(state);
      return items.map(({ state }) => state).reverse();
    }

    it('closes its own dead letter when a copy of the queue has another one at its sequence', async () => {
      const { queue, add, sequences } = await createQueue(first, second);
      await add(encodeDoneMarker({ ...(await dropElsewhere(second)), sequence: sequences[0]! }));
      expect(await readStates(queue)).toEqual(['open', 'dropped']);
    });

    it('closes the entry at its sequence if it has no digest', async () => {
      const { queue, add, sequences } = await createQueue(first, second);
      await add(encodeDoneMarker({ ...(await dropElsewhere(second)), sequence: sequences[0]!, digest: undefined }));
      expect(await readStates(queue)).toEqual(['dropped', 'open']);
    });

    it('closes only the named entry if a dead letter is stored twice', async () => {
      const { queue, sequences } = await createQueue(first, second, second);
      await connect().drop({ queue, sequences: [sequences[1]!] });
      expect(await readStates(queue)).toEqual(['open', 'dropped', 'open']);
      expect(await connect().drop({ queue, sequences: [sequences[2]!] })).toMatchObject({ done: 1 });
    });

    it('keeps a large dead letter closed when its first parts have expired', async () => {
      const parts = splitDeadLetter(parseDeadLetter(first)!, first, 400);
      const { queue, add, sequences } = await createQueue(parts.at(-1)!);
      await add(encodeDoneMarker({ ...(await dropElsewhere(...parts)), sequence: sequences[0]! }));
      expect(await readStates(queue)).toEqual(['dropped']);
    });
  },
  { clock: 'real' },
);

// @module-tag slow
import { connect } from '@nats-io/transport-node';
import { expect, it } from 'vitest';

import { SubjectMappings } from '../../../../../lib/drivers/jetstream/streams/subject-mappings.js';
import { cleanUpAfterTest } from '../../../../support/cleanup.js';
import { ScriptedNats } from '../../../../support/scripted-nats.js';
import { quietFor } from '../../../../support/wait.js';

/** `listReported` gets the number of a trace, and returns the subjects whose reports reach its inbox. */
async function trace(version, listReported) {
  const nats = await ScriptedNats.start(() => undefined, { version });
  let count = 0;
  nats.onTrace = (_, inbox) => {
    for (const subj of listReported(++count)) {
      const events = [
        { type: 'in', kind: 0, subj },
        { type: 'sm', to: `mapped.${subj}` },
      ];
      nats.send(inbox, { data: JSON.stringify({ events }) });
    }
  };
  const connection = await connect({ servers: nats.url });
  cleanUpAfterTest(() => connection.close());
  const stored = await new SubjectMappings(() => connection, '_INBOX.trace.').resolve('clicks');
  return { stored, countTraces: () => connection.flush().then(() => count) };
}

it.each([
  ['a report arrives', (count) => (count === 1 ? [] : ['clicks']), 'mapped.clicks'],
  ['its time limit ends', () => [], 'clicks'],
])('on nats-server 2.12.7, a lost trace is resent until %s', async (_, listReported, expected) => {
  const { stored, countTraces } = await trace('2.12.7', listReported);
  expect(stored).toBe(expected);
  const count = await countTraces();
  expect(count).toBeGreaterThan(1);
  await quietFor(400);
  expect(await countTraces()).toBe(count);
});

it('on nats-server 2.15, a trace without a report is sent only once', async () => {
  const { stored, countTraces } = await trace('2.15.2', () => []);
  expect([stored, await countTraces()]).toEqual(['clicks', 1]);
});

it('a trace ignores a report about another subject', async () => {
  expect(await trace('2.12.7', () => ['orders', 'clicks'])).toMatchObject({ stored: 'mapped.clicks' });
});

import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import {
  DeadLetterAssembler,
  parseDeadLetterPart,
  parseDeadLetterReference,
  splitDeadLetter,
} from '../../../../lib/core/dead-letters/dead-letter-parts.js';
import { DeadLetterPublisher } from '../../../../lib/core/dead-letters/dead-letter-publisher.js';
import { createDeadLetter, encodeDeadLetter, parseDeadLetter } from '../../../../lib/core/dead-letters/dead-letter.js';
import { StanPublishOptions } from '../../../../lib/core/options/publish.js';
import { getDefaults } from '../../../../lib/core/options/read-options.js';
import { cleanUpAfterTest } from '../../../support/cleanup.js';
import { FakeDriver } from '../../../support/fake-driver.js';
import { eventually } from '../../../support/wait.js';

function createWithPayload(data: Buffer, error = new Error('row 17 has no price')) {
  const message = { subject: 'imported', sequence: 7, timestampNs: 1.7e18, headerText: '', data };
  const info = { handler: 'Catalog.imported', service: 'catalog', clientId: 'catalog-0', deliveries: 1, error };
  return createDeadLetter({ ...message, redelivered: false, redeliveryCount: 0, native: undefined }, info);
}

function assemble(messages: readonly Buffer[]) {
  const assembler = new DeadLetterAssembler();
  return messages.flatMap((data, index) => assembler.add({ sequence: index + 1, data }) ?? []);
}

describe('DeadLetterPublisher', () => {
  async function createPublisher(maxPayloadBytes: number, options: object = {}, acksAtOnce = true) {
    const driver = new FakeDriver({ acksAtOnce, maxPayloadBytes });
    await driver.connect();
    const publisher = new DeadLetterPublisher(driver, { ...getDefaults(StanPublishOptions), ...options });
    cleanUpAfterTest(() => publisher.close());
    return { driver, publisher, sent: () => driver.attempts.map(({ data }) => Buffer.from(data)) };
  }

  it('shortens the error if the dead letter then fits in one message', async () => {
    const { publisher, sent } = await createPublisher(1_000);
    const deadLetter = createWithPayload(Buffer.from('{}'), new Error('x'.repeat(1_000)));
    await publisher.store('dead', deadLetter);
    const error = { name: 'Error', message: expect.stringMatching(/^x.{1,198}$/) };
    expect(sent().map((data) => parseDeadLetter(data))).toEqual([{ ...deadLetter, error }]);
  });

  it.each([
    ['random bytes', randomBytes(1_000), 1_000, {}],
    ['control characters, which JSON makes six times as long', Buffer.alloc(1_000, 1), 1_000, {}],
    ['more bytes than the publish buffer holds', randomBytes(5_000), 100_000, { maxPendingPublishBytes: 4_000 }],
  ])('stores a payload of %s in parts, with the full error', async (_, payload, maxPayloadBytes, options) => {
    const { publisher, sent } = await createPublisher(maxPayloadBytes, options);
    const deadLetter = createWithPayload(payload);
    await publisher.store('dead', deadLetter);
    expect(assemble(sent())).toEqual([{ from: 1, sequence: sent().length, data: encodeDeadLetter(deadLetter) }]);
  });

  it('rejects, and sends no later part, if the server refuses a part', async () => {
    const { driver, publisher } = await createPublisher(1_000, {}, false);
    const storing = publisher.store('dead', createWithPayload(randomBytes(1_000)));
    (await eventually(() => driver.attempts[0] ?? false)).refuse();
    await expect(storing).rejects.toMatchObject({ code: 'STAN_PUBLISH_REFUSED' });
    expect(driver.attempts).toHaveLength(1);
  });

  it('rejects if the limit leaves no room for data', async () => {
    const { publisher } = await createPublisher(100);
    const storing = publisher.store('dead', createWithPayload(randomBytes(100)));
    await expect(storing).rejects.toMatchObject({ code: 'STAN_PAYLOAD_TOO_LARGE' });
  });
});

describe('DeadLetterAssembler', () => {
  function splitInTwo() {
    const deadLetter = createWithPayload(randomBytes(3_000), 'failed' as never);
    const whole = encodeDeadLetter(deadLetter);
    const [first, last] = splitDeadLetter(deadLetter, whole, 4_000) as [Buffer, Buffer];
    return { whole, first, last };
  }

  it('joins parts that are interleaved with other messages, or stored twice', () => {
    const [a, b, other] = [splitInTwo(), splitInTwo(), Buffer.from('other')];
    expect(assemble([a.first, b.first, a.first, other, b.last, a.last, a.last])).toEqual([
      { from: 4, sequence: 4, data: other },
      { from: 2, sequence: 5, data: b.whole },
      { from: 1, sequence: 6, data: a.whole },
    ]);
  });

  it('skips a dead letter whose last part was never stored', () => {
    expect(assemble([splitInTwo().first])).toEqual([]);
  });

  it('returns a last part as it is if the earlier parts have expired', () => {
    const { last } = splitInTwo();
    expect(assemble([last])).toEqual([{ from: 1, sequence: 1, data: last }]);
  });

  it.each([{ part: 0 }, { part: 3 }, { parts: 1e300 }, { data: 5 }, { id: null }])(
    'does not mistake a message with %o for a part',
    (change) => {
      const changed = { ...JSON.parse(splitInTwo().first.toString()), ...change };
      expect(parseDeadLetterPart(Buffer.from(JSON.stringify(changed)))).toBeUndefined();
    },
  );

  it.each(['', 'null', '{"version":2,"kind":"reference"}'])('does not mistake %j for a reference', (text) => {
    expect(parseDeadLetterReference(Buffer.from(text))).toBeUndefined();
  });
});

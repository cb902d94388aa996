// @module-tag slow
import { StanAdmin } from 'nestjs-stan/admin';
import { expect, it } from 'vitest';

const admin = new StanAdmin();
const [service, subject] = ['orders', 'order.placed'];
const entity = { service, stream: 'order', key: 'a' };

it.each([
  ['deadLetters.drop', (more) => admin.deadLetters.drop({ service, all: true, ...more })],
  ['deadLetters.replay', (more) => admin.deadLetters.replay({ service, all: true, ...more })],
  ['deadLetters.add', (more) => admin.deadLetters.add({ service, subject, sequences: [1], ...more })],
  ['outbox.retry', (more) => admin.outbox.retry({ service, ...more })],
  ['outbox.discard', (more) => admin.outbox.discard({ id: 'a', ...more })],
  ['outbox.discardAll', (more) => admin.outbox.discardAll({ subject, ...more })],
  ['parked.retry', (more) => admin.parked.retry({ ...entity, ...more })],
  ['parked.skip', (more) => admin.parked.skip({ ...entity, upTo: 1, ...more })],
  ['schedules.cancel', (more) => admin.schedules.cancel({ service, ...more })],
  ['pause', (more) => admin.pause({ service, subject, ...more })],
  ['resume', (more) => admin.resume({ service, subject, ...more })],
  ['forget', (more) => admin.forget({ service, ...more })],
])('%s() rejects an unknown key before it connects', async (method, call) => {
  await expect(call({ q: 'smoketest' })).rejects.toMatchObject({
    code: 'STAN_INVALID_OPTION',
    message: expect.stringMatching(new RegExp(`(?=.*${method})(?=.*"q")`)),
  });
});

it.each(['subject', 'id'])('schedules.cancel() does not take an undefined %s for all', async (option) => {
  await expect(admin.schedules.cancel({ service, [option]: undefined })).rejects.toMatchObject({ option });
});

it('accepts a listed item as the request for that item, but not its state as a filter', async () => {
  const item = { service, subject, id: 'a', state: 'refused', bytes: 1, refusals: 1, headers: {} };
  await expect(admin.outbox.discard(item)).rejects.toMatchObject({ code: 'STAN_NOT_FOUND' });
  const filter = { subject, state: 'refused' };
  await expect(admin.outbox.discardAll(filter)).rejects.toMatchObject({ code: 'STAN_INVALID_OPTION' });
});

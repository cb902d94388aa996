/* The stored points by which instances share a rate, written as 908cfbc writes them. */
import { createHash } from 'node:crypto';
import { entry, including, like, main, openNats, same, service, startServer, until } from '../../support.mjs';

const { StanEventPattern } = await entry('.');

const key = ({ customer }) => customer;

/** Takes the points of the next seconds as an instance of 908cfbc does. Resolves with the time of the first free one. */
async function takePoints(scope, perSecond) {
  const { publish } = await openNats();
  const hash = createHash('sha256').update(JSON.stringify(scope)).digest('base64url').slice(0, 22);
  const slotMs = 1_000 / perSecond;
  const first = Math.floor(Date.now() / slotMs) - 1;
  const end = first + 4 * perSecond;
  for (let slot = first; slot < end; slot += 1)
    await publish('sms:waiting.point', undefined, [['Nats-Msg-Id', `${hash}.${perSecond}.${slot}`]]);
  return end * slotMs;
}

async function checkRates() {
  const runs = [];
  const run = ({ customer }) => void runs.push({ customer, atMs: Date.now() });
  const { server, events, health, close } = await service(
    { service: 'sms' },
    {
      all: [StanEventPattern('sms.due', { rateLimit: { perSecond: 5 } }), run],
      each: [StanEventPattern('mms.due', { perKey: { key, perSecond: 2 } }), run],
    },
  );
  like('subscriptions() has the rate', server.subscriptions(), including({ subject: 'sms.due', perSecond: 5 }));

  let freeAtMs = await takePoints(['sms.due'], 5);
  for (let count = 0; count < 6; count += 1) await events.emitAsync('sms.due', {});
  await until(() => runs.length === 6);
  same(
    'events wait while another instance has the points, and then run at the rate',
    [runs.length, runs[0].atMs > freeAtMs - 100, runs.at(-1).atMs > freeAtMs + 900, await health()],
    [6, true, true, 'up'],
  );

  runs.length = 0;
  freeAtMs = await takePoints(['mms.due', 'Köln 🎫'], 2);
  for (const customer of ['Köln 🎫', 'acme']) await events.emitAsync('mms.due', { customer });
  await until(() => runs.length === 2);
  same(
    'each key has points of its own',
    [runs.map(key), runs.at(-1).atMs > freeAtMs - 100],
    [['acme', 'Köln 🎫'], true],
  );
  await close();
}

await main(async () => {
  await startServer('jetstream');
  await checkRates();
});

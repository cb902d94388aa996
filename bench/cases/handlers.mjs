import { ticket } from '../clients/tickets.mjs';
import { own } from '../harness/run-case.mjs';

// Their floors are in counts.mjs.
const enhanced = [
  { metric: 'perSecond', baseline: 'other transport' },
  { metric: 'cpuMicros', baseline: 'Nest without a broker' },
];

export default [
  ...['stan', 'jetstream'].flatMap((kind) => [
    {
      name: `${kind}/handler/pipe`,
      title: 'async handler with `ValidationPipe`',
      rows: enhanced,
      seconds: 35,
      setup: deliver(kind, 'pipe', 16_000),
    },
    {
      name: `${kind}/handler/guard`,
      title: 'the same with a guard and an interceptor',
      rows: enhanced,
      seconds: 35,
      // It adds only Nest's own work to the case above.
      onlyByName: true,
      setup: deliver(kind, 'guard', 12_000),
    },
  ]),
  {
    name: 'stan/handler/lanes',
    title: 'async handler with `lane`, 100 keys',
    rows: [{ metric: 'cpuMicros', baseline: 'no lanes' }],
    seconds: 6,
    async setup(env) {
      const [broker, count] = [await env.broker('stan'), env.count(100_000)];
      const subject = await broker.fill(count, (index) => ({ ...ticket, id: `key-${index % 100}` }));
      const args = { client: own, broker: broker.address, subject, handler: 'async', count };
      return (contestant) => env.call(contestant, 'transport', 'deliver', { ...args, hasLanes: contestant === own });
    },
  },
];

function deliver(kind, handler, fullCount) {
  return async (env) => {
    const [broker, count] = [await env.broker(kind), env.count(fullCount)];
    const args = { broker: broker.address, subject: await broker.fill(count, ticket), handler, count, event: ticket };
    return (client) => env.call(client, 'transport', 'deliver', { client, ...args });
  };
}

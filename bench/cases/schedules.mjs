import { own } from '../harness/run-case.mjs';
import { getTreeCpuMicros } from '../harness/meter.mjs';

const none = 'no schedules';
const count = 100_000;
const idleMs = 30_000;

export default [
  {
    name: 'jetstream/schedules/burst',
    title: '100,000 schedules on Postgres, all due in one minute',
    rows: [
      { metric: 'perSecond', baseline: 'pg-boss', atLeast: 1, aim: { atLeast: 2 } },
      // How long other events of the outbox wait meanwhile.
      { metric: 'maxMs', atMost: 2_000 },
    ],
    rounds: 3,
    warmUp: false,
    timeoutSeconds: 3_600,
    onlyByName: true,
    control: false,
    async setup(env) {
      const [broker, database] = await Promise.all([env.broker('jetstream'), env.postgres()]);
      return async (contestant) => {
        const args = {
          broker: broker.address,
          database,
          subject: await broker.createSubject(),
          count: env.count(count),
        };
        return env.call(contestant, 'schedules', contestant === own ? 'fire' : 'fireOnPgBoss', args);
      };
    },
  },
  {
    name: 'jetstream/schedules/idle',
    title: 'idle instance with 100,000 schedules on Postgres, and its database',
    // The database's CPU time is counted in steps of 10 ms.
    rows: [{ metric: 'CPU ms/min', baseline: none, atMost: 1.5, aim: { atMost: 1 } }],
    rounds: 3,
    warmUp: false,
    timeoutSeconds: 900,
    onlyByName: true,
    control: false,
    async setup(env) {
      const [broker, database] = await Promise.all([env.broker('jetstream'), env.postgres()]);
      return async (contestant) => {
        const call = (operation, args) => env.call(contestant, 'schedules', operation, args);
        const [subject, ms] = [await broker.createSubject(), env.count(idleMs)];
        await call('startIdle', {
          broker: broker.address,
          database,
          subject,
          count: contestant === own ? env.count(count) : 0,
        });
        // Leaves out the start, and the collection of the garbage of the saving.
        await call('measureIdle', { ms: ms / 2 });
        const before = getTreeCpuMicros(database.pid);
        const cpuMicros = (await call('measureIdle', { ms })) + getTreeCpuMicros(database.pid) - before;
        await call('stopIdle', {});
        return { 'CPU ms/min': (cpuMicros * 60) / ms };
      };
    },
  },
];

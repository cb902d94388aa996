import { jetstreamManager } from '@nats-io/jetstream';
import { connect } from '@nats-io/transport-node';
import type { NatsConnection } from '@nats-io/transport-node';
import type { Finding, StanAdmin } from 'nestjs-stan/admin';
import { expect } from 'vitest';
import type { TestBroker } from './brokers.js';
import { listenerFor } from './contract.js';
import { fresh } from './fresh.js';
import { runCommand } from './run-command.js';
import { startStanApp, startStanClient } from './stan-app.js';
import { eventually } from './wait.js';

type Broker = Parameters<typeof runCommand>[0] & Pick<TestBroker, 'driver'>;

const patiently = { timeoutMs: 60_000 };

/** Waits for a finding, runs the commands of its remedy, and waits until the finding has ended. */
export async function followAdvice(broker: Broker, admin: StanAdmin, wanted: Partial<Finding>): Promise<void> {
  const matcher = expect.objectContaining(wanted);
  const { remedy } = await eventually(async () => {
    const { findings } = await admin.overview();
    expect(findings).toContainEqual(matcher);
    return findings.find((finding) => matcher.asymmetricMatch(finding))!;
  }, patiently);
  const skip = /parked\.skip\((.*)\)$/.exec(remedy)?.[1];
  await (skip === undefined ? runAdvice(broker, remedy) : admin.parked.skip(JSON.parse(skip)));
  await eventually(async () => expect((await admin.overview()).findings).not.toContainEqual(matcher), patiently);
}

/** Runs each command in the text that changes something. */
export async function runAdvice(broker: Broker, text: string): Promise<void> {
  const commands = text.match(/(nestjs-stan (forget|resume|dead-letters add)|nats (stream|consumer)) [^";\n]*/g) ?? [];
  expect(commands, text).not.toEqual([]);
  for (const command of commands) {
    const [program, ...argv] = command.replaceAll("'", '').split(/[ =]/);
    if (program === 'nats') await runNats(broker, argv);
    else {
      const { exitCode, err } = await runCommand(broker, ...argv, ...(argv[0] === 'forget' ? ['--yes'] : []));
      expect(exitCode, `${command}: ${err}`).toBe(0);
    }
  }
}

/** Sends the request that the `nats` command would send, which the tests do not install. */
async function runNats({ url }: Broker, [noun, verb, stream = '', argument = '', value = '']: string[]): Promise<void> {
  const connection = await connect({ servers: url });
  try {
    const { streams, consumers } = await jetstreamManager(connection, { timeout: patiently.timeoutMs });
    const action = `${noun} ${verb} ${argument}`;
    if (action.startsWith('consumer rm ')) await consumers.delete(stream, argument);
    else if (`${verb} ${stream}` === 'cluster step-down') await stepDown(connection, argument);
    else if (action === 'stream purge --subject') await streams.purge(stream, { filter: value });
    else if (action === 'stream edit --replicas') await streams.update(stream, { num_replicas: Number(value) });
    else if (action === 'stream edit --max-age') await streams.update(stream, { max_age: parseInt(value) * 1e9 });
    else throw new Error(`unknown command: nats ${action}`);
  } finally {
    await connection.close();
  }
}

async function stepDown(connection: NatsConnection, stream: string): Promise<void> {
  const reply = await connection.request(`$JS.API.STREAM.LEADER.STEPDOWN.${stream}`, '', {
    timeout: patiently.timeoutMs,
  });
  expect(reply.json()).toMatchObject({ success: true });
}

/** Starts a healthy service. Its `emit()` publishes to the subject, and records what the service must handle. */
export async function startBystander(broker: Broker, subject: string) {
  const [emitted, handled]: unknown[][] = [[], []];
  const controllers = [listenerFor(subject, {}, (data) => void handled.push(data))];
  const server = { service: fresh('billing') };
  const app = await startStanApp({ broker, controllers, server });
  const client = await startStanClient(broker);
  const emit = async (...events: unknown[]): Promise<void> => {
    emitted.push(...events);
    for (const data of events) await client.emitAsync(subject, data);
  };
  return {
    emit,
    /** Restarts the service first, because a lost position may show only then. */
    async expectEachEventOnce(last: unknown = 'last'): Promise<void> {
      await eventually(() => expect(handled).toEqual(emitted), patiently);
      await app.close();
      await emit(last);
      await startStanApp({ broker, controllers, server });
      await eventually(() => expect(handled).toEqual(emitted), patiently);
    },
  };
}

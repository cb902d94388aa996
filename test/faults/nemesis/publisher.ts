// The publisher process of the nemesis: publishes consecutive numbers concurrently until it is paused or stopped.
import 'reflect-metadata';
import { ClientStan } from 'nestjs-stan';
import { quietFor } from '../../support/wait.js';
import { openHistory } from './history.js';
import { between, seededRandom } from './random.js';
import {
  createDriver,
  onCommand,
  publishTimeoutMs,
  readSettings,
  sessionOptions,
  notifyParent,
  untilConnected,
} from './child-settings.js';

/** Concurrent publishes. */
const width = 20;

const settings = readSettings();
const record = openHistory(settings.historyFile);
const random = seededRandom(settings.seed);
const client = new ClientStan({
  ...sessionOptions,
  clusterId: settings.clusterId,
  clientId: settings.process,
  servers: settings.url,
  driver: createDriver(settings),
  publishTimeoutMs,
  drainTimeoutMs: publishTimeoutMs + 1_000,
});

let [nextId, open, paused, ended] = [settings.incarnation * 1_000_000, 0, false, false];

async function publish(id: number): Promise<void> {
  record({ type: 'publish', id });
  try {
    const { attempts } = await client.emitAsync(settings.subject, { id });
    record({ type: 'resolved', id, attempts, server: serverId() });
  } catch (error) {
    const { code, mayBeStored = false } = error as { code: string; mayBeStored?: boolean };
    record({ type: 'rejected', id, code, mayBeStored });
  }
}

/** The NATS client, or the STAN client that wraps it. */
type Native = Nats | { readonly nc: Nats };
interface Nats {
  readonly info: { readonly server_id: string };
}

let lastServerId = '';

/** The id of the currently connected server, which has sent the ack. */
function serverId(): string {
  try {
    const native = client.unwrap<Native>();
    lastServerId = ('nc' in native ? native.nc : native).info.server_id;
  } catch {
    // The session died in the same tick as the ack, so the last known server sent it.
  }
  return lastServerId;
}

function publishMore(): void {
  while (!paused && open < width) {
    open += 1;
    nextId += 1;
    // Each slot rests between publishes, so that writing the history is not the bottleneck.
    void publish(nextId)
      .then(() => quietFor(between(random, 20, 60)))
      .finally(() => {
        open -= 1;
        publishMore();
      });
  }
  if (paused && open === 0) notifyParent('paused');
  if (ended && open === 0) void end();
}

async function end(): Promise<void> {
  await untilConnected(client);
  await client.close();
  notifyParent('closed');
}

client.status.subscribe((status) => status === 'connected' && serverId());
onCommand((command) => {
  paused = command !== 'resume';
  ended ||= command === 'end';
  publishMore();
});
await client.connect();
notifyParent('ready');
publishMore();

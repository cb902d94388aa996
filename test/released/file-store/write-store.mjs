/**
 * node write-store.mjs CHECKOUT NUMBER: writes the stores of this folder anew, with the release that is built in CHECKOUT.
 * The server of that release gets events and subscriptions of real clients. `closed` ends in good order; `killed` ends by
 * SIGKILL while clients are connected. `state.json` is what that release itself finds in its files.
 */
import { fork } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import { stateOf } from './state-of.mjs';

const [, , checkout, number, childOf] = process.argv;
const release = resolve(checkout);
const { FileStore, StanBroker } = await import(pathToFileURL(join(release, 'dist/lib/broker/index.js')));

if (childOf === undefined) await writeStores();
else await fill(childOf);

async function writeStores() {
  for (const end of ['closed', 'killed']) {
    const work = mkdtempSync(join(tmpdir(), 'released-store-'));
    const [left, read] = [join(work, 'left'), join(work, 'read')];
    const child = fork(import.meta.filename, [release, number, left], { env: { ...process.env, END: end } });
    child.once('message', () => end === 'killed' && child.kill('SIGKILL'));
    await new Promise((done) => child.once('exit', done));
    const isNoLock = (path) => !path.includes('lock'); // a lock says which process had the store
    cpSync(left, read, { recursive: true, filter: isNoLock }); // reading changes the files

    const to = join(import.meta.dirname, number, end);
    rmSync(to, { recursive: true, force: true });
    mkdirSync(to, { recursive: true });
    for (const file of readdirSync(left).filter(isNoLock)) {
      writeFileSync(join(to, `${file}.gz`), gzipSync(readFileSync(join(left, file))));
    }
    const store = new FileStore({ directory: read });
    writeFileSync(join(to, 'state.json'), `${JSON.stringify(stateOf(await store.open()), null, 2)}\n`);
    await store.close();
    rmSync(work, { recursive: true });
  }
}

async function fill(directory) {
  const limits = { channels: { 'ticket:created': { maxMessages: 30 } } };
  const broker = await StanBroker.start({ port: 0, store: new FileStore({ directory }), limits });
  const { connect } = createRequire(join(release, 'package.json'))('node-nats-streaming');
  const open = (id) =>
    new Promise((done, fail) => {
      const client = connect('test-cluster', id, { url: broker.url });
      client.on('connect', () => done(client));
      client.on('error', fail);
    });
  const clients = { publisher: await open('publisher') };
  const publish = (channel, data) =>
    new Promise((done, fail) => clients.publisher.publish(channel, data, (error) => (error ? fail(error) : done())));
  for (let id = 1; id <= 40; id += 1) await publish('ticket:created', JSON.stringify({ id, title: `Concert ${id}` }));
  for (let id = 1; id <= 20; id += 1) await publish('order:placed', JSON.stringify({ id }));
  for (const bytes of [Buffer.alloc(0), Buffer.from([0, 255, 10, 13, 128]), Buffer.alloc(20_000, 'large ')])
    await publish('binary', bytes);

  /** Resolves when the subscription has acked `acked` events and holds `held` more. */
  const subscribe = async (clientId, channel, { group, durable, acked, held }) => {
    clients[clientId] ??= await open(clientId);
    const options = clients[clientId].subscriptionOptions();
    options.setManualAckMode(true).setDeliverAllAvailable().setMaxInFlight(held).setAckWait(60_000);
    if (durable !== undefined) options.setDurableName(durable);
    const subscription = clients[clientId].subscribe(channel, ...(group ? [group, options] : [options]));
    let seen = 0;
    await new Promise((done) => {
      subscription.on('message', (message) => {
        seen += 1;
        if (seen <= acked) message.ack();
        if (seen === acked + held) done();
      });
    });
  };
  await subscribe('billing-0', 'ticket:created', { durable: 'billing', acked: 7, held: 5 });
  await subscribe('orders-0', 'order:placed', { group: 'orders', durable: 'orders', acked: 3, held: 4 });
  await subscribe('orders-1', 'order:placed', { group: 'orders', durable: 'orders', acked: 2, held: 4 });
  await subscribe('billing-0', 'binary', { acked: 1, held: 1 });
  await publish('order:placed', 'the last one'); // after its answer the acks before it are stored

  if (process.env.END === 'killed') {
    process.send('filled');
    return;
  }
  for (const client of Object.values(clients)) {
    client.close();
    await new Promise((done) => client.once('close', done));
  }
  await broker.close();
  process.exit(0);
}

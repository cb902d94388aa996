import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { describe, expect, it } from 'vitest';
import { cleanUpAfterTest } from '../../support/cleanup.js';
import { startTcpProxy } from '../../support/tcp-proxy.js';
import { eventually, quietFor } from '../../support/wait.js';

async function startEcho(): Promise<number> {
  const server = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.pipe(socket);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  cleanUpAfterTest(() => server.close());
  return (server.address() as AddressInfo).port;
}

function dial(port: number): { socket: Socket; received: () => string; isClosed: () => boolean } {
  let received = '';
  let closed = false;
  const socket = connect(port, '127.0.0.1');
  socket.setEncoding('utf8').on('data', (chunk: string) => (received += chunk));
  socket.on('error', () => undefined).on('close', () => (closed = true));
  cleanUpAfterTest(() => socket.destroy());
  return { socket, received: () => received, isClosed: () => closed };
}

describe('the TCP proxy', () => {
  it('forwards bytes in both directions', async () => {
    const echo = await startEcho();
    const proxy = await startTcpProxy(() => echo);
    const client = dial(proxy.port);
    client.socket.write('hello');
    await eventually(() => client.received() === 'hello', { what: 'the echo' });
    expect(proxy.openCount).toBe(1);
  });

  it('cuts open connections, and accepts new ones', async () => {
    const echo = await startEcho();
    const proxy = await startTcpProxy(() => echo);
    const client = dial(proxy.port);
    await eventually(() => proxy.openCount === 1);
    proxy.cut();
    await eventually(client.isClosed, { what: 'the cut' });
    const next = dial(proxy.port);
    next.socket.write('again');
    await eventually(() => next.received() === 'again');
  });

  it('refuses connections until it is restored', async () => {
    const echo = await startEcho();
    const proxy = await startTcpProxy(() => echo);
    proxy.refuse();
    const refused = dial(proxy.port);
    await eventually(refused.isClosed, { what: 'the refusal' });
    proxy.restore();
    const client = dial(proxy.port);
    client.socket.write('now');
    await eventually(() => client.received() === 'now');
    expect(proxy.acceptedCount).toBe(2);
  });

  it('drops one direction while the connection stays open, and closes that connection when restored', async () => {
    const echo = await startEcho();
    const proxy = await startTcpProxy(() => echo);
    const client = dial(proxy.port);
    await eventually(() => proxy.openCount === 1);
    proxy.swallow('toClient');
    client.socket.write('lost');
    await quietFor(50);
    expect([client.received(), client.isClosed()]).toEqual(['', false]);
    proxy.restore();
    await eventually(client.isClosed, { what: 'the broken connection to be closed' });
  });

  it('delays data in order, also across a restore', async () => {
    const echo = await startEcho();
    const proxy = await startTcpProxy(() => echo);
    const client = dial(proxy.port);
    await eventually(() => proxy.openCount === 1);
    proxy.delay(40, 'toServer');
    client.socket.write('1');
    await quietFor(10);
    proxy.restore();
    client.socket.write('2');
    expect(client.received()).toBe('');
    await eventually(() => client.received() === '12', { what: 'both, in order' });
  });
});

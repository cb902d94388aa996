import { EventEmitter } from 'node:events';

import { describe, expect, it } from 'vitest';

import { OutboundCommands } from '../../../../lib/drivers/stan/outbound-commands.js';
import type { NatsConnection } from '../../../../lib/drivers/stan/vendor-internals.js';
import { nextTurn } from '../../../support/wait.js';

/** A fake with the parts of the NATS client that sending needs. */
class Client extends EventEmitter {
  readonly written: Buffer[] = [];
  pending: (Buffer | string)[] | null = [];
  closed = false;
  infoReceived = true;
  stream: object | null = this.socket();

  sendCommand(command: Buffer | string): void {
    this.pending?.push(command);
    if (this.pending?.length === 1) setImmediate(() => this.flushPending());
  }

  flushPending(): void {
    const pending = this.pending ?? [];
    this.pending = [];
    for (const command of pending) this.written.push(Buffer.from(command));
  }

  /** Whether the socket writes immediately, or retains the buffer for later. */
  socket(keeps = false): object {
    return {
      writableLength: keeps ? 10 : 0,
      write: (bytes: Buffer) => this.written.push(keeps ? bytes : Buffer.from(bytes)),
    };
  }

  get text(): string {
    return Buffer.concat(this.written).toString('latin1');
  }
}

function sending(client = new Client()) {
  const commands = new OutboundCommands(client as unknown as NatsConnection);
  const send = (text: string): void => {
    const at = commands.reserve(text.length);
    commands.bytes.write(text, at, 'latin1');
    commands.send();
  };
  return { client, commands, send };
}

describe('commands sent in one turn of the event loop', () => {
  it('are written together at its end, in order', async () => {
    const { client, send } = sending();
    for (const text of ['one ', 'two ', 'three ']) send(text);
    expect(client.written).toEqual([]);
    await nextTurn();
    expect(client.written.map(String)).toEqual(['one two three ']);
    send('four');
    await nextTurn();
    expect(client.written).toHaveLength(2);
    expect(client.written[1]?.toString()).toBe('four');
  });

  it("keep their order relative to the client's own commands", async () => {
    const { client, send } = sending();
    client.sendCommand('client 1, ');
    send('ours 1, ');
    send('ours 2, ');
    client.sendCommand(Buffer.from('client 2, '));
    client.sendCommand('client 3, ');
    send('ours 3, ');
    client.sendCommand('client 4');
    await nextTurn();
    await nextTurn();
    expect(client.text).toBe('client 1, ours 1, ours 2, client 2, client 3, ours 3, client 4');
  });

  it('are written immediately when they fill a batch, and an oversized one is written whole', async () => {
    const { client, send } = sending();
    const large = 'L'.repeat(200_000);
    const small = 's'.repeat(1_000);
    send('first ');
    send(large);
    for (let count = 0; count < 70; count += 1) send(small);
    expect(client.written.length).toBeGreaterThanOrEqual(3);
    await nextTurn();
    expect(client.text).toBe(`first ${large}${small.repeat(70)}`);
  });

  it('are written early if many have accumulated, and wait if there are few', () => {
    const { client, commands, send } = sending();
    for (let count = 0; count < 31; count += 1) send('ack ');
    commands.flushIfLarge();
    expect(client.written).toEqual([]);
    send('ack ');
    commands.flushIfLarge();
    expect(client.text).toBe('ack '.repeat(32));
  });

  it('are not overwritten while the socket still holds them', async () => {
    const { client, send } = sending();
    client.stream = client.socket(true);
    for (const text of ['one ', 'two ', 'three ']) {
      send(text);
      await nextTurn();
    }
    expect(client.text).toBe('one two three ');
  });

  it.each([
    ['was lost', (client: Client) => (client.stream = null)],
    ['was replaced', (client: Client) => (client.stream = client.socket())],
    ['was closed', (client: Client) => (client.closed = true)],
  ])('are dropped if their connection %s', async (_, change) => {
    const { client, send } = sending();
    send('lost');
    change(client);
    await nextTurn();
    expect(client.written).toEqual([]);
  });

  it('belong to the connection on which the first of them was sent', async () => {
    const { client, send } = sending();
    send('lost ');
    client.stream = client.socket();
    send('as well ');
    await nextTurn();
    send('new');
    await nextTurn();
    expect(client.text).toBe('new');
  });

  it.each([
    ['there is no connection', { stream: null }],
    ['the client has not authenticated yet', { infoReceived: false }],
  ])("are queued with the client's commands while %s", async (_, state) => {
    const { client, send } = sending();
    Object.assign(client, state);
    client.flushPending = () => undefined;
    send('ours 1, ');
    client.sendCommand('client, ');
    send('ours 2');
    await nextTurn();
    expect(client.written).toEqual([]);
    expect(client.pending?.map(String).join('')).toBe('ours 1, client, ours 2');
  });

  it("are not flushed to the next connection by the client's own writes", async () => {
    const { client, send } = sending();
    send('lost ');
    client.stream = client.socket();
    client.sendCommand('client ');
    send('ours');
    await nextTurn();
    expect(client.text).toBe('client ours');
  });
});

describe('the command buffer', () => {
  function measured() {
    const client = new Client();
    const commands = new OutboundCommands(client as unknown as NatsConnection);
    const send = (length: number): void => {
      const at = commands.reserve(length);
      commands.bytes.fill('x', at, at + length);
      commands.send();
    };
    return { client, commands, send };
  }

  it('is reused in the next turn', async () => {
    const { client, commands, send } = measured();
    send(10);
    const { bytes } = commands;
    await nextTurn();
    send(20);
    await nextTurn();
    expect(commands.bytes).toBe(bytes);
    expect(client.written.map(({ length }) => length)).toEqual([10, 20]);
  });

  it('holds 65 536 bytes, and is written in one piece as soon as it is full', () => {
    const { client, commands, send } = measured();
    send(65_530);
    expect(client.written).toEqual([]);
    send(6);
    expect(client.written.map(({ length }) => length)).toEqual([65_536]);
    expect(commands.bytes).toHaveLength(65_536);
    send(65_535);
    expect(client.written).toHaveLength(1);
  });

  it('is reused within a turn, both by a command that overflows it and by one that just fits', () => {
    const { client, commands, send } = measured();
    send(65_530);
    const { bytes } = commands;
    send(10);
    send(65_536);
    expect(client.written.map(({ length }) => length)).toEqual([65_530, 10, 65_536]);
    expect(commands.bytes).toBe(bytes);
  });

  it('is released after an event that needed a larger one', async () => {
    const { client, commands, send } = measured();
    send(10);
    send(200_000);
    expect(client.written.map(({ length }) => length)).toEqual([10, 200_000]);
    send(10);
    expect(commands.bytes).toHaveLength(65_536);
    await nextTurn();
    expect(client.written).toHaveLength(3);
  });
});

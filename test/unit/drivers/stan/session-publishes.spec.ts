import { describe, expect, it } from 'vitest';

import type { PublishAttemptError } from '../../../../lib/core/driver/driver.js';
import { PublishRefusedError } from '../../../../lib/core/errors/publish.js';
import { SessionLostError } from '../../../../lib/core/errors/connection.js';
import { SessionPublishes } from '../../../../lib/drivers/stan/session-publishes.js';
import type { StanClient } from '../../../../lib/drivers/stan/vendor-internals.js';
import { ScriptedClient } from './scripted-client.js';

const cause = new SessionLostError('orders', 'test');

/** The tag and length that precede the guid of a publish. */
const guidField = [0x12, 22];

/** The publishes of a session, and their reported outcomes in order. */
class Harness {
  readonly client = new ScriptedClient();
  readonly reported: {
    readonly name: string;
    readonly error: PublishAttemptError | undefined;
    readonly guid: string;
  }[] = [];
  readonly forgotten: Error[] = [];
  readonly passedToClient: string[] = [];
  readonly publishes: SessionPublishes;
  private readonly sent: Buffer[] = [];
  private room = Buffer.alloc(0);

  constructor() {
    const { client, sent, passedToClient } = this;
    const commands = {
      bytes: this.room,
      reserve(length: number) {
        this.bytes = Buffer.alloc(length);
        return 0;
      },
      send() {
        sent.push(this.bytes);
      },
    };
    const removeAck = function (this: unknown, guid: string): undefined {
      expect(this).toBe(client);
      passedToClient.push(guid);
    };
    Object.assign(client, { removeAck });
    this.publishes = new SessionPublishes({
      client: client as unknown as StanClient,
      clientId: 'orders',
      commands,
      onUnknownClient: (error) => this.forgotten.push(error),
    });
  }

  /** Publishes; returns the guid that was sent. */
  send(name: string, onReported?: () => void): string {
    this.publishes.send(
      name,
      Buffer.from('{}'),
      (error, guid) => {
        this.reported.push({ name, error, guid });
        onReported?.();
      },
      '',
    );
    const command = this.sent.at(-1) ?? Buffer.alloc(0);
    const at = command.indexOf(Buffer.from(guidField)) + guidField.length;
    return command.toString('latin1', at, at + 22);
  }

  get names(): string[] {
    return this.reported.map(({ name }) => name);
  }

  /** Delivers the bytes of an ack at an offset in a buffer. */
  receive(...bytes: (string | number[])[]): boolean {
    const ack = Buffer.concat(bytes.map((part) => (typeof part === 'string' ? Buffer.from(part) : Buffer.from(part))));
    const stream = Buffer.concat([Buffer.from('before'), ack, Buffer.from('behind')]);
    return this.publishes.receiveAck(stream, 6, 6 + ack.length);
  }

  /** Delivers an ack as if the client had parsed it. */
  parsedByClient(guid: string, error: unknown): boolean {
    const open = (this.client as unknown as StanClient).removeAck(guid);
    open?.ah(error, guid);
    return open !== undefined;
  }
}

const field = [0x0a, 22];

describe('the ack of a publish', () => {
  it('is read from the socket, and settles only the publish with its guid', () => {
    const harness = new Harness();
    const [, second] = [harness.send('a'), harness.send('b'), harness.send('c')];
    expect(harness.receive(field, second)).toBe(true);
    expect(harness.reported).toEqual([{ name: 'b', error: undefined, guid: second }]);
  });

  it('is ignored if it is a duplicate or late', () => {
    const harness = new Harness();
    const guid = harness.send('a');
    expect([harness.receive(field, guid), harness.receive(field, guid)]).toEqual([true, true]);
    harness.publishes.failAll(cause);
    expect(harness.names).toEqual(['a']);
  });

  it.each([
    ['an error after the guid', (guid: string) => [field, guid, [0x12, 1], '!']],
    ['another field', (guid: string) => [[0x12, 22], guid]],
    ['a different length', (guid: string) => [[0x0a, 21], guid]],
    ['a guid that is too short', (guid: string) => [field, guid.slice(1)]],
    ['the guid of another session', (guid: string) => [field, `zz${guid.slice(2)}`]],
    ['nothing', () => []],
  ])('is left to the client if it has %s', (_, bytes) => {
    const harness = new Harness();
    expect(harness.receive(...bytes(harness.send('a')))).toBe(false);
    expect(harness.reported).toEqual([]);
  });

  it('is also accepted when the client has parsed it', () => {
    const harness = new Harness();
    const guids = ['a', 'b', 'c'].map((name) => harness.send(name));
    const errors = [undefined, null, ''];
    guids.forEach((guid, index) => expect(harness.parsedByClient(guid, errors[index])).toBe(true));
    expect(harness.reported).toEqual(
      ['a', 'b', 'c'].map((name, index) => ({ name, error: undefined, guid: guids[index] })),
    );
    expect(harness.passedToClient).toEqual([]);
  });

  it("is left to the client if the publish was the client's own, or is no longer pending", () => {
    const harness = new Harness();
    const guid = harness.send('a');
    harness.receive(field, guid);
    for (const other of ['another guid', guid]) expect(harness.parsedByClient(other, undefined)).toBe(false);
    expect(harness.passedToClient).toEqual(['another guid', guid]);
    expect(harness.names).toEqual(['a']);
  });

  it('with an error reports the error and the subject', () => {
    const harness = new Harness();
    const guid = harness.send('orders');
    harness.parsedByClient(guid, new Error('disk full'));
    const [reported] = harness.reported;
    expect(reported).toMatchObject({ guid, error: { outcome: 'refused', cause: { reason: 'disk full' } } });
    expect(reported?.error?.cause).toBeInstanceOf(PublishRefusedError);
    expect(reported?.error?.cause.message).toContain('orders');
    expect(harness.forgotten).toEqual([]);
  });

  it('for an unknown client reports the event as possibly stored, and notifies the session', () => {
    const harness = new Harness();
    const guid = harness.send('a');
    harness.parsedByClient(guid, 'stan: invalid publish request');
    const [reported] = harness.reported;
    expect(reported).toMatchObject({ guid, error: { outcome: 'unknown' } });
    expect(reported?.error?.cause.message).toContain('the server no longer knows this client');
    expect(harness.forgotten).toEqual([reported?.error?.cause]);
  });
});

describe('publishes that can no longer get an ack', () => {
  it('are reported in order, as possibly stored, each once', () => {
    const harness = new Harness();
    const guids = ['a', 'b', 'c'].map((name) => harness.send(name));
    harness.receive(field, guids[1] ?? '');
    harness.reported.length = 0;
    harness.publishes.failAll(cause);
    harness.publishes.failAll(cause);
    expect(harness.reported).toEqual([
      { name: 'a', error: { outcome: 'unknown', cause }, guid: guids[0] },
      { name: 'c', error: { outcome: 'unknown', cause }, guid: guids[2] },
    ]);
  });

  it('exclude those added by a callback', () => {
    const harness = new Harness();
    harness.send('a', () => harness.send('added'));
    harness.send('b');
    harness.publishes.failAll(cause);
    expect(harness.names).toEqual(['a', 'b']);
    harness.publishes.failAll(cause);
    expect(harness.names).toEqual(['a', 'b', 'added']);
  });

  it('are those pending since before the connection that has just ended', () => {
    const harness = new Harness();
    harness.send('first connection');
    harness.publishes.failUnacked(cause);
    expect(harness.names).toEqual([]);
    harness.send('second connection');
    harness.publishes.failUnacked(cause);
    expect(harness.names).toEqual(['first connection']);
    harness.publishes.failUnacked(cause);
    expect(harness.names).toEqual(['first connection', 'second connection']);
  });
});

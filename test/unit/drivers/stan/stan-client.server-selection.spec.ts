import { describe, expect, it } from 'vitest';

import { patchServerSelection } from '../../../../lib/drivers/stan/stan-client.js';
import type { NatsConnection, SelectedServer } from '../../../../lib/drivers/stan/vendor-internals.js';

/** A fake with the parts of the NATS client that select a server. */
class Client {
  currentServer: SelectedServer;
  url: unknown = {};
  user: string | undefined;
  pass: string | undefined;
  token: string | undefined;
  connections = 0;

  constructor(
    private readonly servers: string[],
    readonly options: { user?: string; pass?: string; token?: string } = {},
  ) {
    this.currentServer = this.selectServer();
  }

  selectServer(): SelectedServer {
    this.currentServer = { url: new URL(this.servers.shift() ?? 'nats://last:4222') };
    return this.currentServer;
  }

  createConnection(): void {
    this.connections += 1;
  }

  get credentials() {
    return { user: this.user, pass: this.pass, token: this.token };
  }
}

function reading(servers: string[], options?: ConstructorParameters<typeof Client>[1]): Client {
  const client = new Client(servers, options);
  patchServerSelection(client as unknown as NatsConnection);
  return client;
}

const none = { user: undefined, pass: undefined, token: undefined };

describe('a server URL', () => {
  it.each([
    ['nats://us%40er:p%3Ass%25@host:4222', { user: 'us@er', pass: 'p:ss%', token: undefined }],
    ['nats://s%2Fecret@host:4222', { user: undefined, pass: undefined, token: 's/ecret' }],
    ['nats://host:4222', none],
  ])('provides decoded credentials: %s', (url, credentials) => {
    const client = reading([url]);
    expect(client.credentials).toEqual(credentials);
    expect([client.url, client.connections]).toEqual([{}, 0]);
  });

  it('is overridden by the connection options', () => {
    const own = { user: 'me', pass: 'mine', token: 'ours' };
    expect(reading(['nats://a:b@host'], own).credentials).toEqual({ user: 'me', pass: 'mine', token: undefined });
    expect(reading(['nats://a@host'], own).credentials).toEqual({ ...none, token: 'ours' });
  });

  it('provides an IPv6 address without brackets, to which the client reconnects', () => {
    const client = reading(['nats://[::1]:4222']);
    expect(client.url).toEqual({ href: 'nats://[::1]:4222', protocol: 'nats:', port: '4222', hostname: '::1' });
    expect(client.connections).toBe(1);
  });

  it('is applied for each server that the client selects later, without an extra connection', () => {
    const client = reading(['nats://host:4222', 'nats://a:b@other:4222', 'nats://[fe80::2]:4333']);
    expect(client.selectServer()).toBe(client.currentServer);
    expect(client.credentials).toEqual({ user: 'a', pass: 'b', token: undefined });
    client.selectServer();
    expect(client.url).toMatchObject({ hostname: 'fe80::2', port: '4333' });
    expect(client.connections).toBe(0);
  });
});

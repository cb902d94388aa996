import net from 'node:net';
import { Duplex } from 'node:stream';

import type { StanBroker } from 'nestjs-stan/broker';

import type { VirtualTime } from './virtual-time.js';

/**
 * Connects clients to a broker in memory, with a latency in virtual time. A seed then gives the same day on every
 * machine, and idle time costs nothing. The port in a client's URL only identifies the client.
 */
export class VirtualNetwork {
  private readonly hosts = new Map<number, Host>();
  private writeCount = 0;
  /** The clients that have yet to connect. Time stands still meanwhile, since they load modules in real time. */
  private dialingCount = 0;

  constructor(
    private readonly latencyMs: number,
    private readonly time: VirtualTime,
  ) {
    time.replace(net, { createConnection: this.connect });
  }

  /** Returns a URL for a client that is about to connect, and the function that disconnects it permanently. */
  addHost(broker: StanBroker, onData: Host['onData'] = () => undefined): { url: string; unplug: () => void } {
    const host: Host = { broker, onData, sockets: [], isPlugged: true };
    const port = this.hosts.size + 1;
    this.hosts.set(port, host);
    this.dialingCount += 1;
    const unplug = () => {
      host.isPlugged = false;
      for (const socket of host.sockets) socket.destroy();
    };
    return { url: `nats://127.0.0.1:${port}`, unplug };
  }

  /** Moves from timer to timer until `work` has settled. */
  run<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const done = work.finally(() => (isDone = true));
    let seen = this.writeCount;
    let quietTurns = 0;
    return new Promise((resolve) => {
      const turn = () => {
        if (isDone) {
          resolve(done);
          return;
        }
        quietTurns = seen === this.writeCount && this.dialingCount === 0 ? quietTurns + 1 : 0;
        seen = this.writeCount;
        setImmediate(turn);
        // The clients flush in the next turn of the event loop.
        if (quietTurns < 2) return;
        quietTurns = 0;
        this.time.fireNext();
      };
      turn();
    });
  }

  private readonly connect = (port: number | string, _hostname: string, onConnect?: () => void): Duplex => {
    const host = this.hosts.get(Number(port))!;
    const client: Duplex = this.createEnd(() => server);
    const server: Duplex = this.createEnd(() => client, host.onData);
    if (host.sockets.push(client) === 1) this.dialingCount -= 1;
    setTimeout(() => {
      if (!host.isPlugged) return void client.destroy(new Error('connect ECONNREFUSED'));
      onConnect?.();
      client.emit('connect');
      host.broker.handle(server);
    }, this.latencyMs);
    return Object.assign(client, { setNoDelay: () => client });
  };

  /** What is written within one millisecond arrives together, as one read. */
  private createEnd(getPeer: () => Duplex, onArrival?: Host['onData']): Duplex {
    let packet: { readonly atMs: number; readonly chunks: Buffer[] } | undefined;
    const send = (chunks: Buffer[]) => {
      const data = Buffer.concat(chunks);
      if (getPeer().destroyed || data.length === 0) return;
      onArrival?.(data);
      getPeer().push(data);
    };
    return new Duplex({
      read: () => undefined,
      write: (chunk: Buffer, _encoding, done) => {
        this.writeCount += 1;
        if (packet?.atMs !== Date.now()) {
          packet = { atMs: Date.now(), chunks: [] };
          setTimeout(send, this.latencyMs, packet.chunks);
        }
        packet.chunks.push(Buffer.from(chunk));
        done();
      },
      destroy: (error, done) => {
        setTimeout(() => getPeer().destroy(), this.latencyMs + 1);
        done(error);
      },
    });
  }
}

interface Host {
  readonly broker: StanBroker;
  /** Called with what the broker has sent to it. */
  readonly onData: (data: Buffer) => void;
  readonly sockets: Duplex[];
  isPlugged: boolean;
}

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

  /** Adds a client that is about to connect. */
  addHost(broker: StanBroker, listeners: HostListeners = {}): Link {
    const host: Host = { broker, ...listeners, sockets: [], isPlugged: true, heldUntilMs: 0, silentCount: 0 };
    const port = this.hosts.size + 1;
    this.hosts.set(port, host);
    this.dialingCount += 1;
    const cut = () => {
      for (const socket of host.sockets) socket.destroy();
    };
    const unplug = () => {
      host.isPlugged = false;
      cut();
    };
    const silence = (forMs: number | undefined) => {
      if (forMs === undefined) host.silentCount = host.sockets.length;
      else host.heldUntilMs = Date.now() + forMs;
    };
    return { url: `nats://127.0.0.1:${port}`, cut, unplug, silence };
  }

  /** Moves from timer to timer until `work` has settled. Rejects if the clock is stopped, or no timer is left. */
  run<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const done = work.finally(() => (isDone = true));
    let seen = this.writeCount;
    let quietTurns = 0;
    return new Promise((resolve, reject) => {
      const turn = () => {
        if (isDone) {
          resolve(done);
          return;
        }
        quietTurns = seen === this.writeCount && this.dialingCount === 0 ? quietTurns + 1 : 0;
        seen = this.writeCount;
        const nextTurn = setImmediate(turn);
        try {
          this.time.assertRunning();
          // The clients flush in the next turn of the event loop.
          if (quietTurns < 2) return;
          quietTurns = 0;
          this.time.fireNext();
        } catch (error) {
          clearImmediate(nextTurn);
          reject(error instanceof Error ? error : new Error(String(error)));
        }
      };
      turn();
    });
  }

  private readonly connect = (port: number | string, _hostname: string, onConnect?: () => void): Duplex => {
    const host = this.hosts.get(Number(port))!;
    const index = host.sockets.length;
    const transmit = (arrive: () => void) => this.transmit(host, index, arrive);
    const client: Duplex = this.createEnd(() => server, transmit, host.onSent);
    const server: Duplex = this.createEnd(
      () => client,
      transmit,
      host.onReceived,
      (data) => host.onAddressed?.(data, index < host.silentCount || client.destroyed),
    );
    if (host.sockets.push(client) === 1) this.dialingCount -= 1;
    transmit(() => {
      if (client.destroyed) return;
      if (!host.isPlugged || !host.broker.isRunning) return void client.destroy(new Error('connect ECONNREFUSED'));
      onConnect?.();
      client.emit('connect');
      host.broker.handle(server);
    });
    // STAN's client reports a disconnect only if the socket has read something.
    client.once('data', () => Object.assign(client, { bytesRead: 1 }));
    return Object.assign(client, { setNoDelay: () => client });
  };

  /** Timers with the same due time fire in order, so a later packet never overtakes one that was held up. */
  private transmit(host: Host, socketIndex: number, arrive: () => void): void {
    if (socketIndex >= host.silentCount)
      setTimeout(arrive, Math.max(0, host.heldUntilMs - Date.now()) + this.latencyMs);
  }

  /** What is written within one millisecond arrives together, as one read. */
  private createEnd(
    getPeer: () => Duplex,
    transmit: (arrive: () => void) => void,
    onArrival?: DataListener,
    onWrite?: DataListener,
  ): Duplex {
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
        onWrite?.(chunk);
        if (packet?.atMs !== Date.now()) {
          const chunks: Buffer[] = [];
          packet = { atMs: Date.now(), chunks };
          transmit(() => send(chunks));
        }
        packet.chunks.push(Buffer.from(chunk));
        done();
      },
      destroy: (error, done) => {
        transmit(() => setTimeout(() => getPeer().destroy(), 1));
        done(error);
      },
    });
  }
}

/** A client's access to the network. */
export interface Link {
  readonly url: string;
  /** Closes its current connections. What it has sent still arrives, but no reply does. */
  readonly cut: () => void;
  /** Disconnects it permanently. */
  readonly unplug: () => void;
  /** Holds up all its packets for this long. Without a time, drops all further packets of its current connections. */
  readonly silence: (forMs: number | undefined) => void;
}

type DataListener = (data: Buffer) => void;

/** Called when data arrives at the client, or from it at the broker. */
interface HostListeners {
  readonly onReceived?: DataListener;
  readonly onSent?: DataListener;
  /** Called when the broker writes to the client. */
  readonly onAddressed?: (data: Buffer, isLost: boolean) => void;
}

interface Host extends HostListeners {
  readonly broker: StanBroker;
  readonly sockets: Duplex[];
  isPlugged: boolean;
  heldUntilMs: number;
  /** This many of its first sockets are silent. */
  silentCount: number;
}

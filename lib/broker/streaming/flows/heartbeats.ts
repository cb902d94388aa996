import type { Clock, TimerPurpose } from '../../clock/clock.js';
import type { BrokerLogger } from '../../options/stan-broker.options.js';
import type { Client } from '../state/client.js';
import type { ClientRegistry } from '../state/client-registry.js';
import type { Requester } from './requester.js';

export interface HeartbeatSettings {
  readonly heartbeatIntervalMs: number;
  readonly heartbeatTimeoutMs: number;
  readonly maxFailedHeartbeats: number;
}

export interface HeartbeatsDeps {
  readonly settings: HeartbeatSettings;
  readonly clients: ClientRegistry;
  readonly requester: Requester;
  readonly clock: Clock;
  readonly logger: BrokerLogger;
}

/** Finds dead clients: sends heartbeats, and reports a client that has missed too many in a row. */
export class Heartbeats {
  constructor(
    private readonly deps: HeartbeatsDeps,
    private readonly onDead: (client: Client) => void,
  ) {}

  start(client: Client): void {
    if (!client.hasHeartbeatTimer) this.arm(client, this.deps.settings.heartbeatIntervalMs);
  }

  /** [STAN-HB-3] A ping from a client that misses heartbeats: it is alive, so the next heartbeat goes out at once. */
  checkNow(client: Client): void {
    if (client.missedHeartbeats > 0 && client.hasHeartbeatTimer) this.arm(client, 1);
  }

  private arm(client: Client, delayMs: number, purpose?: TimerPurpose): void {
    client.setHeartbeatTimer(this.deps.clock.after(delayMs, () => this.check(client), purpose));
  }

  private check(client: Client): void {
    const { clients, requester, settings } = this.deps;
    if (clients.get(client.id) !== client) return;
    const target = { point: 'heartbeat', clientId: client.id, channel: '', sequence: 0 } as const;
    requester.request(target, client.record.heartbeatInbox, settings.heartbeatTimeoutMs, (replied) => {
      if (client.isRegistered) this.recordResult(client, replied);
    });
  }

  private recordResult(client: Client, replied: boolean): void {
    const { settings, logger } = this.deps;
    client.heartbeat(replied);
    if (client.missedHeartbeats > settings.maxFailedHeartbeats) {
      logger.error(`[client ${client.id}] timed out on heartbeats`);
      this.onDead(client);
      return;
    }
    this.arm(client, settings.heartbeatIntervalMs, replied ? 'liveness' : 'event');
  }
}

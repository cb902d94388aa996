import { systemClock } from '../../core/clock.js';
import type { Driver, DriverEvent } from '../../core/driver/driver.js';
import type { ResolvedClientOptions } from '../../core/options/server-and-client.js';
import { PublishLedger } from '../../core/publishing/publish-ledger.js';

/**
 * One connection of a client with its ledger, from the first attempt to connect until it is closed or given up. A client
 * that connects again gets a new one.
 */
export class ClientConnection {
  readonly ledger: PublishLedger;
  /** Settles with the first session. */
  readonly connected: Promise<void>;
  /** True if it will have no further session. */
  isOver = false;
  private readonly stopListening: () => void;

  constructor(
    readonly driver: Driver,
    options: ResolvedClientOptions,
    onEvent: (event: DriverEvent) => void,
  ) {
    // Update our state before user listeners run: one may emit an event at once.
    const stopTracking = driver.on((event) => {
      if (event.type === 'gaveUp') this.isOver = true;
    });
    this.ledger = new PublishLedger({ driver, options: options.publish, clock: systemClock });
    const stopForwarding = driver.on(onEvent);
    this.stopListening = () => {
      stopTracking();
      stopForwarding();
    };
    this.connected = driver.connect();
  }

  /** Fails pending events and closes the connection, whose last events still reach the listeners. Never rejects. */
  async close(withinMs?: number): Promise<void> {
    this.isOver = true;
    this.ledger.close();
    await this.driver.close(withinMs);
    this.stopListening();
  }

  /** Closes a connection that has failed, without further events: the client itself is not closed. */
  discard(): Promise<void> {
    this.stopListening();
    return this.close();
  }
}

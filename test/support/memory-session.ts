import type { StoredMessage } from '../../lib/admin/shared/channel-reader.js';

/** A stand-in for an admin's `Session` on STAN, with its channels in memory. Reads and publishes take no time. */
export function createMemorySession(subscriptions: readonly object[] = []) {
  const channels = new Map<string, Omit<StoredMessage, 'storedAt'>[]>();
  const listeners = new Set<(event: object) => void>();
  const logged: string[] = [];
  const read = (subject: string) => channels.get(subject) ?? [];
  const store = (subject: string, data: Buffer, headerText = '') => {
    const sequence = (read(subject).at(-1)?.sequence ?? 0) + 1;
    channels.set(subject, [...read(subject), { subject, sequence, timestampNs: sequence * 1e6, data, headerText }]);
  };
  const driver = {
    maxDataBytes: () => 10_000,
    on(listener: (event: object) => void) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    async subscribe({ subject, startAt }, onMessage: (message: object) => void) {
      const stored = read(subject).filter(({ sequence }) => sequence >= (startAt.sequence ?? 0));
      for (const message of startAt === 'lastReceived' ? stored.slice(-1) : stored) onMessage(message);
      return { hasEvents: stored.length > 0, close: () => undefined };
    },
  };
  const connection = {
    driver,
    async publish(subject: string, data: Buffer, headerText?: string) {
      if (data.length > driver.maxDataBytes()) throw new Error('too large');
      store(subject, data, headerText);
    },
  };
  const source = { channel: async (subject: string) => ({ subject, events: read(subject).length, subscriptions }) };
  const session = {
    isJetStream: false,
    hasChannels: true,
    connect: async () => connection,
    channels: async () => (session.hasChannels ? source : Promise.reject(new Error('no monitoring'))),
    jetStreamApi: async () => undefined,
    withClientId: async (_clientId: string, work: (locked: object) => unknown) => work(connection),
    finishBeforeClose: (change: () => Promise<void>) => change(),
    log: (line: string) => logged.push(line),
  };
  const reconnect = () => listeners.forEach((listener) => listener({ type: 'transportLost' }));
  return { session, source, logged, read, store, reconnect };
}

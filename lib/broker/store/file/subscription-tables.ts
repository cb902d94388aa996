import type { RecoveredSubscription, SubscriptionRecord, SubscriptionTable } from '../store.js';
import type { Database } from './database.js';

/** The subscriptions of one channel, and their unacked deliveries. */
export class SubscriptionTables implements SubscriptionTable {
  constructor(
    private readonly database: Database,
    private readonly channel: number,
  ) {}

  recover(): RecoveredSubscription[] {
    const { database, channel } = this;
    const sql = 'SELECT id, last_sent AS lastSent, record FROM subscriptions WHERE channel = ? ORDER BY id';
    const pendingSql = 'SELECT sequence FROM pending WHERE channel = ? AND subscription = ? ORDER BY sequence';
    return database
      .read<{ id: number; lastSent: number; record: string }>(sql, channel)
      .map(({ id, lastSent, record }) => ({
        record: { ...(JSON.parse(record) as SubscriptionRecord), lastSent },
        pending: database.read<{ sequence: number }>(pendingSql, channel, id).map(({ sequence }) => sequence),
      }));
  }

  create(record: SubscriptionRecord): void {
    const sql = 'REPLACE INTO subscriptions VALUES (?, ?, ?, ?)';
    this.database.write(sql, this.channel, record.id, record.lastSent, JSON.stringify(record));
  }

  update(record: SubscriptionRecord): void {
    const sql = 'UPDATE subscriptions SET last_sent = max(last_sent, ?), record = ? WHERE channel = ? AND id = ?';
    this.database.write(sql, record.lastSent, JSON.stringify(record), this.channel, record.id);
  }

  delete(id: number): void {
    this.database.write('DELETE FROM subscriptions WHERE channel = ? AND id = ?', this.channel, id);
  }

  addPending(id: number, sequence: number): void {
    const sql = 'INSERT OR IGNORE INTO pending SELECT channel, id, ? FROM subscriptions WHERE channel = ? AND id = ?';
    this.database.write(sql, sequence, this.channel, id);
    this.raiseLastSent(id, sequence);
  }

  ackPending(id: number, sequence: number): void {
    const sql = 'DELETE FROM pending WHERE channel = ? AND subscription = ? AND sequence = ?';
    this.database.write(sql, this.channel, id, sequence);
    this.raiseLastSent(id, sequence);
  }

  private raiseLastSent(id: number, sequence: number): void {
    const sql = 'UPDATE subscriptions SET last_sent = ? WHERE channel = ? AND id = ? AND last_sent < ?';
    this.database.write(sql, sequence, this.channel, id, sequence);
  }
}

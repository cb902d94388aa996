// The baseline for the outbox: the hand-written table and relay that the sample app had in release a533dde.
const [pollMs, keysPerRound] = [500, 50];

export class PollingOutbox {
  #pool;
  #client;
  #toStatement;
  #running;
  #isStopped = false;
  #wasKicked = false;
  #wake;

  /** @param toStatement - prepares the statement of `add()` */
  constructor(pool, client, toStatement = (text) => text) {
    this.#toStatement = toStatement;
    this.#pool = pool;
    this.#client = client;
  }

  async createTable() {
    await this.#pool.query(`
      CREATE TABLE outbox (
        id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, aggregate_id uuid NOT NULL, subject text NOT NULL,
        event jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), headers jsonb NOT NULL DEFAULT '{}');
      CREATE INDEX outbox_in_order ON outbox (aggregate_id, id)`);
  }

  async add(tx, subject, event, { key }) {
    const sql = 'INSERT INTO outbox (aggregate_id, subject, event, headers) VALUES ($1, $2, $3, $4)';
    await tx.query(this.#toStatement(sql), [key, subject, JSON.stringify(event), '{}']);
  }

  /** The app calls this after each commit. */
  kick() {
    this.#wasKicked = true;
    this.#wake?.();
  }

  start(transaction) {
    this.#running = (async () => {
      while (!this.#isStopped) {
        this.#wasKicked = false;
        if ((await transaction((tx) => this.publishRound(tx))) > 0 || this.#wasKicked) continue;
        await new Promise((resolve) => {
          this.#wake = resolve;
          setTimeout(resolve, pollMs);
        });
      }
    })();
  }

  async stop() {
    this.#isStopped = true;
    this.kick();
    await this.#running;
  }

  async publishRound(tx) {
    const heads = await tx.query(
      `SELECT aggregate_id FROM outbox AS head
        WHERE NOT EXISTS (SELECT FROM outbox AS earlier WHERE earlier.aggregate_id = head.aggregate_id AND earlier.id < head.id)
        ORDER BY id LIMIT $1 FOR UPDATE SKIP LOCKED`,
      [keysPerRound],
    );
    const { rows } = await tx.query(
      'SELECT id, aggregate_id, subject, event, headers FROM outbox WHERE aggregate_id = ANY($1::uuid[]) ORDER BY id LIMIT 500',
      [heads.rows.map((head) => head.aggregate_id)],
    );
    await this.publishInOrder(rows);
    await tx.query('DELETE FROM outbox WHERE id = ANY($1::bigint[])', [rows.map(({ id }) => id)]);
    return rows.length;
  }

  async publishInOrder(rows) {
    const lastOfKey = new Map();
    for (const { aggregate_id: key, subject, event, headers } of rows) {
      const publish = () => this.#client.emitAsync(subject, event, { headers });
      lastOfKey.set(key, lastOfKey.get(key)?.then(publish) ?? publish());
    }
    await Promise.all(lastOfKey.values());
  }
}

/** The same on MongoDB. It has one relay, which needs no locks, and its order is that of the inserts. */
export class MongoPollingOutbox extends PollingOutbox {
  #events;

  constructor(database, client) {
    super(undefined, client);
    this.#events = database.collection('outbox');
  }

  async add(session, subject, event, { key }) {
    await this.#events.insertOne({ aggregate_id: key, subject, event, headers: {} }, { session });
  }

  async publishRound() {
    const rows = await this.#events.find({}, { sort: { _id: 1 }, limit: 500, batchSize: 500 }).toArray();
    await this.publishInOrder(rows);
    if (rows.length > 0) await this.#events.deleteMany({ _id: { $in: rows.map(({ _id }) => _id) } });
    return rows.length;
  }
}

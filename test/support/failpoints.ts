import type { StanSql } from 'nestjs-stan/postgres';

/** The purpose of an event store transaction. */
export type StoreAction = 'count' | 'park' | 'drain';

/** A moment in a transaction of the event store. */
export type StoreMoment = 'before the statement' | 'after the statement' | 'before the commit' | 'after the commit';

export interface StorePoint {
  readonly action: StoreAction;
  readonly moment: StoreMoment;
}

/** Every point in a transaction at which a service can fail or die. */
export const storePoints: readonly StorePoint[] = (['count', 'park', 'drain'] as const).flatMap((action) =>
  (['before the statement', 'after the statement', 'before the commit', 'after the commit'] as const).map((moment) => ({
    action,
    moment,
  })),
);

export function describeStorePoint({ action, moment }: StorePoint): string {
  const names = { count: 'an advance', park: 'a park', drain: 'the run of a parked event' };
  return `${moment} of ${names[action]}`;
}

/** Wraps `sql` so that each transaction calls `reach` at each point, which may block or throw. */
export function withPoints<Tx extends object>(
  sql: StanSql<Tx>,
  reach: (point: StorePoint) => Promise<void> | void,
): StanSql<Tx> {
  const actions = new WeakMap<Tx, StoreAction>();
  return {
    transaction: async (work) => {
      let used: Tx | undefined;
      const at = async (moment: StoreMoment) => {
        const action = used && actions.get(used);
        if (action !== undefined) await reach({ action, moment });
      };
      const result = await sql.transaction(async (tx) => {
        used = tx;
        // The pool reuses the client for other transactions.
        actions.delete(tx);
        const worked = await work(tx);
        await at('before the commit');
        return worked;
      });
      await at('after the commit');
      return result;
    },
    query: async (tx, text, values) => {
      const action = actionOf(text);
      if (action === undefined) return sql.query(tx, text, values);
      await reach({ action, moment: 'before the statement' });
      const rows = await sql.query(tx, text, values);
      // A version advance in the transaction of a parked event belongs to that event's run.
      if (isTurn(action, rows) && actions.get(tx) !== 'drain') actions.set(tx, action);
      await reach({ action, moment: 'after the statement' });
      return rows;
    },
  };
}

function actionOf(text: string): StoreAction | undefined {
  if (/INSERT INTO \S+\.parked/.test(text)) return 'park';
  if (/DELETE FROM \S+\.parked/.test(text)) return 'drain';
  if (/(INSERT INTO|UPDATE) \S+\.versions/.test(text) && /RETURNING parked_to/.test(text)) return 'count';
  return undefined;
}

/** False if the transaction did nothing, because the event was early or no parked event was found. */
function isTurn(action: StoreAction, rows: readonly unknown[]): boolean {
  return action === 'park' || rows.length > 0;
}

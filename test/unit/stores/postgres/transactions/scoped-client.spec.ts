import { expect, it } from 'vitest';
import { fromPg } from '../../../../../lib/stores/postgres/index.js';

it.each(['delete', 'assignment', 'nothing'])(
  'a handler can wrap query() of its transaction, and undo that by %s',
  async (undo) => {
    const [sent, counted]: [string[], string[]] = [[], []];
    const client = { query: async (text: string) => sent.push(text), release: () => undefined };
    const sql = fromPg({ connect: async () => client });
    await sql.transaction(async (tx) => {
      const { query } = tx;
      tx.query = (text) => {
        counted.push(text);
        return query.call(tx, text);
      };
      await tx.query('first');
      if (undo === 'delete') Reflect.deleteProperty(tx, 'query');
      if (undo === 'assignment') tx.query = query;
      await tx.query('second');
    });
    await sql.transaction(async (tx) => tx.query('next transaction'));
    expect(sent.filter((text) => !/^(BEGIN|COMMIT)/.test(text))).toEqual(['first', 'second', 'next transaction']);
    expect(counted).toEqual(undo === 'nothing' ? ['first', 'second'] : ['first']);
  },
);

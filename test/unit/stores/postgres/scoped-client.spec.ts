import { expect, it } from 'vitest';
import { withScopedClient } from '../../../../lib/stores/postgres/scoped-client.js';

it.each(['delete', 'assignment', 'nothing'])(
  'a handler can wrap query() of its transaction, and undo that by %s',
  async (undo) => {
    const [sent, counted]: [string[], string[]] = [[], []];
    const client = { query: (text: string) => sent.push(text) };
    await withScopedClient(client, {}, async (tx) => {
      const { query } = tx;
      tx.query = (text) => {
        counted.push(text);
        return query.call(tx, text);
      };
      tx.query('first');
      if (undo === 'delete') Reflect.deleteProperty(tx, 'query');
      if (undo === 'assignment') tx.query = query;
      tx.query('second');
    });
    await withScopedClient(client, {}, async (tx) => tx.query('next transaction'));
    expect(sent).toEqual(['first', 'second', 'next transaction']);
    expect(counted).toEqual(undo === 'nothing' ? ['first', 'second'] : ['first']);
  },
);

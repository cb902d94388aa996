import { describe, expect, it } from 'vitest';
import { findWrite } from '../../../../lib/stores/postgres/find-write.js';

describe('findWrite()', () => {
  it.each([
    ["insert into orders(id) values ('a')", 'INSERT', 'orders'],
    ['/* trace */ -- note\n UPDATE ONLY "public"."Order" SET paid = 1', 'UPDATE', '"public"."Order"'],
    ["SELECT ';'; DELETE FROM orders", 'DELETE', 'orders'],
    ['MERGE INTO orders USING paid ON true WHEN MATCHED THEN DELETE', 'MERGE', 'orders'],
    ['TRUNCATE TABLE orders', 'TRUNCATE', 'orders'],
    ['WITH paid AS (UPDATE orders AS o SET paid = 1 RETURNING id) SELECT * FROM paid', 'UPDATE', 'orders'],
    ['WITH ids AS (SELECT 1) INSERT INTO orders SELECT * FROM ids', 'INSERT', 'orders'],
    ['BEGIN;', 'BEGIN', undefined],
    ['start transaction isolation level serializable', 'BEGIN', undefined],
  ])('finds the write in %s', (text, command, table) => {
    expect(findWrite(text)).toEqual({ command, table });
  });

  it.each([
    "SELECT updated_at, 'begin; delete from notes' FROM notes /* ; insert into notes */",
    String.raw`SELECT E'it\'s; delete from notes', 'it''s; delete from notes'`,
    'SELECT $body$; delete from notes $body$, $$; begin $$, $1, $2',
    'SELECT "a; delete from notes" FROM notes -- ; delete from notes',
    'WITH locked AS (SELECT * FROM (TABLE notes) AS n FOR UPDATE) SELECT (update IS NULL), (delete) FROM locked',
    'SET statement_timeout = 0',
    '',
  ])('finds no write in %s', (text) => {
    expect(findWrite(text)).toBeUndefined();
  });
});

import { describe, expect, it } from 'vitest';
import { findWrites, isListed } from '../../../../../lib/stores/postgres/transactions/find-write.js';

describe('findWrites()', () => {
  it.each([
    ["insert into orders(id) values ('a')", 'INSERT', 'orders'],
    ['/* trace */ -- note\n UPDATE ONLY "public"."Order" SET paid = 1', 'UPDATE', '"public"."Order"'],
    ["SELECT ';'; DELETE FROM orders", 'DELETE', 'orders'],
    ['MERGE INTO orders USING paid ON true WHEN MATCHED THEN DELETE', 'MERGE', 'orders'],
    ['TRUNCATE TABLE orders', 'TRUNCATE', 'orders'],
    ['WITH paid AS (UPDATE orders AS o SET paid = 1 RETURNING id) SELECT * FROM paid', 'UPDATE', 'orders'],
    ['WITH ids AS (SELECT 1) INSERT INTO orders SELECT * FROM ids', 'INSERT', 'orders'],
    ['CALL book(20)', 'CALL', 'book'],
    ['COPY orders (id)\nFROM STDIN', 'COPY', 'orders'],
    ['COPY (DELETE FROM orders RETURNING id) TO STDOUT', 'DELETE', 'orders'],
    ['BEGIN;', 'BEGIN', undefined],
    ['start transaction isolation level serializable', 'BEGIN', undefined],
  ])('finds the write in %s', (text, command, table) => {
    expect([...findWrites(text)]).toEqual([{ command, table }]);
  });

  it.each([
    'INSERT INTO logs VALUES (1); DELETE FROM orders',
    'WITH logged AS (INSERT INTO logs VALUES (1)) UPDATE orders SET paid = 1',
    'TRUNCATE logs, orders',
  ])('finds both tables in %s', (text) => {
    expect(Array.from(findWrites(text), ({ table }) => table)).toEqual(['logs', 'orders']);
  });

  it.each([
    "SELECT updated_at, 'begin; delete from notes' FROM notes /* ; insert into notes */",
    String.raw`SELECT E'it\'s; delete from notes', 'it''s; delete from notes'`,
    'SELECT $body$; delete from notes $body$, $$; begin $$, $1, $2',
    'SELECT "a; delete from notes" FROM notes -- ; delete from notes',
    'WITH locked AS (SELECT * FROM (TABLE notes) AS n FOR UPDATE) SELECT (update IS NULL), (delete) FROM locked',
    'SET statement_timeout = 0',
    'begin isolation level repeatable read read only',
    'COPY orders TO STDOUT',
    'COPY (SELECT * FROM orders) TO STDOUT',
    '',
  ])('finds no write in %s', (text) => {
    expect([...findWrites(text)]).toEqual([]);
  });
});

it.each([
  ['LOGS', 'logs', true],
  ['"public"."Logs"', 'Logs', true],
  ['audit.logs', 'audit.logs', true],
  ['"Logs"', 'logs', false],
  ['audit_logs', 'logs', false],
  ['logs', 'audit.logs', false],
  ['logs.orders', 'logs', false],
])('isListed() compares the table %s with the name %s: %s', (table, name, expected) => {
  expect(isListed(table, [name])).toBe(expected);
});

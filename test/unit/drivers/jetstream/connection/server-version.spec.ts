import { expect, it } from 'vitest';

import { mayMisdirectTraces } from '../../../../../lib/drivers/jetstream/connection/server-version.js';

it('only the releases of nats-server that have the bug may misdirect traces', () => {
  const affected = ['2.11.15', '2.11.17', '2.12.6', '2.12.7-RC.1', '2.12.11', '2.14.0', '2.14.2'];
  const sound = ['', '2.10.29', '2.11.14', '2.12.5', '2.12.12', '2.14.3', '2.15.0', '3.14.0'];
  expect([...affected, ...sound].filter(mayMisdirectTraces)).toEqual(affected);
});

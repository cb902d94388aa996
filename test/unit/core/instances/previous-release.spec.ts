import { expect, it } from 'vitest';
import { encodeProblem } from '../../../../lib/core/instances/reported-problem.js';
import { getSoleReader, withSoleReader } from '../../../../lib/drivers/jetstream/reading/service-consumer.js';

// What 3.0.0 reads during a rolling deploy.

it('a reported problem has its kind where 3.0.0 reads it', () => {
  expect(encodeProblem({ kind: 'store', cause: 'down' })).toMatchObject({ problemKind: 'store' });
});

it('the record of a sole reader counts only with the ack-wait entry that 3.0.0 writes', () => {
  const config = withSoleReader({ ack_wait: 5 }, 'orders-0');
  expect([getSoleReader(config), config.metadata['nestjs-stan.ack-wait']]).toEqual(['orders-0', '5.0']);
  expect(getSoleReader({ metadata: { ...config.metadata, 'nestjs-stan.ack-wait': '5' } })).toBeUndefined();
});

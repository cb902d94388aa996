import { afterEach, describe, expect, it } from 'vitest';

import { hasDuplicateInProcess, registerClient } from '../../../../lib/drivers/stan/stan-error-mapping.js';

const orders = { clusterId: 'a', clientId: 'orders' };
const leavers: (() => void)[] = [];

function enter(identity: { clusterId: string; clientId: string }): () => void {
  const leave = registerClient(identity);
  leavers.push(leave);
  return leave;
}

describe('the clients in one process', () => {
  afterEach(() => leavers.splice(0).forEach((leave) => leave()));

  it('are detected as duplicates while two share an id on one cluster', () => {
    expect(hasDuplicateInProcess(orders)).toBe(false);
    enter(orders);
    expect(hasDuplicateInProcess(orders)).toBe(false);
    const leave = enter(orders);
    expect(hasDuplicateInProcess(orders)).toBe(true);
    leave();
    expect(hasDuplicateInProcess(orders)).toBe(false);
  });

  it('are unregistered once, even on repeated calls', () => {
    const leaveFirst = enter(orders);
    enter(orders);
    leaveFirst();
    leaveFirst();
    enter(orders);
    expect(hasDuplicateInProcess(orders)).toBe(true);
  });

  it('leave no state behind, so that an id can be reused indefinitely', () => {
    for (let round = 0; round < 3; round += 1) {
      const leave = enter(orders);
      expect(hasDuplicateInProcess(orders)).toBe(false);
      leave();
    }
    const registry = Reflect.get(globalThis, Symbol.for('nestjs-stan.clientsOfProcess')) as Map<string, number>;
    expect([...registry.keys()].filter((key) => key.includes('"orders"'))).toEqual([]);
  });

  it('are distinguished by cluster and id, even if their concatenations are equal', () => {
    enter({ clusterId: 'a', clientId: 'b","c' });
    enter({ clusterId: 'a","b', clientId: 'c' });
    enter({ clusterId: 'b', clientId: 'orders' });
    enter(orders);
    expect(hasDuplicateInProcess(orders)).toBe(false);
    expect(hasDuplicateInProcess({ clusterId: 'a', clientId: 'b","c' })).toBe(false);
  });
});

import { Controller } from '@nestjs/common';
import { EventPattern, Payload } from '@nestjs/microservices';
import { expect, it } from 'vitest';
import { contract } from '../support/contract.js';
import { fresh } from '../support/fresh.js';

contract("Nest's object patterns", (t) => {
  it('name the same subject for a client and a handler, whatever the order of their keys', async () => {
    const event = fresh('order');
    const placed = [];
    @Controller()
    class Orders {
      @EventPattern({ event, action: 'placed' })
      placed(@Payload() order) {
        placed.push(order);
      }
    }
    await t.app({ controllers: [Orders], server: { service: fresh('orders') } });
    await (await t.client()).emitAsync({ action: 'placed', event }, { id: 1 });
    await t.eventually(() => expect(placed).toEqual([{ id: 1 }]));
  });
});

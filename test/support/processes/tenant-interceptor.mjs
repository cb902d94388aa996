// Prints the tenant that each of four waiting events sees. Only the even ones have a tenant, which an interceptor looks up.
import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { Controller, Module, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { ClientStan, ServerStan, StanEventPattern } from 'nestjs-stan';
import { StanBroker } from 'nestjs-stan/broker';

const tenants = new AsyncLocalStorage();
const seen = {};
let finish;
const finished = new Promise((resolve) => (finish = resolve));

class Orders {
  placed(id) {
    seen[id] = tenants.getStore() ?? null;
    if (Object.keys(seen).length === 4) finish();
  }
}
const method = Object.getOwnPropertyDescriptor(Orders.prototype, 'placed');
UseInterceptors({
  async intercept(host, next) {
    const id = await host.switchToRpc().getData();
    if (id % 2 === 0) tenants.enterWith(`tenant-${id}`);
    return next.handle();
  },
})(Orders.prototype, 'placed', method);
StanEventPattern('placed', { startAt: 'first' })(Orders.prototype, 'placed', method);
Controller()(Orders);
class AppModule {}
Module({ controllers: [Orders] })(AppModule);

const broker = await StanBroker.start({ port: 0 });
const connection = { servers: broker.url, clusterId: broker.clusterId };
const client = new ClientStan({ ...connection, clientId: 'shop' });
for (const id of [0, 1, 2, 3]) await client.emitAsync('placed', id);
const strategy = new ServerStan({ ...connection, clientId: 'orders' });
const app = await NestFactory.createMicroservice(AppModule, { strategy, logger: false });
await app.listen();
await finished;
console.log(JSON.stringify(seen));
await Promise.all([app.close(), client.close()]);
await broker.close();

/**
 * `main.js tickets`, `main.js orders`: an instance as `npm start` runs it. It is the unchanged service.
 * What is added here shows its events on the page, and injects the faults that the page asks for.
 */
import 'reflect-metadata';
import { UseInterceptors } from '@nestjs/common';
import { ExpiryListener } from '../../orders/expiry.listener.js';
import { OrdersModule } from '../../orders/orders.module.js';
import { TicketsListener } from '../../orders/tickets.listener.js';
import { services } from '../../service/service-environment.js';
import { bootstrap } from '../../service/bootstrap.js';
import { OrdersListener } from '../../tickets/orders.listener.js';
import { TicketsModule } from '../../tickets/tickets.module.js';
import { FlowReporter } from './flow-reporter.js';
import { SupervisorLink } from './supervisor-link.js';

const parts = {
  tickets: { module: TicketsModule, listeners: [OrdersListener] },
  orders: { module: OrdersModule, listeners: [TicketsListener, ExpiryListener] },
} as const;

const service = services.find((name) => name === process.argv[2]);
if (service === undefined) throw new Error(`name a service: ${services.join(' or ')}`);
const { module, listeners } = parts[service];

const supervisor = new SupervisorLink();
const reporter = new FlowReporter(supervisor);
for (const listener of listeners) UseInterceptors(reporter)(listener);
const url = await bootstrap(
  service,
  (environment) => module.register(environment),
  (app) => {
    reporter.attach(app);
    supervisor.onStop(() => app.close());
  },
);
if (url === undefined) supervisor.close();
else supervisor.send({ type: 'ready', url });

/**
 * `main.js tickets`, `main.js orders`: an instance as `npm start` runs it. It is the unchanged module of the service.
 * What is added here shows its events on the page, and injects the faults that the page asks for.
 */
import 'reflect-metadata';
import { Logger, UseInterceptors } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { startService } from 'nestjs-stan';
import { ExpiryListener } from '../../orders/expiry.listener.js';
import { OrdersModule } from '../../orders/orders.module.js';
import { SalesController } from '../../orders/sales.controller.js';
import { TicketsListener } from '../../orders/tickets.listener.js';
import { refuseForeignRequests } from '../../service/refuse-foreign-requests.js';
import { applyBrokerAlias, readClientId, readHttpAddress, services } from '../../service/service-environment.js';
import { traceRequests } from '../../service/tracing.module.js';
import { OrdersListener } from '../../tickets/orders.listener.js';
import { TicketsModule } from '../../tickets/tickets.module.js';
import { FlowReporter } from './flow-reporter.js';
import { SupervisorLink } from './supervisor-link.js';

const parts = {
  tickets: { module: TicketsModule, listeners: [OrdersListener] },
  orders: { module: OrdersModule, listeners: [TicketsListener, ExpiryListener, SalesController] },
} as const;

const service = services.find((name) => name === process.argv[2]);
if (service === undefined) throw new Error(`name a service: ${services.join(' or ')}`);
const { module, listeners } = parts[service];
applyBrokerAlias();
const { host, port } = readHttpAddress(0);

const supervisor = new SupervisorLink();
const reporter = new FlowReporter(supervisor, readClientId().clientId ?? service);
for (const listener of listeners) UseInterceptors(reporter)(listener);

// All instances share one terminal, so they log only problems.
const app = await NestFactory.create(module, { logger: ['fatal', 'error', 'warn'], forceCloseConnections: true });
app.use(traceRequests, refuseForeignRequests(host));
reporter.attach(app);
supervisor.onStop(() => app.close());

try {
  await startService(app, port, host);
  supervisor.send({ type: 'ready', url: await app.getUrl() });
} catch (error) {
  new Logger(service).error(`could not start: ${error instanceof Error ? error.message : String(error)}`);
  process.exitCode = 1;
  await app.close();
  supervisor.close();
}

import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { startService } from 'nestjs-stan';
import { refuseForeignRequests } from '../service/refuse-foreign-requests.js';
import { applyBrokerAlias, readHttpAddress } from '../service/service-environment.js';
import { traceRequests } from '../service/tracing.module.js';
import { OrdersModule } from './orders.module.js';

applyBrokerAlias();
const { host, port } = readHttpAddress(3002);

const app = await NestFactory.create(OrdersModule);
app.use(traceRequests, refuseForeignRequests(host));
await startService(app, port, host);

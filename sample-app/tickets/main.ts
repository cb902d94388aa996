import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { startService } from 'nestjs-stan';
import { refuseForeignRequests } from '../service/refuse-foreign-requests.js';
import { applyBrokerAlias, readHttpAddress } from '../service/service-environment.js';
import { traceRequests } from '../service/tracing.module.js';
import { TicketsModule } from './tickets.module.js';

applyBrokerAlias();
const { host, port } = readHttpAddress(3001);

const app = await NestFactory.create(TicketsModule);
app.use(traceRequests, refuseForeignRequests(host));
await startService(app, port, host);

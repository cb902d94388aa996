import 'reflect-metadata';
import { bootstrap } from '../service/bootstrap.js';
import { OrdersModule } from './orders.module.js';

await bootstrap('orders', (environment) => OrdersModule.register(environment));

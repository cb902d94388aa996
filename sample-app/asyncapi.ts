/** For `nestjs-stan asyncapi print`: both services in one module. It is never started, so it needs no broker or database. */
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { OrdersModule } from './orders/orders.module.js';
import { TicketsModule } from './tickets/tickets.module.js';

@Module({ imports: [TicketsModule, OrdersModule] })
export class Shop {}

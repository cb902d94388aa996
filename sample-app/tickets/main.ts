import 'reflect-metadata';
import { bootstrap } from '../service/bootstrap.js';
import { TicketsModule } from './tickets.module.js';

await bootstrap('tickets', (environment) => TicketsModule.register(environment));

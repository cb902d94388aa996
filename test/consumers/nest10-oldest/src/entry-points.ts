// Every entry point compiles and loads, and the transport's classes fit Nest 10's types, which have no type arguments.
import assert from 'node:assert/strict';
import { ClientsModule } from '@nestjs/microservices';
import type { ClientProxy, CustomTransportStrategy, Server } from '@nestjs/microservices';
import { ClientStan, ServerStan } from 'nestjs-stan';
import type { StanStatus } from 'nestjs-stan';
import { isObservable } from 'rxjs';
import type { Observable } from 'rxjs';

export * as broker from 'nestjs-stan/broker';
export * as testing from 'nestjs-stan/testing';
export * as opentelemetry from 'nestjs-stan/opentelemetry';
export * as prometheus from 'nestjs-stan/prometheus';
export * as admin from 'nestjs-stan/admin';
export * as dashboard from 'nestjs-stan/dashboard';
export * as asyncapi from 'nestjs-stan/asyncapi';
export * as jetstream from 'nestjs-stan/jetstream';
export * as postgres from 'nestjs-stan/postgres';
export * as mongodb from 'nestjs-stan/mongodb';

const options = { clusterId: 'shop', clientId: 'orders' };
const server = new ServerStan(options) satisfies Server & CustomTransportStrategy;
const client = new ClientStan(options) satisfies ClientProxy;
const statuses: Observable<StanStatus>[] = [server.status, client.status];
assert.ok(statuses.every(isObservable));
ClientsModule.register([{ name: 'events', customClass: ClientStan, options }]);

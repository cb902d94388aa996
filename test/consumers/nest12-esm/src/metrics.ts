// These entry points compile with TypeScript 7, and an app that has only `@prometheus-io/client` gets the metrics.
import assert from 'node:assert/strict';
import { register, Registry } from '@prometheus-io/client';
import { StanMetrics } from 'nestjs-stan/prometheus';

export * as broker from 'nestjs-stan/broker';
export * as testing from 'nestjs-stan/testing';
export * as admin from 'nestjs-stan/admin';
export * as dashboard from 'nestjs-stan/dashboard';
export * as asyncapi from 'nestjs-stan/asyncapi';
export * as postgres from 'nestjs-stan/postgres';
export * as mongodb from 'nestjs-stan/mongodb';

const registry = new Registry();
new StanMetrics({});
new StanMetrics({ registry });
for (const served of [register, registry]) assert.match(await served.metrics(), /# TYPE stan_handled_total counter/);

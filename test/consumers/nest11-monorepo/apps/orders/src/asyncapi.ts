// The recipe "AsyncAPI in a monorepo".
import { writeFileSync } from 'node:fs';
import { NestFactory } from '@nestjs/core';
import { createAsyncApiDocument } from 'nestjs-stan/asyncapi';
import { OrdersModule } from './orders.module';

async function main(): Promise<void> {
  const app = await NestFactory.createApplicationContext(OrdersModule, { preview: true, logger: false });
  const document = await createAsyncApiDocument(app, { info: { title: 'orders', version: '1.0.0' } });
  writeFileSync('asyncapi.json', JSON.stringify(document, undefined, 2));
}

void main();

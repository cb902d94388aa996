/* Names that the code blocks in the docs assume the reader's app defines; see scripts/check-doc-code.mjs. */
import type { INestApplication, Type } from '@nestjs/common';
import type { ClientStan, ServerStan, StanContext, StanOutbox, StanServerOptions } from 'nestjs-stan';
import type { StanTestHarness } from 'nestjs-stan/testing';
import type { DataSource } from 'typeorm';

declare global {
  const AppModule: Type;
  const Checkout: Type;
  const OrdersController: Type;
  const OrdersModule: Type;
  const TicketsModule: Type;
  const MailModule: Type;
  const WebhooksModule: Type;
  const PrismaModule: Type;
  class PrismaService extends PrismaClient {}
  const harness: StanTestHarness;
  class Database {
    isDown: boolean;
  }
  class Tickets {
    add(ticket: TicketCreated): Promise<void>;
  }
  class Ticket {
    id: string;
    eventId: string;
    title: string;
    price: number;
    version: number;
  }
  class TicketCreated extends Ticket {}
  class TicketUpdated extends Ticket {}
  class OrderCancelled {
    id: string;
    version: number;
  }
  class OrderPlaced {
    id: string;
  }
  const app: INestApplication;
  const context: StanContext;
  const dataSource: DataSource;
  const outbox: StanOutbox;
  const events: ClientStan;
  const options: StanServerOptions;
  const server: ServerStan;
  const ticket: Ticket;
  const tickets: {
    updateOne(filter: object, update: object): Promise<{ matchedCount: number }>;
  };
  namespace Prisma {
    interface TransactionClient {
      $queryRawUnsafe(text: string, ...values: unknown[]): Promise<unknown>;
      payment: { create(args: { data: object }): Promise<unknown> };
    }
  }
  class PrismaClient {
    constructor(options: { adapter: unknown });
    endpoint: {
      findUniqueOrThrow(args: { where: object }): Promise<{ url: string; isDisabled: boolean }>;
      update(args: { where: object; data: object }): Promise<unknown>;
    };
    $disconnect(): Promise<void>;
    $transaction<T>(work: (tx: Prisma.TransactionClient) => Promise<T>, options?: object): Promise<T>;
  }
  const Sentry: { withIsolationScope<T>(run: () => T): T; captureException(error: unknown): void };
  function toRetryLater(response: Response): Error;
  function save(...what: unknown[]): Promise<void>;
  function charge(order: OrderPlaced): Promise<void>;
  function keepForLater(ticket: Ticket): Promise<void>;
}

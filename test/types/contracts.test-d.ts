/* eslint-disable @typescript-eslint/no-empty-object-type, @typescript-eslint/no-unused-expressions, @typescript-eslint/no-unused-vars -- only the types are of interest */
/* Compile-time tests of typed events. Run by `npm run typecheck`, and on Nest 11 by `scripts/test-consumers.mjs`. */
import { Controller } from '@nestjs/common';
import { ClientProxy, ClientsModule, Ctx, Payload } from '@nestjs/microservices';
import type { EmittedBy, EventMapOf, HandledBy, PublishReceipt, StanSubscriptionOptions, SubjectOf } from 'nestjs-stan';
import type { ContractHandlerOptions } from 'nestjs-stan';
import { ClientStan, declareEvents, defineEvents, firstVersion, payload, StanContext, StanModule } from 'nestjs-stan';

interface OrderCancelled {
  readonly id: string;
  readonly ticketId: string;
}
interface TicketV1 {
  readonly id: string;
}
interface Ticket extends TicketV1 {
  readonly price: number;
}

const shop = defineEvents({
  'ticket:created': firstVersion(payload<TicketV1>()).next(payload<Ticket>(), (old) => ({ ...old, price: 0 })),
  'order:cancelled': payload<OrderCancelled>(),
});
interface OrderDe {
  readonly plz: string;
}
interface OrderFr {
  readonly departement: string;
}
const country = defineEvents({
  'orders.de.created': payload<OrderDe>(),
  'orders.fr.created': payload<OrderFr>(),
  'orders.fr.paid': payload<{ readonly sum: number }>(),
});
export interface ShopEvents extends EmittedBy<typeof shop> {}
declare const events: ClientStan<ShopEvents>;
declare const order: OrderCancelled;
declare const ticket: Ticket;

// ——— valid uses, each next to its invalid counterpart ———
export const receipt: Promise<PublishReceipt> = events.emitAsync('order:cancelled', order);
events.emit('ticket:created', ticket).subscribe();
const wide: HandledBy<typeof shop>['ticket:created'] = ticket;
wide;

// @ts-expect-error -- 1: a wrong type
void events.emitAsync('order:cancelled', { id: 1, ticketId: 't' });
// @ts-expect-error -- 2: a missing property
void events.emitAsync('order:cancelled', { id: 'o' });
// @ts-expect-error -- 3: an excess property
void events.emitAsync('order:cancelled', { id: 'o', ticketId: 't', price: 3 });
// @ts-expect-error -- 4: an unknown subject, emitAsync
void events.emitAsync('order:canceled', order);
// @ts-expect-error -- 5: an unknown subject, emit
events.emit('order:canceled', order);
// @ts-expect-error -- 6: null
void events.emitAsync('order:cancelled', null);
// @ts-expect-error -- 7: a pattern object
void events.emitAsync({ cmd: 'order:cancelled' }, order);
// @ts-expect-error -- 8: the payload of another event
events.emit('ticket:created', order);

@Controller()
export class Handlers {
  @shop.EventPattern('order:cancelled')
  none(): void {
    // no argument
  }

  @shop.EventPattern('order:cancelled')
  payloadAlone(@Payload() _event: OrderCancelled): void {
    // payload
  }

  @shop.EventPattern('ticket:created', { ackMode: 'manual' })
  async both(@Payload() event: Ticket, @Ctx() context: StanContext): Promise<void> {
    await Promise.resolve(event.price);
    context.ack();
  }

  @shop.EventPattern('ticket:created')
  wider(@Payload() _event: { readonly id: string }): void {
    // a wider type
  }

  @country.EventPattern('orders.*.created')
  ofSomeSubjects(@Payload() _event: OrderDe | OrderFr): void {
    // the payloads of all matching subjects
  }

  // @ts-expect-error -- the payload of one matching subject is missing
  @country.EventPattern('orders.*.created')
  ofTooFew(@Payload() _event: OrderDe): void {
    // does not compile
  }

  // @ts-expect-error -- 9: an unknown subject, handler
  @shop.EventPattern('ticket:create')
  unknownSubject(): void {
    // does not compile
  }

  // @ts-expect-error -- 10: the handler of another event
  @shop.EventPattern('ticket:created')
  otherEvent(@Payload() _event: OrderCancelled): void {
    // does not compile
  }

  // @ts-expect-error -- 11: a handler that expects a property the payload lacks
  @shop.EventPattern('ticket:created')
  tooNarrow(@Payload() _event: Ticket & { readonly seat: string }): void {
    // does not compile
  }

  // @ts-expect-error -- 12: the context first
  @shop.EventPattern('ticket:created')
  contextFirst(@Ctx() _context: StanContext): void {
    // does not compile
  }

  @shop.EventPattern('ticket:created')
  property(@Payload('id') _id: string, @Payload('price') _price: number): void {
    // a property of the payload
  }

  // @ts-expect-error -- 13: no property has this type
  @shop.EventPattern('order:cancelled')
  wrongProperty(@Payload('id') _id: number): void {
    // does not compile
  }

  // @ts-expect-error -- 13: a property of type `any` does not turn the check off
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- the case under test
  @(declareEvents<{ loose: { extra: any } }>().EventPattern('loose'))
  besideAny(@Payload() _event: OrderCancelled): void {
    // does not compile
  }
}

// The functions among the options get the payload's type, unless they declare their own.
shop.EventPattern('ticket:created', { version: { stream: 'ticket', key: (t) => t.id, version: (t) => t.price } });
declareEvents<{ a: Ticket }>().EventPattern('a', { inbox: { id: (t) => t.id }, lane: (t) => t.id });
shop.EventPattern('ticket:created', {
  lane: (t) => t.price,
  version: { stream: 'ticket', key: (t: OrderDe) => t.plz, version: (t: { readonly n: number }) => t.n },
  inbox: false,
});
// They may cast their parameter to any type, as with @StanEventPattern.
shop.EventPattern('ticket:created', {
  version: { stream: 'ticket', key: (t) => (t as OrderDe).plz, version: (t) => (t as { readonly id: number }).id },
});
declareEvents<{ a: Ticket }>().EventPattern('a', {
  inbox: { id: (t) => t as string },
  lane: (t) => (t as OrderDe).plz,
});
declareEvents<{ a: string[] }>().EventPattern('a', { lane: ([first]) => first });
declareEvents<{ a: Record<string, string> }>().EventPattern('a', { lane: (t) => t['id'] });
// A contract's options and those of @StanEventPattern are interchangeable, also in a decorator that wraps it.
const declared = declareEvents<{ a: Ticket }>();
const byId = { inbox: { id: (t: Ticket) => t.id }, lane: (t: Ticket) => t.id };
byId as ContractHandlerOptions<Ticket> satisfies StanSubscriptionOptions;
byId as StanSubscriptionOptions satisfies Parameters<typeof declared.EventPattern>[1];
({ inbox: byId.inbox }) satisfies Parameters<typeof shop.EventPattern>[1];
const plainOptions: StanSubscriptionOptions = byId;
declared.EventPattern<'a'>('a', plainOptions);
// @ts-expect-error -- a property that the payload lacks
shop.EventPattern('ticket:created', { inbox: { id: (t) => t.ticketId as string } });
// @ts-expect-error -- a version is a number
shop.EventPattern('ticket:created', { version: { stream: 'ticket', key: (t) => t.id, version: (t) => t.id } });

// @ts-expect-error -- 14: an upcast that does not return the next version
firstVersion(payload<TicketV1>()).next(payload<Ticket>(), (old) => ({ ...old, price: 'free' }));
// @ts-expect-error -- 14: versions need objects
firstVersion(payload<string>());

const some = shop.pick('order:cancelled');
declare const few: ClientStan<EmittedBy<typeof some>>;
void few.emitAsync('order:cancelled', order);
// @ts-expect-error -- 15: a subject outside of pick()
void few.emitAsync('ticket:created', ticket);

// 16: the same with an enum of subjects, as in the course
enum Subjects {
  TicketCreated = 'ticket:created',
}
const byEnum = declareEvents<{ [Subjects.TicketCreated]: Ticket }>();
declare const enumClient: ClientStan<typeof byEnum.emitted>;
void enumClient.emitAsync(Subjects.TicketCreated, ticket);
// @ts-expect-error -- 16: the payload of another event
void enumClient.emitAsync(Subjects.TicketCreated, order);

// 17: the same with the course's interfaces
interface TicketCreatedEvent {
  subject: Subjects.TicketCreated;
  data: Ticket;
}
interface OrderCancelledEvent {
  subject: 'order:cancelled';
  data: OrderCancelled;
}
const byInterface = declareEvents<EventMapOf<TicketCreatedEvent | OrderCancelledEvent>>();
export class CourseHandlers {
  @byInterface.EventPattern(Subjects.TicketCreated)
  created(@Payload() _event: Ticket): void {
    // compiles
  }

  // @ts-expect-error -- 17: the payload of another event
  @byInterface.EventPattern('order:cancelled')
  cancelled(@Payload() _event: Ticket): void {
    // does not compile
  }
}

// ——— without a contract, any subject and payload compile ———
declare const app: { get<T>(type: abstract new (...values: never[]) => T): T };
const untyped = app.get(ClientStan);
void untyped.emitAsync('anything', { at: 'all' });
untyped.emit('anything', 1).subscribe();
const proxy: ClientProxy = untyped;
proxy;
const typedProxy: ClientProxy = events;
typedProxy;
ClientsModule.register([{ name: 'EVENTS', customClass: ClientStan, options: { clusterId: 'c', clientId: 'd' } }]);
export async function relay<S extends SubjectOf<ShopEvents>>(subject: S, data: ShopEvents[S]): Promise<void> {
  await events.emitAsync(subject, data);
}
StanModule.register({ clusterId: 'c', clientId: 'd', contract: shop.pick('order:cancelled') });
StanModule.registerAsync({ contract: shop, useFactory: () => ({ clusterId: 'c', clientId: 'd' }) });
new ClientStan({ clusterId: 'c', clientId: 'd', contract: shop }).emit('order:cancelled', order);
// @ts-expect-error -- the client's event types come from its contract
new ClientStan({ clusterId: 'c', clientId: 'd', contract: shop }).emit('order:cancelled', ticket);

declare const sharedOptions: StanSubscriptionOptions;

export class Lanes {
  @shop.EventPattern('order:cancelled', { lane: (order) => order.ticketId })
  inferred(_order: OrderCancelled): void {}

  // @ts-expect-error the payload has no such property
  @shop.EventPattern('order:cancelled', { lane: ({ seat }) => String(seat) })
  misspelled(_order: OrderCancelled): void {}

  @shop.EventPattern('order:cancelled', { lane: (order: { seat: string }) => order.seat })
  annotated(_order: OrderCancelled): void {}

  @shop.EventPattern('order:cancelled', sharedOptions)
  shared(_order: OrderCancelled): void {}
}

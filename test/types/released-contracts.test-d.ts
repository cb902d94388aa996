/* eslint-disable @typescript-eslint/no-explicit-any, @typescript-eslint/no-unnecessary-type-assertion -- users write these */
/* Uses of a contract's decorator that compiled on 0.4.0 or 0.5.0, and must keep compiling. */
import { z } from 'zod';
import { applyDecorators } from '@nestjs/common';
import { defineEvents, declareEvents, StanEventPattern, durableQueue } from 'nestjs-stan';
import type {
  PayloadHandler,
  ContractHandlerOptions,
  StanSubscriptionOptions,
  VersionOptions,
  InboxOptions,
  EventHandlerDecorator,
} from 'nestjs-stan';

const shop = defineEvents({
  'ticket.created': z.object({ id: z.string(), version: z.number() }),
  'ticket.updated': z.object({ id: z.string(), version: z.number().optional(), eventId: z.string().optional() }),
  'ticket.purged': z.object({ all: z.boolean() }),
  'hook.in': z.looseObject({ type: z.string() }),
  'raw.in': z.record(z.string(), z.unknown()),
  'any.in': z.unknown(),
});
interface Ticket {
  id: string;
  version: number;
}
interface Events {
  a: Ticket;
  b: { id?: string; tenant: { id: string }; flag: boolean };
  c: Record<string, unknown>;
  d: unknown;
}
const declared = declareEvents<Events>();

// Since 0.4.0 or earlier.
shop.EventPattern('ticket.created', {
  version: { stream: 't', key: ({ id }) => id, version: ({ version }) => version },
});
shop.EventPattern('ticket.updated', {
  version: { stream: 't', key: ({ id }) => id, version: ({ version }) => version },
});
shop.EventPattern('ticket.updated', { inbox: { id: ({ eventId }) => eventId } });
shop.EventPattern('ticket.updated', { inbox: { id: (t) => t['eventId'] } });
shop.EventPattern('hook.in', { inbox: { id: ({ id }) => id } });
shop.EventPattern('raw.in', { inbox: { id: (t) => (t as Ticket).id } });
shop.EventPattern('any.in', { inbox: { id: ({ id }) => id } });
shop.EventPattern('ticket.updated', {
  version: { stream: 't', key: (t: Ticket) => t.id, version: (t: Ticket) => t.version },
});
const idOf = (t: Ticket) => t.id;
shop.EventPattern('ticket.updated', { inbox: { id: idOf } });
shop.EventPattern('ticket.updated', { inbox: { id: (t: any) => t.x } });
declare const versionOptions: VersionOptions;
declare const inboxOptions: InboxOptions;
declare const plainOptions: StanSubscriptionOptions;
declare const on: boolean;
shop.EventPattern('ticket.created', { version: versionOptions, inbox: inboxOptions, ...durableQueue('x') });
shop.EventPattern('ticket.created', plainOptions);
declared.EventPattern('a', plainOptions);
declare const contractOptions: ContractHandlerOptions<Ticket>;
StanEventPattern('x', contractOptions);
shop.EventPattern('ticket.created', contractOptions);
export const annotatedOptions: ContractHandlerOptions<Ticket> = {
  inbox: { id: (t: Ticket) => t.id },
  version: versionOptions,
};
export const destructuringOptions: ContractHandlerOptions<Ticket> = { inbox: { id: ({ id }) => id } };
export function OnTicket<S extends 'ticket.created' | 'ticket.updated'>(subject: S) {
  return shop.EventPattern(subject, { inbox: { id: ({ id }) => id } });
}
export function WithOptions<S extends keyof Events>(subject: S, options: StanSubscriptionOptions = {}) {
  return declared.EventPattern(subject, { inbox: { id: (t: Ticket) => t.id }, ...options });
}
export function WithId<S extends keyof Events>(subject: S, id: (d: Events[S]) => string) {
  return declared.EventPattern(subject, { inbox: { id }, lane: id });
}
export function WithCast<S extends keyof Events>(subject: S) {
  return declared.EventPattern(subject, { inbox: { id: (t) => (t as Ticket).id } });
}
const byId = <T extends { id: string }>(t: T) => t.id;
shop.EventPattern('ticket.created', { inbox: { id: byId } });
export const derivedOptions: Parameters<typeof declared.EventPattern>[1] = {
  lane: (t: Ticket) => t.id,
  inbox: { id: idOf },
};
shop.EventPattern('ticket.created', { inbox: { id: on ? 'header' : idOf } });
shop.EventPattern('ticket.created', { inbox: on && { id: idOf } });
declared.EventPattern('b', { lane: ({ id }) => id });
declared.EventPattern('b', { lane: ({ tenant: { id } }) => id });
declared.EventPattern('c', { lane: ({ id }) => id });
applyDecorators(shop.EventPattern('ticket.created') as MethodDecorator);
export const decorator: EventHandlerDecorator<Ticket> = shop.EventPattern('ticket.created');
export const widerDecorator: EventHandlerDecorator<{ id: string }> = shop.EventPattern('ticket.created');
export function On<S extends keyof Events>(subject: S): EventHandlerDecorator<Events[S]> {
  return declared.EventPattern(subject);
}
export function Traced(): EventHandlerDecorator<Ticket> {
  return (t, key, descriptor) => {
    const method = descriptor.value!;
    method({ id: 'a', version: 1 });
    shop.EventPattern('ticket.created')(t, key, descriptor);
  };
}

// Since 0.5.0.
export function decorate<P, H extends PayloadHandler<P>>(
  on: EventHandlerDecorator<P>,
  method: TypedPropertyDescriptor<H>,
) {
  on({}, 'handle', method);
}
shop.EventPattern<'ticket.created'>('ticket.created', { inbox: { id: (t) => t.id } });
shop.EventPattern('hook.in', {
  inbox: {
    id: (t) =>
      t.type
        .split('.')
        .map((part) => part.trim())
        .join(),
  },
});
StanEventPattern('x', {} as Parameters<typeof declared.EventPattern>[1]);
StanEventPattern('x', {} as Parameters<typeof shop.EventPattern<'ticket.created'>>[1]);
declare const typed: ContractHandlerOptions<Ticket, Ticket, Ticket, Ticket>;
StanEventPattern('x', typed);
if (typed.version) typed.version.version({ id: 'a', version: 1 }) satisfies number;
if (typed.inbox && typeof typed.inbox.id === 'function') typed.inbox.id({ id: 'a', version: 1 });
export function forward<T>(options: ContractHandlerOptions<T, T, T, T>) {
  return [StanEventPattern('x', options), declared.EventPattern('a', options)];
}
shop.EventPattern('ticket.created', typed);
export const wrap: EventHandlerDecorator<Ticket> = (t, _key, descriptor) => {
  const method = descriptor.value!;
  descriptor.value = method;
  descriptor.value = ((...args: unknown[]) => Reflect.apply(method, t, args)) as typeof method;
};

// These compiled while the parameter was `never`, but contradict the payload's type, which it has since 0.5.0.
// @ts-expect-error -- a cast of a loose object needs `as unknown` first
shop.EventPattern('hook.in', { inbox: { id: (t) => (t as Ticket).id } });
// @ts-expect-error -- one of the payloads has no id
shop.EventPattern('ticket.*', { inbox: { id: ({ id }) => id } });
// @ts-expect-error -- the helper requires a property that is optional
shop.EventPattern('ticket.updated', { inbox: { id: (t) => idOf(t) } });
// @ts-expect-error -- with an explicit type argument, the parameter must fit the payload
shop.EventPattern<'ticket.purged'>('ticket.purged', { inbox: { id: (t: Ticket) => t.id } });
export function Once<S extends keyof Events>(subject: S) {
  // @ts-expect-error -- not every payload has an id
  return declared.EventPattern(subject, { inbox: { id: ({ id }) => id } });
}

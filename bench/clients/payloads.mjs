import { plainToInstance } from 'class-transformer';
import { validate } from 'class-validator';
import { z } from 'zod';

import { Invoice, invoice, invoiceSchema } from './invoices.mjs';
import { Ticket, ticket, ticketSchema } from './tickets.mjs';

/** An event of each size, and its schemas. */
export const payloads = {
  small: { event: ticket, zod: ticketSchema, class: Ticket },
  large: { event: invoice, zod: invoiceSchema, class: Invoice },
};
for (const payload of Object.values(payloads))
  payload.default = payload.zod.extend({ currency: z.string().default('EUR') });

/** An event whose JSON has this size, such as `16 KB`. */
export function createEvent(size) {
  const bytes = Number.parseInt(size) * (size.endsWith('KB') ? 1_024 : 1);
  return { text: 'x'.repeat(bytes - '{"text":""}'.length) };
}

/** What the user of a raw client writes in place of a class contract. */
export async function toValidInstance(type, data) {
  const instance = plainToInstance(type, data);
  const errors = await validate(instance, { whitelist: true, forbidUnknownValues: false });
  if (errors.length > 0) throw new Error(errors.join('; '));
  return instance;
}

/** What the user of a raw client writes in place of each kind of Nest handler. `manual` leaves the ack to `onEvent`. */
export function createRawHandler({ handler, size = 'small' }, onEvent, ack) {
  const { zod, class: type } = payloads[size];
  return {
    bare: (data, message) => {
      onEvent(data);
      ack(message);
    },
    zod: (data, message) => {
      onEvent(zod.parse(data));
      ack(message);
    },
    class: async (data, message) => {
      onEvent(await toValidInstance(type, data));
      ack(message);
    },
    manual: (data, message) => onEvent(data, () => ack(message)),
  }[handler.replace('-and-pipe', '')];
}

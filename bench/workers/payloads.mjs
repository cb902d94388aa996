import { defineEvents } from 'nestjs-stan';
import { z } from 'zod';

import { createPublisher } from '../clients/nestjs-stan.mjs';
import { Ticket, ticketSchema } from '../clients/tickets.mjs';
import { measure, publishInWindow } from '../harness/meter.mjs';

const schemas = {
  zod: ticketSchema,
  default: ticketSchema.extend({ currency: z.string().default('EUR') }),
  class: Ticket,
};
let publisher;

export async function publish({ broker, subject, schema, event, count }) {
  publisher ??= await createPublisher(broker, schema && defineEvents({ [subject]: schemas[schema] }));
  return measure(count, () => publishInWindow(count, 1_024, (done) => publisher.publish(subject, event, done)));
}

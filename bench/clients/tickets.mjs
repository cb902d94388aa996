import { IsNumber, IsString, Length, Min } from 'class-validator';
import { z } from 'zod';

export const ticket = {
  id: '65f0c1d2a7b9e4001f3c8d21',
  title: 'Front row',
  price: 20.5,
  userId: '65f0b7a1a7b9e4001f3c8cfe',
  venue: 'Town Hall',
};

export class Ticket {}
for (const [name, ...decorators] of [
  ['id', IsString()],
  ['title', IsString(), Length(1, 80)],
  ['price', IsNumber(), Min(0)],
  ['userId', IsString()],
  ['venue', IsString()],
])
  for (const decorate of decorators) decorate(Ticket.prototype, name);

export const ticketSchema = z.object({
  id: z.string(),
  title: z.string().min(1).max(80),
  price: z.number().min(0),
  userId: z.string(),
  venue: z.string(),
});

import { Type } from 'class-transformer';
import { IsArray, IsInt, IsISO8601, IsOptional, IsString, Min, ValidateNested } from 'class-validator';
import 'reflect-metadata';
import { z } from 'zod';

/** About 10 kB of nested objects, with accents, timestamps and nulls. */
export const invoice = {
  id: '8f14e45f-ceea-467f-a0e6-5d3a1c9b7e20',
  issuedAt: '2027-01-04T09:30:00.000Z',
  customer: 'Café am Südbahnhof',
  lines: Array.from({ length: 100 }, (_, index) => ({
    sku: `SKU-${1_000 + index * 37}`,
    description: `Seat ${index + 1}, evening show`,
    quantity: 1 + (index % 4),
    cents: 1_250 + index * 15,
    note: index % 5 === 0 ? 'wheelchair access' : null,
  })),
};

class InvoiceLine {}
export class Invoice {}
for (const [type, name, ...decorators] of [
  [InvoiceLine, 'sku', IsString()],
  [InvoiceLine, 'description', IsString()],
  [InvoiceLine, 'quantity', IsInt(), Min(1)],
  [InvoiceLine, 'cents', IsInt()],
  [InvoiceLine, 'note', IsOptional(), IsString()],
  [Invoice, 'id', IsString()],
  [Invoice, 'issuedAt', IsISO8601()],
  [Invoice, 'customer', IsString()],
  [Invoice, 'lines', IsArray(), ValidateNested({ each: true }), Type(() => InvoiceLine)],
])
  for (const decorate of decorators) decorate(type.prototype, name);

export const invoiceSchema = z.object({
  id: z.string(),
  issuedAt: z.iso.datetime(),
  customer: z.string(),
  lines: z.array(
    z.object({
      sku: z.string(),
      description: z.string(),
      quantity: z.int().min(1),
      cents: z.int(),
      note: z.string().nullable(),
    }),
  ),
});

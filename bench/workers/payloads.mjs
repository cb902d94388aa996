import { defineEvents } from 'nestjs-stan';

import { loadClient } from '../clients/index.mjs';
import { payloads, toValidInstance } from '../clients/payloads.mjs';
import { measure, publishInWindow } from '../harness/meter.mjs';
import { own } from '../harness/run-case.mjs';

let publishOne;
let checkOne;

export async function publish({ count, ...setup }) {
  publishOne ??= await createPublish(setup);
  return measure(count, () => publishInWindow(count, 256, publishOne));
}

/** The check that a zod contract makes of each payload, alone. */
export async function check({ client, size, count }) {
  const { toChecker } = await import('../../dist/lib/core/payload/checkers.js');
  const { event, zod } = payloads[size];
  checkOne ??= client === own ? toChecker(zod, 'bench', 'defineEvents') : (data) => zod.safeParse(data);
  return measure(count, async () => {
    for (let index = 0; index < count; index += 1) await checkOne(event);
  });
}

async function createPublish({ client, broker, subject, size, contract }) {
  const { event, [contract]: schema } = payloads[size];
  const { createPublisher } = await loadClient(client, broker);
  const { publish } = await createPublisher(broker, schema && defineEvents({ [subject]: schema }));
  if (client === own || schema === undefined) return (done) => publish(subject, event, done);
  if (contract !== 'class') return (done) => publish(subject, schema.parse(event), done);
  return (done) => toValidInstance(schema, event).then((instance) => publish(subject, instance, done), done);
}

import { Help } from 'commander';
import type { Command, HelpConfiguration } from 'commander';

/** The headings of the flags that many commands share, in the order in which they follow a command's own. */
export const helpGroups = { connection: 'Connection:', login: 'Login and TLS:' } as const;

/** Commander orders the groups by their first flag, and the shared flags are often added first. */
export const helpLayout: HelpConfiguration = {
  groupItems(all, visible, getGroup) {
    const getRank = (heading: string): number => Object.values<string>(helpGroups).indexOf(heading);
    const groups = new Help().groupItems(all, visible, getGroup);
    return new Map([...groups].sort(([one], [other]) => getRank(one) - getRank(other)));
  },
};

/** The examples of a command, or of all its subcommands. */
export function formatExamples(command: Command): string {
  const name = command.parent === null ? command.name() : `${command.parent.name()} ${command.name()}`;
  const lines = examples.map((example) => `nestjs-stan ${example}`).filter((line) => line.startsWith(`${name} `));
  return [lines.length === 1 ? '\nExample:' : '\nExamples:', ...lines].join('\n  ');
}

const examples = [
  `emit order.placed '{"orderId":42}'`,
  'emit order.placed --file orders.jsonl --header tenant=acme',
  'lag --service orders --watch',
  'channels --json',
  'peek order.placed --last 3',
  'tail order.placed',
  'find --where orderId=42',
  'find order.placed order.paid --key customer-7 --since 1h',
  'exporter --listen 0.0.0.0:7777',
  'doctor --watch 30s',
  'dashboard --allow-writes',
  'pause order.placed --service mail --for 1h',
  'resume order.placed --service mail',
  'paused --service mail',
  'retries list --service mail',
  'retries retry --service mail --all',
  'retries dead-letter 17 --service mail --subject order.placed',
  'schedules list --service reports',
  'schedules run report.build',
  'schedules cancel --service reports --id acme --database postgres://localhost/reports',
  'forget mail --channel order.placed',
  'forget mail --durable mail-old',
  'dead-letters list --service mail',
  'dead-letters show 3 --service mail',
  'dead-letters replay --all --service mail',
  'dead-letters drop 3 4 --service mail',
  'dead-letters add order.placed --sequence 17 --service mail',
  'outbox list --database postgres://localhost/orders',
  'outbox retry --database postgres://localhost/orders',
  'outbox discard order-42 --database postgres://localhost/orders',
  'migrate plan --to nats://jetstream:4222',
  'migrate copy --to nats://jetstream:4222',
  'migrate status --wait --to nats://jetstream:4222',
  'migrate service orders --to nats://jetstream:4222',
  'migrate back orders --to nats://jetstream:4222',
  'migrate open --to nats://jetstream:4222',
  'migrate finish --to nats://jetstream:4222',
  'migrate verify --to nats://jetstream:4222',
  'asyncapi print dist/app.module.js --out asyncapi.json',
  'asyncapi check released.json asyncapi.json',
];

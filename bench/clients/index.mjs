/**
 * Every client has the same shape, as far as the cases use it:
 *
 * - `createPublisher(broker)` resolves with `{ publish(subject, event, done), publishAsync(subject, event, id) }`.
 * - `subscribe(broker, { subjects, handler, maxInFlight, … }, onEvent)` acks each event after `onEvent`, and resolves with
 *   the function that closes the connection.
 */
const files = {
  'nestjs-stan': () => 'nestjs-stan',
  'raw client': (kind) => (kind === 'jetstream' ? 'raw-jetstream' : 'raw-stan'),
  'bare protocol': () => 'bare-jetstream',
  'other transport': () => 'other-transports',
  'Nest without a broker': () => 'no-broker',
};

export function loadClient(name, { kind }) {
  return import(`./${files[name](kind)}.mjs`);
}

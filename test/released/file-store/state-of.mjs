import { createHash } from 'node:crypto';

/** Everything that a store of any release holds, as plain JSON; `state` is what its `open()` returned. */
export function stateOf({ server, clients, channels }) {
  return {
    server,
    clients: clients.map((client) => ({ ...client, connectionId: hex(client.connectionId) })).sort(byName('clientId')),
    channels: channels
      .map(({ store: { name, messages }, subscriptions }) => ({
        name,
        firstSequence: messages.firstSequence,
        lastSequence: messages.lastSequence,
        count: messages.count,
        bytes: messages.bytes,
        messages: hashOf(messages),
        subscriptions: subscriptions.map(({ record, pending }) => ({ ...record, pending })),
      }))
      .sort(byName('name')),
  };
}

/** Of each message's sequence, time and bytes. */
function hashOf(messages) {
  const hash = createHash('sha256');
  for (let sequence = Math.max(1, messages.firstSequence); sequence <= messages.lastSequence; sequence += 1) {
    hash.update(`${sequence} ${messages.timestampOf(sequence)} ${hex(messages.get(sequence))}\n`);
  }
  return hash.digest('hex');
}

function hex(bytes) {
  return Buffer.from(bytes).toString('hex');
}

function byName(field) {
  return (one, other) => (one[field] < other[field] ? -1 : 1);
}

// A TCP proxy to a port on loopback that holds each reply back for a millisecond. It sends its own port to the parent process,
// and replies to each message with the number of round trips so far.
import { connect, createServer } from 'node:net';

const host = '127.0.0.1';
let roundTrips = 0;

const proxy = createServer({ noDelay: true }, (client) => {
  const server = connect({ host, port: Number(process.argv[2]), noDelay: true });
  let hasReplied = true;
  client.on('data', (chunk) => {
    if (hasReplied) roundTrips += 1;
    hasReplied = false;
    server.write(chunk);
  });
  // Timers of the same length fire in order.
  server.on('data', (chunk) => {
    setTimeout(() => {
      hasReplied = true;
      client.write(chunk);
    }, 1);
  });
  client.on('error', () => undefined).on('close', () => server.end());
  server.on('error', () => undefined).on('close', () => setTimeout(() => client.end(), 1));
});

proxy.listen(0, host, () => process.send(proxy.address().port));
process.on('message', () => process.send(roundTrips)).on('disconnect', () => process.exit());

import { createHook } from 'node:async_hooks';
import { Socket } from 'node:net';

/**
 * Counts what this process sends and creates, and returns the function that stops it and divides by the number of events.
 * Counting slows the process down, so a round that counts has no useful times.
 */
export function startCounter({ databaseUrl, brokerUrl }) {
  const [databasePort, brokerPort] = [databaseUrl, brokerUrl].map((url) => Number(new URL(url).port));
  const counts = { roundTrips: 0, databaseWrites: 0, brokerWrites: 0, pullRequests: 0, timers: 0, promises: 0 };
  const bytesReadAtLastWrite = new WeakMap();
  const stopWatching = watchWrites((socket, chunks) => {
    if (socket.remotePort === brokerPort) {
      counts.brokerWrites += 1;
      for (const chunk of chunks) counts.pullRequests += String(chunk).split('CONSUMER.MSG.NEXT.').length - 1;
    } else if (socket.remotePort === databasePort) {
      counts.databaseWrites += 1;
      // Writes with no reply between them are pipelined.
      if (bytesReadAtLastWrite.get(socket) !== socket.bytesRead) counts.roundTrips += 1;
      bytesReadAtLastWrite.set(socket, socket.bytesRead);
    }
  });
  const hook = createHook({
    init(_id, type) {
      if (type === 'PROMISE') counts.promises += 1;
      else if (type === 'Timeout') counts.timers += 1;
    },
  }).enable();
  return (eventCount) => {
    hook.disable();
    stopWatching();
    return Object.fromEntries(Object.entries(counts).map(([name, count]) => [name, count / eventCount]));
  };
}

/** Node has no hook for a write that completes at once. These two methods see corked writes as one, as the kernel does. */
function watchWrites(onWrite) {
  const { _write, _writev } = Socket.prototype;
  Object.assign(Socket.prototype, {
    _write(chunk, ...rest) {
      onWrite(this, [chunk]);
      _write.call(this, chunk, ...rest);
    },
    _writev(entries, ...rest) {
      const chunks = entries.map(({ chunk }) => chunk);
      onWrite(this, chunks);
      _writev.call(this, entries, ...rest);
    },
  });
  return () => Object.assign(Socket.prototype, { _write, _writev });
}

import type { Server } from 'node:http';
import { CommandError } from './cli-io.js';

/**
 * Opens a command's HTTP port. A later error, such as a failed accept, does not end the process.
 * @param advice - appended to the error message
 * @throws CommandError
 */
export function listen(server: Server, host: string, port: number, advice = ''): Promise<void> {
  return new Promise((resolve, reject) => {
    server.on('error', ({ message }) =>
      reject(new CommandError(`cannot listen on ${host}:${port}: ${message}${advice}`)),
    );
    server.listen(port, host, resolve);
  });
}

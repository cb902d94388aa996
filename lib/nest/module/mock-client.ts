import { Observable } from 'rxjs';

import { ClientStan } from '../client-stan.js';
import { ClientConnector } from '../client/client-connector.js';

/** False for a test's mock. An automatic mock may inherit from the class, but its constructor has not run. */
export function isRealClient(client: unknown): boolean {
  return client instanceof ClientStan && client.clientConnector instanceof ClientConnector;
}

/** Health and metrics leave a mock out, unless the test has given it a `status`. */
export function hasStatus(client: Partial<ClientStan> | undefined): boolean {
  return isRealClient(client) || client?.status instanceof Observable;
}

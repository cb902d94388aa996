import { Observable, isObservable } from 'rxjs';

import { ClientStan } from '../client-stan.js';

/** False for what a test has put in place of the client. An automatic mock may inherit from the class, but has no status. */
export function isRealClient(client: unknown): boolean {
  return client instanceof ClientStan && isObservable(client.status);
}

/** Health and metrics leave a mock out, unless the test has given it a `status`. */
export function hasStatus(client: Partial<ClientStan> | undefined): boolean {
  return isRealClient(client) || client?.status instanceof Observable;
}

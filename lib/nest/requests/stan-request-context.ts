import { NatsContext } from '@nestjs/microservices';

import type { CoreHeaders } from '../../core/driver/core-nats.js';
import type { RequestRules } from '../../core/payload/request-rules.js';
import { exceptionsKey, rulesKey } from '../patches/request-exceptions.js';
import { toHeaderMap } from './request-headers.js';

/**
 * The subject and headers of a handler's request. Injected by `@Ctx()`.
 * @publicApi
 */
export class StanRequestContext extends NatsContext {
  /** @internal */
  [exceptionsKey]: Set<unknown> | undefined = undefined;
  /** @internal */
  declare [rulesKey]?: RequestRules | undefined;

  /** The first value of a header, or `undefined`. The name is case-insensitive. */
  getHeader(name: string): string | undefined {
    return toHeaderMap(this.getHeaders() as CoreHeaders | undefined).get(name.toLowerCase());
  }
}

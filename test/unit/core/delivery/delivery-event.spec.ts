import { expect, it } from 'vitest';

import { getMessageAttributes } from '../../../../lib/core/delivery/pipeline-setup.js';
import { makeMessage } from '../../../support/pipeline-harness.js';

it.each([{}, { pattern: 'ticket.*' }, { traceId: 'abc' }])(
  'the attributes of a message have a pattern or a trace id only if there is one: %o',
  (optional: { pattern?: string; traceId?: string }) => {
    const setup = { handlerName: 'Tickets.created', pattern: optional.pattern, getTraceId: () => optional.traceId };
    expect(getMessageAttributes(setup, makeMessage(3))).toStrictEqual({
      subject: 'ticket:created',
      sequence: 3,
      handler: 'Tickets.created',
      ...optional,
    });
  },
);

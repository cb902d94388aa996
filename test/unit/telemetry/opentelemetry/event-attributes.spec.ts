import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';

import { errorType } from '../../../../lib/telemetry/opentelemetry/event-attributes.js';

it('an error from another realm, as in Jest, has its name as error.type', () => {
  expect(errorType(runInNewContext("new RangeError('no')"))).toBe('RangeError');
  expect(errorType('no')).toBe('_OTHER');
});

import { expect, it } from 'vitest';
import { logHandlerWarnings } from '../../../../lib/nest/handlers/handlers.js';
import { collectingLogger } from '../../../support/stan-app.js';

it('a start without a handler is told, unless the log has named those that are not subscribed', () => {
  const warningsOf = (isIncomplete: boolean): number => {
    const logger = collectingLogger();
    logHandlerWarnings(logger, [], isIncomplete);
    return logger.lines.length;
  };
  expect([warningsOf(false), warningsOf(true)]).toEqual([1, 0]);
});

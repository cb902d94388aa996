import { expect, it, onTestFinished, vi } from 'vitest';

import { ackWaitMs, startService } from '../../support/fake-service.js';

it.each([
  ['does not start with onDelivery', { ackMode: 'onDelivery' }, []],
  ['starts with onDelivery if there is no queue group', { ackMode: 'onDelivery', queueGroup: false }, [1]],
  ['starts with the default ack mode', {}, [1]],
] as const)('an event that a blocked process reads after its ack wait %s', async (_title, options, expected) => {
  const started: number[] = [];
  const { deliver } = await startService((id) => void started.push(id), options);
  const afterBlockMs = performance.now() + ackWaitMs * 2;
  const now = vi.spyOn(performance, 'now').mockReturnValue(afterBlockMs);
  onTestFinished(() => now.mockRestore());
  await deliver([1]);
  // A run that has queued starts one turn of the event loop later.
  await deliver([]);
  expect(started).toEqual(expected);
});

// @module-tag slow
import { expect, it } from 'vitest';
import type { Driver, DriverMessage } from '../../../../lib/core/driver/driver.js';
import { JetStreamApiError } from '../../../../lib/drivers/jetstream/connection/jetstream-api.js';
import { ChannelRun } from '../../../../lib/migrate/copy/channel-run.js';
import type { StreamWriter, Written } from '../../../../lib/migrate/copy/stream-writer.js';

const wrongSequence = new JetStreamApiError('wrong last sequence: 4', 400, 10_071);

/** Writes two events of a channel, which get these replies (`undefined` for no reply). */
async function writeEvents(replies: readonly (JetStreamApiError | undefined)[]): Promise<unknown> {
  const written: Written[] = [];
  const writer = { write: (_subject, _headers, _data, done) => void written.push(done) } as StreamWriter;
  const driver = { on: () => () => undefined, subscribe: () => Promise.resolve({ close: () => Promise.resolve() }) };
  const run = new ChannelRun({
    driver: driver as unknown as Driver,
    writer,
    request: { subject: 'orders', durableName: undefined, startAt: 'first', maxInFlight: 2 },
    resumeAt: () => 'first',
    take: () => undefined,
    onStored: () => undefined,
  });
  for (const sequence of [5, 6]) run.write('orders', '', { sequence } as DriverMessage);
  replies.forEach((reply, index) => reply && written[index]?.(reply));
  return run.read();
}

it("a write rejected because an earlier event is missing fails the copy with the earlier event's error", async () => {
  expect(await writeEvents([wrongSequence, wrongSequence])).toEqual({ type: 'doubt', error: wrongSequence });
  expect(await writeEvents([undefined, wrongSequence])).toMatchObject({
    error: { message: expect.stringContaining('JetStream did not acknowledge a write') },
  });
});

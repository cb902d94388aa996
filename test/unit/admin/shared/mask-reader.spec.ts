import { expect, it, vi } from 'vitest';
import { MaskReader } from '../../../../lib/admin/shared/mask-reader.js';
import { createRedactingView } from '../../../support/redacting-view.js';

it('looks up each subject once, however many of its events it masks', async () => {
  const channel = vi.fn(async (_subject: string) => undefined);
  const masks = new MaskReader({ channels: async () => ({ channel }) } as never, createRedactingView());
  const events = [1, 2, 3].flatMap((sequence) => ['paid', 'billed'].map((subject) => ({ subject, sequence })));
  await masks.map(events, () => undefined);
  expect(channel.mock.calls.map(([subject]) => subject)).toEqual(['paid', 'billed']);
});

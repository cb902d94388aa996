import { expect, it } from 'vitest';

import { KeyBacklogCheck } from '../../../../lib/nest/subscriptions/key-backlog-check.js';

it('a backlog of perKey above the tested size is logged once, and is a problem until it has shrunk', async () => {
  const warnings: string[] = [];
  const backlog = new KeyBacklogCheck({ subject: 'webhook.due' }, (text) => warnings.push(text));
  const kinds = [];
  for (const count of [100_000, 300_000, undefined, 101_000, 99_000]) {
    await backlog.check({ countUnacked: () => Promise.resolve(count) });
    kinds.push(backlog.problem?.kind);
  }
  expect(kinds).toEqual([undefined, 'backlog', 'backlog', 'backlog', undefined]);
  expect(warnings).toEqual([expect.stringContaining('300,000 events of "webhook.due" wait on the server')]);
});

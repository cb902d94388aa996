// @module-tag slow
import { appendFileSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { openHistory, readHistory } from '../../faults/nemesis/history.js';

it('drops only the records that killed processes left unfinished', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-stan-history-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'history.jsonl');
  const record = openHistory(path);
  const fact = { type: 'link', process: 'consumer-1', incarnation: 1 } as const;

  record(fact, 1);
  appendFileSync(path, '{"at":2,"type":"do');
  record(fact, 3);
  appendFileSync(path, '{"at":4,');

  expect(await readHistory(path)).toEqual([1, 3].map((at) => ({ at, ...fact })));
});

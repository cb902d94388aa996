import { describe, expect, it } from 'vitest';

import { ReadError } from '../../../../lib/drivers/shared/read-events.js';
import { findRestart } from '../../../../lib/migrate/copy/find-restart.js';

describe('if three copies have expired and a SQL store sends nothing, findRestart()', () => {
  function findWith(lastSequence: number) {
    const monitoring = {
      serverz: async () => ({ state: 'STANDALONE' }),
      storez: async () => ({ type: 'SQL', limits: { max_age: 1e9 } }),
      channelz: async () => ({ msgs: lastSequence, last_seq: lastSequence }),
    };
    const endpoints = { stan: { monitoring }, jetstream: { api: { getEvent: async () => undefined } } };
    const driver = { on: () => () => undefined, subscribe: async () => ({ hasEvents: false, close: () => undefined }) };
    return findRestart({ endpoints, driver }, { channel: 'orders', numbering: { toStream: Number } as never }, 3);
  }

  it('finds no restart if the channel ends at the last copy', async () => {
    await expect(findWith(3)).resolves.toBeUndefined();
  });

  it('gives no verdict on a longer channel, which may have been replaced', async () => {
    await expect(findWith(5)).rejects.toThrow(ReadError);
  });
});

import { describe, expect, it } from 'vitest';
import { toPublishError } from '../../../../lib/drivers/stan/stan-error-mapping.js';

const passes = { outcome: 'unknown', cause: { code: 'STAN_PUBLISH_REFUSED', retryable: true, mayBeStored: true } };
const isFinal = { outcome: 'refused', cause: { code: 'STAN_PUBLISH_REFUSED', retryable: false, mayBeStored: false } };

describe('a publish rejection', () => {
  it.each([
    ['node is not the leader', passes, 'electing a new leader'],
    ['leadership lost while committing log', passes, 'electing a new leader'],
    ['stan: channel is being deleted', passes, 'recreate the channel'],
    ['sql: error executing "INSERT": driver: bad connection', passes, "check the server's log"],
    ['too many channels', isFinal, 'raise max_channels'],
    ['rejecting channel "A" because channel "a" alreay exists', isFinal, 'use the spelling of the existing channel'],
    ['write msgs.1.dat: no space left on device', isFinal, "check the server's log"],
    ['the node is not the leader of anything', isFinal, "check the server's log"],
  ])('"%s" explains the effect on the event, and what to do', (text, kind, advice) => {
    const refusal = toPublishError('orders', text);
    expect(refusal).toMatchObject(kind);
    expect(refusal.cause.message).toContain(`"orders": ${text}; `);
    expect(refusal.cause.message).toContain(advice);
  });
});

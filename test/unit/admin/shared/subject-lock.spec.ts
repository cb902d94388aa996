import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { Lease } from '../../../../lib/admin/shared/subject-lock.js';
import { JetStreamApiError } from '../../../../lib/drivers/jetstream/connection/jetstream-api.js';

beforeEach(() => void vi.useFakeTimers({ toFake: ['Date'] }));
afterEach(() => void vi.useRealTimers());

const created = '2027-01-01T00:00:00Z';

function createLease() {
  const [create, pull, warn] = [vi.fn(async () => created), vi.fn(async () => true), vi.fn()];
  const lease = new Lease({ purpose: 'dead-letters', subject: 'dead', owner: 'ada', warn }, created, create, pull);
  const renewAfter = (ms: number) => (vi.setSystemTime(Date.now() + ms), lease.renew());
  return { lease, create, pull, warn, renewAfter };
}

describe('the lease of a lock on JetStream', () => {
  it.each([true, false])('is in doubt after 8 s unless its renewals get replies (replies: %s)', async (replies) => {
    const { lease, pull, renewAfter } = createLease();
    pull.mockResolvedValue(replies);
    for (let count = 0; count < 4; count += 1) await renewAfter(2_000);
    expect(lease.mayBeLost).toBe(!replies);
  });

  it('stays in doubt after a pause until it is taken again, even if a renewal gets a reply', async () => {
    const { lease, renewAfter } = createLease();
    await renewAfter(16_000);
    expect(lease.mayBeLost).toBe(true);
    await lease.retake();
    expect(lease.mayBeLost).toBe(false);
  });

  it('tells a lock that had expired from one that the server has kept', async () => {
    const { lease, create } = createLease();
    expect(await lease.retake()).toBe(true);
    create.mockResolvedValue('2027-01-01T00:00:16Z');
    expect(await lease.retake()).toBe(false);
    expect(await lease.retake()).toBe(true);
  });

  it('is not renewed while a rival has the lock, and is renewed at once when it is taken again', async () => {
    const { lease, create, pull, renewAfter } = createLease();
    create.mockRejectedValueOnce(new JetStreamApiError('consumer already exists', 400, 10_148));
    await lease.retake();
    await renewAfter(2_000);
    expect(pull).not.toHaveBeenCalled();
    await lease.retake();
    expect(pull).toHaveBeenCalledOnce();
  });

  it('is taken again without a warning if only the first request is lost', async () => {
    const { lease, create, warn, renewAfter } = createLease();
    await renewAfter(16_000);
    create.mockRejectedValueOnce(new JetStreamApiError('no response', 503));
    await lease.retake();
    expect([lease.mayBeLost, warn.mock.calls]).toEqual([false, []]);
  });

  it('warns, and assumes no rival, if the server does not respond', async () => {
    const { lease, create, warn, renewAfter } = createLease();
    await renewAfter(16_000);
    create.mockRejectedValue(new JetStreamApiError('no response', 503));
    await lease.retake();
    expect([lease.hasRival, lease.mayBeLost]).toEqual([false, true]);
    expect(warn).toHaveBeenCalledExactlyOnceWith(expect.stringContaining('without a lock'));
  });
});

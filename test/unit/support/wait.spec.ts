import { describe, expect, it } from 'vitest';
import { eventually, latch } from '../../support/wait.js';

describe('eventually', () => {
  it("returns the check's result once it passes", async () => {
    let checks = 0;
    const found = await eventually(() => {
      checks += 1;
      if (checks < 3) throw new Error('not yet');
      return 'found';
    });
    expect(found).toBe('found');
    expect(checks).toBe(3);
  });

  it('treats false as "not yet" and undefined as a pass', async () => {
    const results = [false, undefined] as const;
    let checks = 0;
    await expect(eventually(() => results[checks++])).resolves.toBeUndefined();
    expect(checks).toBe(2);
  });

  it('times out with its description and the last failure', async () => {
    const never = eventually(() => Promise.reject(new Error('7 of 9')), { what: 'nine events', timeoutMs: 30 });
    await expect(never).rejects.toThrow('gave up waiting for nine events after 30 ms: 7 of 9');
  });
});

describe('latch', () => {
  it('resolves waiters with its value, whether they wait before or after it opens', async () => {
    const gate = latch<number>();
    const early = gate.wait();
    gate.open(7);
    gate.open(8);
    expect(await Promise.all([early, gate.wait()])).toEqual([7, 7]);
  });

  it('times out with its name if it never opens', async () => {
    await expect(latch().wait({ what: 'the handler to start', timeoutMs: 10 })).rejects.toThrow(
      'gave up waiting for the handler to start after 10 ms',
    );
  });
});

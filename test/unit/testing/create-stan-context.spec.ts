import { getMaxListeners } from 'node:events';
import { StanContext } from 'nestjs-stan';
import { createStanContext } from 'nestjs-stan/testing';
import { describe, expect, it, onTestFinished, vi } from 'vitest';

describe('createStanContext', () => {
  it('creates a first delivery without headers or a transaction by default', () => {
    const context = createStanContext();
    expect(context).toBeInstanceOf(StanContext);
    expect(context.toJSON()).toEqual({ subject: 'test', sequence: 1, redeliveryCount: 0, timestamp: expect.any(Date) });
    expect([context.isRedelivered(), context.isLastAttempt(), context.signal.aborted]).toEqual([false, false, false]);
    expect(context.getRawData()).toHaveLength(0);
    expect(context.getHeaders().size).toBe(0);
    expect(() => context.getTransaction()).toThrow(expect.objectContaining({ code: 'STAN_NO_TRANSACTION' }));
  });

  it('settles only the context that was acked', () => {
    const [acked, other] = [createStanContext(), createStanContext()];
    acked.ack();
    expect([acked.isSettled(), other.isSettled()]).toEqual([true, false]);
  });

  it('has a signal that takes 30 listeners without a warning of a leak', () => {
    const emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    onTestFinished(() => emitWarning.mockRestore());
    const { signal } = createStanContext();
    for (let call = 0; call < 30; call += 1) signal.addEventListener('abort', () => undefined);
    expect(emitWarning).not.toHaveBeenCalled();
  });

  it("has a signal whose limit of listeners can be read, as undici's fetch does", () => {
    expect(getMaxListeners(createStanContext().signal)).toBe(Infinity);
  });

  it('returns each option from its getter', () => {
    const [signal, transaction] = [AbortSignal.abort(), {}];
    const event = { subject: 'order:paid', sequence: 7, redeliveryCount: 2 };
    const context = createStanContext({ ...event, id: 'a', key: '42', headers: { tenant: 'x' }, signal, transaction });
    expect(context.toJSON()).toMatchObject(event);
    expect([context.getEventId(), context.getKey(), context.getHeader('tenant')]).toEqual(['a', '42', 'x']);
    expect(context.getHeader('Tenant')).toBe('x');
    expect(context.getHeader(undefined)).toBeUndefined();
    expect(context.isRedelivered()).toBe(true);
    expect(context.signal).toBe(signal);
    expect(context.getTransaction()).toBe(transaction);
  });

  it.each([
    [{ subjet: 'a' }, 'did you mean "subject"'],
    [{ sequence: 0 }, '1 or more'],
    [{ signal: new AbortController() }, 'an AbortSignal'],
    [{ headers: { Tenant: 'x' } }, 'lower case'],
  ])('rejects %j', (options, message) => {
    expect(() => createStanContext(options)).toThrow(message);
  });
});

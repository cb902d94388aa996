// @module-tag slow
import { FileStore, StanBroker } from 'nestjs-stan/broker';
import { describe, expect, it } from 'vitest';

/** The error from `StanBroker.start` for options that an untyped caller could pass. */
async function refusal(options: object): Promise<unknown> {
  const start = StanBroker.start({ port: false, ...options });
  return start.then(
    (broker) => broker.close(),
    (error: unknown) => error,
  );
}

describe('an unknown broker option', () => {
  it.each([
    [{ prot: 0 }, 'prot', '0', 'port'],
    [{ clusterid: 'a' }, 'clusterid', '{ port, clusterid }', 'clusterId'],
    [{ maxpayload: 1 }, 'maxpayload', '1', 'maxPayloadBytes'],
    [{ limit: {} }, 'limit', '{  }', 'limits'],
    [{ limits: { maxChanels: 5 } }, 'limits.maxChanels', '5', 'maxChannels'],
    [{ limits: { channels: { a: { maxMessage: 1 } } } }, "limits.channels['a'].maxMessage", '1', 'maxMessages'],
    [{ auth: { user: 'u', passwd: 'secret' } }, 'auth.passwd', '{ user, passwd }', 'pass'],
    [{ auth: { tokn: 'secret' } }, 'auth.tokn', '{ tokn }', 'token'],
  ])('%o is rejected with the closest known name', async (options, option, received, nearest) => {
    const error = await refusal(options);
    expect(error).toMatchObject({ code: 'STAN_INVALID_OPTION', option, received, nearest, expected: 'a known option' });
    expect((error as Error).message).toContain(`did you mean "${nearest}"?`);
    expect((error as Error).message).not.toContain('secret');
  });

  it('is rejected without a suggestion if no known name is close', async () => {
    const error = await refusal({ limits: { channels: { a: { maxChannels: 1 } } } });
    expect(error).toMatchObject({ option: "limits.channels['a'].maxChannels", nearest: undefined });
    expect((error as Error).message).not.toContain('did you mean');
  });

  it('is rejected in the file store options too', () => {
    expect(() => new FileStore({ directry: 'data' } as never)).toThrow(
      expect.objectContaining({ option: 'store.directry', received: '{ directry }', nearest: 'directory' }) as Error,
    );
  });
});

describe('an invalid broker option value', () => {
  it.each([
    [{ port: 70_000 }, 'port', 'a port from 0 to 65535, or false'],
    [{ clusterId: 'a.b' }, 'clusterId', 'letters, digits, - and _'],
    [{ heartbeatIntervalMs: 0 }, 'heartbeatIntervalMs', 'a whole number, 1 or more'],
    [{ clock: 'fake' }, 'clock', "'real' or 'virtual'"],
    [{ limits: 5 }, 'limits', 'an object'],
    [{ limits: { maxChannels: -1 } }, 'limits.maxChannels', 'a whole number, 0 or more'],
    [{ limits: { channels: { 'a..b': {} } } }, 'limits.channels', 'channel names, with * and > as whole tokens'],
    [{ auth: { user: 'u' } }, 'auth', '{ user, pass } or { token }, none of them empty'],
    [{ auth: { token: '' } }, 'auth', '{ user, pass } or { token }, none of them empty'],
    [
      { store: 'disk' },
      'store',
      "'memory', a store such as new FileStore({ directory }), or a function that makes one",
    ],
  ])('%o is rejected with the expected value', async (options, option, expected) => {
    expect(await refusal(options)).toMatchObject({ code: 'STAN_INVALID_OPTION', option, expected });
  });

  it('is rejected in the file store options too', () => {
    expect(() => new FileStore({ directory: '' })).toThrow(
      'option "store.directory": expected the path of a directory',
    );
  });
});

import { describe, expect, it } from 'vitest';

import {
  ConnectFailedError,
  ConnectTimeoutError,
  DuplicateClientIdError,
} from '../../../../lib/core/errors/connection.js';
import { resolveConnectionOptions } from '../../../../lib/core/options/resolve-server.js';
import { getErrorText, toConnectError, toErrorOptions } from '../../../../lib/drivers/stan/stan-error-mapping.js';
import { stanOptionNames } from '../../../../lib/drivers/stan/stan-option-names.js';

const options = resolveConnectionOptions({ clusterId: 'test-cluster', clientId: 'orders' }, stanOptionNames);

describe("an error emitted by the vendor's client", () => {
  it.each([
    [new RangeError('too far'), 'too far'],
    ['a text', 'a text'],
    [undefined, 'undefined'],
    [{ code: 7 }, '[object Object]'],
    [
      Object.assign(new Error('Could not connect to server: AggregateError'), {
        chainedError: new AggregateError([new Error('connect ECONNREFUSED ::1:4222')]),
      }),
      'Could not connect to server: connect ECONNREFUSED ::1:4222',
    ],
  ])('gets a message, whatever its type: %s', (emitted, text) => {
    expect(getErrorText(emitted)).toBe(text);
  });

  it('becomes the cause of our error if it is an Error', () => {
    const emitted = new Error('stan: clientID already registered');
    expect(toErrorOptions(emitted)).toEqual({ cause: emitted });
    expect(Object.keys(toErrorOptions('a text'))).toEqual([]);
    expect(toConnectError(emitted, options)).toMatchObject({ cause: emitted, clientId: 'orders' });
  });

  it('suggests the JetStream option and variable if the unresponsive server has JetStream', () => {
    const silence = new Error('stan: connect request timeout');
    const { message } = toConnectError(silence, options, true);
    expect(message).toContain('set driver: jetstream(), or NATS_DRIVER=jetstream');
    expect(toConnectError(silence, options).message).not.toContain('jetstream');
  });

  it.each([
    ['stan: clientID already registered', DuplicateClientIdError, true],
    ['stan: connect request timeout', ConnectTimeoutError, true],
    ["'Authorization Violation'", ConnectFailedError, false],
    ['stan: invalid clientID', ConnectFailedError, false],
    ['stan: nkey is not known', ConnectFailedError, false],
    ['Could not connect to server: Error: connect ECONNREFUSED', ConnectFailedError, true],
  ])('is classified as retryable or not: %s', (text, kind, retryable) => {
    const error = toConnectError(new Error(text), options);
    expect(error).toBeInstanceOf(kind);
    expect(error.retryable).toBe(retryable);
    expect(error.cause).toMatchObject({ message: text });
  });
});

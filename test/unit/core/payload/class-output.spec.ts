import { Exclude, Expose, instanceToPlain } from 'class-transformer';
import { defineEvents, defineRequests, payload } from 'nestjs-stan';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';

import { toJsonText } from '../../../../lib/core/payload/json-limits.js';

class User {
  id = 1;
  @Exclude() hash?: string = 'secret';
}
class Admin extends User {}
@Exclude()
class View {
  @Expose() id = 1;
  hash?: string = 'secret';
}
const withToJson = (toJSON: (this: User) => unknown) =>
  Object.defineProperty(new User(), 'toJSON', { value: toJSON }) as object;

describe('a property that its class excludes from output', () => {
  it.each([
    ['the payload', new User(), 'hash'],
    ['a subclass in a list', { users: [null, new Admin()] }, 'users.1.hash'],
    ['a class that excludes by default', new View(), 'hash'],
    ['the result of a toJSON()', { toJSON: () => ({ user: new User() }) }, 'user.hash'],
    [
      'a toJSON() that spreads its instance',
      withToJson(function () {
        return { ...this };
      }),
      'hash',
    ],
  ])('is refused in %s, by its path and without its value', (_, data, path) => {
    const send = () => toJsonText(data, 'event');
    expect(send).toThrow(`"${path}": its class hides it with @Exclude(); use instanceToPlain()`);
    expect(send).not.toThrow('secret');
  });

  it("is searched for without a second call of the payload's toJSON()", () => {
    const toJSON = vi.fn(() => ({ id: null, toJSON: () => 'not called by JSON.stringify()' }));
    expect(toJsonText(withToJson(toJSON), 'event')).toBe('{"id":null}');
    expect(toJSON).toHaveBeenCalledOnce();
  });

  class InputOnly {
    @Exclude({ toClassOnly: true }) hash = 'a';
  }

  it.each([
    ['is unset', Object.assign(new User(), { hash: undefined }), { id: 1 }],
    ['is left out by instanceToPlain()', instanceToPlain(new User()), { id: 1 }],
    ['is left out by toJSON()', withToJson(() => ({ id: 1 })), { id: 1 }],
    ['is masked by toJSON()', withToJson(() => ({ hash: '***' })), { hash: '***' }],
    ['is spread', { ...new User() }, { id: 1, hash: 'secret' }],
    ['is excluded only from input', new InputOnly(), { hash: 'a' }],
    ['is unset in a class that excludes by default', Object.assign(new View(), { hash: undefined }), { id: 1 }],
  ])('is no obstacle if it %s', (_, data, sent) => {
    expect(toJsonText(data, 'event')).toBe(JSON.stringify(sent));
  });

  describe.each([
    ['an event', (schema) => defineEvents({ user: schema }).check('user', new User())],
    ['a request', (request) => defineRequests({ user: { request } }).rules.get('user').toWire('request', new User())],
  ])('in %s with a contract', (_, send) => {
    it('is accepted if a schema declares it', async () => {
      await send(z.object({ id: z.int(), hash: z.string() }));
    });

    it('is refused if the contract has only a type', async () => {
      await expect(send(payload<User>())).rejects.toThrow('@Exclude()');
    });
  });
});

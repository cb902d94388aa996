import { describe, expect, it } from 'vitest';
import { EventView } from '../../../../lib/admin/shared/event-view.js';
import { createRedactingView } from '../../../support/redacting-view.js';
import { createDeadLetterBytes } from '../../../support/dead-letters.js';

const view = createRedactingView(['email']);
const toBytes = (data: unknown) => Buffer.from(JSON.stringify(data));
const createHookView = (redact: (text: string) => string) =>
  new EventView({ payload: (data) => Buffer.from(redact(data.toString())), headers: (headers) => headers }, Infinity);

const orderId = '0b9c6a52-6f0e-4d0c-9d53-3f4c1b7e8a21';

describe('the mask of an event', () => {
  const street = 'a very long secret that the database cuts off';
  it.each([
    [{ email: 'dup@example.com', password: 'hunter2' }, 'params: dup@example.com,hunter2', 'params: #,#'],
    [{ email: 'Ann@Example.com' }, 'no user ann@example.com.', 'no user #.'],
    [{ email: 'a+b@x.de' }, 'GET /users/a%2Bb%40x.de', 'GET /users/#'],
    [{ secret: 'say "hi"' }, String.raw`got ["say \"hi\""]`, 'got ["#"]'],
    [{ secret: { pin: 4711, list: ['abc'] } }, 'İ 4711, 47110, abc, abcd', 'İ #, 47110, #, abcd'],
    [{ secret: street }, `row (1, ${street.slice(0, 30)}...)`, 'row (1, #...)'],
    [{ link: 'https://shop.example/reset?token=xkqzvwjm' }, 'xkqzvwjm has expired', '# has expired'],
    [{ link: '/login?next=%2Freset%3Ftoken%3Dxkqzvwjm' }, 'xkqzvwjm has expired', '# has expired'],
    [{ url: 'postgres://app:p%40ss-1@db' }, 'p@ss-1 or p%40ss-1', '# or #'],
    [{ body: '{"secret":{"pin":"xkqz"},"id":"o-17"}' }, 'xkqz of o-17', '# of o-17'],
    [{ log: "{ password: 'xkqz', id: 'o-17' }" }, 'xkqz of o-17', '# of o-17'],
    [{ orderId: 'o-17', authorization: { reference: 'o-17', code: 'xkqz' } }, 'xkqz of o-17', '# of o-17'],
    [{ orderId: 4711, tokens: [{ orders: ['4711'], value: 'xkqz' }] }, 'xkqz of 4711', '# of 4711'],
    [{ copy: 'xkqz', authorization: { token: 'xkqz' } }, 'no xkqz', 'no #'],
    [{ copy: 'xkqz', token: 'xkqz', authorization: { reference: 'xkqz' } }, 'no xkqz', 'no #'],
    [{ copy: 'xkqz', tokens: ['xkqz'] }, 'no xkqz', 'no #'],
    [{ password: 'hunter2hunter' }, 'params: ann,hunter2h', 'params: ann,#'],
    [{ password: 'hunter2hunter' }, 'ann,hunt… (200 characters)', 'ann,#… (200 characters)'],
    [{ password: 'hunter2hunter' }, 'ann,hunter2; caused by a hunt of', 'ann,#; caused by a hunt of'],
    [{ user: 'ann', password: 'ann123' }, 'ann123 is wrong for ann', '# is wrong for ann'],
    [{ orderId, idempotencyToken: `${orderId}-1` }, `${orderId}-1 of ${orderId}`, `# of ${orderId}`],
    [{ secretKind: 'token' }, 'token=hunter2', '#=#'],
    [{ tokenCount: 1, hasPassword: true, name: 'Ann' }, 'Ann has 1 true friend', 'Ann has 1 true friend'],
  ])('for the payload %j, turns %j into %j', (data, error, shown) => {
    expect(view.mask(toBytes(data)).error(error)).toBe(shown.replaceAll('#', '[redacted]'));
  });

  it('hides the value of a redacted header', () => {
    const mask = view.mask(toBytes({}), { authorization: 'Bearer hunter2' });
    expect(mask.error('hunter2 has expired')).toBe('[redacted] has expired');
  });

  it('gives each key with a hidden value an alias of its own, and shows other keys', () => {
    const mask = view.mask(toBytes({ email: 'ann@x.de' }));
    expect(mask.key('user:ann@x.de')).toMatch(/^\[redacted \w{8}\]$/);
    expect(mask.key('user:ann@x.de')).not.toBe(mask.key('ann@x.de'));
    expect(mask.key('customer-5')).toBe('customer-5');
  });

  it.each([
    ['the default names', createRedactingView()],
    ['hooks', createHookView((text) => text)],
  ])('with %s, hides keys and errors if the payload is not available', (_, redacting) => {
    const mask = redacting.mask();
    expect([mask.key('ann'), mask.error('no ann')]).toEqual([expect.stringContaining('[redacted '), '[hidden]']);
  });

  it.each([
    ['a replaced field', '{"iban":"DE02","id":"o-17"}', '{"iban":"***","id":"o-17"}'],
    ['an omitted field', '{"list":[{"iban":"DE02"}],"id":"o-17"}', '{"list":[{}],"id":"o-17"}'],
    ['an omitted object', '{"bank":{"iban":"DE02","reference":"o-17"},"id":"o-17"}', '{"id":"o-17"}'],
    ['a part of a text', 'o-17;DE02;10', 'o-17;[redacted];10'],
    ['stars in a text', 'o-17;DE02;10\no-18;DE03;20', 'o-17;****;10\no-18;****;20'],
    ['stars in a string', '{"note":"pay o-17 to DE02 now"}', '{"note":"pay o-17 to **02 now"}'],
  ])('hides only what a hook has removed with %s', (_, stored, shown) => {
    const mask = createHookView(() => shown).mask(Buffer.from(stored));
    expect(mask.error('DE02 of o-17')).toBe('[redacted] of o-17');
  });

  it('hides the value of a header that a hook has removed', () => {
    const mask = new EventView({ payload: (data) => data, headers: () => ({}) }, 1).mask(toBytes({}), { iban: 'DE02' });
    expect(mask.error('no DE02')).toBe('no [redacted]');
  });

  it('accepts a hook that picks a header which the event lacks', () => {
    const picking = new EventView({ payload: (data) => data, headers: ({ id }) => ({ id }) }, Infinity);
    const headers = { tenant: 'acme' };
    expect(picking.headers(headers, picking.mask(toBytes({}), headers))).toEqual({});
  });

  it('changes nothing without the option redact', () => {
    const mask = new EventView(undefined, Infinity).mask();
    expect([mask.key('ann'), mask.error('params: a')]).toEqual(['ann', 'params: a']);
  });
});

describe('the payload of an event', () => {
  it('has a hidden value in none of its other fields', () => {
    const { text } = view.payload(Buffer.from('{"id":"ann@x.de","email":"ann@x.de","total":19.90}'));
    expect(text).toBe('{"id":"[redacted]","email":"[redacted]","total":19.90}');
  });

  it.each([
    [{ orderId, authorization: { reference: `${orderId}/1` } }, 'orderId'],
    [{ paidAt: '2027-01-09T10:00:05Z', tokenIssuedAt: '2027-01-09T10:00:01Z' }, 'paidAt'],
  ])('of %j shows %s, although a hidden value starts like it', (data, name) => {
    expect(JSON.parse(view.payload(toBytes(data)).text)[name]).toBe(Reflect.get(data, name));
  });

  it('hides a shortened copy of a hidden value', () => {
    const { text } = view.payload(toBytes({ token: orderId, log: `${orderId.slice(0, 30)}...` }));
    expect(JSON.parse(text).log).toBe('[redacted]...');
  });

  it('shows what a hook has left of a text', () => {
    const { text } = createHookView((csv) => csv.replace('DE02', '***')).payload(
      Buffer.from('id;name;iban\n7;Ann;DE02'),
    );
    expect(text).toBe('id;name;iban\n7;Ann;***');
  });

  it('has no hidden value if it is a dead letter or the marker of an edited replay', () => {
    const payload = { encoding: 'utf8', data: '{"email":"ann@x.de"}' } as const;
    const error = { name: 'Error', message: 'no ann@x.de', stack: 'Error: no ann@x.de' };
    const marker = { version: 1, kind: 'done', sequence: 1, action: 'replayed', at: '', by: '', isEdited: true };
    const binary = { encoding: 'base64', data: btoa(payload.data) };
    for (const stored of [createDeadLetterBytes({ payload, error }), toBytes({ ...marker, payload: binary })]) {
      expect(view.payload(stored).text).toContain('[redacted]');
      expect(view.payload(stored).text).not.toContain('ann@');
    }
  });
});

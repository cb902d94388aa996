import { describe, expect, it } from 'vitest';
import { EventView } from '../../../../lib/admin/shared/event-view.js';
import { createRedactingView } from '../../../support/redacting-view.js';
import { createDeadLetterBytes } from '../../../support/dead-letters.js';

const view = createRedactingView(['email']);
const toBytes = (data: unknown) => Buffer.from(JSON.stringify(data));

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

  it('without a payload, hides keys and errors if words were added, and otherwise the values of a SQL row', () => {
    expect([view.mask().key('ann'), view.mask().error('no ann')]).toEqual([
      expect.stringContaining('[redacted '),
      '[hidden]',
    ]);
    const byDefault = createRedactingView().mask();
    expect([byDefault.key('ann'), byDefault.error('insert\nparams: a,b')]).toEqual([
      'ann',
      'insert\nparams: [redacted]',
    ]);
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

import { describe, expect, it } from 'vitest';
import { listClaims } from '../../../../lib/admin/shared/list-claims.js';
import { ServiceDirectory } from '../../../../lib/admin/shared/service-directory.js';
import type { Claim } from '../../../../lib/admin/shared/service-directory.js';

function claim(service: string, group: string, subject: string, source: Claim['source'] = 'record'): Claim {
  return { service, group, subject, source, control: `${service}:control` };
}

const shop = new ServiceDirectory([
  claim('orders', 'orders', 'paid'),
  claim('orders', 'receipts', 'paid'),
  claim('orders', 'mail', 'placed'),
  claim('mail', 'mail', 'signed-up', 'control-name'),
  claim('billing', 'receipts', 'refunds.*'),
  claim('a/b', 'a/b', 'paid', 'name'),
]);

describe('an action', () => {
  it.each([
    ['orders', { subject: 'paid' }, 'orders', ['orders', 'receipts']],
    ['orders', { subject: 'paid', prefersGroup: true }, 'orders', ['orders']],
    ['orders', { subject: 'placed', prefersGroup: true }, 'orders', ['mail']],
    ['orders/*', { prefersGroup: true }, 'orders', ['mail', 'orders', 'receipts']],
    ['orders/orders', {}, 'orders', ['orders']],
    ['receipts', { subject: 'paid' }, 'orders', ['receipts']],
    ['receipts', { subject: 'refunds.eu' }, 'billing', ['receipts']],
    ['mail', { subject: 'placed' }, 'orders', ['mail']],
    ['mail/*', {}, 'mail', ['mail']],
    ['a/b', {}, 'a/b', ['a/b']],
    ['unknown', {}, 'unknown', ['unknown']],
  ])('on "%s" with %j applies to "%s" and its groups %j', (name, query, service, groups) => {
    expect(shop.resolve(name, query)).toMatchObject({ service, groups, control: `${service}:control` });
  });

  it.each([
    ['receipts', /billing\/receipts.*orders\/receipts/],
    ['mail', /mail\/\*.*orders\/mail/],
  ])('on "%s" fails without a subject, and lists both matches', (name, matches) => {
    expect(() => shop.resolve(name)).toThrow(matches);
  });

  it("finds a group's control channel for a subject that the group does not read yet", () => {
    const directory = new ServiceDirectory([claim('orders', 'receipts', 'paid')]);
    expect(directory.resolve('receipts', { subject: 'placed' })).toMatchObject({
      group: 'receipts',
      control: 'orders:control',
    });
  });

  it('does not move on to the other groups once the default group is removed and forgotten', () => {
    const receipts = { service: 'orders', subject: 'paid', queueGroup: 'receipts' };
    const records = new Map([
      ['orders:control', [receipts, { ...receipts, queueGroup: 'orders', isFormer: true as const }]],
    ]);
    const directory = new ServiceDirectory(listClaims({ channels: [], records, instances: [] }));
    expect(directory.resolve('orders', { prefersGroup: true }).groups).toEqual(['orders']);
    expect(directory.resolve('orders').groups).toEqual(['receipts']);
  });

  it("leaves out another service's group of the same name", () => {
    const { includes } = shop.resolve('orders/receipts');
    expect([includes('receipts', 'paid'), includes('receipts', 'refunds.eu')]).toEqual([true, false]);
  });
});

it.each([
  ['orders', 'paid', 'orders'],
  ['receipts', 'paid', 'orders/receipts'],
  ['mail', 'signed-up', 'mail/mail'],
])('a suggested command names the group "%s" on "%s" as "%s"', (group, subject, name) => {
  expect(shop.getAddress(group, subject)).toEqual({ name, flags: [] });
});

it('a filter selects both matches of an ambiguous name', () => {
  expect(
    shop
      .list('mail')
      .map(({ subject }) => subject)
      .sort(),
  ).toEqual(['placed', 'signed-up']);
  expect(shop.list('mail/*').map(({ subject }) => subject)).toEqual(['signed-up']);
});

it.each([
  ['a running instance overrides a record', 'record', 'instance'],
  ['a record overrides the name of a control channel', 'control-name', 'record'],
  ['a service that has taken over a group overrides its former owner', 'former-record', 'control-name'],
] as const)('%s', (_, weaker, stronger) => {
  const directory = new ServiceDirectory([
    claim('old', 'mail', 'paid', weaker),
    claim('new', 'mail', 'paid', stronger),
  ]);
  expect(directory.getOwner('mail', 'paid')).toEqual({ owner: 'new' });
  expect(directory.resolve('mail').control).toBe('new:control');
});

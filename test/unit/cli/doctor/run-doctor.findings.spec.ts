// @module-tag slow
import { expect, it } from 'vitest';
import { printFindings } from '../../../../lib/cli/doctor/run-doctor.js';
import type { Finding } from '../../../../lib/admin/index.js';
import { testIo } from '../../../support/test-io.js';

it('prints only the worst findings of a rule that has thousands, and all findings of other rules', () => {
  const io = testIo();
  const finding = (rule: string, index: number): Finding => ({
    severity: 'error',
    rule,
    subject: `${rule}.${String(index)}`,
    service: 'orders',
    finding: 'it is so',
    remedy: `fix ${String(index)}`,
  });
  const many = Array.from({ length: 10_000 }, (_, index) => finding('offline', index));
  printFindings([...many, finding('stalled', 1), finding('stalled', 2)], io);
  expect(io.out().split('\n')).toEqual([
    'error    offline.0, orders: it is so',
    '         fix 0',
    '         offline.1, orders: it is so',
    '         offline.2, orders: it is so',
    '         and 9997 more of the rule "offline": see --json',
    'error    stalled.1, orders: it is so',
    '         fix 1',
    'error    stalled.2, orders: it is so',
    '         fix 2',
    '',
  ]);
});

it('escapes line breaks in every field of a finding, so that an error cannot forge another', () => {
  const io = testIo();
  const text = 'a\nerror    forged';
  const finding: Finding = {
    severity: 'error',
    rule: 'failing',
    subject: text,
    service: text,
    finding: text,
    remedy: text,
  };
  printFindings([finding, ...Array<Finding>(6).fill({ ...finding, rule: 'stalled' })], io);
  expect(io.out()).toContain(String.raw`a\nerror    forged`);
  expect(io.out()).not.toMatch(/^error +forged/m);
});

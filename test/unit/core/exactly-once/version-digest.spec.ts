import { describe, expect, it } from 'vitest';
import { computeDigest, isReusedVersion } from '../../../../lib/core/exactly-once/version-digest.js';

type Mode = 'every' | 'latest';

function toEntity(version: number, mode: Mode, changes = {}) {
  const { subject, id, payload } = { subject: 'updated', id: `e${version}`, payload: `payload ${version}`, ...changes };
  const message = { subject, headerText: `stan-headers/1?id=${id}`, data: Buffer.from(payload) };
  const digest = computeDigest(version, message, undefined, mode);
  return { consumer: 'orders', stream: 's', key: 'a', version, first: 0, mode, unknownKey: 'first', digest } as const;
}

it('a digest has hashes of six characters, and with latest only that of the subject', () => {
  expect([toEntity(1, 'every').digest, toEntity(1, 'latest').digest]).toEqual(['1.J+teUV.i1zE33.bupmm/.', '1.J+teUV']);
});

describe.each([
  [
    'of 3.0.0',
    '1:J+teUVBskR9vxLs0:i1zE337sfTKngU7K:bupmm/NWGsm/UEt2:: 0:J+teUVBskR9vxLs0:XIjnoibhGtEgTLjT:C1DBaWxuBvWWDWV1:',
  ],
  ['of both forms', '1.J+teUV.i1zE33.bupmm/.: 0:J+teUVBskR9vxLs0:XIjnoibhGtEgTLjT:C1DBaWxuBvWWDWV1:'],
])('a history with digests %s', (_, stored) => {
  it.each([
    ['a copy', {}, []],
    ['another id', { id: 'other' }, []],
    ['another payload', { payload: 'other' }, []],
    ['another id and payload', { id: 'other', payload: 'other' }, ['every']],
    ['another subject', { subject: 'deleted' }, ['every', 'latest']],
  ])('takes %s (%j) for a reused version in the modes %j', (_, changes, expected) => {
    const modes: Mode[] = ['every', 'latest'];
    for (const version of [0, 1])
      expect(modes.filter((mode) => isReusedVersion(toEntity(version, mode, changes), stored))).toEqual(expected);
  });
});

it('compares only the subject of a version that was applied before the mode changed from latest', () => {
  const { digest } = toEntity(1, 'latest');
  expect(isReusedVersion(toEntity(1, 'every'), digest)).toBe(false);
  expect(isReusedVersion(toEntity(1, 'every', { subject: 'deleted' }), digest)).toBe(true);
});

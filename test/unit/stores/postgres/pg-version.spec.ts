import { describe, expect, it } from 'vitest';
import { checkPgVersion } from '../../../../lib/stores/postgres/pg-version.js';

describe('checkPgVersion', () => {
  it.each(['8.0.3', '8.9.0', '8.10.0'])('warns about pg %s', (version) => {
    expect(checkPgVersion(version)).toContain('needs pg 8.11 or later');
  });

  it.each(['8.11.0', '8.23.1', '9.0.0', undefined])('accepts pg %s', (version) => {
    expect(checkPgVersion(version)).toBeUndefined();
  });
});

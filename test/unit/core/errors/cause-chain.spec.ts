import { expect, it } from 'vitest';
import { isOutageError } from '../../../../lib/core/delivery/failures/outage-errors.js';
import { describeCauses, getCauseChain } from '../../../../lib/core/errors/cause-chain.js';

it('describes each cause that adds something', () => {
  const reason = new TypeError('duplicate key');
  const error = new Error('Failed query', { cause: new Error('insert failed: duplicate key', { cause: reason }) });
  expect(describeCauses(error)).toEqual(['Error: insert failed: duplicate key']);
  expect(describeCauses(new Error('Failed query', { cause: reason }))).toEqual(['TypeError: duplicate key']);
});

it('does not print a cause that is a plain object, which may hold credentials', () => {
  expect(describeCauses(new Error('request failed', { cause: { password: 'secret' } }))).toEqual([]);
});

it('survives circular chains, endless chains and getters that throw', () => {
  const circular = new Error('a');
  circular.cause = new Error('b', { cause: circular });
  expect(getCauseChain(circular)).toHaveLength(2);
  const endless = (): object => ({
    get cause() {
      return endless();
    },
  });
  expect(getCauseChain(endless())).toHaveLength(10);
  const hostile = Object.defineProperty(new Error('a'), 'cause', {
    get() {
      throw new Error('no');
    },
  });
  expect([getCauseChain(hostile), getCauseChain(null)]).toEqual([[hostile], [null]]);
});

it('follows both errors of a SuppressedError, so that neither hides an outage', () => {
  const [outage, other] = [Object.assign(new Error('no'), { code: 'ECONNREFUSED' }), new Error('the file is gone')];
  expect(isOutageError(new SuppressedError(other, new Error('query failed', { cause: outage })))).toBe(true);
  expect(isOutageError(new SuppressedError(outage, other))).toBe(true);
  expect(describeCauses(new SuppressedError(other, 'the disk is full'))).toEqual(['the disk is full']);
});

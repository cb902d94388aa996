import { describe, expect, it } from 'vitest';

import { toJsonText } from '../../../../lib/core/payload/json-limits.js';

describe('an instance that becomes {}', () => {
  class Money {
    // eslint-disable-next-line no-restricted-syntax -- the test needs a real private field
    #cents = 1999;
    get cents() {
      return this.#cents;
    }
  }
  class Price extends Money {
    note = undefined;
  }

  it.each([Money, Price])('is refused by its path if a getter reads a #private field: %o', (Type) => {
    expect(() => toJsonText({ price: new Type() }, 'event')).toThrow(/"price": .*#private.*toJSON\(\)/);
  });

  it('is sent if its getters do not depend on hidden state', () => {
    class Query {
      tags?: string[];
      get name() {
        return this.constructor.name;
      }
      get firstTag() {
        return this.tags![0];
      }
    }
    expect(toJsonText(new Query(), 'event')).toBe('{}');
  });
});

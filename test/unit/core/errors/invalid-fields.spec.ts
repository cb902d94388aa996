import { BadRequestException } from '@nestjs/common';
import { RpcException } from '@nestjs/microservices';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { errorText } from '../../../../lib/core/errors/describe.js';

const describeErrors = (errors: unknown) => errorText(new BadRequestException({ message: 'Invalid', errors }));

describe('the text of an exception with { message, errors }', () => {
  const schema = z.object({ seats: z.array(z.number('not a number')) });
  const { error } = schema.safeParse({ seats: [1, 'secret'] }, { reportInput: true });
  const zip = { property: 'zip', value: 'secret', constraints: { isInt: 'not a number' }, children: [] };

  it.each([
    ["Zod's issues", error.issues, 'seats.1: not a number'],
    ["Zod's flattened errors", z.flattenError(error), 'seats: not a number'],
    ['a ZodError', error, 'seats.1: not a number'],
    ["Zod's treeified errors", z.treeifyError(error), 'seats'],
    ["Ajv's errors", [{ instancePath: '/to/zip', message: 'short', data: 'secret' }], '/to/zip: short'],
    ['Standard Schema issues', [{ path: [{ key: 'zip', value: 'secret' }], message: 'short' }], 'zip: short'],
    [
      "class-validator's errors",
      [{ property: 'to', value: { zip: 'secret' }, children: [zip] }],
      'to.zip: not a number',
    ],
    ['a list of fields', [{ field: 'zip', errors: ['short', 'odd'], value: 'secret' }], 'zip: short; zip: odd'],
    ['a single issue', { field: 'zip', message: 'short', value: 'secret' }, 'zip: short'],
    ['messages by field', { zip: ['short'], message: 'empty' }, 'zip: short; message: empty'],
    ['a list of messages', ['zip is short'], 'zip is short'],
    ['an unknown kind of issue', { zip: { got: 'secret' } }, 'zip'],
  ])('has the paths and messages of %s, but no values', (_name, errors, expected) => {
    expect(describeErrors(errors)).toBe(`Invalid: ${expected}`);
    expect(errorText(new RpcException({ message: 'Invalid', errors }))).toBe(`Invalid: ${expected}`);
  });

  it.each([[undefined], [null], [3], [[]], [[{ value: 'secret' }]], [['Invalid']]])(
    'is only the message if errors is %j',
    (errors) => {
      expect(describeErrors(errors)).toBe('Invalid');
    },
  );

  it('shortens long messages, and counts the issues after the tenth', () => {
    const text = describeErrors(
      Array.from({ length: 500 }, (_, index) => ({ path: [index], message: 'x'.repeat(999) })),
    );
    expect(text).toMatch(/; 9: x+; and 490 more$/);
    expect(text.length).toBeLessThan(2_000);
  });

  it('names the field of an issue that contains itself', () => {
    const issue = { ...zip, children: [] as unknown[] };
    issue.children.push(issue);
    expect(describeErrors([issue])).toMatch(/^Invalid: zip: not a number; /);
  });
});

import { BadRequestException, HttpException, ValidationPipe } from '@nestjs/common';
import { RpcException } from '@nestjs/microservices';
import { IsEmail, IsInt, ValidateNested } from 'class-validator';
import { Type } from 'class-transformer';
import { describe, expect, it } from 'vitest';

import { describeError } from '../../../../lib/core/errors/describe.js';
import { EventStoreError, NonRetriableException, RetryLaterException } from '../../../../lib/index.js';
import { exceptionClassifier } from '../../../../lib/nest/handlers/exceptions.js';

class Address {
  @IsInt()
  zip!: number;
}
class Order {
  @IsEmail()
  mail!: string;
  @IsInt()
  amount!: number;
  @ValidateNested()
  @Type(() => Address)
  address = new Address();
}

async function refusedBy(pipe: ValidationPipe): Promise<unknown> {
  const metadata = { type: 'body', metatype: Order } as const;
  return pipe
    .transform({ mail: 'x', amount: 'many', address: { zip: 'y' } }, metadata)
    .catch((error: unknown) => error);
}

/** The error that Node creates for a host with several addresses. */
const refusedByAll = () =>
  new AggregateError([new Error('connect ECONNREFUSED ::1:5432'), new Error('connect ECONNREFUSED 127.0.0.1:5432')]);
const refusals = 'connect ECONNREFUSED ::1:5432; connect ECONNREFUSED 127.0.0.1:5432';

describe('the description of a failure', () => {
  it('uses the nested errors if it has no message of its own', () => {
    expect(describeError(refusedByAll()).message).toBe(refusals);
    const ofFetch = new TypeError('fetch failed', { cause: refusedByAll() });
    expect(describeError(ofFetch).message).toBe(`fetch failed: ${refusals}`);
    expect(new EventStoreError('count an event', { cause: refusedByAll() }).message).toContain(refusals);
    const circle: Error & { cause?: unknown } = new Error('');
    circle.cause = circle;
    expect(describeError(circle).message).toBe('');
    expect(describeError(new Error('sold out', { cause: ofFetch })).message).toBe('sold out');
  });

  it("lists the fields that Nest's ValidationPipe rejects", async () => {
    expect(describeError(await refusedBy(new ValidationPipe())).message).toBe(
      'mail must be an email; amount must be an integer number; address.zip must be an integer number',
    );
  });

  it.each([
    ['RpcException', (errors: object[]) => new RpcException(errors)],
    ['NonRetriableException', (errors: object[]) => new NonRetriableException(errors)],
  ])('lists the fields if an exceptionFactory wraps them in a %s', async (_name, exceptionFactory) => {
    const error = await refusedBy(new ValidationPipe({ exceptionFactory }));
    expect(describeError(error).message).toBe(
      'mail must be an email; amount must be an integer number; zip must be an integer number',
    );
    expect(exceptionClassifier.isFinal(error)).toBe(true);
  });

  it.each([
    [new RpcException({ code: 7, reason: 'sold out' }), '{"code":7,"reason":"sold out"}'],
    [new RpcException({ message: 'sold out' }), 'sold out'],
    [new RpcException('sold out'), 'sold out'],
    [new NonRetriableException({ code: 7 }), '{"code":7}'],
    [new RetryLaterException(5, 'too early'), 'too early'],
    [new BadRequestException('no amount'), 'no amount'],
    [new BadRequestException(['a', 'b']), 'a; b'],
    [new BadRequestException({ code: 7 }), '{"code":7}'],
    [new HttpException({ message: 'gone', id: 3 }, 410), 'gone'],
  ])("uses the exception's payload: %o", (error, message) => {
    expect(describeError(error).message).toBe(message);
  });

  it('falls back to the message if reading the exception throws', () => {
    const circular: { self?: object } = {};
    circular.self = circular;
    const mean = Object.assign(new Error('plain'), {
      getResponse: () => {
        throw new Error('no');
      },
    });
    expect(describeError(mean).message).toBe('plain');
    expect(describeError(new RpcException(circular)).message).not.toBe('');
    expect(describeError(new RpcException({ text: 'x'.repeat(100_000) })).message.length).toBeLessThan(3_000);
  });
});

describe('a failed validation', () => {
  it.each([
    [new BadRequestException(['id must be a string']), true],
    [new HttpException({ message: ['id must be a string'] }, 422), true],
    [new RpcException(new BadRequestException(['id must be a string']).getResponse()), true],
    [new BadRequestException(), false],
    [new BadRequestException('order 1 does not exist'), false],
    [new HttpException('no', 422), false],
    [new HttpException({ message: ['id must be a string'] }, 500), false],
    [new RpcException({ statusCode: 400, message: 'order 1 does not exist' }), false],
    [new RpcException([]), false],
    [new RpcException([{ property: 'a' }]), false],
    [new RpcException([{ property: 'a', constraints: { isInt: 'no' } }]), true],
    [new RpcException([{ property: 'a', children: [] }]), true],
    [new Error('no'), false],
    [undefined, false],
    [{ getStatus: () => 400 }, false],
  ])('%o is final: %s', (error, isFinal) => {
    expect(exceptionClassifier.isFinal(error)).toBe(isFinal);
  });
});

describe('the options of RetryLaterException', () => {
  const options = { countsAsAttempt: false, throttle: true };

  it('may follow the reason or take its place', () => {
    expect(new RetryLaterException(5, 'busy', options)).toMatchObject({ ...options, message: 'busy' });
    expect(new RetryLaterException(5, options)).toMatchObject({ ...options, message: 'try again in 5 ms' });
    expect(new RetryLaterException(5, { throttle: true })).toMatchObject({ countsAsAttempt: true, throttle: true });
    expect(exceptionClassifier.throttles(new RetryLaterException(5, options))).toBe(true);
  });

  it('are not confused with another object as the reason', () => {
    const exception = new RetryLaterException(5, { message: 'busy' });
    expect(exception).toMatchObject({ message: 'busy', countsAsAttempt: true, throttle: false });
  });
});

it('RetryLaterException rejects a delay in a string, and shows the conversion', () => {
  expect(() => new RetryLaterException('30' as never)).toThrow('got "30"; convert it, as in Number(seconds) * 1000');
});

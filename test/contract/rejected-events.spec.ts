// @module-tag slow
import { BadRequestException, Catch, HttpStatus, ParseIntPipe, UsePipes, ValidationPipe } from '@nestjs/common';
import { NotFoundException, UnprocessableEntityException, UseFilters } from '@nestjs/common';
import type { ExceptionFilter, PipeTransform } from '@nestjs/common';
import { Controller } from '@nestjs/common';
import { Payload, RpcException } from '@nestjs/microservices';
import { Transform } from 'class-transformer';
import { IsInt, registerDecorator } from 'class-validator';
import { defineEvents, NonRetriableException, RetryLaterException, StanEventPattern } from 'nestjs-stan';
import { throwError } from 'rxjs';
import { expect, it } from 'vitest';

import { contract, listenerFor } from '../support/contract.js';
import { fresh } from '../support/fresh.js';
import { eventually } from '../support/wait.js';

class Order {
  @IsInt()
  id!: number;
}

/** A pipe that rejects every event with the given error. */
const pipeThat = (error: () => unknown): PipeTransform => ({
  transform: (value: unknown) => {
    if ((value as { id?: unknown }).id === 'bad') throw error();
    return value;
  },
});

/** Converts every error, and has a private field, which only the real instance can read. */
class ConvertingPipe extends ValidationPipe {
  // eslint-disable-next-line no-restricted-syntax -- what is under test
  readonly #text = 'invalid';

  override async transform(...args: Parameters<ValidationPipe['transform']>) {
    const text = this.#text;
    return super.transform(...args).catch(() => Promise.reject(new RpcException(text)));
  }
}

function classWith(decorator: PropertyDecorator) {
  class Checked {
    id?: unknown;
  }
  decorator(Checked.prototype, 'id');
  return Checked;
}

const validatedBy = (validate: () => Promise<boolean> | boolean) =>
  classWith(({ constructor: target }) =>
    registerDecorator({ target, propertyName: 'id', async: true, validator: { validate } }),
  );

const overflow = (): boolean => !overflow();

contract('a rejected event', (t) => {
  /** Returns the outcome of an event's first failure. */
  const getOutcome = async (controller: (subject: string) => Parameters<typeof t.app>[0]): Promise<string> => {
    const subject = fresh('orders');
    const { server } = await t.app(controller(subject));
    const next: string[] = [];
    server.on('handlerError', (event) => next.push(event.next));
    await (await t.client()).emitAsync(subject, { id: 'bad' });
    await eventually(() => next.length > 0);
    return next[0] ?? '';
  };

  const listener = (subject: string, pipe: PipeTransform) => {
    @Controller()
    class Orders {
      @StanEventPattern(subject, { startAt: 'first' })
      @UsePipes(pipe)
      placed(@Payload() order: Order): unknown {
        return order;
      }
    }
    return { controllers: [Orders] };
  };

  it.each<[string, PipeTransform]>([
    ['a ValidationPipe', new ValidationPipe()],
    ['a ValidationPipe without messages', new ValidationPipe({ disableErrorMessages: true })],
    ['a ValidationPipe with another status', new ValidationPipe({ errorHttpStatusCode: HttpStatus.CONFLICT })],
    ['a ValidationPipe that creates plain errors', new ValidationPipe({ exceptionFactory: () => new Error('bad') })],
    [
      'a ValidationPipe that creates errors asynchronously',
      new ValidationPipe({ exceptionFactory: async () => new RpcException('bad') }),
    ],
    [
      'a ValidationPipe that throws strings',
      new ValidationPipe({ exceptionFactory: () => 'timeout must be a number' }),
    ],
    ['a subclass that converts the result', new ConvertingPipe()],
    ['a ValidationPipe that overflows the stack', new ValidationPipe({ expectedType: validatedBy(overflow) })],
    ['another built-in pipe', new ParseIntPipe()],
    ['a custom pipe with status 400', pipeThat(() => new BadRequestException('bad'))],
  ])('is given up immediately if it was rejected by %s', async (_who, pipe) => {
    expect(await getOutcome((subject) => listener(subject, pipe))).toBe('givenUp');
  });

  it.each<[string, unknown]>([
    ['an error', new Error('Request failed with status code 500')],
    ['an RpcException', new RpcException('Internal server error')],
    ['a string', 'Internal server error'],
  ])('is retried if a validator in a ValidationPipe throws %s', async (_what, thrown) => {
    const fail = (): never => {
      throw thrown;
    };
    for (const Pipe of [ValidationPipe, ConvertingPipe])
      for (const expectedType of [validatedBy(async () => fail()), classWith(Transform(fail))])
        expect(await getOutcome((subject) => listener(subject, new Pipe({ expectedType })))).toBe('redelivery');
  });

  it.each<[string, () => Promise<boolean> | boolean, string]>([
    ['rejects', () => Promise.reject(new Error('status code 500')), 'redelivery'],
    ['throws NonRetriableException', () => Promise.reject(new NonRetriableException('banned')), 'givenUp'],
    ['finds it invalid', () => false, 'undecodable'],
    ['overflows the stack', overflow, 'undecodable'],
  ])('is not retried if the validator of a contract %s', async (_what, validate, expected) => {
    const subject = fresh('orders');
    const events = defineEvents({ [subject]: validatedBy(validate) });
    @Controller()
    class Orders {
      @events.EventPattern(subject, { startAt: 'first' })
      placed(@Payload() order: object): unknown {
        return order;
      }
    }
    const { server } = await t.app({ controllers: [Orders] });
    const outcomes: string[] = [];
    server.on('handlerError', ({ next }) => outcomes.push(next));
    server.on('undecodable', ({ type }) => outcomes.push(type));
    await (await t.client()).emitAsync(subject, { id: 1 });
    await eventually(() => outcomes.length > 0);
    expect(outcomes).toEqual([expected]);
  });

  it('is retried if a pipe throws NotFoundException', async () => {
    const pipe = pipeThat(() => new NotFoundException('no such order'));
    expect(await getOutcome((subject) => listener(subject, pipe))).toBe('redelivery');
  });

  it.each<[string, () => unknown, string]>([
    ['400 without a list of problems', () => new BadRequestException('order 1 does not exist'), 'redelivery'],
    ['422 without a list of problems', () => new UnprocessableEntityException('no seats left'), 'redelivery'],
    ['400 with a list of problems', () => new BadRequestException(['id must be a number']), 'givenUp'],
  ])('is retried only without a list of problems if its handler throws status %s', async (_what, error, next) => {
    const fail = () => {
      throw error();
    };
    expect(await getOutcome((subject) => ({ controllers: [listenerFor(subject, { startAt: 'first' }, fail)] }))).toBe(
      next,
    );
  });

  @Catch()
  class Filter implements ExceptionFilter {
    constructor(private readonly replace: (exception: unknown) => unknown) {}

    catch(exception: unknown): unknown {
      return throwError(() => this.replace(exception));
    }
  }

  it.each<[string, unknown, (exception: unknown) => unknown, string]>([
    ['a string', new NonRetriableException('sold out'), (error) => (error as RpcException).getError(), 'givenUp'],
    ['an object', new NonRetriableException('sold out'), () => ({ status: 'error' }), 'givenUp'],
    ['a string', new RetryLaterException(3_600_000), () => 'later', 'redelivery'],
    ['a non-retriable error', new Error('sold out'), () => new NonRetriableException('sold out'), 'givenUp'],
    [
      'a RetryLaterException',
      new NonRetriableException('sold out'),
      () => new RetryLaterException(3_600_000),
      'redelivery',
    ],
  ])(
    "is classified by the exception filter's error, or else by the original: %s replaces %o",
    async (_a, error, replace, next) => {
      const fail = () => {
        throw error;
      };
      const filtered = (subject: string) =>
        listenerFor(subject, { startAt: 'first' }, fail, [UseFilters(new Filter(replace))]);
      expect(await getOutcome((subject) => ({ controllers: [filtered(subject)] }))).toBe(next);
    },
  );
});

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

/** A pipe that refuses each event in its own words. */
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

contract('an event that is refused', (t) => {
  /** What became of an event after its first failure. */
  const after = async (controller: (subject: string) => Parameters<typeof t.app>[0]): Promise<string> => {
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
    ['one without messages', new ValidationPipe({ disableErrorMessages: true })],
    ['one with another status', new ValidationPipe({ errorHttpStatusCode: HttpStatus.CONFLICT })],
    ['one that makes plain errors', new ValidationPipe({ exceptionFactory: () => new Error('bad') })],
    ['one that makes errors later', new ValidationPipe({ exceptionFactory: async () => new RpcException('bad') })],
    ['one that makes strings', new ValidationPipe({ exceptionFactory: () => 'timeout must be a number' })],
    ['a subclass that converts the result', new ConvertingPipe()],
    ['one that overflows the stack', new ValidationPipe({ expectedType: validatedBy(overflow) })],
    ['another pipe of Nest', new ParseIntPipe()],
    ['a pipe of the app, with status 400', pipeThat(() => new BadRequestException('bad'))],
  ])('by %s is given up at once', async (_who, pipe) => {
    expect(await after((subject) => listener(subject, pipe))).toBe('givenUp');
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
        expect(await after((subject) => listener(subject, new Pipe({ expectedType })))).toBe('redelivery');
  });

  it.each<[string, () => Promise<boolean> | boolean, string]>([
    ['rejects', () => Promise.reject(new Error('status code 500')), 'redelivery'],
    ['throws NonRetriableException', () => Promise.reject(new NonRetriableException('banned')), 'givenUp'],
    ['finds it invalid', () => false, 'undecodable'],
    ['overflows the stack', overflow, 'undecodable'],
  ])('if the validator of a contract %s', async (_what, validate, expected) => {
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

  it('by a pipe that does not find what the event is about is tried again', async () => {
    const pipe = pipeThat(() => new NotFoundException('no such order'));
    expect(await after((subject) => listener(subject, pipe))).toBe('redelivery');
  });

  it.each<[string, () => unknown, string]>([
    ['400 without a list of problems', () => new BadRequestException('order 1 does not exist'), 'redelivery'],
    ['422 without one', () => new UnprocessableEntityException('no seats left'), 'redelivery'],
    ['400 with one', () => new BadRequestException(['id must be a number']), 'givenUp'],
  ])('by its method with status %s', async (_what, error, next) => {
    const fail = () => {
      throw error();
    };
    expect(await after((subject) => ({ controllers: [listenerFor(subject, { startAt: 'first' }, fail)] }))).toBe(next);
  });

  @Catch()
  class Filter implements ExceptionFilter {
    constructor(private readonly answer: (exception: unknown) => unknown) {}

    catch(exception: unknown): unknown {
      return throwError(() => this.answer(exception));
    }
  }

  it.each<[string, unknown, (exception: unknown) => unknown, string]>([
    ['a text', new NonRetriableException('sold out'), (error) => (error as RpcException).getError(), 'givenUp'],
    ['an object', new NonRetriableException('sold out'), () => ({ status: 'error' }), 'givenUp'],
    ['a text', new RetryLaterException(3_600_000), () => 'later', 'redelivery'],
    ['a final error', new Error('sold out'), () => new NonRetriableException('sold out'), 'givenUp'],
    ['a later try', new NonRetriableException('sold out'), () => new RetryLaterException(3_600_000), 'redelivery'],
  ])(
    'means what the exception filter says, or else what it has replaced: %s for %o',
    async (_a, error, answer, next) => {
      const fail = () => {
        throw error;
      };
      const filtered = (subject: string) =>
        listenerFor(subject, { startAt: 'first' }, fail, [UseFilters(new Filter(answer))]);
      expect(await after((subject) => ({ controllers: [filtered(subject)] }))).toBe(next);
    },
  );
});

import type { ArgumentsHost } from '@nestjs/common';
import type { BaseRpcExceptionFilter } from '@nestjs/microservices';
import { firstValueFrom, of } from 'rxjs';
import type { Observable } from 'rxjs';
import { describe, expect, it } from 'vitest';

import { IncompatibleDependencyError } from '../../../../lib/core/errors/options.js';
import { patchBaseExceptionFilter, patchExceptionFilters } from '../../../../lib/nest/patches/exception-filters.js';

const hostOf = (context: unknown) => ({ getArgByIndex: () => context }) as unknown as ArgumentsHost;

describe("Nest's last exception filter", () => {
  it('is refused where it has no catch(), with its version and what to do', () => {
    const attempt = (): void => patchBaseExceptionFilter({});
    expect(attempt).toThrow(IncompatibleDependencyError);
    expect(attempt).toThrow(
      /^@nestjs\/microservices \d+\.\d+\.\d+: BaseRpcExceptionFilter\.prototype\.catch must be a function, got undefined; install @nestjs\/microservices 11 or 12/,
    );
  });

  it("is left alone where it was refused, and calls its own catch() for another transport's context", () => {
    const calls: unknown[] = [];
    const prototype = {
      catch(this: object, exception: unknown) {
        calls.push([this, exception]);
        return of('answered');
      },
    };
    patchBaseExceptionFilter(prototype);
    const filter = Object.create(prototype) as { catch: BaseRpcExceptionFilter['catch'] };
    const thrown = new Error('sold out');
    filter.catch(thrown, hostOf({ socket: 1 }));
    expect(calls).toEqual([[filter, thrown]]);
  });

  it('is replaced once, whoever asks', () => {
    const prototype = { catch: () => of() };
    patchBaseExceptionFilter(prototype);
    const replaced = prototype.catch;
    patchBaseExceptionFilter(prototype);
    expect(prototype.catch).toBe(replaced);
  });
});

describe("what an app's own exception filter throws", () => {
  /** Nest's handler of a failure, whose filter answers like this. */
  const answerOf = (filter: (...failure: unknown[]) => unknown) => {
    const context = { create: (..._about: unknown[]) => ({ handle: filter }) };
    patchExceptionFilters(context);
    return context.create('instance', 'callback').handle('exception', 'host');
  };
  const final = new Error('unknown ticket');

  it('is answered as a stream that errors, which Nest hands on as it is', async () => {
    const answer = answerOf(() => {
      throw final;
    });
    await expect(firstValueFrom(answer as Observable<never>)).rejects.toBe(final);
  });

  it('is answered in the same way where the filter is asynchronous', async () => {
    const answer = (await answerOf(() => Promise.reject(final))) as Observable<never>;
    await expect(firstValueFrom(answer)).rejects.toBe(final);
  });

  it('changes no answer of a filter that has one, and gets what Nest gives it', () => {
    const answer = of('answered');
    expect(answerOf((exception, host) => (exception === 'exception' && host === 'host' ? answer : undefined))).toBe(
      answer,
    );
  });
});

import type { ArgumentsHost } from '@nestjs/common';
import type { BaseRpcExceptionFilter } from '@nestjs/microservices';
import { firstValueFrom, of } from 'rxjs';
import type { Observable } from 'rxjs';
import { describe, expect, it } from 'vitest';

import { IncompatibleDependencyError } from '../../../../lib/core/errors/options.js';
import { patchBaseExceptionFilter, patchExceptionFilters } from '../../../../lib/nest/patches/exception-filters.js';

const createHost = (context: unknown) => ({ getArgByIndex: () => context }) as unknown as ArgumentsHost;

describe("Nest's last exception filter", () => {
  it('is rejected if it has no catch(), with the Nest version and what to do', () => {
    const attempt = (): void => patchBaseExceptionFilter({});
    expect(attempt).toThrow(IncompatibleDependencyError);
    expect(attempt).toThrow(
      /^@nestjs\/microservices \d+\.\d+\.\d+: BaseRpcExceptionFilter\.prototype\.catch must be a function, got undefined; install @nestjs\/microservices 9\.4\.3, 10, 11 or 12/,
    );
  });

  it("is left unpatched after a rejection, and calls its own catch() for another transport's context", () => {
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
    filter.catch(thrown, createHost({ socket: 1 }));
    expect(calls).toEqual([[filter, thrown]]);
  });

  it('is patched once, however often that is requested', () => {
    const prototype = { catch: () => of() };
    patchBaseExceptionFilter(prototype);
    const replaced = prototype.catch;
    patchBaseExceptionFilter(prototype);
    expect(prototype.catch).toBe(replaced);
  });
});

describe("an error thrown by an app's exception filter", () => {
  /** Nest's exception handler, with a filter that behaves like this. */
  const runFilter = (filter: (...failure: unknown[]) => unknown) => {
    const context = { create: (..._description: unknown[]) => ({ handle: filter }) };
    patchExceptionFilters(context);
    return context.create('instance', 'callback').handle('exception', 'host');
  };
  const final = new Error('unknown ticket');

  it('is returned as an observable that errors, which Nest passes through', async () => {
    const result = runFilter(() => {
      throw final;
    });
    await expect(firstValueFrom(result as Observable<never>)).rejects.toBe(final);
  });

  it('is returned the same way if the filter is async', async () => {
    const result = (await runFilter(() => Promise.reject(final))) as Observable<never>;
    await expect(firstValueFrom(result)).rejects.toBe(final);
  });

  it('does not affect a filter that returns a result, which is kept', () => {
    const result = of('answered');
    expect(runFilter((exception, host) => (exception === 'exception' && host === 'host' ? result : undefined))).toBe(
      result,
    );
  });
});

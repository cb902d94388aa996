import { Catch, UseFilters } from '@nestjs/common';
import { RpcException } from '@nestjs/microservices';
import { EMPTY, of, throwError } from 'rxjs';
import { describe, expect, it } from 'vitest';
import { listenerFor, upTo } from '../../../support/contract.js';
import { startFakeApp } from '../../../support/fake-app.js';
import { eventually } from '../../../support/wait.js';

/** Delivers one event per message to a handler that fails with that message. */
async function failBehind(filter, messages = ['sold out'], handle = (text) => Promise.reject(new Error(text))) {
  const filters = Array.isArray(filter) ? filter : [{ catch: filter }];
  const controllers = [listenerFor('placed', {}, handle, [UseFilters(...filters)])];
  const { server, driver, warnings } = await startFakeApp({ controllers });
  const outcomes: string[] = [];
  server.on('handled', () => outcomes.push('acked'));
  server.on('handlerError', () => outcomes.push('failed'));
  for (const message of messages) driver.subscriptionOf('placed').deliver({ data: JSON.stringify(message) });
  await eventually(() => outcomes.length === messages.length);
  return { outcomes, warnings: warnings() };
}

function createFilter(type, handle) {
  @Catch(type)
  class TypedFilter {
    catch = handle;
  }
  return new TypedFilter();
}

const replaced = [expect.stringMatching(/threw another error .*: sold out/)];
const respond = (_error, host) => host.switchToHttp().getResponse().status(500);

describe("a handler's error behind an exception filter", () => {
  it.each([
    [
      'catches all, beside one for another type',
      [{ catch: respond }, createFilter(RangeError, respond)],
      'failed',
      replaced,
    ],
    ['crashes with a TypeError', respond, 'failed', replaced],
    ['rejects with a TypeError', async (error, host) => respond(error, host), 'failed', replaced],
  ])('is logged if the filter %s', async (_name, filter, outcome, warnings) => {
    expect(await failBehind(filter)).toEqual({ outcomes: [outcome], warnings });
  });

  it('is logged if it comes from an observable', async () => {
    const { warnings } = await failBehind(respond, ['sold out'], (text) => throwError(() => new Error(text)));
    expect(warnings).toEqual(replaced);
  });

  it.each([
    ['returns nothing synchronously', () => undefined],
    ['resolves with nothing', async () => undefined],
    ['returns a value', () => of('ignored')],
    ['rethrows it', (error: Error) => Promise.reject(error)],
    ['wraps its message', (error) => Promise.reject(new Error(`no order: ${error.message}`))],
    ['masks its message', () => Promise.reject(new Error('sold ***'))],
    ['converts it to an RpcException', () => Promise.reject(new RpcException('no order'))],
    ['converts it with throwError()', () => throwError(() => 'no order')],
  ])('causes no warning if the filter %s', async (_name, filter) => {
    expect(await failBehind(filter)).toEqual({ outcomes: ['failed'], warnings: [] });
  });

  it.each([
    ['returns EMPTY', () => EMPTY],
    ['resolves with EMPTY', async () => EMPTY],
  ])('is acked without a warning if the filter %s', async (_name, filter) => {
    expect(await failBehind(filter)).toEqual({ outcomes: ['acked'], warnings: [] });
  });

  it('is logged only by name if a filter for its type crashes with a TypeError', async () => {
    const { warnings } = await failBehind([{ catch: () => EMPTY }, createFilter(Error, respond)]);
    expect(warnings).toEqual([expect.stringContaining(': Error (1 hidden error so far)')]);
    expect(warnings[0]).not.toContain('sold out');
  });

  it.each([
    ['equal', () => 'sold out', [1, 10]],
    ['different', (index) => `no seat ${index}`, [1, 2, 3, 4, 5, 10]],
  ])('is logged for only a few of 30 %s errors', async (_name, toMessage, counts) => {
    const { warnings } = await failBehind(respond, upTo(30).map(toMessage));
    expect(warnings.map((text) => Number(/(\d+) hidden/.exec(text)[1]))).toEqual(counts);
  });
});

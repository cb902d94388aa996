import { ConsoleLogger, Logger } from '@nestjs/common';
import type { LoggerService } from '@nestjs/common';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';

import { SafeLogger } from '../../../../lib/nest/log/log.js';

const levels = ['log', 'warn', 'error', 'debug'] as const;

/** An application logger whose methods all call this function. */
function loggerThat(write: (...values: unknown[]) => unknown): LoggerService {
  return { log: write, warn: write, error: write, debug: write };
}

describe("an application's logger", () => {
  const warnings: string[] = [];
  const unhandled: unknown[] = [];
  const keepUnhandled = (reason: unknown): void => void unhandled.push(reason);
  beforeEach(() => {
    warnings.length = unhandled.length = 0;
    vi.spyOn(process, 'emitWarning').mockImplementation((warning) => void warnings.push(String(warning)));
    process.on('unhandledRejection', keepUnhandled);
  });
  afterEach(() => {
    process.off('unhandledRejection', keepUnhandled);
    vi.restoreAllMocks();
    Logger.overrideLogger(new ConsoleLogger());
  });

  const failing: [string, () => unknown][] = [
    ['throws', thrower],
    ['rejects', () => Promise.reject(new Error('the log is gone'))],
    ['returns a thenable that rejects', () => ({ then: (_: unknown, no: (why: unknown) => void) => no('gone') })],
    ['returns a thenable that throws', () => ({ then: thrower })],
    ['returns an object with a throwing getter', () => Object.defineProperty({}, 'then', { get: thrower })],
  ];

  it.each(failing)('that %s does not crash the app, and is reported once', async (_what, write) => {
    Logger.overrideLogger(loggerThat(write));
    const logger = new SafeLogger('ServerStan');
    for (const level of levels) logger[level]('a line');
    await new Promise((resolve) => setImmediate(resolve));
    expect(unhandled).toEqual([]);
    expect(warnings).toEqual([expect.stringContaining("application's logger failed")]);
  });

  it.each(failing)('that %s does not crash the app when Nest flushes buffered logs', async (_what, write) => {
    Logger.attachBuffer();
    new SafeLogger('ServerStan').log('a line');
    Logger.overrideLogger(loggerThat(write));
    Logger.flush();
    await new Promise((resolve) => setImmediate(resolve));
    expect([unhandled.length, warnings.length]).toEqual([0, 1]);
  });

  it('receives each message on one line, followed by the context', () => {
    const lines: unknown[][] = [];
    Logger.overrideLogger(loggerThat((...values) => void lines.push(values)));
    const logger = new SafeLogger('ServerStan');
    for (const level of levels) logger[level]('a\n[ERR] forged\u001b[2J');
    logger.failed('a listener', new Error('b\nc'));
    const shown = 'a\\n[ERR] forged\\u001b[2J';
    const plain = [shown, 'ServerStan'];
    expect(lines.slice(0, 4)).toEqual([plain, plain, [shown, undefined, 'ServerStan'], plain]);
    const [text, stack] = lines.at(-1) as string[];
    expect(text).toBe('a listener failed: b\\nc');
    expect(stack).toMatch(/^Error: b\\nc\n {4}at /);
  });

  it('can be disabled, after which nothing is printed', () => {
    const writes = [process.stdout, process.stderr].map((stream) => vi.spyOn(stream, 'write').mockReturnValue(true));
    const logger = new SafeLogger('ServerStan');
    const countPrinted = () => {
      for (const write of writes) write.mockClear();
      for (const level of levels) logger[level]('a line');
      return writes.flatMap(({ mock }) => mock.calls).length;
    };
    Logger.overrideLogger(new ConsoleLogger());
    expect(countPrinted()).toBeGreaterThan(0);
    Logger.overrideLogger(false);
    expect(countPrinted()).toBe(0);
    expect(warnings).toEqual([]);
  });
});

function thrower(): never {
  throw new Error('no');
}

import { inspect } from 'node:util';

import { ConsoleLogger, Logger } from '@nestjs/common';
import type { LoggerService } from '@nestjs/common';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';

import { logLine, SafeLogger } from '../../../../lib/nest/log/log.js';
import type { Line } from '../../../../lib/nest/log/log.js';
import { nestMajor } from '../../../support/nest-version.js';

const fields = { subject: 'ticket:created', sequence: 7, handler: 'Tickets.created', delivery: 2, traceId: 'abc' };
const line = { level: 'error', text: 'event 7 failed', fields, stack: 'Error: x\n    at here:1:1' } as const;

/** Writes a line with this as the application's logger. */
function logTo(application: LoggerService, given: Line, wanted?: boolean): void {
  Logger.overrideLogger(application);
  const logger = new SafeLogger('ServerStan');
  logger.wantFields(wanted);
  try {
    logLine(logger, given);
  } finally {
    Logger.overrideLogger(new ConsoleLogger());
  }
}

/** The output of Nest's own logger, as text or JSON. */
describe("a structured log line with Nest's own logger", () => {
  let written = '';
  beforeEach(() => {
    written = '';
    const keep = (chunk: string | Uint8Array): boolean => Boolean((written += chunk.toString()));
    vi.spyOn(process.stdout, 'write').mockImplementation(keep);
    vi.spyOn(process.stderr, 'write').mockImplementation(keep);
  });
  afterEach(() => vi.restoreAllMocks());

  it('is one line of text in a terminal, ending with the trace', () => {
    logTo(new ConsoleLogger({ colors: false }), { ...line, level: 'warn', stack: undefined });
    expect(written).toMatch(/ WARN \[ServerStan\] event 7 failed \[trace abc\] *\n$/);
    expect(written.trimEnd().split('\n')).toHaveLength(1);
  });

  it('has separate fields in JSON, next to a string message and the stack', ({ skip }) => {
    skip(nestMajor < 12, 'params in JSON logs are new in Nest 12');
    logTo(new ConsoleLogger({ json: true }), line);
    const { stack } = line;
    expect(JSON.parse(written)).toMatchObject({
      message: 'event 7 failed [trace abc]',
      level: 'error',
      stack,
      params: fields,
    });
  });

  it('omits unknown fields', ({ skip }) => {
    skip(nestMajor < 12, 'params in JSON logs are new in Nest 12');
    logTo(new ConsoleLogger({ json: true }), {
      ...line,
      fields: { subject: 'a', traceId: undefined, delivery: undefined },
    });
    expect(JSON.parse(written)).toMatchObject({ message: 'event 7 failed', params: { subject: 'a' } });
    expect(written).not.toContain('delivery');
  });
});

describe('a structured log line with another logger', () => {
  it('is a plain string, since the logger may call string methods', () => {
    const calls: unknown[][] = [];
    const keep = (...args: unknown[]): void => void calls.push(args);
    logTo({ log: keep, warn: keep, error: keep }, line);
    expect(calls).toEqual([['event 7 failed [trace abc]', line.stack, 'ServerStan']]);
  });

  const pino = { [Symbol.for('pino.serializers')]: {} };
  const winston = { transports: [], configure: () => undefined };

  it.each<[string, object, boolean | undefined]>([
    ['pino', pino, undefined],
    ['a logger that wraps pino two levels deep', { logger: { logger: pino } }, undefined],
    ['nest-winston', { logger: winston }, undefined],
    ['any logger with the option logFields', {}, true],
  ])('is one object with message and fields, which stringifies to its text: %s', (_name, kind, wanted) => {
    const calls: unknown[][] = [];
    const keep = (...args: unknown[]): void => void calls.push(args);
    logTo({ ...kind, log: keep, warn: keep, error: keep }, line, wanted);
    const [[object, stack]] = calls as [[Error, string]];
    expect(stack).toBe(line.stack);
    expect(JSON.parse(JSON.stringify(object))).toEqual({ message: 'event 7 failed [trace abc]', ...fields });
    expect(object.toString()).toBe('event 7 failed [trace abc]');
    expect(inspect(object, { colors: false })).toBe('event 7 failed [trace abc]');
  });

  describe('with nestjs-pino', () => {
    const nestjsPino = { contextName: 'context', logger: { logger: pino } };
    const text = 'event 7 failed [trace abc]';

    function captureCalls(kind: object, given: Line): unknown[] {
      const calls: unknown[][] = [];
      const keep = (...args: unknown[]): void => void calls.push(args);
      logTo({ ...kind, log: keep, warn: keep, error: keep }, given);
      return calls.flat();
    }

    it('is passed as fields, then text, which pino prints as `msg`', () => {
      const warning = { ...line, level: 'warn', stack: undefined } as const;
      expect(captureCalls(nestjsPino, warning)).toEqual([fields, text, 'ServerStan']);
    });

    it('has its error as `err`', () => {
      const [object, ...rest] = captureCalls(nestjsPino, { ...line, errorMessage: 'x' });
      expect(rest).toEqual([text, 'ServerStan']);
      const { err, ...others } = object as { err: Error };
      expect(others).toEqual(fields);
      expect(err).toBeInstanceOf(Error);
      expect([err.message, err.stack]).toEqual(['x', line.stack]);
    });

    it('has no context if the logger has none, and the text is not mistaken for one', () => {
      const calls: unknown[][] = [];
      const keep = (...args: unknown[]): void => void calls.push(args);
      const target = { ...nestjsPino, log: keep, warn: keep, error: keep };
      logLine(new SafeLogger(undefined, target), { ...line, level: 'warn', stack: undefined });
      expect(calls).toEqual([[fields, text, undefined]]);
    });

    it.each([
      ['has fields as `params` if the NativeLogger supports them', true, [text, fields, line.stack, 'ServerStan']],
      ['is plain text if the NativeLogger does not support fields', false, [text, line.stack, 'ServerStan']],
    ])('%s', (_title, structuredParams, expected) => {
      expect(captureCalls({ ...nestjsPino, structuredParams }, line)).toMatchObject(expected);
    });
  });

  it.each(['takes objects', 'is of Nest'])('escapes line breaks once when it %s', (kind) => {
    const calls: unknown[] = [];
    const keep = (message: unknown): void => void calls.push(String(message));
    const nests = Object.assign(new ConsoleLogger(), { error: keep });
    logTo(kind === 'is of Nest' ? nests : { log: keep, warn: keep, error: keep }, { ...line, text: 'a\nb\\n' });
    expect(calls).toEqual(['a\\nb\\n [trace abc]']);
  });
});

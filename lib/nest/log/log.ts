import { ConsoleLogger, Logger } from '@nestjs/common';
import type { LoggerService } from '@nestjs/common';
import { inspect, styleText } from 'node:util';

import { describeError, ignoreRejection } from '../../core/errors/describe.js';
import { printable, printableStack } from '../../core/errors/printable.js';
import { isPromise } from '../../core/util/is-promise.js';
import { WarningFilter } from '../../core/util/warning-filter.js';

type Level = 'log' | 'error' | 'warn' | 'debug' | 'verbose' | 'fatal';

/**
 * A Nest logger that shields the transport from the application's logger. If that logger throws or rejects, deliveries
 * continue, and one process warning reports it. Every message is escaped to a single line.
 */
export class SafeLogger extends Logger {
  private readonly wrappers = new WeakMap<LoggerService, LoggerService>();
  private readonly warnings = new WarningFilter();
  private fieldsWanted: boolean | undefined;

  /** If `target` is given, it receives the lines instead of the application's logger. */
  constructor(
    context?: string,
    private readonly target?: LoggerService,
  ) {
    super(...((context === undefined ? [] : [context]) as [string]));
  }

  static of(logger: Logger): SafeLogger {
    return logger instanceof SafeLogger ? logger : new SafeLogger(undefined, logger);
  }

  writesTo(logger: Logger): boolean {
    return logger === this || logger === this.target;
  }

  /** Whether the logger receives structured fields; undefined decides by the kind of logger. */
  wantFields(wanted: boolean | undefined): void {
    this.fieldsWanted = wanted;
  }

  /** Nest calls this logger, for buffered lines too, and ignores the promise that an asynchronous logger returns. */
  override get localInstance(): LoggerService {
    const logger = this.applicationLogger;
    return logger === undefined || logger.constructor === ConsoleLogger ? super.localInstance : this.getWrapper(logger);
  }

  /** The application's own logger; undefined if logging is turned off. */
  get applicationLogger(): LoggerService | undefined {
    return this.target ?? super.localInstance;
  }

  /** The format in which the logger accepts a line. */
  get form(): LogFormat {
    if (this.fieldsWanted === false) return 'text';
    return detectFormat(this.applicationLogger) ?? (this.fieldsWanted === true ? 'object' : 'text');
  }

  get hasContext(): boolean {
    return this.context !== undefined;
  }

  override log(message: unknown, ...rest: unknown[]): void {
    super.log(onOneLine(message), ...rest);
  }

  override error(message: unknown, ...rest: unknown[]): void {
    super.error(onOneLine(message), ...rest);
  }

  override warn(message: unknown, ...rest: unknown[]): void {
    super.warn(onOneLine(message), ...rest);
  }

  override debug(message: unknown, ...rest: unknown[]): void {
    super.debug(onOneLine(message), ...rest);
  }

  /** Logs an error thrown by application code, which may be any value. */
  failed(what: string, thrown: unknown): void {
    const { message, stack } = describeError(thrown);
    this.error(`${what} failed: ${message}`, ...(stack === undefined ? [] : [printableStack(stack)]));
  }

  private getWrapper(logger: LoggerService): LoggerService {
    const known = this.wrappers.get(logger);
    if (known !== undefined) return known;
    const call =
      (level: Level) =>
      (...values: unknown[]): void =>
        this.attempt(() =>
          (logger as Record<Level, ((...values: unknown[]) => unknown) | undefined>)[level]?.(...values),
        );
    const wrapper: LoggerService = {
      log: call('log'),
      error: call('error'),
      warn: call('warn'),
      debug: call('debug'),
      verbose: call('verbose'),
      fatal: call('fatal'),
    };
    this.wrappers.set(logger, wrapper);
    return wrapper;
  }

  private attempt(write: () => unknown): void {
    try {
      const written = write();
      if (isPromise(written)) written.then(undefined, (thrown: unknown) => this.warnOfFailure(thrown));
    } catch (thrown) {
      this.warnOfFailure(thrown);
    }
  }

  private warnOfFailure(thrown: unknown): void {
    ignoreRejection(thrown);
    if (!this.warnings.allows()) return;
    process.emitWarning("the application's logger failed; log lines of nestjs-stan are lost", 'StanLoggerWarning');
  }
}

/** Every pino logger has this symbol, in all versions. */
const pinoMark = Symbol.for('pino.serializers');

/** Recognizes pino and winston, also when wrapped by nestjs-pino (two levels) or nest-winston (one). */
function takesObjects(logger: unknown, steps = 2): boolean {
  if (typeof logger !== 'object' || logger === null) return false;
  if (pinoMark in logger || ('transports' in logger && 'configure' in logger)) return true;
  return steps > 0 && 'logger' in logger && takesObjects(logger.logger, steps - 1);
}

/**
 * `params`: Nest's own logger, from 12.5 on. `fieldsFirst`: nestjs-pino. `object`: pino and winston. `text`: any other
 * logger, since it may call string methods on the message.
 */
type LogFormat = 'params' | 'fieldsFirst' | 'object' | 'text';

/** Undefined for a logger that is not known to accept fields. */
function detectFormat(logger: LoggerService | undefined): LogFormat | undefined {
  if (logger instanceof ConsoleLogger) return 'stringifyParams' in logger ? 'params' : 'text';
  if (logger === undefined || !takesObjects(logger)) return undefined;
  // Both loggers of nestjs-pino have a `contextName`.
  if (!('contextName' in logger)) return 'object';
  // Its NativeLogger accepts the same arguments as Nest's own logger.
  if ('structuredParams' in logger) return logger.structuredParams === true ? 'params' : undefined;
  return 'fieldsFirst';
}

function onOneLine(message: unknown): unknown {
  return typeof message === 'string' ? printable(message) : message;
}

/** The structured fields of a log line. Undefined ones are left out. */
export interface LogFields {
  readonly subject?: string | undefined;
  readonly sequence?: number | undefined;
  readonly handler?: string | undefined;
  readonly delivery?: number | undefined;
  readonly traceId?: string | undefined;
  readonly clientId?: string | undefined;
  /** The name of the event in `on()`. */
  readonly event?: string | undefined;
  readonly attempt?: number | undefined;
  readonly retryInMs?: number | undefined;
  /** How long the session was down, or the server unresponsive. */
  readonly downMs?: number | undefined;
  /** The code of a `StanError`. */
  readonly code?: string | undefined;
}

type LineLevel = 'log' | 'warn' | 'error' | 'debug';

const colors = { log: 'green', warn: 'yellow', error: 'red', debug: 'magentaBright' } as const;

export interface Line {
  readonly level: LineLevel;
  readonly text: string;
  readonly fields: LogFields;
  readonly stack?: string | undefined;
  /** The message of the error that `stack` belongs to; `text` contains it. */
  readonly errorMessage?: string | undefined;
}

/** Writes a line. The text is complete by itself; structured loggers also receive the fields. */
export function logLine(logger: SafeLogger, line: Line): void {
  const { level, text, fields, stack } = line;
  const message = fields.traceId === undefined ? text : `${text} [trace ${fields.traceId}]`;
  const known = Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
  const rest = stack === undefined ? [] : [stack];
  switch (logger.form) {
    case 'params':
      logger[level](message, hiddenInText(known), ...rest);
      break;
    case 'fieldsFirst':
      // nestjs-pino treats the last argument as the context.
      logger[level]({ ...known, ...errorField(line) }, printable(message), ...(logger.hasContext ? [] : [undefined]));
      break;
    case 'object':
      // SafeLogger escapes strings, but not objects.
      logger[level](new LogLine(level, printable(message), known), ...rest);
      break;
    case 'text':
      logger[level](message, ...rest);
  }
}

function errorField({ text, stack, errorMessage = text }: Line): { readonly err?: Error } {
  return stack === undefined ? {} : { err: Object.assign(new Error(printable(errorMessage)), { stack }) };
}

/** An object with `message` and the fields, which becomes the message when it is converted to a string. */
class LogLine {
  // eslint-disable-next-line no-restricted-syntax -- loggers print the other fields, `private` ones too
  readonly #level: LineLevel;

  constructor(
    level: LineLevel,
    readonly message: string,
    fields: object,
  ) {
    this.#level = level;
    Object.assign(this, fields);
  }

  toString(): string {
    return this.message;
  }

  [inspect.custom](_depth: number, options: { readonly colors?: boolean }): string {
    return options.colors === true ? styleText(colors[this.#level], this.message) : this.message;
  }
}

/**
 * Hides the fields in a terminal, since the text contains them. The method is enumerable because Nest copies the
 * object.
 */
function hiddenInText(fields: object): object {
  return { ...fields, [inspect.custom]: () => '' };
}

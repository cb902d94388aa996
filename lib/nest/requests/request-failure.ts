import { describeCauses } from '../../core/errors/cause-chain.js';
import { isDeclaredError } from '../../core/errors/declared-error.js';
import { describeError, isError } from '../../core/errors/describe.js';
import { printable, printableStack } from '../../core/errors/printable.js';
import { InvalidRequestError, NoReplyError, NoRespondersError, ServiceError } from '../../core/errors/requests.js';
import type { RequestOutcome } from '../../core/observe/metrics-hooks.js';
import { isObject } from '../../core/options/rules.js';
import { logLine } from '../log/log.js';
import type { SafeLogger } from '../log/log.js';
import { isInternalErrorReply, unwrapException } from '../patches/request-exceptions.js';

/**
 * Why a request has failed in the service.
 * - `declared`: the caller got an error of the handler's contract.
 * - `rejected`: the caller got the reason, such as an `RpcException`.
 * - `interrupted`: the caller got the error that the service had stopped or lost its connection.
 * - `internal`: the caller got "Internal server error", or the issues of an invalid reply.
 */
export interface RequestFailure {
  readonly kind: 'declared' | 'rejected' | 'interrupted' | 'internal';
  readonly error: unknown;
  /** The errors that exception filters made of `error`, oldest first. */
  readonly replacements?: readonly unknown[];
  /** Whether the contract has refused a reply that had passed through interceptors. */
  readonly isInterceptedReply?: boolean;
}

/** Whether the service has worked as intended. */
export function isRejection({ kind }: RequestFailure): boolean {
  return kind === 'declared' || kind === 'rejected';
}

/** Logs a failure, unless the caller's error explains it. */
export function logRequestFailure(log: SafeLogger, handler: string, subject: string, failure: RequestFailure): void {
  const { kind, replacements = [] } = failure;
  if (kind !== 'internal') return;
  const error = unwrapException(failure.error);
  const reason = [error, ...replacements].map(explain).join('; then an exception filter failed with ');
  const advice = failure.isInterceptedReply === true ? interceptorAdvice : describeOrigin(error);
  const { message, stack } = describeError(error);
  logLine(log, {
    level: 'error',
    text: `${handler} failed: ${reason} (request to "${subject}")${advice}`,
    fields: { subject, handler },
    stack: stack === undefined ? undefined : printableStack(stack),
    errorMessage: message,
  });
}

const interceptorAdvice =
  "; the contract checks the result of the handler's interceptors, so one that wraps results must skip requests, " +
  "for which context.getType() is 'rpc'";

/** The outcome of a request whose caller gets this error. A reply that gives a reason is a rejection, not a fault. */
export function classifyRequestError(error: unknown): RequestOutcome {
  if (error instanceof NoRespondersError) return 'no_responders';
  if (error instanceof NoReplyError) return 'no_reply';
  if (error instanceof InvalidRequestError || isDeclaredError(error)) return 'rejected';
  if (error instanceof ServiceError) return error.serviceCode.startsWith('5') ? 'failed' : 'rejected';
  return isError(error) || isInternalErrorReply(error) ? 'failed' : 'rejected';
}

/** The subject of the request that has failed with this `err`. */
const failedReplies = new WeakMap<object, string>();

/**
 * Adds `subject` to the `err` of a reply. It stays a plain object and the property is not enumerable, since programs
 * compare it, tell it from an `Error`, and pass it on to their own callers in an `RpcException`.
 */
export function withSubject(subject: string, err: unknown): unknown {
  if (!isObject(err) || isError(err)) return err;
  failedReplies.set(err, subject);
  if (!('subject' in err))
    Object.defineProperty(err, 'subject', { value: subject, writable: true, configurable: true });
  return err;
}

/** Another service's error was meant for this handler, so it reaches the next caller only if the handler decides so. */
function describeOrigin(error: unknown): string {
  if (isDeclaredError(error))
    return "; the handler's contract does not declare this error for its subject: catch it, and throw one that it declares";
  const subject = isObject(error) ? failedReplies.get(error) : undefined;
  if (subject === undefined) return '';
  return `; this is the reply to its own request to "${printable(subject)}": to pass it on, throw new RpcException(error)`;
}

function explain(error: unknown): string {
  return [describeError(error).message, ...describeCauses(error)].join('; caused by ');
}

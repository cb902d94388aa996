import { getCauseChain } from '../../errors/cause-chain.js';
import { HandlerTimeoutError } from '../../errors/delivery.js';
import { ignoreRejection, isError } from '../../errors/describe.js';
import { tryInspect } from './classify-failure.js';
import { errorCodes } from './error-codes.js';
import type { ErrorCode, ErrorFields } from './error-codes.js';

/**
 * Whether an error shows that a dependency is down. A known code anywhere in the `cause` chain decides, and an outage
 * code wins. Messages are checked only if there is no known code, since they may quote the payload. Never throws.
 * @param isOutage - the option of that name, which takes precedence
 * @param isBurst - true if the run is known to have overflowed the publish buffer by itself
 */
export function isOutageError(error: unknown, isOutage?: (error: unknown) => unknown, isBurst = false): boolean {
  const verdict = tryInspect(() => isOutage?.(error));
  if (typeof verdict === 'boolean') return verdict;
  // The result of an async function is ignored, but its rejection must not crash the process.
  ignoreRejection(verdict);
  if (isBurst) return false;
  // Otherwise a job that always times out would be retried forever if no other event arrives.
  if (isError(error) && error instanceof HandlerTimeoutError) return false;
  const chain = getCauseChain(error);
  const anyLink = (test: (link: ErrorFields) => boolean): boolean =>
    chain.some((link) => tryInspect(() => test(typeof link === 'string' ? { message: link } : (link as ErrorFields))));
  if (anyLink((link) => hasCode(link, 'outage') || isNamedLikeOutage(link))) return true;
  if (anyLink((link) => hasCode(link, 'rejected'))) return false;
  return anyLink(({ message }) => typeof message === 'string' && isOutageMessage(message));
}

/** The id of the backlog that filled the publish buffer, if that happened while the broker was acking. Never throws. */
export function findBacklogId(errors: readonly unknown[]): number | undefined {
  const readId = (link: ErrorFields): unknown => link.code === 'STAN_PUBLISH_BUFFER_FULL' && link.backlogId;
  return errors
    .flatMap((error) => getCauseChain(error))
    .map((link) => tryInspect(() => readId(link as ErrorFields)))
    .find((id) => typeof id === 'number');
}

function hasCode(error: ErrorFields, kind: 'outage' | 'rejected'): boolean {
  return Object.values(errorCodes).some((library) =>
    library.read(error).some((value) => library[kind]?.some((code) => matches(code, value))),
  );
}

function matches(code: ErrorCode, value: unknown): boolean {
  return code instanceof RegExp ? typeof value === 'string' && code.test(value) : code === value;
}

/** For libraries that are not in the table. */
function isNamedLikeOutage({ name, code }: ErrorFields): boolean {
  return [name, code].some((identifier) => typeof identifier === 'string' && outagePhrase.test(toWords(identifier)));
}

function isOutageMessage(message: string): boolean {
  // In "Cannot read properties of undefined (reading 'timeout')" and "timeout must be a number", the word is an identifier.
  const text = message.slice(0, maxMessageLength).replace(/(['"`])\w+\1|\w\.\w+|\b\w+ (?:must|should) /g, ' ');
  return systemCode.test(text) || outagePhrase.test(text) || statusInText.test(text);
}

const maxMessageLength = 2_000;

/** Splits `MongoNetworkError` and `PROTOCOL_CONNECTION_LOST` into words. */
function toWords(identifier: string): string {
  return identifier.replace(/([a-z])([A-Z])/g, '$1 $2').replaceAll('_', ' ');
}

/** A bare number could be anything, such as the id in "order 503 not found". */
const statusInText =
  /\b(?:HTTP(?:\/[\d.]+)?|status(?: ?code)?|response code|responded with)\W{1,3}(?:408|429|50[234])\b/i;

const systemCode =
  /\b(?:ECONN(?:REFUSED|RESET|ABORTED)|E(?:SOCKET)?TIMEDOUT|EPIPE|ENOTFOUND|EAI_AGAIN|E(?:HOST|NET)(?:UNREACH|DOWN)|UNAVAILABLE|DEADLINE_EXCEEDED|RESOURCE_EXHAUSTED)\b/;

const outagePhrase = new RegExp(
  `\\b(?:${[
    'time-?out|timed out|deadline exceeded',
    'connection (?:is |was |has been )?(?:closed|ended|error|failed|lost|refused|reset|terminated)',
    '(?:lost|terminating|too many) connections?|too many clients',
    "(?:cannot|can't|could not|failed to|unable to) (?:connect|reach)|not connected",
    "stream isn't writeable|the client is (?:closed|offline)|socket closed unexpectedly",
    'network error|socket hang up|fetch failed|server selection|pool cleared|max retries per request',
    'database system is (?:starting up|shutting down|in recovery)',
    'read-only transaction|no responders|no subscribers listening',
    'too many requests|rate limit(?:ed)?|bad gateway|service unavailable',
  ].join('|')})\\b`,
  'i',
);

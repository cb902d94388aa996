import { getCauseChain } from '../errors/cause-chain.js';
import { tryInspect } from './classify-failure.js';

/** Whether an error or one of its causes is a connection error, a timeout, or HTTP 429, 502, 503 or 504. Never throws. */
export function isOutageError(error: unknown): boolean {
  return getCauseChain(error).some((link) => tryInspect(() => matches(link)) === true);
}

function matches(error: unknown): boolean {
  if (typeof error === 'string') return isOutageMessage(error);
  const { name, code, message, status, statusCode, response, $metadata } = error as ErrorFields;
  const statuses = [status, statusCode, code, response?.status, response?.statusCode, $metadata?.httpStatusCode];
  return (
    statuses.some((value) => outageStatuses.includes(value)) ||
    (typeof code === 'string' && (outageCode.test(code) || outagePhrase.test(toWords(code)))) ||
    (typeof name === 'string' && outagePhrase.test(toWords(name))) ||
    (typeof message === 'string' && isOutageMessage(message))
  );
}

/** Where Node, Nest, axios, got, the AWS SDK and database drivers put the reason. */
interface ErrorFields {
  readonly name?: unknown;
  readonly code?: unknown;
  readonly message?: unknown;
  readonly status?: unknown;
  readonly statusCode?: unknown;
  readonly response?: Pick<ErrorFields, 'status' | 'statusCode'> | null;
  readonly $metadata?: { readonly httpStatusCode?: unknown } | null;
}

function isOutageMessage(message: string): boolean {
  // In "Cannot read properties of undefined (reading 'timeout')" the word is an identifier.
  const text = message.slice(0, maxMessageLength).replace(/(['"`])\w+\1|\w\.\w+/g, ' ');
  return systemCode.test(text) || outagePhrase.test(text) || statusInText.test(text);
}

const maxMessageLength = 2_000;

/** Splits `MongoNetworkError` and `PROTOCOL_CONNECTION_LOST` into words. */
function toWords(identifier: string): string {
  return identifier.replace(/([a-z])([A-Z])/g, '$1 $2').replaceAll('_', ' ');
}

const outageStatuses: readonly unknown[] = [429, 502, 503, 504];

/** A bare number could be anything, such as the id in "order 503 not found". */
const statusInText = /\b(?:HTTP(?:\/[\d.]+)?|status(?: ?code)?|response code|responded with)\W{1,3}(?:429|50[234])\b/i;

const systemCode =
  /\b(?:ECONN(?:REFUSED|RESET|ABORTED)|E(?:SOCKET)?TIMEDOUT|EPIPE|ENOTFOUND|EAI_AGAIN|E(?:HOST|NET)(?:UNREACH|DOWN)|UNAVAILABLE|DEADLINE_EXCEEDED)\b/;

/** Node's and gRPC's codes, undici's, the connection SQLSTATEs of Postgres, and Prisma's. */
const outageCode = new RegExp(
  `${systemCode.source}|^(?:UND_ERR_SOCKET|0800[01346]|57P0[123]|53300|P100[128]|P1017|P2024)$`,
);

const outagePhrase = new RegExp(
  `\\b(?:${[
    'time-?out|timed out|deadline exceeded',
    'connection (?:is |was |has been )?(?:closed|ended|error|failed|lost|refused|reset|terminated)',
    '(?:lost|terminating|too many) connections?|too many clients',
    "(?:cannot|can't|could not|failed to|unable to) (?:connect|reach)|not connected",
    'network error|socket hang up|fetch failed|server selection|pool cleared|max retries per request',
    'database system is (?:starting up|shutting down|in recovery)',
    'too many requests|rate limit(?:ed)?|bad gateway|service unavailable',
  ].join('|')})\\b`,
  'i',
);

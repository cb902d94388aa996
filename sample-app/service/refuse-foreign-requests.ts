import type { IncomingMessage, ServerResponse } from 'node:http';

const loopbackNames = new Set(['127.0.0.1', 'localhost', '[::1]']);
const readingMethods = new Set(['GET', 'HEAD', 'OPTIONS']);
/** What browsers send with a request of the server's own page, or of no page. */
const ownSites = new Set<unknown>([undefined, 'same-origin', 'none']);

interface Refusal {
  readonly statusCode: number;
  readonly message: string;
}

/**
 * Any web page can send requests to a server on its reader's machine. This middleware rejects a foreign `Origin` and
 * requests that the browser marks as cross-site. On loopback it also rejects any other `Host`, because a page whose
 * name resolves to 127.0.0.1 would pass as same-origin. Requests without these headers, such as those of `curl -d`, do
 * not come from a browser and pass.
 * @param boundTo - the address that the server listens on
 */
export function refuseForeignRequests(boundTo: string) {
  const isLocal = loopbackNames.has(boundTo);
  return (request: IncomingMessage, response: ServerResponse, next: () => void): void => {
    const refusal = refusalOf(request, isLocal);
    if (refusal === undefined) {
      next();
      return;
    }
    response.writeHead(refusal.statusCode, { 'content-type': 'application/json' });
    response.end(JSON.stringify(refusal));
  };
}

function refusalOf({ method = 'GET', headers }: IncomingMessage, isLocal: boolean): Refusal | undefined {
  const { host = '', origin } = headers;
  if (isLocal && !loopbackNames.has(host.replace(/:\d+$/, '')))
    return { statusCode: 403, message: 'this server answers to localhost and 127.0.0.1 only' };
  if (origin !== undefined && !isSameOrigin(origin, host))
    return { statusCode: 403, message: 'this server takes requests from its own page only' };
  if (readingMethods.has(method)) return undefined;
  if (!ownSites.has(headers['sec-fetch-site']))
    return { statusCode: 403, message: 'this server takes changes from its own page only' };
  if (hasBody(headers) && !isReadable(headers['content-type']))
    return { statusCode: 415, message: 'the body must be application/json' };
  return undefined;
}

function isSameOrigin(origin: string, host: string): boolean {
  return origin === `http://${host}` || origin === `https://${host}`;
}

function hasBody(headers: IncomingMessage['headers']): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
}

function isReadable(type: string | undefined): boolean {
  return type !== undefined && /^application\/(json|x-www-form-urlencoded)\s*(;|$)/i.test(type);
}

import type { IncomingMessage } from 'node:http';
import { describeValue } from '../../core/errors/describe.js';
import { isObject } from '../../core/options/rules.js';
import { decodeUtf8 } from '../../core/util/utf8.js';
import { HttpError } from './http-error.js';

const maxBodyBytes = 65_536;

/**
 * Reads the JSON object of a POST.
 * @param parsed - what the app's body parser has made of the body, if the app has one
 * @throws HttpError (400, 413 or 415)
 */
export async function readBody(request: IncomingMessage, parsed: unknown): Promise<Record<string, unknown>> {
  const { 'content-type': type, 'content-length': length } = request.headers;
  // Another site can send a form without a CORS preflight, but not JSON.
  if (!/^application\/json\s*(;|$)/i.test(type ?? '')) {
    const message = `expected the content type application/json, got ${describeValue(type)}`;
    throw new HttpError(415, 'STAN_UNSUPPORTED_MEDIA_TYPE', message);
  }
  if (Number(length) > maxBodyBytes) throw createTooLargeError();
  const given = parsed ?? (request.readableEnded ? '' : await readStream(request));
  let body: unknown;
  let text = '';
  try {
    if (Buffer.isBuffer(given)) text = decodeUtf8(given);
    else text = typeof given === 'string' ? given : JSON.stringify(given);
    body = JSON.parse(text);
  } catch {
    // Reported below.
  }
  if (Buffer.byteLength(text) > maxBodyBytes) throw createTooLargeError();
  if (!isObject(body)) throw new HttpError(400, 'STAN_INVALID_PARAMETER', 'the body must be a JSON object in UTF-8');
  return body as Record<string, unknown>;
}

/** Uses events, because leaving a `for await` loop would destroy the socket before the 413 is sent. */
function readStream(request: IncomingMessage): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    request.on('data', (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes > maxBodyBytes) reject(createTooLargeError());
      else chunks.push(chunk);
    });
    request.once('end', () => resolve(Buffer.concat(chunks)));
    request.once('error', () => reject(new HttpError(400, 'STAN_INVALID_PARAMETER', 'the body is incomplete')));
  });
}

function createTooLargeError(): HttpError {
  return new HttpError(413, 'STAN_BODY_TOO_LARGE', `the body must not exceed ${maxBodyBytes} bytes`);
}

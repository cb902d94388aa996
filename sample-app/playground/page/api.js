/* global AbortSignal, crypto */

const readTimeoutMs = 5000;
/** Longer than the gateway waits for an instance. */
const requestTimeoutMs = 15_000;

/** The ids of tickets whose creation has an unknown outcome, by title and price. */
const unconfirmedIds = new Map();

/** Sends a request and throws if it fails. The error has a `status` if there was a response. */
export async function ask(method, path, body) {
  const response = await fetch(`/api/${path}`, {
    method,
    signal: AbortSignal.timeout(requestTimeoutMs),
    ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
  }).catch((cause) => {
    throw new Error('there was no response: the request may or may not have been executed', { cause });
  });
  const content = await response.json().catch(() => undefined);
  if (response.ok) return content;
  const message = [content?.message ?? `the shop responded with ${response.status}`].flat().join('; ');
  throw Object.assign(new Error(message), { status: response.status });
}

/** For what the page reads continuously: returns `undefined` if the request fails. */
export function read(path) {
  return fetch(`/api/${path}`, { signal: AbortSignal.timeout(readTimeoutMs) })
    .then((response) => (response.ok ? response.json() : undefined))
    .catch(() => undefined);
}

/** A retry sends the same id, so it creates no second ticket if only the response was lost. */
export async function createTicket(title, price) {
  const key = `${price} ${title}`;
  const id = unconfirmedIds.get(key) ?? crypto.randomUUID();
  unconfirmedIds.delete(key);
  try {
    await ask('POST', 'tickets', { id, title, price });
  } catch (error) {
    const wasRejected = error.status < 500;
    if (!wasRejected) unconfirmedIds.set(key, id);
    throw error;
  }
}

/* global document, AbortSignal */

const readTimeoutMs = 5000;

/** Sends a request and throws if it fails. The error stays on the page until the next request succeeds. */
export async function ask(method, path, body) {
  const response = await fetch(`/api/${path}`, {
    method,
    ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
  }).catch(() => undefined);
  if (!response) return fail('the shop is not responding: is npm start still running?');
  const content = await response.json().catch(() => undefined);
  if (!response.ok) return fail([content?.message ?? `the shop responded with ${response.status}`].flat().join('; '));
  showProblem('');
  return content;
}

/** For what the page reads continuously: returns `undefined` if the request fails, and shows no error. */
export function read(path) {
  return fetch(`/api/${path}`, { signal: AbortSignal.timeout(readTimeoutMs) })
    .then((response) => (response.ok ? response.json() : undefined))
    .catch(() => undefined);
}

/** An empty text hides the problem. */
export function showProblem(text) {
  const place = document.getElementById('problem');
  place.textContent = text;
  place.hidden = text === '';
}

function fail(message) {
  showProblem(message);
  throw new Error(message);
}

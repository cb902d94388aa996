/* global document */

/** The current problems: of the last action, and of what the page reads continuously. */
const problems = { action: '', reading: '' };

/** Sends a request; an error response is shown at the top of the page and thrown. */
export async function ask(method, path, body) {
  const kind = method === 'GET' ? 'reading' : 'action';
  const response = await fetch(`/api/${path}`, {
    method,
    ...(body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
  }).catch(() => undefined);
  if (!response) return fail(kind, 'the shop is not responding: is npm start still running?');
  const content = await response.json().catch(() => undefined);
  if (!response.ok)
    return fail(kind, [content?.message ?? `the shop responded with ${response.status}`].flat().join('; '));
  // The error of an action stays until the next action; a successful read does not clear it.
  showProblem(kind, '');
  return content;
}

/** The page is connected again. */
export function forgetProblems() {
  for (const kind of Object.keys(problems)) showProblem(kind, '');
}

/** Shows a problem at the top of the page; an empty one hides it. */
function showProblem(kind, text) {
  problems[kind] = text;
  const place = document.getElementById('problem');
  place.textContent = problems.action || problems.reading;
  place.hidden = place.textContent === '';
}

function fail(kind, message) {
  showProblem(kind, message);
  throw new Error(message);
}

/* global document */

const bar = document.getElementById('problem');
let cause;

/** `readCause` returns the state that the problem depends on: the bar closes when that state changes. */
export function showProblem(text, readCause) {
  bar.querySelector('[role="alert"]').textContent = text;
  bar.hidden = false;
  cause = readCause && { read: readCause, state: JSON.stringify(readCause()) };
}

export function closeProblem() {
  bar.hidden = true;
  cause = undefined;
}

export function closeProblemIfOutdated() {
  if (cause && JSON.stringify(cause.read()) !== cause.state) closeProblem();
}

bar.querySelector('button').addEventListener('click', closeProblem);

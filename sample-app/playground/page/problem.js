/* global document */

const bar = document.getElementById('problem');
const message = bar.querySelector('[data-message]');

export function showProblem(text) {
  message.textContent = text;
  bar.hidden = false;
}

export function closeProblem() {
  bar.hidden = true;
}

/** The text in the bar; `undefined` while it is closed. */
export function getProblem() {
  return bar.hidden ? undefined : message.textContent;
}

bar.querySelector('button').addEventListener('click', closeProblem);

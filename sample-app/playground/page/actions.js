/* global document */
import { linkToDeadLetter } from './dead-letters.js';
import { closeProblem, showProblem } from './problem.js';
import { nameOf, refresh } from './shop.js';

const uuids = /\b[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}\b/g;
const deadLetterHint = document.querySelector('#problem [data-dead-letter]');
let firstClicked;

/**
 * Runs the action of a button, which is disabled meanwhile. A failure is shown as "Could not `what`", until it is
 * closed or the next action begins.
 */
export async function act(button, { what, service, ticketId }, action) {
  const hadFocus = document.activeElement === button;
  closeProblem();
  linkToDeadLetter(deadLetterHint);
  setBusy(button, true);
  try {
    await action();
  } catch (error) {
    showProblem(`Could not ${what} (service ${service}): ${error.message.replace(uuids, nameOf)}`);
    // A conflict may come from an event that the service has not applied.
    linkToDeadLetter(deadLetterHint, error.status === 409 ? ticketId : undefined);
  } finally {
    void refresh();
    setBusy(button, false);
    // A disabled button loses the focus.
    if (hadFocus && document.activeElement === document.body) focusNear(button);
  }
}

/** Use this instead of `disabled`, so that a redraw does not enable a busy button. */
export function setAvailable(control, isAvailable) {
  const hadFocus = document.activeElement === control;
  control.toggleAttribute('data-unavailable', !isAvailable);
  control.disabled = !isAvailable || isBusy(control);
  if (hadFocus && !isAvailable) focusNear(control);
}

export function isBusy(button) {
  return button.getAttribute('aria-busy') === 'true';
}

/** The second half of a double click must not hit another button that has just moved under the pointer. */
export function ignoreMovedButton(event) {
  const button = event.target.closest('button');
  if (event.detail < 2) firstClicked = button;
  if (!button || button === firstClicked) return;
  event.preventDefault();
  event.stopPropagation();
}

/** A disabled or hidden control cannot have the focus, so its row, lane or panel takes it. */
function focusNear(control) {
  const canFocus = !control.disabled && control.checkVisibility();
  (canFocus ? control : control.closest('[tabindex]')).focus({ preventScroll: true });
}

function setBusy(button, busy) {
  button.setAttribute('aria-busy', String(busy));
  button.disabled = busy || button.hasAttribute('data-unavailable');
}

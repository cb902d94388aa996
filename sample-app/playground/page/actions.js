/* global document */
import { closeProblem, showProblem } from './problem.js';
import { nameOf, refresh, shop } from './shop.js';

const uuids = /\b[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}\b/g;
let firstClicked;

/**
 * Runs the action of a button, which is disabled meanwhile. A failure is shown as "Could not `what`", until the
 * `service` goes down or comes back, or the result of `readCause` changes.
 */
export async function act(button, { what, service, readCause }, action) {
  const hadFocus = document.activeElement === button;
  closeProblem();
  setBusy(button, true);
  try {
    await action();
    void refresh();
  } catch (error) {
    // Otherwise the first read after the failure would look like a change, and close the bar.
    await refresh();
    const text = `Could not ${what} (service ${service}): ${error.message.replace(uuids, nameOf)}`;
    showProblem(text, () => [shop.isUp[service], readCause?.()]);
  } finally {
    setBusy(button, false);
    // A disabled button loses the focus.
    if (hadFocus && document.activeElement === document.body) button.focus({ preventScroll: true });
  }
}

/** Use this instead of `disabled`, so that a redraw does not enable a busy button. */
export function setAvailable(control, isAvailable) {
  control.toggleAttribute('data-unavailable', !isAvailable);
  control.disabled = !isAvailable || isBusy(control);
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

function setBusy(button, busy) {
  button.setAttribute('aria-busy', String(busy));
  button.disabled = busy || button.hasAttribute('data-unavailable');
}

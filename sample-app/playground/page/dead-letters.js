/* global document, URLSearchParams */
import { read } from './api.js';

/** The open dead letters. The list is kept while the event bus is down. */
let deadLetters = [];

export async function refreshDeadLetters() {
  deadLetters = (await read('dead-letters')) ?? deadLetters;
  const summary = document.getElementById('dead-letters');
  const { length } = deadLetters;
  drawLink(summary, deadLetters[0]);
  summary.querySelector('a').textContent = `${length} open dead ${length === 1 ? 'letter' : 'letters'}`;
  for (const element of document.querySelectorAll('[data-dead-letter]'))
    linkToDeadLetter(element, element.dataset.deadLetter);
}

/** Shows `element` for as long as the ticket has an open dead letter, and points its link there. */
export function linkToDeadLetter(element, ticketId = '') {
  const deadLetter = deadLetters.find((candidate) => candidate.ticketId === ticketId);
  element.dataset.deadLetter = ticketId;
  drawLink(element, deadLetter);
}

function drawLink(element, deadLetter) {
  element.hidden = !deadLetter;
  if (!deadLetter) return;
  const { service, sequence } = deadLetter;
  element.querySelector('a').href = `stan#/dead-letters?${new URLSearchParams({ service, sequence })}`;
}

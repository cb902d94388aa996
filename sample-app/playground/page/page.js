/* global document, EventSource */
import { act, ignoreMovedButton } from './actions.js';
import { createTicket, read } from './api.js';
import { refreshDeadLetters } from './dead-letters.js';
import { addEntry, clearLanes, drawInstances, drawTitles, drawTotals, removeTraceLinks } from './lanes.js';
import { closeProblem, getProblem, showProblem } from './problem.js';
import { onRefresh, refresh } from './shop.js';
import { drawCountdowns, drawTables, showNewest } from './tables.js';
import { applyTheme, toggleTheme } from './theme.js';

const brokerNames = { stan: 'NATS Streaming', jetstream: 'JetStream' };
const connectionLost = 'The shop is not responding: is npm start still running?';
const examples = [
  ['Concert in the park', 20],
  ['Opera, balcony', 85],
  ['Football, block C', 42.5],
];

function follow() {
  const stream = new EventSource('/api/flow');
  stream.onopen = () => {
    clearLanes();
    showConnection('live');
    if (getProblem() === connectionLost) closeProblem();
    void showSurroundings();
    void refresh();
  };
  stream.onerror = () => {
    // Each failed reconnect is an error too, and must not reopen a closed bar.
    if (document.body.dataset.connection === 'lost') return;
    showConnection('lost');
    if (!getProblem()) showProblem(connectionLost);
  };
  stream.addEventListener('instances', ({ data }) => {
    drawInstances(JSON.parse(data));
    void refresh();
  });
  stream.addEventListener('totals', ({ data }) => drawTotals(JSON.parse(data)));
  stream.addEventListener('dead-letters', refreshDeadLetters);
  stream.addEventListener('trace-expired', ({ data }) => removeTraceLinks(data));
  stream.addEventListener('flow', ({ data }) => {
    addEntry(JSON.parse(data));
    void refresh();
  });
}

function showConnection(state) {
  const pill = document.getElementById('connection');
  pill.textContent = state === 'live' ? 'live' : 'connection lost';
  pill.className = `pill ${state}`;
  document.body.dataset.connection = state;
}

async function showSurroundings() {
  const { bus, database } = (await read('surroundings')) ?? {};
  if (!bus) return;
  document.title = `Ticket shop · NestJS over ${brokerNames[bus.driver]}`;
  const place = document.getElementById('surroundings');
  place.textContent = `Event bus: ${bus.url.replace('nats://', '')} (${bus.note}). Postgres: ${database.note.split(',')[0]}.`;
  document.getElementById('fresh').hidden = !database.fresh;
}

/** How far each service is behind, by the server's own count. */
async function showLag() {
  const lag = (await read('lag')) ?? {};
  const place = document.getElementById('lag');
  const parts = Object.entries(lag).map(([service, count]) => `${service} ${count}`);
  place.textContent = `Events still to be handled: ${parts.join(', ')}.`;
  place.hidden = parts.length === 0;
}

/** Repeats a read of something that no event announces. */
async function poll(update) {
  await update();
  setTimeout(poll, 2000, update);
}

function drawTheme() {
  document.getElementById('theme').textContent = applyTheme() === 'dark' ? 'Light' : 'Dark';
}

document.addEventListener('click', ignoreMovedButton, { capture: true });

document.getElementById('new-ticket').addEventListener('submit', (event) => {
  event.preventDefault();
  const { title, price, create } = event.target.elements;
  const name = title.value.trim();
  const what = name ? `create “${name}”` : 'create a ticket';
  void act(create, { what, service: 'tickets' }, async () => {
    // The next title can be typed while the request runs.
    title.value = '';
    title.focus();
    await createTicket(name, Number(price.value)).catch((error) => {
      title.value ||= name;
      throw error;
    });
    void showNewest('tickets');
  });
});

document.getElementById('examples').addEventListener('click', ({ target }) => {
  void act(target, { what: 'add the examples', service: 'tickets' }, async () => {
    for (const [title, price] of examples) await createTicket(title, price);
    await refresh();
  });
});

document.getElementById('theme').addEventListener('click', () => {
  toggleTheme();
  drawTheme();
});

onRefresh(() => {
  drawTables();
  drawTitles();
});

drawTheme();
void poll(showLag);
void poll(refreshDeadLetters);
follow();
// While the event bus is down, no event announces a change.
setInterval(refresh, 2000);
setInterval(drawCountdowns, 250);

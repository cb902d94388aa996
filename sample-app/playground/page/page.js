/* global document, window, EventSource, localStorage, matchMedia */
import { ask, read, showProblem } from './api.js';
import { addEntry, clearLanes, drawInstances } from './lanes.js';
import { act, drawCountdowns, refresh } from './tables.js';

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
    showProblem('');
    void showSurroundings();
    void refresh();
  };
  stream.onerror = () => {
    showConnection('lost');
    showProblem('the shop is not responding: is npm start still running?');
  };
  stream.addEventListener('instances', ({ data }) => {
    drawInstances(JSON.parse(data));
    void refresh();
  });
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
  const { bus, database } = await ask('GET', 'surroundings');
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
  setTimeout(showLag, 2000);
}

function chooseTheme(theme) {
  document.documentElement.dataset.theme = theme;
  document.getElementById('theme').textContent = theme === 'dark' ? 'Light' : 'Dark';
}

/** The second click would repeat the action, undo a switch, or hit a button that has just moved under the pointer. */
function ignoreSecondClick(event) {
  if (event.detail < 2 || !event.target.closest('button')) return;
  event.preventDefault();
  event.stopPropagation();
}

document.addEventListener('click', ignoreSecondClick, { capture: true });

document.getElementById('new-ticket').addEventListener('submit', (event) => {
  event.preventDefault();
  const form = event.target;
  const { title, price } = form.elements;
  void act(form, async () => {
    await ask('POST', 'tickets', { title: title.value.trim(), price: Number(price.value) });
    title.value = '';
    title.focus();
  });
});

document.getElementById('examples').addEventListener('click', ({ target }) => {
  void act(target, async () => {
    for (const [title, price] of examples) await ask('POST', 'tickets', { title, price });
  });
});

document.getElementById('theme').addEventListener('click', () => {
  const theme = document.documentElement.dataset.theme === 'dark' ? 'light' : 'dark';
  localStorage.setItem('theme', theme);
  chooseTheme(theme);
});

chooseTheme(localStorage.getItem('theme') ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light'));
void showLag();
follow();
// While the event bus is down, no event announces a change.
setInterval(refresh, 2000);
setInterval(drawCountdowns, 250);
window.addEventListener('unhandledrejection', (event) => event.preventDefault());

/* global document, localStorage, location, URLSearchParams */
import { ask } from './api.js';
import { createBadge } from './outcomes.js';

const id = new URLSearchParams(location.search).get('id') ?? '';
document.documentElement.dataset.theme = localStorage.getItem('theme') ?? '';
document.getElementById('trace-id').textContent = id;
const entries = await ask('GET', `traces/${encodeURIComponent(id)}`).catch(() => []);
document.querySelector('.panel').hidden = entries.length === 0;
for (const entry of entries) addRow(entry);

function addRow({ at, instance, subject, version, outcome }) {
  const row = document.getElementById('entries').insertRow();
  row.dataset.outcome = `${instance} ${outcome}`;
  const time = new Date(at).toISOString().slice(11, 23);
  for (const text of [time, instance, subject, `v${version}`]) row.insertCell().textContent = text;
  row.insertCell().append(createBadge(outcome));
}

/* global document, location, URLSearchParams */
import { ask } from './api.js';
import { createBadge } from './outcomes.js';
import { showProblem } from './problem.js';
import { applyTheme } from './theme.js';

const clock = new Intl.DateTimeFormat('en-GB', {
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  fractionalSecondDigits: 3,
  timeZoneName: 'short',
});

const id = new URLSearchParams(location.search).get('id');
applyTheme();
document.getElementById('trace-id').textContent = id;
const entries = await readTrace().catch((error) => {
  showProblem(`Could not load the trace: ${error.message}`);
  return [];
});
document.querySelector('.panel').hidden = entries.length === 0;
for (const entry of entries) addRow(entry);

async function readTrace() {
  if (!id) throw new Error('the address has no trace id. In the shop, follow the link beside an event.');
  return ask('GET', `traces/${encodeURIComponent(id)}`);
}

function addRow({ at, instance, subject, version, outcome, reason }) {
  const row = document.getElementById('entries').insertRow();
  row.dataset.outcome = `${instance} ${outcome}`;
  for (const text of [clock.format(at), instance, subject, `v${version}`]) row.insertCell().textContent = text;
  row.insertCell().append(createBadge(outcome), reason ? ` ${reason}` : '');
}

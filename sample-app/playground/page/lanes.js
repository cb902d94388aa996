/* global document */
import { act, setAvailable } from './actions.js';
import { ask } from './api.js';
import { cloneTemplate, drawList } from './lists.js';
import { createBadge, labels } from './outcomes.js';
import { nameOf } from './shop.js';

const keptPerLane = 80;

/** Draws one lane per instance, with its state and its switches. */
export function drawInstances(instances) {
  const lanes = document.getElementById('lanes');
  // A row per service, as long as they fit.
  lanes.style.setProperty('--lanes', String(Math.min(3, Math.max(2, instances.length / 2))));
  const items = instances.map((instance) => ({ ...instance, id: instance.name }));
  drawList(lanes, items, newLane, fillLane);
}

/** Adds an event to the lane of its instance; a later outcome of the same delivery joins the earlier one. */
export function addEntry(entry) {
  const lane = laneOf(entry.instance);
  if (!lane) return;
  const feed = lane.querySelector('[data-feed]');
  const key = entry.sequence === undefined ? '' : `${entry.subject} ${entry.sequence}`;
  const known = key && [...feed.children].find((line) => line.dataset.key === key);
  const line = known || newLine(key, entry);
  addTraceLink(line.querySelector('.what'), entry);
  addBadge(line.querySelector('.trail'), entry);
  feed.prepend(line);
  while (feed.children.length > keptPerLane) feed.lastElementChild.remove();
  lane.querySelector('[data-quiet]').hidden = true;
}

/** Forgets all events, because the server is about to send the latest ones again. */
export function clearLanes() {
  for (const feed of document.querySelectorAll('[data-feed]')) feed.replaceChildren();
  for (const note of document.querySelectorAll('[data-quiet]')) note.hidden = false;
}

export function removeTraceLinks(traceId) {
  for (const link of document.querySelectorAll(`[data-trace="${traceId}"]`)) link.remove();
}

export function drawTotals(totals) {
  document.getElementById('totals').replaceChildren(
    ...Object.entries(labels).map(([outcome, label]) => {
      const pair = document.createElement('div');
      const [term, value] = [document.createElement('dt'), document.createElement('dd')];
      term.textContent = label;
      value.textContent = String(totals[outcome]);
      pair.append(term, value);
      return pair;
    }),
  );
}

/** An event is often shown before its ticket has been read. */
export function drawTitles() {
  for (const place of document.querySelectorAll('[data-about]')) {
    const title = nameOf(place.dataset.about);
    if (place.textContent !== title) place.textContent = title;
  }
}

function newLane({ name, service }) {
  const lane = cloneTemplate('lane');
  lane.dataset.instance = name;
  lane.querySelector('[data-name]').textContent = name;
  lane.querySelector('.faults').setAttribute('aria-label', `Faults of ${name}`);
  const on = (button, action) =>
    lane.querySelector(`[data-${button}]`).addEventListener('click', ({ target }) => {
      void act(target, { what: `inject a fault into ${name}`, service }, () => action(target));
    });
  const setFaults = (faults) => ask('PATCH', `instances/${name}/faults`, faults);
  on('kill', () => ask('POST', `instances/${name}/kill`));
  on('slow', (button) => setFaults({ slowMs: isPressed(button) ? 0 : 2000 }));
  on('fail', (button) => setFaults({ failNext: isPressed(button) ? 0 : 3 }));
  on('poison', (button) => setFaults({ poison: !isPressed(button) }));
  on('twice', (button) => setFaults({ twice: !isPressed(button) }));
  return lane;
}

function fillLane(lane, instance) {
  const { state, faults } = instance;
  lane.className = `lane ${state}`;
  lane.querySelector('[data-dot]').className = `dot ${state}`;
  lane.querySelector('[data-note]').textContent = describe(instance);
  press(lane, 'slow', faults.slowMs > 0);
  press(lane, 'poison', faults.poison);
  press(lane, 'twice', faults.twice);
  press(lane, 'fail', faults.failNext > 0, `Fail ${faults.failNext || 3}`);
  for (const button of lane.querySelectorAll('.faults button')) setAvailable(button, state === 'running');
}

function newLine(key, { at, subject, sequence, id, version, reason }) {
  const line = document.createElement('li');
  line.dataset.key = key;
  const time = document.createElement('time');
  time.textContent = new Date(at).toLocaleTimeString('en-GB');
  const name = document.createElement('code');
  name.textContent = subject;
  const what = document.createElement('span');
  what.className = 'what';
  const versionPart = document.createElement('b');
  versionPart.textContent = `v${version}`;
  const about = document.createElement('span');
  about.dataset.about = id;
  about.textContent = nameOf(id);
  what.append(versionPart, sequence === undefined ? ' ' : ` #${sequence} `, about);
  const trail = document.createElement('span');
  trail.className = 'trail';
  line.append(time, name, what, trail);
  if (reason) line.title = reason;
  return line;
}

/** Links to everything in the trace of an event. A parked event has no trace before its handler runs. */
function addTraceLink(what, { traceId }) {
  if (!traceId || what.querySelector('[data-trace]')) return;
  const link = document.createElement('a');
  link.dataset.trace = traceId;
  link.href = `trace.html?id=${encodeURIComponent(traceId)}`;
  link.target = '_blank';
  link.title = `trace ${traceId}`;
  link.textContent = traceId.slice(0, 6);
  what.append(' ', link);
}

function addBadge(trail, { outcome, redeliveries = 0, reason }) {
  const again = redeliveries > 0 && !trail.querySelector('.redelivered');
  if (again) trail.append(createBadge('redelivered'));
  const last = trail.lastElementChild;
  if (last?.dataset.outcome === outcome) {
    last.dataset.times = String(Number(last.dataset.times) + 1);
    last.textContent = `${labels[outcome]} ×${last.dataset.times}`;
  } else {
    trail.append(createBadge(outcome));
  }
  if (reason) trail.lastElementChild.title = reason;
}

function laneOf(name) {
  return document.querySelector(`.lane[data-instance="${name}"]`);
}

function press(lane, name, pressed, label) {
  const button = lane.querySelector(`[data-${name}]`);
  button.setAttribute('aria-pressed', String(pressed));
  if (label) button.textContent = label;
}

function isPressed(button) {
  return button.getAttribute('aria-pressed') === 'true';
}

function describe({ state, pid, restarts }) {
  const again = restarts > 0 ? `, started again ${restarts === 1 ? 'once' : `${restarts} times`}` : '';
  return state === 'running' ? `pid ${pid}${again}` : state + again;
}

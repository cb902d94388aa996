/* global document */
import { ask, read } from './api.js';

const money = new Intl.NumberFormat('en', { minimumFractionDigits: 2 });
const titles = new Map();
const busyControls = new Set();
let lastRefresh = Promise.resolve();
let nextRefresh;

/** What a ticket is called, or the beginning of its id. */
export function nameOf(id) {
  return titles.get(id) ?? id.slice(0, 8);
}

/** Redraws the tables with data read after this call. One read runs at a time, and waiting callers share the next. */
export function refresh() {
  nextRefresh ??= lastRefresh.then(async () => {
    await new Promise((resolve) => setTimeout(resolve, 80));
    [lastRefresh, nextRefresh] = [nextRefresh.catch(() => undefined), undefined];
    await draw();
  });
  return nextRefresh;
}

/** Runs the action of a control, and ignores that control until the tables show the result. */
export async function act(control, action) {
  if (busyControls.has(control)) return;
  busyControls.add(control);
  try {
    await action();
  } finally {
    await refresh();
    busyControls.delete(control);
  }
}

async function draw() {
  const [tickets, copies, orders, sales] = await Promise.all(['tickets', 'ticket-copies', 'orders', 'sales'].map(read));
  if (tickets) drawTickets(tickets, copies, orders ?? []);
  if (orders) drawOrders(orders);
  if (sales) drawSales(sales.at(-1));
  document.getElementById('old-tickets').hidden = Boolean(tickets);
  document.getElementById('old-orders').hidden = Boolean(orders && sales);
}

/** Draws tickets beside what `orders` knows about them; `copies` is undefined while that service is down. */
function drawTickets(tickets, copies, orders) {
  const copyOf = new Map(copies?.map((copy) => [copy.id, copy]));
  const ordered = new Set(orders.filter(({ status }) => status === 'created').map(({ ticketId }) => ticketId));
  for (const { id, title } of tickets) if (!titles.has(id)) introduce(id, title);
  drawRows('tickets', 'ticket-row', tickets, (row, ticket) => {
    fillTicket(row, ticket, copyOf.get(ticket.id), ordered.has(ticket.id));
    if (!copies) mark(row, 'copy', 'unknown');
  });
  document.getElementById('no-tickets').hidden = tickets.length > 0;
}

/** Draws the orders, the newest first. */
function drawOrders(orders) {
  drawRows('orders', 'order-row', [...orders].reverse(), fillOrder);
  drawCountdowns();
  document.getElementById('no-orders').hidden = orders.length > 0;
}

function drawSales(latest) {
  const { day, payments, revenue } = latest ?? {};
  document.getElementById('sales').textContent = latest
    ? `Sales on ${day}: ${money.format(revenue)} from ${payments} ${payments === 1 ? 'payment' : 'payments'}`
    : 'No sales yet.';
}

/** Shows how long each unpaid order has left. */
export function drawCountdowns() {
  for (const countdown of document.querySelectorAll('[data-countdown]')) {
    const { expiresAt } = countdown.dataset;
    const seconds = Math.ceil((Date.parse(expiresAt) - Date.now()) / 1000);
    const left = seconds > 0 ? `expires in ${seconds} s` : 'overdue';
    countdown.textContent = expiresAt ? left : '';
  }
}

/** An event is often shown before its ticket has been read. */
function introduce(id, title) {
  titles.set(id, title);
  for (const place of document.querySelectorAll(`[data-about="${id}"]`)) place.textContent = title;
}

function fillTicket(row, ticket, copy, isOrdered) {
  const reserved = ticket.orderId !== null;
  text(row, 'title', ticket.title);
  text(row, 'price', money.format(ticket.price));
  text(row, 'version', `v${ticket.version}`);
  mark(row, 'state', reserved ? 'reserved' : 'free');
  const behind = copy ? ticket.version - copy.version : 0;
  const state = copy ? (behind > 0 ? 'behind' : 'same') : 'lost';
  mark(row, 'copy', state, copy ? `v${copy.version}${behind > 0 ? `, ${behind} behind` : ''}` : 'not there yet');
  const order = row.querySelector('[data-order]');
  order.disabled = reserved || isOrdered || !copy;
  order.onclick = () => {
    const payWithinSeconds = Number(document.getElementById('pay-within').value);
    void act(order, () => ask('POST', 'orders', { ticketId: ticket.id, price: ticket.price, payWithinSeconds }));
  };
  for (const control of row.querySelectorAll('.reprice > *')) control.disabled = reserved;
  const form = row.querySelector('.reprice');
  if (form.dataset.ready) return;
  form.dataset.ready = 'yes';
  form.elements.price.value = String(Math.round(ticket.price + 5));
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    const price = Number(form.elements.price.value);
    void reprice(ticket.id, price).then(() => (form.elements.price.value = String(addMoney(price, 5))));
  });
  row.querySelector('[data-burst]').addEventListener('click', () => void burst(ticket.id));
}

function fillOrder(row, order) {
  text(row, 'id', order.id.slice(0, 8));
  text(row, 'ticket', nameOf(order.ticketId));
  text(row, 'price', money.format(order.price));
  const isOpen = order.status === 'created';
  const isPayable = isOpen && order.payment === 'unpaid';
  mark(row, 'status', order.payment === 'expired' || (isOpen && !isPayable) ? order.payment : order.status);
  row.querySelector('[data-countdown]').dataset.expiresAt = (isPayable && order.expiresAt) || '';
  const pay = row.querySelector('[data-pay]');
  pay.hidden = !isPayable;
  pay.onclick = () => void act(row, () => ask('POST', `orders/${order.id}/payment`));
  const cancel = row.querySelector('[data-cancel]');
  cancel.hidden = !isPayable;
  cancel.onclick = () => void act(row, () => ask('DELETE', `orders/${order.id}`));
}

function reprice(id, price) {
  return ask('PATCH', `tickets/${id}`, { price }).finally(() => void refresh());
}

/** Rounds to cents, since 12.99 + 5 is 17.990000000000002. */
function addMoney(amount, extra) {
  return Math.round((amount + extra) * 100) / 100;
}

/** Twenty changes in a row: with several instances of `orders`, some events overtake others. */
async function burst(id) {
  const { price } = await ask('GET', `tickets/${id}`);
  for (let step = 1; step <= 20; step += 1) await reprice(id, addMoney(price, step));
}

/** Keeps the row of each item, so that an event does not discard what is being typed there. */
function drawRows(tableId, templateId, items, fill) {
  const table = document.getElementById(tableId);
  const body = table.tBodies[0];
  const rows = new Map([...body.rows].map((row) => [row.dataset.id, row]));
  items.forEach((item, index) => {
    const row = rows.get(item.id) ?? newRow(templateId, item.id);
    rows.delete(item.id);
    if (body.rows[index] !== row) body.insertBefore(row, body.rows[index] ?? null);
    fill(row, item);
  });
  for (const row of rows.values()) row.remove();
  table.hidden = items.length === 0;
}

function newRow(templateId, id) {
  const row = document.getElementById(templateId).content.firstElementChild.cloneNode(true);
  row.dataset.id = id;
  return row;
}

function text(row, name, value) {
  row.querySelector(`[data-${name}]`).textContent = value;
}

function mark(row, name, state, label = state) {
  const place = row.querySelector(`[data-${name}]`);
  place.textContent = label;
  place.className = `${place.className.split(' ')[0]} ${state}`;
}

/* global document */
import { act, isBusy, setAvailable } from './actions.js';
import { ask } from './api.js';
import { linkToDeadLetter } from './dead-letters.js';
import { cloneTemplate, drawList } from './lists.js';
import { getTicketState, nameOf, refresh, shop } from './shop.js';

const money = new Intl.NumberFormat('en', { minimumFractionDigits: 2 });

export function drawTables() {
  drawTable('tickets', newTicketRow, fillTicket);
  drawTable('orders', newOrderRow, fillOrder);
  drawCountdowns();
  if (shop.sales) drawSales(shop.sales.at(-1));
}

/** Redraws the tables, and scrolls one of them to its newest row. */
export async function showNewest(service) {
  await refresh();
  document.getElementById(service).closest('.scroll').scrollTop = 0;
}

/** Shows how long each unpaid order has left, or that its payment is running. */
export function drawCountdowns() {
  for (const row of document.getElementById('orders').tBodies[0].rows) {
    const { expiresAt } = row.dataset;
    const seconds = Math.ceil((Date.parse(expiresAt) - Date.now()) / 1000);
    const left = seconds > 0 ? `expires in ${seconds} s` : 'overdue';
    text(row, 'countdown', expiresAt && (isBusy(row.querySelector('[data-pay]')) ? 'paying…' : left));
  }
}

/** Draws the table of a service, the newest row first. */
function drawTable(service, create, fill) {
  const items = shop[service];
  const table = document.getElementById(service);
  drawList(table.tBodies[0], items?.toReversed() ?? [], create, fill);
  table.hidden = !items?.length;
  document.getElementById(`no-${service}`).hidden = !shop.isUp[service] || items.length > 0;
  const outage = document.getElementById(`old-${service}`);
  outage.hidden = shop.isUp[service];
  text(outage, 'effect', table.hidden ? 'cannot be loaded' : 'is out of date');
}

function drawSales(latest) {
  const { day, payments, revenue } = latest ?? {};
  const place = document.getElementById('sales');
  place.hidden = false;
  place.textContent = latest
    ? `Sales on ${day}: ${money.format(revenue)} from ${payments} ${payments === 1 ? 'payment' : 'payments'}`
    : 'No sales yet.';
}

function newTicketRow({ id, price }) {
  const row = cloneTemplate('ticket-row');
  linkToDeadLetter(row.querySelector('[data-dead-letter]'), id);
  setUpReprice(row.querySelector('.reprice'), id, price);
  row.querySelector('[data-burst]').addEventListener('click', ({ target }) => {
    void act(target, describeAction('reprice', id, 'tickets'), () => burst(id));
  });
  row.querySelector('[data-order]').addEventListener('click', ({ target }) => {
    void act(target, describeAction('order', id, 'orders'), () => placeOrder(getTicketState(id).ticket));
  });
  return row;
}

/** After each change the field suggests a higher price, so that quick clicks make a series of events. */
function setUpReprice(form, id, price) {
  const field = form.elements.price;
  const button = form.querySelector('[data-reprice]');
  let isTyped = false;
  let isRepeatable = true;
  field.value = String(Math.round(price + 5));
  field.addEventListener('input', () => (isTyped = true));
  // The second half of a double click must not replace a typed price with the next suggestion.
  button.addEventListener('click', (event) => {
    if (event.detail < 2) isRepeatable = !isTyped;
    else if (!isRepeatable) event.preventDefault();
  });
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    const sent = field.value;
    void act(button, describeAction('reprice', id, 'tickets'), async () => {
      await ask('PATCH', `tickets/${id}`, { price: Number(sent) });
      if (field.value !== sent) return;
      field.value = String(addMoney(Number(sent), 5));
      isTyped = false;
    });
  });
}

function fillTicket(row, ticket) {
  const { copy, order } = getTicketState(ticket.id);
  const isFree = ticket.orderId === null;
  text(row, 'title', ticket.title);
  text(row, 'price', money.format(ticket.price));
  text(row, 'version', `v${ticket.version}`);
  // Only `orders` knows about payments.
  if (order?.payment === 'paid') mark(row, 'state', 'sold');
  else if (isFree) mark(row, 'state', 'free');
  else mark(row, 'state', 'reserved', shop.orders ? 'reserved' : 'reserved or sold');
  text(row, 'copy-price', copy && shop.isUp.orders ? money.format(copy.price) : '');
  mark(row, 'copy', ...describeCopy(ticket, copy));
  setAvailable(row.querySelector('[data-order]'), isFree && !order && copy && shop.isUp.orders);
  for (const control of row.querySelectorAll('.reprice > *')) setAvailable(control, isFree);
}

/** The class and the label of the copy that `orders` has of a ticket. */
function describeCopy(ticket, copy) {
  if (!shop.isUp.orders) return ['unknown'];
  if (!copy) return ['lost', 'not there yet'];
  const behind = ticket.version - copy.version;
  return behind > 0 ? ['behind', `v${copy.version}, ${behind} behind`] : ['same', `v${copy.version}`];
}

function newOrderRow({ id, ticketId }) {
  const row = cloneTemplate('order-row');
  const on = (name, verb, method, path) =>
    row.querySelector(`[data-${name}]`).addEventListener('click', ({ target }) => {
      void act(target, describeAction(verb, ticketId, 'orders'), () => ask(method, path).then(refresh));
    });
  on('pay', 'pay for', 'POST', `orders/${id}/payment`);
  on('cancel', 'cancel the order of', 'DELETE', `orders/${id}`);
  return row;
}

function fillOrder(row, order) {
  text(row, 'id', order.id.slice(0, 8));
  text(row, 'ticket', nameOf(order.ticketId));
  text(row, 'price', money.format(order.price));
  const isOpen = order.status === 'created';
  const isPayable = isOpen && order.payment === 'unpaid';
  mark(row, 'status', order.payment === 'expired' || (isOpen && !isPayable) ? order.payment : order.status);
  row.dataset.expiresAt = (isPayable && order.expiresAt) || '';
  for (const button of row.querySelectorAll('button')) {
    setAvailable(button, isPayable);
    button.hidden = !isPayable;
  }
}

function describeAction(verb, ticketId, service) {
  return { what: `${verb} “${nameOf(ticketId)}”`, service, ticketId };
}

async function placeOrder({ id, price }) {
  const payWithinSeconds = Number(document.getElementById('pay-within').value);
  const order = await ask('POST', 'orders', { ticketId: id, price, payWithinSeconds });
  await showNewest('orders');
  // The row rather than Pay, which a repeated Enter would press.
  const row = document.querySelector(`#orders [data-id="${order.id}"]`);
  if (document.activeElement === document.body) row?.focus({ preventScroll: true });
}

/** Twenty changes in a row: with several instances of `orders`, some events overtake others. */
async function burst(id) {
  const { price } = await ask('GET', `tickets/${id}`);
  for (let stored = 0; stored < 20; stored += 1) {
    await ask('PATCH', `tickets/${id}`, { price: addMoney(price, stored + 1) }).catch((cause) => {
      throw new Error(`stopped after storing ${stored} of 20 prices: ${cause.message}`, { cause });
    });
  }
}

/** Rounds to cents, since 12.99 + 5 is 17.990000000000002. */
function addMoney(amount, extra) {
  return Math.round((amount + extra) * 100) / 100;
}

function text(parent, name, value) {
  parent.querySelector(`[data-${name}]`).textContent = value;
}

function mark(row, name, state, label = state) {
  const place = row.querySelector(`[data-${name}]`);
  place.textContent = label;
  place.className = `${place.className.split(' ')[0]} ${state}`;
}

import { read } from './api.js';

/** What the services last returned. A list is undefined until its first response, and is kept during an outage. */
export const shop = {
  tickets: undefined,
  copies: undefined,
  orders: undefined,
  sales: undefined,
  isUp: { tickets: false, orders: false },
};

const listeners = [];
let lastRefresh = Promise.resolve();
let nextRefresh;

export function onRefresh(listener) {
  listeners.push(listener);
}

/** Resolves once `shop` has data read after this call. One read runs at a time, and waiting callers share the next. */
export function refresh() {
  nextRefresh ??= lastRefresh.then(async () => {
    await new Promise((resolve) => setTimeout(resolve, 80));
    [lastRefresh, nextRefresh] = [nextRefresh.catch(() => undefined), undefined];
    await load();
  });
  return nextRefresh;
}

/** The title of a ticket, or the beginning of any other id. */
export function nameOf(id) {
  return (findById(shop.tickets, id) ?? findById(shop.copies, id))?.title ?? id.slice(0, 8);
}

/** What both services know about a ticket. `order` is the order that reserves it or has bought it. */
export function getTicketState(id) {
  const order = shop.orders?.find(({ ticketId, status }) => ticketId === id && status === 'created');
  return { ticket: findById(shop.tickets, id), copy: findById(shop.copies, id), order };
}

async function load() {
  const [tickets, copies, orders, sales] = await Promise.all(['tickets', 'ticket-copies', 'orders', 'sales'].map(read));
  shop.isUp = { tickets: Boolean(tickets), orders: Boolean(copies && orders && sales) };
  if (shop.isUp.tickets) shop.tickets = tickets;
  if (shop.isUp.orders) Object.assign(shop, { copies, orders, sales });
  for (const listener of listeners) listener();
}

function findById(items, id) {
  return items?.find((item) => item.id === id);
}

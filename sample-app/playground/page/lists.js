/* global document */

/** Makes the children of `parent` match `items`. An item keeps its element, so a redraw discards no typed text. */
export function drawList(parent, items, create, fill) {
  const unused = new Map([...parent.children].map((element) => [element.dataset.id, element]));
  items.forEach((item, index) => {
    const element = unused.get(item.id) ?? create(item);
    unused.delete(item.id);
    element.dataset.id = item.id;
    if (parent.children[index] !== element) parent.insertBefore(element, parent.children[index] ?? null);
    fill(element, item);
  });
  for (const element of unused.values()) element.remove();
}

export function cloneTemplate(id) {
  return document.getElementById(id).content.firstElementChild.cloneNode(true);
}

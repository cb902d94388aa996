import type { RefObject } from 'preact';
import { useRef } from 'preact/hooks';

/** Whether the pointer or the keyboard focus is in the element. On a touch screen `:hover` stays after a tap. */
export function isInUse(element: Element | null): boolean {
  const isHovered = matchMedia('(hover: none)').matches ? false : element?.matches(':hover');
  return isHovered === true || element?.matches(':has(:focus-visible)') === true;
}

/** While the element is in use, rows keep their order and new rows go last, so that a click hits the intended row. */
export function useStableOrder<Row>(
  element: RefObject<Element | null>,
  rows: readonly Row[],
  getKey: (row: Row) => string,
): readonly Row[] {
  const positions = useRef(new Map<string, number>());
  const getPosition = (row: Row): number => positions.current.get(getKey(row)) ?? positions.current.size;
  const ordered = isInUse(element.current) ? rows.toSorted((a, b) => getPosition(a) - getPosition(b)) : rows;
  positions.current = new Map(ordered.map((row, index) => [getKey(row), index]));
  return ordered;
}

/** `TEST_ROUNDS=5` runs the long form of a fault or stress test, with five times as many faults. */
export const rounds = Number(process.env['TEST_ROUNDS'] ?? 1);

/** The seeds of a randomized test: 1 to `count`, unless `TEST_SEEDS=17` or `TEST_SEEDS=1-200` selects others. */
export function getSeeds(count = 1): [number, ...number[]] {
  const wanted = process.env['TEST_SEEDS'] ?? `1-${count}`;
  const [first = NaN, last = first] = wanted.split('-').map(Number);
  if (!(first <= last))
    throw new Error(`TEST_SEEDS is "${wanted}"; expected a seed such as 17, or a range such as 1-200`);
  return [first, ...Array.from({ length: last - first }, (_, index) => first + index + 1)];
}

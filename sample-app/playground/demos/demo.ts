import type { Tally } from './books.js';

/** The variants: naive and hand-written on node-nats-streaming, and with nestjs-stan. */
export const ways = ['naive', 'by hand', 'with the library'] as const;

export type Way = (typeof ways)[number];

/** The result of running one listener. */
export interface Outcome {
  readonly title: string;
  readonly tally: Tally;
  /** Extra table rows for this demo. */
  readonly facts?: Readonly<Record<string, string>>;
}

/** An outcome and its variant. All except the naive ones must be clean. */
export interface Variant extends Outcome {
  readonly way: Way;
}

/** One variant of a demo. */
export interface Listeners {
  /** Lines that explain the problem or the solution. */
  readonly text: readonly string[];
  /** Executed sequentially. */
  readonly runs: readonly (() => Promise<Outcome>)[];
}

/** Shows one of the four concurrency issues. */
export interface Demo {
  readonly name: string;
  readonly title: string;
  readonly listeners: Readonly<Record<Way, Listeners>>;
}

/** True if no event was lost, duplicated or reordered. */
export function isClean({ lost, doubled, outOfOrder }: Tally): boolean {
  return lost === 0 && doubled === 0 && outOfOrder === 0;
}

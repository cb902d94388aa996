import type { Contract } from './contract.js';
import { contract } from './contract.js';

export interface GroupRow {
  /** The queue group and durable name for the handlers of a service. */
  getGroup(service: string): string;
  /** That group as the commands print it. */
  getLabel(service: string): string;
}

const ownGroup: GroupRow = {
  getGroup: (service) => `${service}-audit`,
  getLabel: (service) => `${service}/${service}-audit`,
};
const defaultGroup: GroupRow = { getGroup: (service) => service, getLabel: (service) => service };

/**
 * Declares a suite twice: for handlers in the queue group of their service, and for handlers with their own. The tests
 * address both by the name of the service.
 */
export function contractByGroup(
  title: string,
  suite: (t: Contract, row: GroupRow) => void,
  options?: Parameters<typeof contract>[2],
): void {
  contract(title, (t) => suite(t, defaultGroup), options);
  contract(`${title}, with its own queue group`, (t) => suite(t, ownGroup), options);
}

import { UnsupportedNodeError } from '../errors/options.js';

/** As `engines` in package.json, which npm does not enforce. */
const minMajor = 26;

/**
 * An older Node would start the service, and fail only when an event reaches a missing function.
 * @throws UnsupportedNodeError (STAN_UNSUPPORTED_NODE)
 */
export function assertSupportedNode(): void {
  const version = process.versions.node;
  if (Number.parseInt(version, 10) < minMajor) throw new UnsupportedNodeError(version, minMajor);
}

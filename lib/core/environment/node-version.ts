import { WarningFilter } from '../util/warning-filter.js';

/** As `engines` in package.json, which npm does not enforce. */
const minMajor = 26;

const warnings = new WarningFilter();

/** Warns once per process, since an older Node starts the service and fails only when it reaches a missing function. */
export function warnOfOldNode(warn: (text: string) => void): void {
  const version = process.versions.node;
  if (Number.parseInt(version, 10) < minMajor && warnings.allows(version))
    warn(`nestjs-stan needs Node ${minMajor} or later, and may crash on Node ${version}; update Node`);
}

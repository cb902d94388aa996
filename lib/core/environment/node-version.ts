import { WarningFilter } from '../util/warning-filter.js';

/** As `engines` in package.json, which npm does not enforce. */
const [minMajor, minMinor] = [20, 19];

const warnings = new WarningFilter();

/** Warns once per process, since an older Node starts the service and fails only when it reaches a missing function. */
export function warnOfOldNode(warn: (text: string) => void): void {
  const version = process.versions.node;
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if ((major < minMajor || (major === minMajor && minor < minMinor)) && warnings.allows(version))
    warn(`nestjs-stan needs Node ${minMajor}.${minMinor} or later, and may crash on Node ${version}; update Node`);
}

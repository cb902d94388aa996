import type { CliIo } from '../shared/cli-io.js';
import { printLine } from '../shared/cli-io.js';
import type { Finding } from '../../admin/index.js';

/** Prints findings as text. A rule with many findings shows only its worst, so that other rules stay visible. */
export function printFindings(findings: readonly Finding[], io: Pick<CliIo, 'stdout'>): void {
  for (const name of new Set(findings.map(({ rule }) => rule))) {
    const found = findings.filter(({ rule }) => rule === name);
    if (found.length > maxPerRule) printWorst(name, found, io);
    else for (const finding of found) printFinding(finding, io);
  }
  if (findings.length === 0) printLine(io.stdout, 'nothing found');
}

const maxPerRule = 5;
const worstShown = 3;
const indent = ' '.repeat(9);

function printWorst(rule: string, found: readonly Finding[], io: Pick<CliIo, 'stdout'>): void {
  const [worst, ...others] = found.slice(0, worstShown);
  if (worst === undefined) return;
  printFinding(worst, io);
  for (const other of others) printLine(io.stdout, `${indent}${describe(other)}`);
  printLine(io.stdout, `${indent}and ${found.length - worstShown} more of the rule "${rule}": see --json`);
}

function printFinding(finding: Finding, io: Pick<CliIo, 'stdout'>): void {
  printLine(io.stdout, `${finding.severity.padEnd(indent.length)}${describe(finding)}`);
  printLine(io.stdout, `${indent}${finding.remedy}`);
}

function describe({ subject, service, finding }: Finding): string {
  const about = [subject, service].filter((name) => name !== undefined).join(', ');
  return about === '' ? finding : `${about}: ${finding}`;
}

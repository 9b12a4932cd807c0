// Writes results into docs/reference/benchmarks.md. A benchmark that accepts --write has a section
// between two comments; the text around the sections is written by hand.
//
//   <!-- begin jobs -->
//   The conditions and the tables
//   <!-- end -->
//
// The page is the only record of the figures. The table of README.md is derived from the page
// after each change, so that it agrees with the page after a repeated part too.

import { readFileSync, writeFileSync } from 'node:fs';
import { describeMachine } from './machine.ts';
import { withSection } from './page-section.ts';
import { formatReadmeTable } from './readme-figures.ts';

const PAGE = new URL('../docs/reference/benchmarks.md', import.meta.url);
const README = new URL('../README.md', import.meta.url);

/** States the conditions of a new run, and removes the figures of the previous run. */
export function resetPage(partNames: readonly string[]): void {
  let page = withSection(readFileSync(PAGE, 'utf8'), 'conditions', describeRun());
  for (const name of partNames) page = withSection(page, name, 'Not measured.');
  save(page);
}

export function writePart(name: string, lines: readonly string[], isSeparateRun: boolean): void {
  const page = readFileSync(PAGE, 'utf8');
  const conditions = isSeparateRun ? [`From a separate run. ${describeRun()}`, ''] : [];
  save(withSection(page, name, [...conditions, ...lines].join('\n')));
}

function describeRun(): string {
  return `${new Date().toISOString().slice(0, 10)}: ${describeMachine()}.`;
}

function save(page: string): void {
  writeFileSync(PAGE, page);
  const readme = readFileSync(README, 'utf8');
  writeFileSync(README, withSection(readme, 'figures', formatReadmeTable(page)));
}

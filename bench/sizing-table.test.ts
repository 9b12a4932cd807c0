import { equal, match } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { findSection } from './page-section.ts';
import { formatSizingTable } from './sizing-table.ts';

test('equal costs of the busiest nodes mean that twice the nodes serve twice as much', () => {
  const sizes = formatSizingTable('| cluster: `GET`  | 9 | 9 | 1.00 | – | 40.0/40.0 | 5.50/5.50 |');
  match(sizes, /cluster +\| measured +\| +3 \| +50,000 \|/);
  match(sizes, /cluster +\| measured +\| +6 \| +100,000 \|/);
  match(sizes, /cluster +\| projected +\| +48 \| +800,000 \|/);
});

test("the manual's table of sizes follows from the published figures", () => {
  const read = (path: string) => readFileSync(new URL(`../docs/${path}`, import.meta.url), 'utf8');
  const figures = findSection(read('reference/benchmarks.md'), 'scaling');
  equal(findSection(read('operating/scale.md'), 'sizes'), formatSizingTable(figures));
});

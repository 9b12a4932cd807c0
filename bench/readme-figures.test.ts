import { deepEqual, equal, match } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { findSection, splitCells, withSection } from './page-section.ts';
import { formatOperation, formatServerDeath } from './readme-figures.ts';

const read = (path: string) => readFileSync(new URL(`../${path}`, import.meta.url), 'utf8');
const PAGE = read('docs/reference/benchmarks.md');

test('a fault shows the losses of both commands, and the longer outage', () => {
  const lines = [
    '| master   | system |        lost | median outage |',
    '| -------- | ------ | ----------: | ------------: |',
    '| isolated | Valkey | 1,200/1,300 |       1.5/2.0 |',
  ];
  const text = formatServerDeath(withSection(PAGE, 'server-death', lines.join('\n')));
  deepEqual(text.split('\n').slice(2).map(splitCells), [['Valkey', '–', '–', '2,500', '2.0 s']]);
});

test('the everyday latency is that of the last period at 500 requests a second', () => {
  const lines = [
    '| rate  | seconds |     p50 |',
    '| ----- | ------- | ------: |',
    '| 500   | 0–10    | 1.0/2.0 |',
    '| 500   | 60–300  | 3.0/4.0 |',
    '| 5,000 | 60–300  | 5.0/6.0 |',
  ];
  const describe = (section: string) => formatOperation(withSection(PAGE, 'everyday', section));
  match(describe(lines.join('\n')), /latency of 3\.0 ms \(Valkey: 4\.0\)/);
  match(describe('Not measured.'), /latency of – ms \(Valkey: –\)/);
});

test('the README agrees with the benchmarks page', () => {
  equal(findSection(read('README.md'), 'server-death'), formatServerDeath(PAGE));
  equal(findSection(read('README.md'), 'operation'), formatOperation(PAGE));
});

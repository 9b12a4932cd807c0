import { deepEqual, equal } from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { findSection, splitCells, withSection } from './page-section.ts';
import { formatReadmeTable } from './readme-figures.ts';

const read = (path: string) => readFileSync(new URL(`../${path}`, import.meta.url), 'utf8');

function deriveRows(part: string, lines: readonly string[]): string[][] {
  const page = withSection('# Figures\n', part, lines.join('\n'));
  return formatReadmeTable(page).split('\n').slice(2).map(splitCells);
}

test('a rate is won only in every round, and a rate that was not measured has no row', () => {
  const header = [
    '| work         | Kvorum | Valkey 9.1.0 |    ÷ |     range |  µs |',
    '| ------------ | -----: | -----------: | ---: | --------: | --: |',
  ];
  const rows = deriveRows('in-memory', [
    ...header,
    '| `SET`, P=16  |  4,000 |        1,000 | 4.00 | 3.50–4.20 | 1/2 |',
    '| `SET`        |      1 |            1 | 1.00 | 1.00–1.00 | 1/2 |',
    '| `HSET`, P=16 |  1,000 |        4,000 | 0.25 | 0.20–0.30 | 1/2 |',
    '| `GET`, P=16  |  1,200 |        1,000 | 1.20 | 0.90–1.40 | 1/2 |',
  ]);
  deepEqual(rows, [
    ['pipelined `SET`s, per second', 'Valkey', 'Kvorum', '4,000', '1,000'],
    ['pipelined `GET`s, per second', 'Valkey', 'neither', '1,200', '1,000'],
    ['pipelined `HSET`s, per second', 'Valkey', 'Valkey', '1,000', '4,000'],
  ]);
  deepEqual(deriveRows('in-memory', [...header, '| `SET`, P=16 | 0 | 0 | – | – | –/– |']), []);
  deepEqual(deriveRows('in-memory', ['Not measured.']), []);
});

test('a fault shows the losses of both commands, and the longer outage', () => {
  const rows = deriveRows('server-death', [
    '| master   | system           |        lost | median outage |',
    '| -------- | ---------------- | ----------: | ------------: |',
    '| killed   | Kvorum           |         0/0 |       3.0/2.5 |',
    '| killed   | Valkey           |         0/0 |       1.5/2.0 |',
    '| isolated | Kvorum           |         0/0 |       1.0/1.0 |',
    '| isolated | Valkey           | 1,200/1,300 |       1.0/1.0 |',
    '| isolated | Valkey, `WAIT 1` |         0/0 |       1.0/1.0 |',
  ]);
  deepEqual(rows, [
    ['writes lost when an isolated server dies', 'Valkey', 'Kvorum', '0', '2,500'],
    ['outage after `kill -9`, s', 'Valkey', 'Valkey', '3.0', '2.0'],
  ]);
});

test('a latency is won only in every round', () => {
  const nameWinner = (range: string) => {
    const [row] = deriveRows('latency', [
      '| work  | system       | p99 |     range |',
      '| ----- | ------------ | --: | --------: |',
      `| \`SET\` | Kvorum       | 3.0 | ${range} |`,
      '| `SET` | Valkey 9.1.0 | 4.0 |           |',
    ]);
    return row?.[2];
  };
  equal(nameWinner('0.60–0.90'), 'Kvorum');
  equal(nameWinner('0.60–1.30'), 'neither');
});

test('the README agrees with the benchmarks page, which has each of its figures', () => {
  const derived = formatReadmeTable(read('docs/reference/benchmarks.md'));
  equal(findSection(read('README.md'), 'figures'), derived);
  equal(derived.split('\n').slice(2).length, 10);
});

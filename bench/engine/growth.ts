// Measures how the cost of an operation grows with the number of keys.
//
//   npm run bench -- growth [--to 1000000] [--only kvorum,classic-level]
//
// Memtables always have their usual size, so the smallest number of keys fits into memory alone.
// "Cached" means that the cache can hold all data, "uncached" that it can hold a quarter.

import { tmpdir } from 'node:os';
import { parseArgs } from 'node:util';
import { checkSpace, selectEngines } from './engine.ts';
import { Figures } from './figures.ts';
import type { Measured } from './meter.ts';
import { line } from './report.ts';
import { ENTRY_BYTES } from './workload.ts';

type Print = (line: string) => void;

const HELP = `npm run bench -- growth
  --to 10000000      the maximum number of keys
  --only kvorum      a comma-separated list of engines
  --under DIR        the directory for the data; by default the temporary directory`;

const SIZES = [100_000, 300_000, 1_000_000, 3_000_000, 10_000_000] as const;
const SECONDS_MAX = 60;

interface Cost {
  readonly title: string;
  readonly digits: number;
  readonly phase: string;
  readonly select: (measured: Measured) => number;
}

const perOperationUs = ({ perSecond }: Measured): number => 1e6 / perSecond;

const COSTS: readonly Cost[] = [
  { title: 'fill, µs', digits: 2, phase: 'fillrandom', select: perOperationUs },
  { title: 'cached get, µs', digits: 2, phase: 'readrandom cached', select: perOperationUs },
  { title: 'uncached get, µs', digits: 2, phase: 'readrandom 4× cache', select: perOperationUs },
  { title: 'memory, B/key', digits: 1, phase: 'filled', select: bytesBeyondPayload },
  { title: 'write ampl.', digits: 2, phase: 'filled', select: extra('writeAmplification') },
  { title: 'space ampl.', digits: 2, phase: 'filled', select: extra('spaceAmplification') },
];

/** One line of the table. */
interface Row {
  readonly engine: string;
  readonly keys: number;
  /** The measured costs, in the order of COSTS; NaN if unknown. */
  readonly costs: readonly number[];
}

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      to: { type: 'string', default: String(SIZES.at(-1)) },
      only: { type: 'string', default: 'kvorum' },
      under: { type: 'string', default: tmpdir() },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  const to = Number(values.to);
  const sizes = SIZES.filter((size) => size <= to);
  checkSpace(values.under, to);
  const rows: Row[] = [];
  for (const keys of sizes) {
    for (const engine of await selectEngines(print, values.only)) {
      rows.push(await measure(engine, keys, values.under));
    }
  }
  const lines = [
    line('', ['keys', ...COSTS.map(({ title }) => title)]),
    ...rows.map(({ engine, keys, costs }) => {
      const cells = costs.map((cost, index) => formatCost(cost, COSTS[index] as Cost));
      return line(engine, [keys.toLocaleString('en'), ...cells]);
    }),
  ];
  for (const each of lines) print(each);
}

async function measure(engine: string, keys: number, under: string): Promise<Row> {
  const figures = new Figures();
  const title = `growth, ${keys.toLocaleString('en')} keys, ${engine}`;
  const phases = ['fill', 'reads', 'small-cache'] as const;
  await figures.measure(engine, { keys, seed: 1, phases, title, secondsMax: SECONDS_MAX, under });
  const costs = COSTS.map(({ phase, select }) => figures.median(engine, phase, select));
  return { engine, keys, costs };
}

function formatCost(cost: number, { digits }: Cost): string {
  return Number.isNaN(cost) ? '–' : cost.toFixed(digits);
}

function extra(name: string): (measured: Measured) => number {
  return (measured) => measured.extra?.[name] ?? Number.NaN;
}

/** Memory of memtables, filters and indexes, without keys and values. */
function bytesBeyondPayload({ extra = {} }: Measured): number {
  const {
    memtableBytes = Number.NaN,
    memtableEntries = 0,
    tableBytes = 0,
    tableEntries = 0,
  } = extra;
  const beyond = memtableBytes - memtableEntries * ENTRY_BYTES + tableBytes;
  return beyond / (memtableEntries + tableEntries);
}

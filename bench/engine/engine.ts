// Compares the storage engine of Kvorum with LevelDB, LMDB and RocksDB, as Node.js programs use
// them.
//
//   npm run bench -- engine                     1,000,000 × (16 B + 100 B), three rounds
//   npm run bench -- engine --keys 10000000 --rounds 1
//   npm run bench -- engine --only kvorum,lmdb --phases reads,mixed --rounds 5
//
// Rounds are interleaved: each runs every engine once, in its own process. Figures are medians,
// ratios are to the best rival, and the spread shows the noise of the machine. Durability is the
// same within a row: either no engine waits for the disk, or all do.

import { mkdirSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { parseArgs } from 'node:util';
import { installedRivals, loadRival } from '../rivals/installed-rivals.ts';
import { Figures } from './figures.ts';
import { LARGE_KEYS } from './large-values.ts';
import { reportLines } from './report.ts';
import { PHASES, type Phase } from './trial-options.ts';
import { ENTRY_BYTES, LARGE_VALUE_BYTES } from './workload.ts';

type Print = (line: string) => void;

const HELP = `npm run bench -- engine
  --keys 1000000     the number of keys
  --rounds 3         the number of measurements of each engine
  --only a,b         engines: kvorum, classic-level, lmdb, rocksdb-native
  --phases a,b       phases: ${PHASES.join(', ')}
  --seconds 120      the time limit of each phase except the fills
  --under DIR        the directory for the data; by default the temporary directory`;

/**
 * The disk space to reserve per byte of data. LMDB needs the most, because its pages are half
 * full and copied on write.
 */
const SPACE_FACTOR = 6;

export async function run(print: Print, args: readonly string[] = []): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      keys: { type: 'string', default: '1000000' },
      rounds: { type: 'string', default: '3' },
      only: { type: 'string' },
      phases: { type: 'string', default: PHASES.join(',') },
      seconds: { type: 'string', default: '120' },
      under: { type: 'string', default: tmpdir() },
      help: { type: 'boolean', default: false },
    },
  });
  if (values.help) return print(HELP);
  const keys = Number(values.keys);
  const rounds = Number(values.rounds);
  const phases = parsePhases(values.phases);
  const { under } = values;
  checkSpace(under, keys);
  if (phases.includes('large')) checkSpace(under, LARGE_KEYS * (LARGE_VALUE_BYTES / ENTRY_BYTES));
  const engines = await selectEngines(print, values.only);
  const figures = new Figures();
  for (let seed = 1; seed <= rounds; seed++) {
    for (const engine of engines) {
      const title = `round ${seed} of ${rounds}, ${engine}`;
      const secondsMax = Number(values.seconds);
      await figures.measure(engine, { keys, seed, phases, title, secondsMax, under });
    }
  }
  const lines = [...reportLines(figures, keys), ...remarks(engines)];
  for (const line of lines) print(line);
}

function parsePhases(text: string): Phase[] {
  return text.split(',').map((name) => {
    const phase = PHASES.find((each) => each === name);
    if (phase === undefined)
      throw new Error(`unknown phase ${name}; the phases are ${PHASES.join(', ')}`);
    return phase;
  });
}

/** Returns the engines named in `only`, or all engines that run on this machine. */
async function selectEngines(print: Print, only: string | undefined): Promise<string[]> {
  const requested = only?.split(',');
  return (await installedRivals(print)).filter((name) => requested?.includes(name) ?? true);
}

/** Throws if the disk has too little free space. */
function checkSpace(under: string, keys: number): void {
  mkdirSync(under, { recursive: true });
  const { bavail, bsize } = statfsSync(under);
  const needed = keys * ENTRY_BYTES * SPACE_FACTOR;
  if (bavail * bsize > needed) return;
  const gigabytes = (bytes: number) => `${(bytes / 1e9).toFixed(1)} GB`;
  throw new Error(`${keys} keys may need ${gigabytes(needed)} under ${under}`);
}

function remarks(engines: readonly string[]): string[] {
  const remarksByEngine = engines.map((name) => [name, loadRival(name).remark] as const);
  const lines = remarksByEngine
    .filter(([, remark]) => remark !== '')
    .map(([name, remark]) => `${name}: ${remark}`);
  const shared = 'all engines read files through the page cache';
  return ['', ...lines, `block cache and memtable sizes are equal; ${shared}`];
}

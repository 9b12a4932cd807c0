// Compares filters for tables: bits per key, rate of false positives, and CPU time.
//
// The figure to compare is bits ÷ log2(1 ÷ rate): 1.00 is the theoretical minimum at any rate.
// Times are CPU times of this thread, because the machine may be shared.

import {
  FilterWriter,
  hashOfTableKey,
  mayContain,
  partitionOf,
} from '../src/parts/storage/sstable/filter.ts';
import * as candidates from './filter-candidates.ts';

const KEYS = [100_000, 1_000_000, 5_000_000] as const;
const ABSENT_KEYS = 1_000_000;
const ROUNDS = 3;

const FUSE_4: candidates.Candidate = {
  name: 'binary fuse, 4-wise, 8 bits, as in tables',
  build(hashes) {
    const writer = new FilterWriter(hashes.length);
    for (const hash of hashes) writer.add(hash);
    const partitions = [...writer.finish()];
    const bytes = Buffer.concat(partitions);
    const offsetOf = (hash: number) => {
      return (partitionOf(hash, partitions.length) * bytes.length) / partitions.length;
    };
    return { bytes: bytes.length, mayContain: (hash) => mayContain(bytes, offsetOf(hash), hash) };
  },
};

const ALL: readonly candidates.Candidate[] = [
  candidates.bloom(10, 7),
  candidates.bloom(12, 8),
  candidates.blockedBloom(12, 6),
  candidates.XOR,
  candidates.FUSE_3,
  FUSE_4,
];

export async function run(print: (line: string) => void): Promise<void> {
  for (const count of KEYS) {
    print(`\n${count} keys${' '.repeat(34)}bits/key     false pos.  ÷ limit   build ns   query ns`);
    const present = createHashes(0, count);
    const absent = createHashes(2 ** 31, ABSENT_KEYS);
    for (const candidate of ALL) print(measure(candidate, present, absent));
  }
}

function measure(
  candidate: candidates.Candidate,
  present: Float64Array,
  absent: Float64Array,
): string {
  const builds: number[] = [];
  const queries: number[] = [];
  let bits = 0;
  let rate = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const startMs = cpuMs();
    const filter = candidate.build(present);
    const builtMs = cpuMs();
    let falsePositives = 0;
    for (const hash of absent) if (filter.mayContain(hash)) falsePositives += 1;
    queries.push(((cpuMs() - builtMs) * 1e6) / absent.length);
    builds.push(((builtMs - startMs) * 1e6) / present.length);
    for (const hash of present)
      if (!filter.mayContain(hash)) throw new Error(`${candidate.name} has a false negative`);
    bits = (8 * filter.bytes) / present.length;
    rate = falsePositives / absent.length;
  }
  const figures = [
    bits.toFixed(2).padStart(10),
    `${(100 * rate).toFixed(3)} %`.padStart(14),
    (bits / Math.log2(1 / rate)).toFixed(3).padStart(10),
    Math.min(...builds)
      .toFixed(0)
      .padStart(11),
    Math.min(...queries)
      .toFixed(0)
      .padStart(11),
  ];
  return `  ${candidate.name.padEnd(44)}${figures.join('')}`;
}

/** Returns the hashes of keys in the format of tables: a slot followed by text. */
function createHashes(start: number, count: number): Float64Array {
  const key = Buffer.alloc(19, '\0\0\0user:');
  return Float64Array.from({ length: count }, (_, index) => {
    key.writeUInt16BE(index & 0x3fff, 1);
    key.write((start + index).toString(36).padStart(11, '0'), 8, 'latin1');
    return hashOfTableKey(key);
  });
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

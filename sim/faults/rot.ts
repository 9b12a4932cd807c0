// Chooses the bits that flip on a simulated disk (bit rot). A node repairs tables, value files, and
// damage to its log or manifest that it notices while it runs. If it refuses to start, an operator
// replaces the disk (docs/reference/errors.md, CORRUPTION).
//
// A bit flips only where the disk-loss guard has found all data of the node on other disks too
// (disk-loss-guard.ts).

import { IDENTITY_NAME } from '../../src/storage/identity-file.ts';
import { segmentNumberOf } from '../../src/storage/log/log-format.ts';
import { tableNumberOf } from '../../src/storage/table-entry.ts';
import { MANIFEST_NAME } from '../../src/storage/tables/manifest.ts';
import { valuesNumberOf } from '../../src/storage/values/value-file.ts';
import type { SimDirectory } from '../world/sim-directory.ts';
import type { SimFile } from '../world/sim-file.ts';
import type { SimRandom } from '../world/sim-random.ts';

/** A bit of the version of a file that existed when the bit was drawn. */
export interface RotPlace {
  readonly name: string;
  readonly file: SimFile;
  readonly offset: number;
  readonly bit: number;
}

const KINDS: readonly ((name: string) => boolean)[] = [
  (name) => tableNumberOf(name) !== undefined,
  (name) => valuesNumberOf(name) !== undefined,
  isOfLog,
  (name) => name === MANIFEST_NAME || name === IDENTITY_NAME,
];

/** Undefined if the node has no durable file of the drawn kind. */
export function drawRotPlace(directory: SimDirectory, random: SimRandom): RotPlace | undefined {
  const isOfKind = random.pick(KINDS);
  const files = directory.durableFiles().filter(([name]) => isOfKind(name));
  if (files.length === 0) return undefined;
  const [name, file] = random.pick(files);
  const offset = random.between(0, file.durableLength - 1);
  return { name, file, offset, bit: random.between(0, 7) };
}

/** Whether the same file still has this byte. */
export function isStillThere(directory: SimDirectory, { name, file, offset }: RotPlace): boolean {
  return directory.find(name) === file && offset < file.durableLength;
}

export function isOfLog(name: string): boolean {
  return segmentNumberOf(name) !== undefined;
}

/**
 * Whether damage to the file may keep a node from starting: true of all files but tables and value
 * files.
 */
export function mayRefuse(name: string): boolean {
  return tableNumberOf(name) === undefined && valuesNumberOf(name) === undefined;
}

// Chooses the bits that flip on a simulated disk (bit rot). A node repairs tables, value files, and
// any corruption of its log or manifest that it detects while running. If the node refuses to
// start, an operator replaces the disk (docs/reference/errors.md, CORRUPTION).
//
// A bit flips only where the disk-loss guard has found all data of the node on other disks too
// (disk-loss-guard.ts).

import { IDENTITY_NAME } from '../../src/parts/storage/files/identity-file.ts';
import { segmentNumberOf } from '../../src/parts/storage/log/log-format.ts';
import { tableNumberOf } from '../../src/parts/storage/table-entry.ts';
import { MANIFEST_NAME } from '../../src/parts/storage/tables/manifest.ts';
import { valuesNumberOf } from '../../src/parts/storage/values/value-file.ts';
import type { SimDirectory } from '../world/sim-directory.ts';
import type { SimFile } from '../world/sim-file.ts';
import type { SimRandom } from '../world/sim-random.ts';

/** The location of a bit in the version of a file that existed when the bit was chosen. */
export interface BitLocation {
  readonly name: string;
  readonly file: SimFile;
  readonly offset: number;
  readonly bit: number;
}

const KINDS: readonly ((name: string) => boolean)[] = [
  (name) => tableNumberOf(name) !== undefined,
  (name) => valuesNumberOf(name) !== undefined,
  isLogSegment,
  (name) => name === MANIFEST_NAME || name === IDENTITY_NAME,
];

/**
 * Chooses a random bit to flip. Returns undefined if the node has no durable file of the randomly
 * chosen kind.
 */
export function pickBitToFlip(directory: SimDirectory, random: SimRandom): BitLocation | undefined {
  const isOfKind = random.pick(KINDS);
  const files = directory.durableFiles().filter(([name]) => isOfKind(name));
  if (files.length === 0) return undefined;
  const [name, file] = random.pick(files);
  const offset = random.between(0, file.durableLength - 1);
  return { name, file, offset, bit: random.between(0, 7) };
}

/** Returns whether the file has not been replaced and still contains the chosen byte. */
export function isStillThere(
  directory: SimDirectory,
  { name, file, offset }: BitLocation,
): boolean {
  return directory.find(name) === file && offset < file.durableLength;
}

export function isLogSegment(name: string): boolean {
  return segmentNumberOf(name) !== undefined;
}

/**
 * Returns whether corruption of the file may prevent a node from starting, which is true for all
 * files except tables and value files.
 */
export function mayPreventStartup(name: string): boolean {
  return tableNumberOf(name) === undefined && valuesNumberOf(name) === undefined;
}

// The data directory of a simulated machine, which survives crashes. Like file contents, file names
// have a durable and a live state: each create, rename or remove since the last `syncDirectory()`
// may or may not survive a crash.
//
// Tests and sim/faults set disk faults here.

import { assert } from '../../src/base/assert.ts';
import { PROBE_NAME } from '../../src/parts/storage/health/disk-probe.ts';
import type { SimFile } from './sim-file.ts';
import type { SimProcess } from './sim-process.ts';
import type { SimRandom } from './sim-random.ts';

export type NameChange =
  | { readonly kind: 'create'; readonly name: string; readonly file: SimFile }
  | { readonly kind: 'rename'; readonly from: string; readonly to: string; readonly file: SimFile }
  | { readonly kind: 'remove'; readonly name: string };

/**
 * Mean latencies of disk operations in milliseconds. The actual latencies are exponentially
 * distributed.
 */
export interface DiskLatencies {
  readonly readMs: number;
  /** Fraction of reads that are served from memory without waiting. */
  readonly memoryShare: number;
  /** Number of reads of readLater() that the device serves at once; unlimited by default. */
  readonly readsAtOnce?: number;
  readonly appendMs: number;
  readonly syncMs: number;
}

/** The latencies of a local SSD. */
export const SSD: DiskLatencies = { readMs: 0.1, memoryShare: 0.5, appendMs: 0.02, syncMs: 0.3 };

/** The default disk capacity, which exceeds what any simulated run writes. */
const DEFAULT_CAPACITY_BYTES = 1024 ** 4;

/** Wildcard file name that makes a fault apply to any file with data. */
export const ANY_FILE = '*';
/** Special file name that makes a fault apply to the directory sync. */
export const THE_DIRECTORY = '.';

/**
 * A fault that lasts until it is repaired, also across crashes.
 *
 *   failing         every operation fails with EIO
 *   read-only       changes, syncs and opens fail with EROFS; reads of open files work
 *   frozen          no operation ends before the repair
 *   no-descriptors  everything that needs a new descriptor fails with EMFILE
 */
export type LastingFault = 'failing' | 'read-only' | 'frozen' | 'no-descriptors';

export class SimDirectory {
  readonly #random: SimRandom;
  #durable = new Map<string, SimFile>();
  #live = new Map<string, SimFile>();
  #changes: NameChange[] = [];
  readonly #failingSyncs = new Set<string>();
  readonly #failingReads = new Set<string>();
  /** Number of reads by the start of the file name, such as `table` or `values`. */
  readonly #readCounts = new Map<string, number>();
  readonly #readBytes = new Map<string, number>();
  #capacityBytes = DEFAULT_CAPACITY_BYTES;
  /** The space that other programs take on the same disk. */
  foreignBytes = 0;
  #pace = SSD;
  #fault: LastingFault | undefined;
  /** The operations that wait for the end of a freeze, oldest first. */
  readonly #frozenOperations: (() => void)[] = [];
  /** The process run that holds the directory lock. */
  lockedBy: SimProcess | undefined;

  constructor(random: SimRandom) {
    this.#random = random;
  }

  get pace(): DiskLatencies {
    return this.#pace;
  }

  /** Whether the disk is slow, has been filled up, has a fault, or is going to fail a sync. */
  get isFaulty(): boolean {
    if (this.#fault !== undefined) return true;
    const isFilled = this.#capacityBytes !== DEFAULT_CAPACITY_BYTES;
    return isFilled || this.#pace.syncMs > SSD.syncMs || this.#failingSyncs.size > 0;
  }

  get fault(): LastingFault | undefined {
    return this.#fault;
  }

  /** Begins a lasting fault, or repairs the disk if `fault` is undefined. */
  setFault(fault: LastingFault | undefined): void {
    this.#fault = fault;
    if (fault !== 'frozen') for (const resume of this.#frozenOperations.splice(0)) resume();
  }

  whenThawed(resume: () => void): void {
    this.#frozenOperations.push(resume);
  }

  setPace(pace: Partial<DiskLatencies>): void {
    this.#pace = { ...this.#pace, ...pace };
  }

  names(): string[] {
    return [...this.#live.keys()].sort();
  }

  find(name: string): SimFile | undefined {
    return this.#live.get(name);
  }

  /** The bytes of a file as a reader sees them; undefined if there is no such file. */
  bytesOf(name: string): Buffer | undefined {
    const file = this.#live.get(name);
    return file?.read(0, file.length);
  }

  change(change: NameChange): void {
    this.#changes.push(change);
    apply(change, this.#live);
  }

  /**
   * Returns the changes that a `syncDirectory()` would make durable if it started at this moment.
   */
  changes(): readonly NameChange[] {
    return [...this.#changes];
  }

  makeDurable(changes: readonly NameChange[]): void {
    const hardened = new Set(changes.filter((change) => this.#changes.includes(change)));
    for (const change of hardened) apply(change, this.#durable);
    this.#changes = this.#changes.filter((change) => !hardened.has(change));
  }

  /** Simulates a power cut: each unsynced change survives or is lost at random. */
  crash(): void {
    for (const change of this.#changes) {
      if (this.#random.chance(0.5)) apply(change, this.#durable);
    }
    this.#changes = [];
    for (const file of new Set(this.#durable.values())) file.crash(this.#random);
    this.#live = new Map(this.#durable);
    this.lockedBy = undefined;
    this.#failingSyncs.clear();
    this.#failingReads.clear();
  }

  /** Replaces the disk by an empty one. */
  wipe(): void {
    this.#durable.clear();
    this.#live.clear();
    this.#changes = [];
  }

  /**
   * Returns a copy of all durable bytes, without injected corruption. Passing the copy to
   * `restore()` rolls the disk back.
   */
  backup(): ReadonlyMap<string, SimFile> {
    return cloneAll(this.#durable);
  }

  restore(backup: ReadonlyMap<string, SimFile>): void {
    this.#durable = cloneAll(backup);
    this.#live = new Map(this.#durable);
    this.#changes = [];
  }

  /**
   * Makes the next sync of the file fail once. The bytes that the sync should have made durable are
   * lost at the next crash.
   */
  failNextSync(name = ANY_FILE): void {
    this.#failingSyncs.add(name);
  }

  /** Makes the next read of the file fail once. */
  failNextRead(name = ANY_FILE): void {
    this.#failingReads.add(name);
  }

  /** Removes pending and lasting faults, and the capacity limit. */
  clearFaults(): void {
    this.#failingSyncs.clear();
    this.#failingReads.clear();
    this.setCapacity(undefined);
    this.setFault(undefined);
  }

  takeSyncFault(name: string): boolean {
    if (this.#failingSyncs.delete(name)) return true;
    return name !== PROBE_NAME && this.#failingSyncs.delete(ANY_FILE);
  }

  /**
   * Consumes a pending directory sync fault and returns whether a fault was pending. After a failed
   * sync, the name changes may or may not survive a crash.
   */
  takeDirectoryFault(): boolean {
    return this.#failingSyncs.delete(THE_DIRECTORY);
  }

  takeReadFault(name: string): boolean {
    return this.#failingReads.delete(name) || this.#failingReads.delete(ANY_FILE);
  }

  countRead(kind: string, bytes: number): void {
    this.#readCounts.set(kind, this.readsOf(kind) + 1);
    this.#readBytes.set(kind, this.bytesReadOf(kind) + bytes);
  }

  /** Returns the size of the reads that readsOf() counts. */
  bytesReadOf(kind: string): number {
    return this.#readBytes.get(kind) ?? 0;
  }

  /** Returns the number of reads so far, from memory or the device, of files named `kind`-…. */
  readsOf(kind: string): number {
    return this.#readCounts.get(kind) ?? 0;
  }

  randomIsInMemory(): boolean {
    return this.#random.chance(this.#pace.memoryShare);
  }

  get capacityBytes(): number {
    return this.#capacityBytes;
  }

  /** Limits the total size of all files; undefined for a practically unlimited disk. */
  setCapacity(bytes: number | undefined): void {
    this.#capacityBytes = bytes ?? DEFAULT_CAPACITY_BYTES;
  }

  usedBytes(): number {
    let used = 0;
    for (const file of this.#live.values()) used += file.length;
    return used;
  }

  freeBytes(): number {
    return Math.max(0, this.#capacityBytes - this.foreignBytes - this.usedBytes());
  }

  /** Unlike freeBytes(), this looks at no file unless the capacity is limited. */
  hasRoomFor(bytes: number): boolean {
    return this.#capacityBytes === DEFAULT_CAPACITY_BYTES || bytes <= this.freeBytes();
  }

  sizeOf(name: string): number {
    return this.#live.get(name)?.length ?? 0;
  }

  /** Files that are not empty and survive a crash, in the order of their names. */
  durableFiles(): [name: string, file: SimFile][] {
    const files = [...this.#durable].filter(([name, file]) => {
      return this.#live.get(name) === file && file.durableLength > 0;
    });
    return files.sort(([one], [other]) => (one < other ? -1 : 1));
  }

  /** Names of files that have flipped bits, or may have them after a crash. */
  corruptFileNames(): string[] {
    const files = [...this.#live, ...this.#durable];
    return [...new Set(files.filter(([, file]) => file.isCorrupt).map(([name]) => name))];
  }

  /** Flips one bit of a durable byte silently. */
  flipBit(name: string, offset: number, bit = 0): void {
    const file = this.#live.get(name);
    assert(file !== undefined, `there is a file ${name} to rot`);
    file.flipBit(offset, bit);
  }

  /** Returns a random operation latency with the given mean. */
  randomLatencyMs(meanMs: number): number {
    return this.#random.exponential(meanMs);
  }

  /** Returns a random number of bytes that an append still writes when the disk is full. */
  randomShortWriteBytes(): number {
    const free = this.freeBytes();
    return free === 0 ? 0 : this.#random.between(0, free);
  }
}

function apply(change: NameChange, names: Map<string, SimFile>): void {
  if (change.kind === 'create') names.set(change.name, change.file);
  if (change.kind === 'remove') names.delete(change.name);
  if (change.kind === 'rename') {
    names.delete(change.from);
    names.set(change.to, change.file);
  }
}

function cloneAll(files: ReadonlyMap<string, SimFile>): Map<string, SimFile> {
  return new Map(Array.from(files, ([name, file]) => [name, file.cloneDurable()]));
}

// The contents of one simulated file, and which of them survive a power cut.
//
//   durable   bytes that are on the disk
//   changes   appends and truncations since, in order; the last ones may still be in progress
//   live      what a reader sees: durable and the changes that are complete
//   writes    writes directly to the disk that are in progress: a crash may tear them
//
// A sync makes the changes durable that were complete when it began. A failed sync behaves like
// fsync on Linux: the pages are marked clean, readers still see them, no later sync writes them,
// and the next crash discards them (Rebello et al., ATC 2020).
//
// Invariant: a durable byte changes only through a later truncation or a write to the same offset.
// An injected bit flip changes only what reads return.

import { assert } from '../../src/base/assert.ts';
import { SimBytes } from './sim-bytes.ts';
import type { SimRandom } from './sim-random.ts';

const SECTOR_BYTES = 512;

export type Change = Append | Truncation;

interface Append {
  readonly kind: 'append';
  /** Offset in the file; undefined while the append is in progress. */
  offset: number | undefined;
  bytes: Buffer;
  isPending: boolean;
}

interface Truncation {
  readonly kind: 'truncate';
  readonly length: number;
  isDone: boolean;
  isPending: boolean;
}

interface Write {
  readonly offset: number;
  readonly bytes: Buffer;
}

export class SimFile {
  readonly #durable: SimBytes;
  readonly #live: SimBytes;
  #changes: Change[] = [];
  readonly #writes = new Set<Write>();
  readonly #bitFlips = new BitFlips();

  constructor(durable = new SimBytes()) {
    this.#durable = durable;
    this.#live = durable.clone();
  }

  get length(): number {
    return this.#live.length;
  }

  get durableLength(): number {
    return this.#durable.length;
  }

  get isCorrupt(): boolean {
    return this.#bitFlips.hasFlips;
  }

  read(offset: number, length: number): Buffer {
    return this.#bitFlips.applyTo(this.#live.read(offset, length), offset);
  }

  /** Like read(), but into the caller's buffer. Returns the number of bytes. */
  readInto(into: Buffer, offset: number): number {
    const length = this.#live.readInto(into, offset);
    if (this.isCorrupt) this.#bitFlips.applyTo(into.subarray(0, length), offset);
    return length;
  }

  beginAppend(bytes: Buffer): Append {
    const append: Append = { kind: 'append', offset: undefined, bytes, isPending: true };
    this.#changes.push(append);
    return append;
  }

  beginTruncation(length: number): Truncation {
    const cut: Truncation = { kind: 'truncate', length, isDone: false, isPending: true };
    this.#changes.push(cut);
    return cut;
  }

  /** Completes an append. `length` is less than the full length only if the disk is full. */
  finishAppend(append: Append, length = append.bytes.length): void {
    append.offset = this.#live.length;
    append.bytes = Buffer.from(append.bytes.subarray(0, length));
    this.#live.write(append.offset, append.bytes);
  }

  finishTruncation(cut: Truncation): void {
    cut.isDone = true;
    this.#live.truncate(cut.length);
    this.#bitFlips.clear(cut.length);
  }

  /** Forgets an append or a truncation that the system has refused. */
  abandon(change: Change): void {
    this.#changes = this.#changes.filter((each) => each !== change);
  }

  beginWrite(offset: number, bytes: Buffer): Write {
    assert(this.#changes.length === 0, 'appends are synced before a write-through begins');
    assert(offset <= this.length, `a write at ${offset} of ${this.length} bytes leaves no hole`);
    const write = { offset, bytes };
    this.#writes.add(write);
    return write;
  }

  /** Completes a write. `length` is less than the full length only if the disk is full. */
  finishWrite(write: Write, length = write.bytes.length): void {
    this.#writes.delete(write);
    const bytes = write.bytes.subarray(0, length);
    this.#live.write(write.offset, bytes);
    this.#durable.write(write.offset, bytes);
    this.#bitFlips.clear(write.offset, write.offset + length);
  }

  /** Marks a write as failed. Its bytes stay visible to readers until the next crash. */
  failWrite(write: Write): void {
    this.#writes.delete(write);
    this.#live.write(write.offset, write.bytes);
  }

  /**
   * Returns the completed changes, which a sync would make durable if it started at this moment.
   */
  completedChanges(): Change[] {
    return this.#changes.filter(isDone);
  }

  makeDurable(changes: readonly Change[]): void {
    for (const change of changes) {
      if (change.isPending) apply(change, this.#durable);
      change.isPending = false;
    }
    this.#forgetSettled();
  }

  /** Handles a failed sync of `changes`, which will never become durable. */
  failSync(changes: readonly Change[]): void {
    for (const change of changes) change.isPending = false;
    this.#forgetSettled();
  }

  /** Simulates a power cut: changes that are not durable are kept, dropped, torn or garbled. */
  crash(random: SimRandom): void {
    for (const write of this.#writes) tear(write, this.#durable, random);
    this.#writes.clear();
    this.#finishAll();
    const survivors = this.#survivors(random);
    const neverSyncedFrom = this.#neverSyncedFrom();
    for (const change of survivors) apply(change, this.#durable);
    if (survivors.length > 0 && random.chance(0.25)) {
      garble(this.#durable, { from: neverSyncedFrom, to: this.#durable.length }, random);
    }
    this.#changes = [];
    this.#live.copyFrom(this.#durable);
    this.#bitFlips.clear(this.#durable.length);
  }

  /** Flips one bit of a durable byte for all later reads. */
  flipBit(offset: number, bit: number): void {
    assert(offset < this.#durable.length, `rot at ${offset} of ${this.#durable.length} bytes`);
    this.#bitFlips.flip(offset, bit);
  }

  /** Returns a copy of the file with the same durable bytes and no injected corruption. */
  cloneDurable(): SimFile {
    return new SimFile(this.#durable.clone());
  }

  /**
   * Randomly picks the changes that survive a crash: all, none, or a prefix whose last change is
   * torn.
   */
  #survivors(random: SimRandom): Change[] {
    const count = this.#changes.length;
    const fate = random.between(0, 3);
    if (fate === 0 || count === 0) return [];
    if (fate === 1) return this.#changes;
    const torn = random.between(0, count - 1);
    const survivors = this.#changes.slice(0, torn);
    const last = this.#changes[torn] as Change;
    if (last.kind === 'append') {
      const bytes = last.bytes.subarray(0, random.between(0, last.bytes.length));
      survivors.push({ ...last, bytes });
    }
    return survivors;
  }

  /**
   * Completes the changes that are in progress at the crash, because they may have reached the
   * disk.
   */
  #finishAll(): void {
    for (const change of this.#changes) {
      if (isDone(change)) continue;
      if (change.kind === 'append') this.finishAppend(change);
      else this.finishTruncation(change);
    }
  }

  #neverSyncedFrom(): number {
    let from = this.#durable.length;
    for (const change of this.#changes) {
      if (change.kind === 'truncate') from = Math.min(from, change.length);
    }
    return from;
  }

  #forgetSettled(): void {
    this.#changes = this.#changes.filter((change) => change.isPending);
  }
}

function isDone(change: Change): boolean {
  return change.kind === 'append' ? change.offset !== undefined : change.isDone;
}

function apply(change: Change, bytes: SimBytes): void {
  if (change.kind === 'truncate') bytes.truncate(change.length);
  else bytes.write(change.offset as number, change.bytes);
}

/**
 * Applies a write that a crash interrupts. None, all or a prefix of its bytes reach the disk,
 * possibly garbled.
 */
function tear({ offset, bytes }: Write, durable: SimBytes, random: SimRandom): void {
  const fate = random.between(0, 3);
  if (fate === 0) return;
  const length = fate === 1 ? bytes.length : random.between(0, bytes.length);
  durable.write(offset, bytes.subarray(0, length));
  if (random.chance(0.25)) garble(durable, { from: offset, to: offset + length }, random);
}

interface Range {
  readonly from: number;
  readonly to: number;
}

/** Leaves each sector of the range as it is, or fills it with zeros or noise. */
function garble(bytes: SimBytes, { from, to }: Range, random: SimRandom): void {
  for (let at = from; at < to;) {
    const end = Math.min(to, (Math.floor(at / SECTOR_BYTES) + 1) * SECTOR_BYTES);
    const fate = random.between(0, 2);
    if (fate === 1) bytes.write(at, Buffer.alloc(end - at));
    if (fate === 2) bytes.write(at, random.bytes(end - at));
    at = end;
  }
}

/**
 * Injected bit flips. They are stored separately from the bytes so that the oracles' disk copies
 * show what was written, and so that the simulator knows when the corruption is gone: after the
 * file is removed or truncated, or the same offset is overwritten.
 */
class BitFlips {
  /** Maps a byte offset to the mask of its flipped bits. */
  readonly #masks = new Map<number, number>();

  get hasFlips(): boolean {
    return this.#masks.size > 0;
  }

  /** Toggles a bit. Flipping the same bit twice restores it. */
  flip(offset: number, bit: number): void {
    const mask = (this.#masks.get(offset) ?? 0) ^ (1 << bit);
    if (mask === 0) this.#masks.delete(offset);
    else this.#masks.set(offset, mask);
  }

  /**
   * Applies the flipped bits to `bytes`, which the caller owns and which begin at `offset` in the
   * file.
   */
  applyTo(bytes: Buffer, offset: number): Buffer {
    for (const [position, mask] of this.#masks) {
      const at = position - offset;
      if (at >= 0 && at < bytes.length) bytes[at] = (bytes[at] as number) ^ mask;
    }
    return bytes;
  }

  /** Clears the flips between `from` and `to`, after those bytes were overwritten or truncated. */
  clear(from: number, to = Number.POSITIVE_INFINITY): void {
    for (const position of this.#masks.keys()) {
      if (position >= from && position < to) this.#masks.delete(position);
    }
  }
}

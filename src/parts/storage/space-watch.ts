// Checks the free disk space every second, and more often when it approaches the reserve. A node
// therefore stops accepting writes while it can still flush, compact and serve reads, instead of
// when the disk is completely full. Writes resume at the first check after space has been freed.
//
// A failed check changes nothing, because the disk may be healthy; if it is not, its I/O errors
// will show that.

import { KvorumError, messageOf } from '../../base/errors.ts';
import type { DiskSpace, Host, Timer } from '../../base/host/host.ts';
import { formatByteSize } from '../../base/size-text.ts';
import type { SpaceUse } from './engine-key.ts';

/**
 * Interval between free-space checks. At a combined 500 MB/s of log writes, flushes and
 * compactions, one interval uses up a quarter of the largest reserve.
 */
const CHECK_INTERVAL_MS = 1_000;
/**
 * Interval between checks while free space is below NEARLY_LOW_FACTOR times the reserve. It is
 * shorter because a small disk has a small reserve but can be written just as fast.
 */
const CHECK_NEARLY_LOW_MS = 100;
const NEARLY_LOW_FACTOR = 4;

export interface SpaceStats {
  /** Free and total disk space; undefined if it could not be determined. */
  readonly disk: DiskSpace | undefined;
  /** Size of the reserve. Data writes are rejected when less space than this is free. */
  readonly reservedBytes: number;
  readonly isLow: boolean;
}

export class SpaceWatch {
  readonly #host: Pick<Host, 'clock' | 'disk' | 'log'>;
  readonly #reserve: DiskReserve | undefined;
  #space: DiskSpace | undefined;
  /**
   * One cached error per SpaceUse, with the numbers from the last check. All writes that are
   * rejected before the next check share it.
   */
  #refusals: Partial<Record<SpaceUse, KvorumError>> = {};
  #isLow = false;
  #isExhausted = false;
  #isFailing = false;
  #isStopped = false;
  #loggedBytes = 0;
  #uncheckedBytes = 0;
  #timer: Timer | undefined;
  /** Called when free space falls below the reserve. */
  onLow: () => void = () => undefined;
  /** Called after each successful check. */
  onChecked: () => void = () => undefined;

  constructor(host: Pick<Host, 'clock' | 'disk' | 'log'>, reserve: DiskReserve | undefined) {
    this.#host = host;
    this.#reserve = reserve;
  }

  /** Whether free space is below the reserve. */
  get isLow(): boolean {
    return this.#isLow;
  }

  refuses(use: SpaceUse): boolean {
    if (use === 'drop') return false;
    return use === 'data' ? this.#isLow : this.#isExhausted;
  }

  /**
   * Space that one compaction may use: half of the free space, because other nodes on the same disk
   * may start one too, after subtracting a quarter of the reserve for the log and flushes.
   */
  get compactionBytesMax(): number {
    return (this.#freeBytes - this.#reservedBytes / 4) / 2;
  }

  /** Space for a step that frees dropped slots. Nothing else may be able to end a lack of space. */
  get freeingBytesMax(): number {
    return this.#isLow ? this.#freeBytes / 2 : this.compactionBytesMax;
  }

  /** Whether `bytes` of disk space can be spared for an optional optimization. */
  hasRoomFor(bytes: number): boolean {
    return this.#freeBytes - bytes >= resumesAtBytes(this.#reservedBytes);
  }

  /** Whether the free space would be near the reserve with `bytes` less. */
  isNearlyLowAfter(bytes: number): boolean {
    return this.#freeBytes - bytes < NEARLY_LOW_FACTOR * this.#reservedBytes;
  }

  /**
   * Whether dead bytes are about to take the space of writes, or the room in which a migration lets
   * the data grow. That room is at most the size of the data, and at most the reserve again.
   */
  isCrowdedBy({ deadBytes, dataBytes }: { deadBytes: number; dataBytes: number }): boolean {
    return !this.hasRoomFor(deadBytes + Math.min(dataBytes, this.#reservedBytes));
  }

  get stats(): SpaceStats {
    return { disk: this.#space, reservedBytes: this.#reservedBytes, isLow: this.#isLow };
  }

  /** Checks the free space immediately and then periodically. Resolves after the first check. */
  async start(): Promise<void> {
    await this.check();
    if (this.#isStopped) return;
    const checkMs = this.isNearlyLowAfter(0) ? CHECK_NEARLY_LOW_MS : CHECK_INTERVAL_MS;
    this.#timer = this.#host.clock.about(checkMs, () => void this.start());
  }

  /**
   * Checks ahead of time if the writes since the last check may have brought the disk near its
   * reserve, as they can on a small disk. `loggedBytes` counts all bytes that the log has written.
   */
  noteLogged(loggedBytes: number): void {
    this.#uncheckedBytes += loggedBytes - this.#loggedBytes;
    this.#loggedBytes = loggedBytes;
    if (this.#isLow || !this.isNearlyLowAfter(this.#uncheckedBytes)) return;
    void this.check();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Returns the DISK_FULL error for a write that refuses() rejects. */
  refusal(use: SpaceUse): KvorumError {
    const space = this.#space ?? { freeBytes: 0, totalBytes: 0 };
    const refusal = use === 'data' ? diskLowError : diskExhaustedError;
    this.#refusals[use] ??= refusal(space, this.#reservedBytes);
    return this.#refusals[use];
  }

  /** Free space at the last check; Infinity if unknown. */
  get #freeBytes(): number {
    return this.#space?.freeBytes ?? Number.POSITIVE_INFINITY;
  }

  get #reservedBytes(): number {
    return reservedBytes(this.#space?.totalBytes ?? 0, this.#reserve);
  }

  /** Checks the free space ahead of time. It never rejects. */
  async check(): Promise<void> {
    const { disk, log } = this.#host;
    try {
      this.#space = await disk.space();
      this.#uncheckedBytes = 0;
      this.#refusals = {};
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing) log.warn('disk-space-unknown', { why: messageOf(error) });
      this.#isFailing = true;
      return;
    }
    const wasLow = this.#isLow;
    const { freeBytes } = this.#space;
    const upkeepReserved = upkeepReservedBytes(this.#reservedBytes);
    this.#isLow = isSpaceLow(freeBytes, this.#reservedBytes, wasLow);
    this.#isExhausted = isSpaceLow(freeBytes, upkeepReserved, this.#isExhausted);
    this.onChecked();
    if (this.#isLow === wasLow) return;
    const fields = { freeBytes, reservedBytes: this.#reservedBytes };
    if (!this.#isLow) return log.info('disk-space-back', fields);
    log.error('disk-space-low', fields);
    this.onLow();
  }
}

export type DiskReserve =
  | { readonly kind: 'bytes'; readonly bytes: number }
  /** The reserve as a fraction of the whole disk, from 0 to 1. */
  | { readonly kind: 'share'; readonly share: number };

/** Size limits for the files that must be written before other files can be deleted. */
export interface SizeLimits {
  readonly segmentBytesMax: number;
  readonly memtableBytesMax: number;
  readonly tableBytesTarget: number;
}

/**
 * Lower bound of each size limit, because smaller files cost more than they save even on the
 * smallest disk.
 */
const FILE_BYTES_MIN = 64 * 1024;
const DEFAULT_RESERVE_SHARE = 0.05;
const DEFAULT_RESERVE_BYTES_MAX = 2 * 1024 ** 3;
const RESUME_FACTOR = 1.25;

/**
 * Returns the size of the reserve, the disk space that a node leaves free. The default is 5 % of
 * the disk, at most 2 GiB.
 *
 * The reserve holds what must still be written after client writes have stopped: the memtables that
 * await a flush (192 MiB by default), the next log segment (64 MiB), and one compaction, which
 * writes its outputs before its inputs can be deleted (usually 500 MiB, at most 2 GiB). That amount
 * does not grow with the disk. On a small disk the reserve is a fraction of the size, so that most
 * of the disk remains usable.
 *
 *   free ────────────────────────────────────────────────────────►
 *        │ nothing │ deletes only │ deletes, writes │ everything
 *        │         │              │ as before       │
 *             reserve / 2      reserve         reserve + 1/4
 *
 * The range "writes as before" provides hysteresis: a node that accepts writes keeps accepting
 * them, and a node that rejects writes keeps rejecting them. Otherwise the state would flip with
 * every flush. The first half of the reserve is for deletes and the writes that they cause
 * (SpaceUse), which use space before they free any.
 */
export function reservedBytes(totalBytes: number, reserve: DiskReserve | undefined): number {
  if (reserve === undefined)
    return Math.min(DEFAULT_RESERVE_BYTES_MAX, totalBytes * DEFAULT_RESERVE_SHARE);
  return reserve.kind === 'bytes' ? reserve.bytes : totalBytes * reserve.share;
}

/** Returns the free space at which a node that rejects writes accepts them again. */
export function resumesAtBytes(reserved: number): number {
  return reserved * RESUME_FACTOR;
}

/** Returns the part of the reserve that even deletes may not use. */
function upkeepReservedBytes(reserved: number): number {
  return reserved / 2;
}

/**
 * Returns the file size limits for a disk of this size. The reserve must have room for a flush and
 * a compaction step, several times over if nodes share a disk. On a small disk, segments, memtables
 * and tables are therefore limited to 1/8, 1/16 and 1/32 of the default reserve. From 40 GB on,
 * these limits exceed the default sizes and have no effect.
 */
export function sizeLimitsOn(totalBytes: number): SizeLimits {
  const reserved = totalBytes * DEFAULT_RESERVE_SHARE;
  return {
    segmentBytesMax: Math.max(FILE_BYTES_MIN, Math.round(reserved / 8)),
    memtableBytesMax: Math.max(FILE_BYTES_MIN, Math.round(reserved / 16)),
    tableBytesTarget: Math.max(FILE_BYTES_MIN, Math.round(reserved / 32)),
  };
}

/** Whether space is low now; `wasLow` is the result of the previous check. */
export function isSpaceLow(freeBytes: number, reserved: number, wasLow: boolean): boolean {
  return freeBytes < (wasLow ? resumesAtBytes(reserved) : reserved);
}

/**
 * Returns the error for when only the reserve is left: the node accepts deletes, but no other
 * writes.
 */
function diskLowError(space: DiskSpace, reserved: number): KvorumError {
  const reserve = formatByteSize(reserved);
  const kept = `the last ${reserve} are reserved for deletes, flushes and compaction`;
  const message = `${formatFreeSpace(space)}, and ${kept}: it accepts deletes, but no other writes`;
  const resumesAt = formatByteSize(resumesAtBytes(reserved));
  const resumption = `Writes resume when ${resumesAt} are free.`;
  const fix = `Delete keys, free space or enlarge the disk. ${resumption}`;
  return new KvorumError('DISK_FULL', message, fix);
}

/**
 * Returns the error for when less than half of the reserve is left: the node rejects deletes too.
 */
function diskExhaustedError(space: DiskSpace, reserved: number): KvorumError {
  const left = formatByteSize(upkeepReservedBytes(reserved));
  const kept = `the last ${left} are reserved for flushes and compaction`;
  const message = `${formatFreeSpace(space)}, and ${kept}: it serves reads but rejects all writes`;
  const resumesAt = formatByteSize(resumesAtBytes(upkeepReservedBytes(reserved)));
  const fix =
    'Wait for compaction to reclaim deleted data, or free other space. Deletes resume when ' +
    `${resumesAt} are free.`;
  return new KvorumError('DISK_FULL', message, fix);
}

function formatFreeSpace({ freeBytes, totalBytes }: DiskSpace): string {
  const free = formatByteSize(freeBytes);
  const total = formatByteSize(totalBytes);
  return `${free} of ${total} are free on this node's disk`;
}

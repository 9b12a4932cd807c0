// Checks the free space of the disk every second, and more often when it is nearly low. So a node
// stops accepting writes while it can still flush, compact and answer reads, instead of when the
// disk refuses. When space is free again, the next check notices and writes resume.
//
// A failed check changes nothing: the disk may be fine, and its own errors tell if it is not.

import { KvorumError, messageOf } from '../base/errors.ts';
import { sizeText } from '../base/size-text.ts';
import type { DiskSpace, Host, Timer } from '../host/host.ts';
import type { SpaceUse } from './engine-key.ts';

/**
 * At 500 MB/s of log, flushes and compactions together, one interval takes a quarter of the largest
 * reserve.
 */
const CHECK_MS = 1_000;
/**
 * Interval while free space is below NEARLY_LOW_FACTOR times the reserve. A small disk has a small
 * reserve, but its clients write as fast as others.
 */
const CHECK_NEARLY_LOW_MS = 100;
const NEARLY_LOW_FACTOR = 4;

export interface SpaceStats {
  /** Undefined if it could not be determined. */
  readonly disk: DiskSpace | undefined;
  /** The reserve: below this much free space, data writes are refused. */
  readonly reservedBytes: number;
  readonly isLow: boolean;
}

export class SpaceWatch {
  readonly #host: Pick<Host, 'clock' | 'disk' | 'log'>;
  readonly #reserve: DiskReserve | undefined;
  #space: DiskSpace | undefined;
  /**
   * One error for each use, with the numbers of the last check; shared by all writes that are
   * refused before the next check.
   */
  #refusals: Partial<Record<SpaceUse, KvorumError>> = {};
  #isLow = false;
  #isExhausted = false;
  #isFailing = false;
  #isStopped = false;
  #timer: Timer | undefined;
  /** Called when free space falls below the reserve. */
  onLow: () => void = () => undefined;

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

  /** Whether this much space may be used for an optimization that is not necessary. */
  hasRoomFor(bytes: number): boolean {
    return this.#freeBytes - bytes >= resumesAtBytes(this.#reservedBytes);
  }

  get stats(): SpaceStats {
    return { disk: this.#space, reservedBytes: this.#reservedBytes, isLow: this.#isLow };
  }

  /** Checks now, and then regularly. Resolves after the first check. */
  async start(): Promise<void> {
    await this.#check();
    if (this.#isStopped) return;
    const isNearlyLow = this.#freeBytes < NEARLY_LOW_FACTOR * this.#reservedBytes;
    const checkMs = isNearlyLow ? CHECK_NEARLY_LOW_MS : CHECK_MS;
    this.#timer = this.#host.clock.about(checkMs, () => void this.start());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** The DISK_FULL error for a write that refuses() rejects. */
  refusal(use: SpaceUse): KvorumError {
    const space = this.#space ?? { freeBytes: 0, totalBytes: 0 };
    const refusal = use === 'data' ? diskLow : diskExhausted;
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

  async #check(): Promise<void> {
    const { disk, log } = this.#host;
    try {
      this.#space = await disk.space();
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
    if (this.#isLow === wasLow) return;
    const fields = { freeBytes, reservedBytes: this.#reservedBytes };
    if (!this.#isLow) return log.info('disk-space-back', fields);
    log.error('disk-space-low', fields);
    this.onLow();
  }
}

export type DiskReserve =
  | { readonly kind: 'bytes'; readonly bytes: number }
  /** Share of the whole disk, from 0 to 1. */
  | { readonly kind: 'share'; readonly share: number };

/** Sizes of the files that are written before others can be deleted. */
export interface SizeLimits {
  readonly segmentBytesMax: number;
  readonly memtableBytesMax: number;
  readonly tableBytesTarget: number;
}

/** Minimum of each limit: smaller files cost more than they save, even on the smallest disk. */
const PIECE_BYTES_MIN = 64 * 1024;
const SHARE = 0.05;
const BYTES_MAX = 2 * 1024 ** 3;
const RETURN_FACTOR = 1.25;

/**
 * The reserve: how much of the disk a node leaves free. By default 5 % of the disk, at most 2 GiB.
 *
 * It holds what must still be written when clients may not write: the memtables that wait for a
 * flush (192 MiB by default), the next log segment (64 MiB), and one compaction, which writes its
 * outputs before its inputs can be deleted (usually 500 MiB, at most 2 GiB). That does not grow
 * with the disk. On a small disk the reserve is a share, so that most of the disk can be used.
 *
 *   free ────────────────────────────────────────────────────────►
 *        │ nothing │ deletes only │ deletes, writes │ everything
 *        │         │              │ as before       │
 *             reserve / 2      reserve         reserve + 1/4
 *
 * In the range "writes as before" a node that accepts writes continues to do so, and one that
 * refuses them continues to refuse: otherwise it would switch with every flush. The first half of
 * the reserve is for deletes and the writes that they cause (SpaceUse): they use space before they
 * free any.
 */
export function reservedBytes(totalBytes: number, reserve: DiskReserve | undefined): number {
  if (reserve === undefined) return Math.min(BYTES_MAX, totalBytes * SHARE);
  return reserve.kind === 'bytes' ? reserve.bytes : totalBytes * reserve.share;
}

/** Free space at which a node that refuses writes accepts them again. */
export function resumesAtBytes(reserved: number): number {
  return reserved * RETURN_FACTOR;
}

/** The part of the reserve that deletes may not use. */
export function upkeepReservedBytes(reserved: number): number {
  return reserved / 2;
}

/**
 * The reserve must have room for a flush and a step of compaction, several times if nodes share a
 * disk. So on a small disk segments, memtables and tables are small: 1/8, 1/16 and 1/32 of the
 * default reserve. From 40 GB on these limits exceed the default sizes and have no effect.
 */
export function sizeLimitsOn(totalBytes: number): SizeLimits {
  const reserved = totalBytes * SHARE;
  return {
    segmentBytesMax: Math.max(PIECE_BYTES_MIN, Math.round(reserved / 8)),
    memtableBytesMax: Math.max(PIECE_BYTES_MIN, Math.round(reserved / 16)),
    tableBytesTarget: Math.max(PIECE_BYTES_MIN, Math.round(reserved / 32)),
  };
}

/** Whether space is low now; `wasLow` is the result of the previous check. */
export function isSpaceLow(freeBytes: number, reserved: number, wasLow: boolean): boolean {
  return freeBytes < (wasLow ? resumesAtBytes(reserved) : reserved);
}

/** Only the reserve is left: the node accepts deletes, but no other writes. */
export function diskLow(space: DiskSpace, reserved: number): KvorumError {
  const kept = `the last ${sizeText(reserved)} are kept for deletes, flushes and compaction`;
  const message = `${freeText(space)}, and ${kept}: it takes deletes, but no other writes`;
  const resumesAt = sizeText(resumesAtBytes(reserved));
  const fix =
    `Delete keys, free space or enlarge the disk: it takes writes again when ${resumesAt} are ` +
    'free.';
  return new KvorumError('DISK_FULL', message, fix);
}

/** Less than half of the reserve is left: the node refuses deletes too. */
export function diskExhausted(space: DiskSpace, reserved: number): KvorumError {
  const left = sizeText(upkeepReservedBytes(reserved));
  const kept = `the last ${left} are kept for flushes and compaction`;
  const message = `${freeText(space)}, and ${kept}: it answers reads and takes no writes`;
  const resumesAt = sizeText(resumesAtBytes(upkeepReservedBytes(reserved)));
  const fix =
    `Wait for what was deleted to be freed, or free other space: it takes deletes again when ` +
    `${resumesAt} are free.`;
  return new KvorumError('DISK_FULL', message, fix);
}

function freeText({ freeBytes, totalBytes }: DiskSpace): string {
  return `${sizeText(freeBytes)} of ${sizeText(totalBytes)} are free on this node's disk`;
}

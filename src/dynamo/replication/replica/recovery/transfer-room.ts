// Decides whether this node has room for the tables and keys that fill its slots. If it has not,
// the copying pauses, so that the writes of clients go on.
//
// The engine measures the free space only at intervals, in which a fast link brings a lot of data.
// So whatever may have been written since the last measurement is subtracted.

import type { EngineCondition } from '../../../../parts/storage/engine.ts';
import type { SlotAt } from '../../../protocol/addressing.ts';
import type { BaseContext } from '../base-context.ts';
import { moveReserveBytes, rebuildReserveBytes } from './move-reserve.ts';
import type { RebuildState } from './rebuild-state.ts';

/** Reading the engine's condition visits all value files, which is too costly for each key. */
const READING_AGE_MS_MAX = 50;

interface RoomContext extends BaseContext {
  readonly rebuild: RebuildState;
}

export class TransferRoom {
  readonly #context: RoomContext;
  /** The size of the tables that are on their way. */
  #claimedBytes = 0;
  #reading: { readonly condition: EngineCondition; readonly atMs: number } | undefined;
  /** The bytes that have arrived since the engine's last measurement. */
  #addedBytes = 0;
  /** The last request for which there was no room. */
  #refused: { readonly at: SlotAt; readonly bytes: number } | undefined;

  constructor(context: RoomContext) {
    this.#context = context;
  }

  /** Whether this node needs data for which it has no room. */
  get isPaused(): boolean {
    if (this.#refused === undefined) return false;
    const { at, bytes } = this.#refused;
    if (this.#context.rebuild.isRebuilding(at) && bytes > this.#countSpareBytes(at)) return true;
    this.#refused = undefined;
    return false;
  }

  /** Returns whether `bytes` more may be copied into the slot. Otherwise the copying pauses. */
  admit(at: SlotAt, bytes: number): boolean {
    if (bytes <= this.#countSpareBytes(at)) return true;
    const { keyspace, slot } = at;
    if (!this.isPaused) this.#context.log.info('transfer paused for disk space', { slot, bytes });
    this.#refused = { at: { keyspace, slot }, bytes };
    return false;
  }

  /** Like admit(), and keeps the room until the caller has passed the bytes to release(). */
  claim(at: SlotAt, bytes: number): boolean {
    const isAdmitted = this.admit(at, bytes);
    if (isAdmitted) this.#claimedBytes += bytes;
    return isAdmitted;
  }

  release(bytes: number): void {
    this.#claimedBytes -= bytes;
    this.noteAdded(bytes);
  }

  noteAdded(bytes: number): void {
    this.#readCondition();
    this.#addedBytes += bytes;
  }

  #readCondition(): EngineCondition {
    const { clock, engine } = this.#context;
    const last = this.#reading;
    const atMs = clock.monotonicMs();
    if (last !== undefined && atMs - last.atMs < READING_AGE_MS_MAX) return last.condition;
    const condition = engine.condition();
    if (condition.disk !== last?.condition.disk) this.#addedBytes = 0;
    this.#reading = { condition, atMs };
    return condition;
  }

  #countSpareBytes({ keyspace: number, slot }: SlotAt): number {
    const { view } = this.#context;
    const { disk, diskReservedBytes } = this.#readCondition();
    if (disk === undefined) return Number.POSITIVE_INFINITY;
    const isRebuild = view.primaries(view.keyspace(number, slot), slot).includes(view.self);
    const reserveOf = isRebuild ? rebuildReserveBytes : moveReserveBytes;
    return disk.freeBytes - this.#addedBytes - this.#claimedBytes - reserveOf(diskReservedBytes);
  }
}

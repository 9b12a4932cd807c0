// Decides whether this node has room for the tables and keys that fill its slots. If it has not,
// the copying pauses, so that the writes of clients go on.
//
// The engine measures the free space only at intervals, in which a fast link brings a lot of data.
// So whatever may have been written since the last measurement is subtracted.

import type { EngineCondition } from '../../../../parts/storage/engine.ts';
import type { SlotAt } from '../../../protocol/addressing.ts';
import { moveReserveBytes, urgentReserveBytes } from '../../../protocol/move-reserve.ts';
import type { BaseContext } from '../base-context.ts';
import type { RebuildState } from './rebuild-state.ts';

/** Reading the engine's condition visits all value files, which is too costly for each key. */
const READING_AGE_MS_MAX = 50;

interface RoomContext extends BaseContext {
  readonly rebuild: RebuildState;
}

export class TransferRoom {
  readonly #context: RoomContext;
  readonly #isShrinking: () => boolean;
  /** The result of #isShrinking(), which visits all slots, in the last epoch that needed it. */
  #shrinking: { readonly epoch: number; readonly isShrinking: boolean } | undefined;
  /** The size of the tables that are on their way. */
  #claimedBytes = 0;
  #reading: { readonly condition: EngineCondition; readonly atMs: number } | undefined;
  /** The bytes that have arrived since the engine's last measurement. */
  #addedBytes = 0;
  /** The last request for which there was no room. */
  #refused: { readonly at: SlotAt; readonly bytes: number } | undefined;

  /** `isShrinking` tells whether the migration leaves this node with fewer slots. */
  constructor(context: RoomContext, isShrinking: () => boolean) {
    this.#context = context;
    this.#isShrinking = isShrinking;
  }

  /** Whether this node needs data for which it has no room. */
  get isPaused(): boolean {
    if (this.#refused === undefined) return false;
    const { at, bytes } = this.#refused;
    if (this.#context.rebuild.isRebuilding(at) && !this.#hasRoom(at, bytes)) return true;
    this.#refused = undefined;
    return false;
  }

  /** Returns whether `bytes` more may be copied into the slot. Otherwise the copying pauses. */
  admit(at: SlotAt, bytes: number): boolean {
    if (this.#hasRoom(at, bytes)) return true;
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

  #hasRoom(at: SlotAt, bytes: number): boolean {
    const { dataBytes, disk, diskReservedBytes } = this.#readCondition();
    if (disk === undefined) return true;
    const gainedBytes = this.#addedBytes + this.#claimedBytes + bytes;
    const reserveOf = this.#isUrgent(at) ? urgentReserveBytes : moveReserveBytes;
    return disk.freeBytes - gainedBytes >= reserveOf(diskReservedBytes, dataBytes + gainedBytes);
  }

  #isUrgent({ keyspace, slot }: SlotAt): boolean {
    const { view } = this.#context;
    const isRebuild = view.primaries(view.keyspace(keyspace, slot), slot).includes(view.self);
    if (isRebuild) return true;
    if (this.#shrinking?.epoch !== view.epoch) {
      this.#shrinking = { epoch: view.epoch, isShrinking: this.#isShrinking() };
    }
    return this.#shrinking.isShrinking;
  }
}

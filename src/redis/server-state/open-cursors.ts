// The cursors of FT.AGGREGATE that this node keeps between their commands. A cursor belongs to a
// user and a database, and not to a connection, because clients take connections from a pool.
//
// Its id names its node, so that any node can pass a command on. The id is exact as a double:
//
//   id   31 random bits │ 21 bits of the node number

import type { Clock, Random, Timer } from '../../base/host/host.ts';
import { NODE_NUMBER_MAX } from '../../dynamo/causality/dot.ts';
import type { Aggregation } from '../../parts/search/aggregate/aggregation.ts';
import { refuse } from '../../parts/search/option-reader.ts';
import type { AggregationRights } from '../commands/search/aggregation-rights.ts';
import type { CursorCounts } from '../commands/search/search-replies.ts';
import type { ResultMemory } from './result-memory.ts';

/** Redis allows 128 for each index. */
export const CURSORS_MAX = 1_024;

export interface CursorOwner {
  readonly user: string;
  readonly database: number;
}

export interface Cursor extends CursorOwner {
  readonly aggregation: Aggregation;
  readonly rights: AggregationRights;
  /** The definition of the index, as it was recorded when the cursor was opened. */
  readonly words: readonly string[];
  readonly idleMsMax: number;
  /** The memory of its query and its steps. */
  readonly planBytes: number;
  /** The rows of a reply. The COUNT of a read also applies to the later reads. */
  count: number;
}

interface Entry {
  readonly cursor: Cursor;
  bytes: number;
  /** Undefined while a command is reading the cursor. */
  idleTimer: Timer | undefined;
}

interface Dependencies {
  readonly clock: Clock;
  readonly random: Random;
  readonly resultMemory: ResultMemory;
}

export function findNodeOfCursor(id: number): number {
  return id % (NODE_NUMBER_MAX + 1);
}

export class OpenCursors {
  readonly #dependencies: Dependencies;
  readonly #entries = new Map<number, Entry>();

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** The used fraction of the tighter limit: their number or their memory. */
  get usedShare(): number {
    return Math.max(this.size / CURSORS_MAX, this.#dependencies.resultMemory.cursorShare);
  }

  count(index: { readonly database: number; readonly name: string }): CursorCounts {
    let idle = 0;
    let ofIndex = 0;
    for (const { cursor, idleTimer } of this.#entries.values()) {
      const { name } = cursor.aggregation.plan.definition;
      if (idleTimer !== undefined) idle += 1;
      if (cursor.database === index.database && name === index.name) ofIndex += 1;
    }
    return { total: this.size, idle, ofIndex, capacity: CURSORS_MAX };
  }

  /** Returns the id of a new cursor, which is being read until pause(). */
  add(cursor: Cursor, node: number): number {
    if (this.#entries.size >= CURSORS_MAX) {
      refuse(
        `ERR this node has ${CURSORS_MAX} open cursors, which is its limit. ` +
          'Read cursors to their end, close them with FT.CURSOR DEL, or lower MAXIDLE.',
      );
    }
    for (;;) {
      const id = (this.#dependencies.random.u32() >>> 1) * (NODE_NUMBER_MAX + 1) + node;
      if (id === 0 || this.#entries.has(id)) continue;
      this.#entries.set(id, { cursor, bytes: 0, idleTimer: undefined });
      return id;
    }
  }

  /** Returns an idle cursor of the owner. No other command finds it until pause(). */
  take(id: number, owner: CursorOwner): Cursor | undefined {
    const entry = this.#find(id, owner);
    if (entry?.idleTimer === undefined) return undefined;
    entry.idleTimer.cancel();
    entry.idleTimer = undefined;
    return entry.cursor;
  }

  /**
   * Keeps a cursor for its next read, and counts its memory. Returns false if it has been deleted
   * meanwhile, and refuses it if it does not fit.
   */
  pause(id: number): boolean {
    const { clock, resultMemory } = this.#dependencies;
    const entry = this.#entries.get(id);
    if (entry === undefined) return false;
    const { aggregation, idleMsMax, planBytes } = entry.cursor;
    const bytes = planBytes + aggregation.bytes;
    if (!resultMemory.takeForCursor(bytes - entry.bytes)) {
      refuse(
        `ERR the open cursors of this node would take more than ${resultMemory.cursorBytesMax} ` +
          'bytes. Narrow the query, or close other cursors with FT.CURSOR DEL.',
      );
    }
    entry.bytes = bytes;
    entry.idleTimer = clock.after(idleMsMax, () => this.remove(id));
    return true;
  }

  /** Like remove(), for a cursor of the owner. Returns false if there is none. */
  delete(id: number, owner: CursorOwner): boolean {
    if (this.#find(id, owner) === undefined) return false;
    this.remove(id);
    return true;
  }

  /** The command that is reading the cursor must close its aggregation. */
  remove(id: number): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    this.#entries.delete(id);
    this.#dependencies.resultMemory.takeForCursor(-entry.bytes);
    if (entry.idleTimer === undefined) return;
    entry.idleTimer.cancel();
    entry.cursor.aggregation.close();
  }

  close(): void {
    for (const id of this.#entries.keys()) this.remove(id);
  }

  #find(id: number, { user, database }: CursorOwner): Entry | undefined {
    const entry = this.#entries.get(id);
    return entry?.cursor.user === user && entry.cursor.database === database ? entry : undefined;
  }
}

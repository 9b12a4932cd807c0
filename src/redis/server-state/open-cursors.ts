// The cursors of FT.AGGREGATE that this node keeps between their commands. A cursor belongs to a
// user and a database, and not to a connection, because clients take connections from a pool.
//
// No application can take the cursors of another. Their number is limited for each user and index,
// and their memory by a multiple of the memory that is still free, so some memory always remains.
//
// An id names its node, so that any node can pass a command on. The id is exact as a double:
//
//   id   31 random bits │ 21 bits of the node number

import { assert } from '../../base/assert.ts';
import type { Clock, Random, Timer } from '../../base/host/host.ts';
import { NODE_NUMBER_MAX } from '../../dynamo/causality/dot.ts';
import type { Aggregation } from '../../parts/search/aggregate/aggregation.ts';
import { refuse } from '../../parts/search/option-reader.ts';
import type { Account } from '../auth/access-control.ts';
import type { AggregationRights } from '../commands/search/aggregation-rights.ts';
import type { KeyUses } from '../commands/search/key-uses.ts';
import type { CursorCounts } from '../commands/search/search-replies.ts';
import type { ResultMemory } from './result-memory.ts';

/** For each user and index. Redis allows 128 for each index. */
export const CURSORS_MAX = 1_024;
/**
 * The cursors of a user may take these multiples of the free memory: four fifths of all memory on
 * one index, and seven eighths on all indexes.
 */
const FREE_MEMORY_FACTORS = { index: 4, user: 7 };
/** The ids of so many cursors of dropped indexes are remembered, for the error of their reads. */
const DROPPED_IDS_MAX = 1_024;
/** Libraries compare this text with that of Redis. */
const INDEX_DROPPED = 'The index was dropped while the cursor was idle';

export interface CursorOwner {
  readonly user: string;
  readonly database: number;
}

export interface Cursor {
  /** A later user with the same name has another account. */
  readonly account: Account;
  readonly database: number;
  readonly aggregation: Aggregation;
  readonly rights: AggregationRights;
  readonly recordUses: KeyUses;
  readonly idleMsMax: number;
  /** The memory of its query and its steps. */
  readonly planBytes: number;
  /** The rows of a reply. The COUNT of a read also applies to the later reads. */
  count: number;
  /** Calls `onDrop` when its index is dropped. Returns the cancellation. */
  watchDrop(onDrop: () => void): () => void;
}

/** The cursors of one user, on all indexes or on one index. */
interface Holding {
  readonly ids: Set<number>;
  bytes: number;
}

interface UserHolding extends Holding {
  readonly indexes: Map<string, Holding>;
}

interface Entry {
  readonly cursor: Cursor;
  readonly ofUser: UserHolding;
  readonly ofIndex: Holding;
  readonly endWatch: () => void;
  bytes: number;
  /** Undefined while a command is reading the cursor. */
  idleTimer: Timer | undefined;
  /** Whether its index has been dropped while a command was reading it. */
  isDropped?: boolean;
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
  readonly #users = new Map<Account, UserHolding>();
  /** Oldest first. */
  readonly #droppedIds = new Set<number>();

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
  }

  /** The used fraction of the limit that is nearest. */
  get usedShare(): number {
    const { cursorBytesMax, freeCursorBytes } = this.#dependencies.resultMemory;
    const measure = ({ bytes }: Holding, factor: number) => {
      return bytes / (((bytes + freeCursorBytes) * factor) / (factor + 1));
    };
    let share = 1 - freeCursorBytes / cursorBytesMax;
    for (const ofUser of this.#users.values()) {
      share = Math.max(share, measure(ofUser, FREE_MEMORY_FACTORS.user));
      for (const ofIndex of ofUser.indexes.values()) {
        const countShare = ofIndex.ids.size / CURSORS_MAX;
        share = Math.max(share, countShare, measure(ofIndex, FREE_MEMORY_FACTORS.index));
      }
    }
    return share;
  }

  count(index: { readonly database: number; readonly name: string }): CursorCounts {
    this.#removeOfDeletedUsers();
    let idle = 0;
    let ofIndex = 0;
    for (const { cursor, idleTimer } of this.#entries.values()) {
      const { name } = cursor.aggregation.plan.definition;
      if (idleTimer !== undefined) idle += 1;
      if (cursor.database === index.database && name === index.name) ofIndex += 1;
    }
    return { total: this.#entries.size, idle, ofIndex, capacity: CURSORS_MAX };
  }

  /** Returns the id of a new cursor, which is being read until pause(). */
  add(cursor: Cursor, node: number): number {
    this.#removeOfDeletedUsers();
    const empty = { ids: new Set<number>(), bytes: 0, indexes: new Map() };
    const ofUser = this.#users.getOrInsert(cursor.account, empty);
    const ofIndex = ofUser.indexes.getOrInsert(nameIndex(cursor), { ids: new Set(), bytes: 0 });
    if (ofIndex.ids.size >= CURSORS_MAX) {
      refuse(
        `ERR this user has ${CURSORS_MAX} open cursors of this index on this node, which is the ` +
          'limit. Read cursors to their end, close them with FT.CURSOR DEL, or lower MAXIDLE.',
      );
    }
    const id = this.#chooseId(node);
    const endWatch = cursor.watchDrop(() => this.#removeDropped(id));
    this.#entries.set(id, { cursor, ofUser, ofIndex, endWatch, bytes: 0, idleTimer: undefined });
    ofUser.ids.add(id);
    ofIndex.ids.add(id);
    return id;
  }

  /** Returns an idle cursor of the owner. No other command finds it until pause(). */
  take(id: number, owner: CursorOwner): Cursor | undefined {
    if (this.#droppedIds.delete(id)) refuse(INDEX_DROPPED);
    const entry = this.#find(id, owner);
    if (entry?.idleTimer === undefined) return undefined;
    entry.idleTimer.cancel();
    entry.idleTimer = undefined;
    return entry.cursor;
  }

  /**
   * Keeps a cursor for its next read, and counts its memory. Returns false if FT.CURSOR DEL has
   * deleted it meanwhile. Refuses it if it does not fit, or if its index has been dropped.
   */
  pause(id: number): boolean {
    const { clock, resultMemory } = this.#dependencies;
    const entry = this.#entries.get(id);
    if (entry === undefined) return false;
    if (entry.isDropped) refuse(INDEX_DROPPED);
    const { aggregation, idleMsMax, planBytes } = entry.cursor;
    const growth = planBytes + aggregation.bytes - entry.bytes;
    const freeBytes = resultMemory.freeCursorBytes - growth;
    const fits =
      entry.ofIndex.bytes + growth <= FREE_MEMORY_FACTORS.index * freeBytes &&
      entry.ofUser.bytes + growth <= FREE_MEMORY_FACTORS.user * freeBytes;
    if (growth > 0 && !fits) {
      refuse(
        'ERR the open cursors of this user would take more than their share of the ' +
          `${resultMemory.cursorBytesMax} bytes that this node has for cursors. ` +
          'Narrow the query, or close other cursors with FT.CURSOR DEL.',
      );
    }
    this.#grow(entry, growth);
    entry.idleTimer = clock.after(idleMsMax, () => this.remove(id));
    return true;
  }

  /** Like remove(), for a cursor of the owner. Returns false if there is none. */
  delete(id: number, owner: CursorOwner): boolean {
    if (this.#find(id, owner) === undefined) return this.#droppedIds.delete(id);
    this.remove(id);
    return true;
  }

  /** The command that is reading the cursor must close its aggregation. */
  remove(id: number): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    const { cursor, ofIndex, ofUser } = entry;
    this.#entries.delete(id);
    this.#grow(entry, -entry.bytes);
    entry.endWatch();
    ofIndex.ids.delete(id);
    ofUser.ids.delete(id);
    if (ofIndex.ids.size === 0) ofUser.indexes.delete(nameIndex(cursor));
    if (ofUser.ids.size === 0) this.#users.delete(cursor.account);
    if (entry.idleTimer === undefined) return;
    entry.idleTimer.cancel();
    cursor.aggregation.close();
  }

  close(): void {
    for (const id of this.#entries.keys()) this.remove(id);
  }

  #chooseId(node: number): number {
    for (;;) {
      const id = (this.#dependencies.random.u32() >>> 1) * (NODE_NUMBER_MAX + 1) + node;
      if (id !== 0 && !this.#entries.has(id) && !this.#droppedIds.has(id)) return id;
    }
  }

  #grow(entry: Entry, bytes: number): void {
    const isTaken = this.#dependencies.resultMemory.takeForCursor(bytes);
    assert(isTaken, 'a cursor that fits leaves free memory');
    for (const holder of [entry, entry.ofIndex, entry.ofUser]) holder.bytes += bytes;
  }

  #removeDropped(id: number): void {
    const entry = this.#entries.get(id) as Entry;
    entry.isDropped = true;
    // The command that is reading the cursor learns of the drop in pause().
    if (entry.idleTimer === undefined) return;
    this.remove(id);
    this.#droppedIds.add(id);
    const [oldest = id] = this.#droppedIds;
    if (this.#droppedIds.size > DROPPED_IDS_MAX) this.#droppedIds.delete(oldest);
  }

  /** A cursor that is being read stays, because that read fails for lack of rights. */
  #removeOfDeletedUsers(): void {
    for (const [account, { ids }] of this.#users) {
      if (account.user !== undefined) continue;
      for (const id of ids) if (this.#entries.get(id)?.idleTimer !== undefined) this.remove(id);
    }
  }

  #find(id: number, { user, database }: CursorOwner): Entry | undefined {
    this.#removeOfDeletedUsers();
    const entry = this.#entries.get(id);
    const { account } = entry?.cursor ?? {};
    return account?.name === user && entry?.cursor.database === database ? entry : undefined;
  }
}

function nameIndex({ aggregation, database }: Cursor): string {
  return `${database} ${aggregation.plan.definition.name}`;
}

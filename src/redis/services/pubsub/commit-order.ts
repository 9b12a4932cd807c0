// The publications that a node has received and not yet delivered. They leave in the order of their
// arrival, except that a publication first lets these others go:
//
// - those with a lower rank on one of its keys
// - the earlier publications of its connection
//
// A publication with ranks leaves only when it is _confirmed_: all its predecessors have arrived
// (inbox.ts). Plain writes of one connection run side by side, so the two rules can contradict each
// other. The order of a key then wins.

import { assert } from '../../../base/assert.ts';
import { compareRanks, type Rank } from '../../../dynamo/causality/rank.ts';
import { type KeyRank, slotIdOf } from '../../commands/key-rank.ts';
import { NO_CONNECTION, type Publication } from './publication.ts';

type Ordered = Pick<Publication, 'connection' | 'ranks'>;

interface Entry<Item> {
  readonly item: Item;
  /** The position of the publication in the order of arrival. */
  readonly number: number;
  /** The previous publication of the same connection, until it has been delivered. */
  previous: Entry<Item> | undefined;
  /** The number of this publication's keys on which it has no predecessor left to wait for. */
  freeKeyCount: number;
  /** `following-*`: release() is first delivering a predecessor on a key or on the connection. */
  state: 'queued' | 'following-key' | 'following-connection' | 'gone';
}

interface Place<Item> {
  readonly entry: Entry<Item>;
  readonly rank: Rank;
}

/** The publications up to `number`, and the slots in which their predecessors can be. */
export interface Unconfirmed {
  readonly number: number;
  readonly slotIds: readonly number[];
}

export class CommitOrder<Item extends Ordered> {
  /** The publications in the order of arrival, beginning with the oldest undelivered one. */
  readonly #entries: Entry<Item>[] = [];
  /** For each key, its publications in the order of their ranks. */
  readonly #places = new Map<number, Place<Item>[]>();
  readonly #lastOfConnection = new Map<number, Entry<Item>>();
  readonly #unconfirmedSlots = new Set<number>();
  #lastNumber = 0;
  #confirmedNumber = 0;

  get isEmpty(): boolean {
    return this.#entries.length === 0;
  }

  /** Whether a publication with ranks has arrived since the last call of takeUnconfirmed(). */
  get hasUnconfirmed(): boolean {
    return this.#unconfirmedSlots.size > 0;
  }

  add(item: Item): void {
    const { connection, ranks } = item;
    const previous = this.#lastOfConnection.get(connection);
    const number = ++this.#lastNumber;
    const entry: Entry<Item> = { item, number, previous, freeKeyCount: 0, state: 'queued' };
    this.#entries.push(entry);
    if (connection !== NO_CONNECTION) this.#lastOfConnection.set(connection, entry);
    for (const keyRank of ranks) this.#place(entry, keyRank);
  }

  takeUnconfirmed(): Unconfirmed {
    const slotIds = [...this.#unconfirmedSlots];
    this.#unconfirmedSlots.clear();
    return { number: this.#lastNumber, slotIds };
  }

  /** Confirms the publications up to `number`, and passes on all that may leave, in order. */
  release(number: number, deliver: (item: Item) => void): void {
    this.#confirmedNumber = Math.max(this.#confirmedNumber, number);
    let count = 0;
    // A delivery can let a connection publish, which appends an entry.
    for (const entry of this.#entries) {
      if (!this.#release(entry, deliver)) break;
      count += 1;
    }
    this.#entries.splice(0, count);
  }

  #place(entry: Entry<Item>, { keyId, rank }: KeyRank): void {
    this.#unconfirmedSlots.add(slotIdOf(keyId));
    const places = this.#places.get(keyId);
    if (places === undefined) {
      this.#places.set(keyId, [{ entry, rank }]);
      return;
    }
    const before = places.findLastIndex((place) => compareRanks(place.rank, rank) <= 0);
    places.splice(before + 1, 0, { entry, rank });
  }

  /** Delivers an entry after its predecessors. Returns false if one of them is not confirmed. */
  #release(first: Entry<Item>, deliver: (item: Item) => void): boolean {
    if (first.state === 'gone') return true;
    const path = [first];
    for (let entry = path.at(-1); entry !== undefined; entry = path.at(-1)) {
      if (entry.number > this.#confirmedNumber && entry.item.ranks.length > 0) {
        for (const each of path) each.state = 'queued';
        return false;
      }
      const predecessor = this.#follow(entry);
      if (predecessor === undefined) {
        this.#remove(entry);
        path.pop();
        deliver(entry.item);
      } else if (predecessor.state === 'queued') path.push(predecessor);
      else breakCycle(path, predecessor);
    }
    return true;
  }

  /** Returns an entry that must leave before this entry, and notes the reason. */
  #follow(entry: Entry<Item>): Entry<Item> | undefined {
    const { ranks } = entry.item;
    for (; entry.freeKeyCount < ranks.length; entry.freeKeyCount++) {
      const { keyId, rank } = ranks[entry.freeKeyCount] as KeyRank;
      const lowest = this.#places.get(keyId)?.[0];
      assert(lowest !== undefined, 'a publication has a place on each of its keys');
      if (compareRanks(lowest.rank, rank) < 0) {
        entry.state = 'following-key';
        return lowest.entry;
      }
    }
    entry.state = 'following-connection';
    return entry.previous?.state === 'gone' ? undefined : entry.previous;
  }

  #remove(entry: Entry<Item>): void {
    const { connection, ranks } = entry.item;
    entry.state = 'gone';
    entry.previous = undefined;
    if (this.#lastOfConnection.get(connection) === entry) this.#lastOfConnection.delete(connection);
    for (const { keyId } of ranks) {
      const places = this.#places.get(keyId) as Place<Item>[];
      const index = places.findIndex((place) => place.entry === entry);
      if (places.length === 1) this.#places.delete(keyId);
      else if (index === 0) places.shift();
      else places.splice(index, 1);
    }
  }
}

/**
 * Frees an entry of the cycle that begins at `start` from its connection, and shortens the path to
 * that entry. If there is none, as after a split, the last entry is freed from its key.
 */
function breakCycle<Item>(path: Entry<Item>[], start: Entry<Item>): void {
  const index = path.findLastIndex(({ state }) => state === 'following-connection');
  if (index < path.lastIndexOf(start)) {
    (path.at(-1) as Entry<Item>).freeKeyCount += 1;
    return;
  }
  (path[index] as Entry<Item>).previous = undefined;
  for (const entry of path.splice(index + 1)) entry.state = 'queued';
}

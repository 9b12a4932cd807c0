// The pending entries of a consumer group in the order in which XREADGROUP … CLAIM takes them:
// released entries in the order of their release, and then the longest idle first.
//
//   tree 7   group number → the highest id that the index covers
//            group number, u8 0, u64 release number, id → nothing
//            group number, u8 1, u64 delivery time, id → nothing
//
// The index slows down every delivery, so a group has none until its first CLAIM. It is then built
// in parts, in the order of the ids.

import { NO_BYTES } from '../../../base/bytes.ts';
import type { Collection } from '../collection.ts';
import { idOfKey, keyOfId, type StreamId } from './stream-id.ts';

const TREE = 7;
const BEYOND = Buffer.of(2);

export interface IdlePosition {
  readonly id: StreamId;
  readonly isReleased: boolean;
  /** The release number or the delivery time. */
  readonly order: number;
}

export class IdleIndex {
  readonly #collection: Collection;
  readonly #group: Buffer;

  constructor(collection: Collection, groupNumber: Buffer) {
    this.#collection = collection;
    this.#group = groupNumber;
  }

  /** The highest id that the index covers; -1 if the group has no index. */
  get lastId(): StreamId {
    const collection = this.#collection;
    const value = collection.hasTree(TREE) ? collection.tree(TREE).get(this.#group) : undefined;
    return value === undefined ? -1n : idOfKey(value);
  }

  /** Adds the pending entries that follow `lastId`, up to the new `lastId`. */
  extend(positions: readonly IdlePosition[], lastId: StreamId): void {
    const tree = this.#collection.tree(TREE);
    for (const position of positions) tree.set(this.#keyOf(position), NO_BYTES);
    tree.set(this.#group, keyOfId(lastId));
  }

  add(position: IdlePosition): void {
    this.#collection.tree(TREE).set(this.#keyOf(position), NO_BYTES);
  }

  delete(position: IdlePosition): void {
    this.#collection.tree(TREE).delete(this.#keyOf(position));
  }

  /** Returns up to `count` positions, after the first `from`. */
  slice(from: number, count: number): IdlePosition[] {
    const [start, end] = this.#span();
    const first = start + 1 + from;
    const entries = this.#collection.tree(TREE).slice(first, Math.min(end, first + count));
    return entries.map(({ key }) => {
      const at = this.#group.length;
      const order = Number(key.readBigUInt64BE(at + 1));
      return { id: idOfKey(key), isReleased: key[at] === 0, order };
    });
  }

  destroy(): void {
    if (this.#collection.hasTree(TREE)) this.#collection.tree(TREE).removeRange(...this.#span());
  }

  #span(): [start: number, end: number] {
    const tree = this.#collection.tree(TREE);
    return [tree.rank(this.#group), tree.rank(Buffer.concat([this.#group, BEYOND]))];
  }

  #keyOf({ id, isReleased, order }: IdlePosition): Buffer {
    const prefix = Buffer.allocUnsafe(this.#group.length + 9);
    const at = prefix.writeUInt8(isReleased ? 0 : 1, this.#group.copy(prefix));
    prefix.writeBigUInt64BE(BigInt(order), at);
    return keyOfId(id, prefix);
  }
}

/** Returns the test for the entries that a consumer may claim. */
export function claimableAt(nowMs: number, idleMsMin: number): (position: IdlePosition) => boolean {
  return ({ isReleased, order }) => isReleased || Math.max(0, nowMs - order) >= idleMsMin;
}

// Writes what a backup has into the cluster, key by key and as writes of its own.
//
// The version vectors of the backup are not taken over. They tell what its nodes had seen, by node
// numbers and incarnations. In another cluster the same numbers are other writes; in the same one,
// a replaced value would stay replaced. A write of its own is newer than all that the cluster
// knows, on all replicas. And no context that a client has kept from before covers it:
//
// - A write with such a context replaces only what that client has read. The restored value stays
//   beside it as a sibling, or the later of the two wins where the keyspace keeps the latest.
// - A write on the condition that nothing has changed since is refused, and the client reads again.
//
// What clients write while a restore runs stays. To tell it apart, a restore has a time: nothing is
// written over a sibling that is later. If an attempt ended half way, its own siblings are later
// too. They are known by their values. The times of a linearizable keyspace are no clock's: there
// a key is changed only if it is still what the restore has seen.

import { ByteReader } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { fanOut } from '../../base/fan-out.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { decodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, liveSiblings } from '../../causality/siblings.ts';
import type { Sibling } from '../../causality/stored-object.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import { ItemReader } from '../../protocol/batch-items.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import type { CopyPosition } from '../../protocol/messages.ts';
import type { WriteOutcome, WriteRequest } from '../../protocol/request.ts';
import type { QuorumCopies } from './quorum-copies.ts';
import { readPart, type SlotPart } from './slot-part.ts';

/**
 * `missing`: keys that have a live value keep it. `all`: every key gets the state that it has in
 * the backup, and those that it lacks are deleted.
 */
export const RESTORE_EXTENTS = ['missing', 'all'] as const;

export type RestoreExtent = (typeof RESTORE_EXTENTS)[number];

export interface RestoreOrder {
  readonly keyspace: KeyspaceNumber;
  readonly extent: RestoreExtent;
  /** When the restore began. */
  readonly time: HybridTime;
  /** Encoded by writePart(). */
  readonly parts: Buffer;
}

/** Numbers of keys. */
export interface Restored {
  /** Got the values that they had. */
  written: number;
  deleted: number;
  /** Were left as they are: alike, there already, or written since the restore began. */
  left: number;
  /** How many of the keys in `left` have only expired values in the backup. Absent if none has. */
  expired?: number;
}

type Result = 'written' | 'deleted' | 'left';

export type Write = (request: WriteRequest) => MaybePromise<WriteOutcome>;

/** Writes in flight. */
const KEYS_AT_ONCE = 128;

/** A key in the backup and in the cluster, each encoded. */
interface KeyPair {
  readonly at: KeyAt;
  readonly saved: Buffer | undefined;
  readonly present: Buffer | undefined;
}

export class Restorer {
  readonly #view: ClusterView;
  readonly #copies: QuorumCopies;
  readonly #write: Write;

  constructor(view: ClusterView, copies: QuorumCopies, write: Write) {
    this.#view = view;
    this.#copies = copies;
    this.#write = write;
  }

  /**
   * Safe to repeat. Rejects with BAD_BYTES, and if a key could not be written with NO_ANSWER,
   * NOT_ENOUGH_REPLICAS, or the error of Coordinator.write.
   */
  async restore(order: RestoreOrder): Promise<Restored> {
    const restored: Restored = { written: 0, deleted: 0, left: 0 };
    for (const parts of stretchesOf(order.parts)) await this.#restoreParts(order, parts, restored);
    return restored;
  }

  /** Goes through the keys of the backup and those of the cluster in the same stretch. */
  async #restoreParts(
    order: RestoreOrder,
    parts: readonly SlotPart[],
    restored: Restored,
  ): Promise<void> {
    const { keyspace } = order;
    const saved = new Map<string, KeyPair>();
    for (const { at, object } of parts.flatMap((part) => keysIn(keyspace, part))) {
      saved.set(nameOf(at), { at, saved: object, present: undefined });
    }
    const slots = parts.map(({ slot }) => slot);
    const end = endOf(keyspace, parts);
    let from: CopyPosition | undefined = startOf(parts);
    while (from !== undefined && !isReached(end, from)) {
      const page = await this.#copies.page({ keyspace, slots, from });
      const present = partsIn(page.parts).flatMap((part) => keysIn(keyspace, part));
      const within = present.filter(({ at }) => !isBeyond(end, at));
      const pairs = within.map(({ at, object }): KeyPair => {
        return { at, saved: saved.get(nameOf(at))?.saved, present: object };
      });
      for (const { at } of within) saved.delete(nameOf(at));
      await this.#restoreKeys(order, pairs, restored);
      from = page.next;
    }
    await this.#restoreKeys(order, [...saved.values()], restored);
  }

  async #restoreKeys(order: RestoreOrder, pairs: readonly KeyPair[], restored: Restored) {
    await fanOut(pairs, KEYS_AT_ONCE, async (pair) => {
      const result = await this.#restoreKey(order, pair);
      restored[result] += 1;
      if (result === 'left' && this.#hasExpired(pair))
        restored.expired = (restored.expired ?? 0) + 1;
    });
  }

  async #restoreKey({ extent, time }: RestoreOrder, pair: KeyPair): Promise<Result> {
    const { at } = pair;
    const present = pair.present === undefined ? EMPTY_OBJECT : decodeObject(pair.present);
    const there = liveSiblings(present, this.#view.wallMs());
    const wanted = this.#valuesIn(pair);
    const lacking = wanted.filter((value) => !there.some((each) => isSame(each, value)));
    const isAlike = lacking.length === 0 && there.length === wanted.length;
    const { context } = present;
    const { isLinearizable } = this.#view.keyspace(at.keyspace);
    const unchanged = { context, condition: 'unchanged' } as const;
    if (!isLinearizable && present.siblings.some((sibling) => sibling.time > time)) {
      const isOurs = there.length > 0 && there.every((each) => wanted.some((v) => isSame(v, each)));
      if (!isOurs) return 'left';
      // An attempt ended before enough replicas had the value, or before all siblings were written.
      if (wanted.length === 1) await this.#put(at, wanted[0] as Sibling, unchanged);
      for (const value of lacking) await this.#put(at, value, { context: EMPTY_VECTOR });
      return 'written';
    }
    if (isAlike || (extent === 'missing' && (there.length > 0 || wanted.length === 0))) {
      return 'left';
    }
    const how = isLinearizable ? unchanged : { before: time };
    if (wanted.length === 0) {
      const { keyspace, key } = at;
      const change = { kind: 'delete' } as const;
      const outcome = await this.#write({ keyspace, key, change, ...how });
      return isDone(outcome) ? 'deleted' : 'left';
    }
    if (wanted.length === 1) {
      return (await this.#put(at, wanted[0] as Sibling, how)) ? 'written' : 'left';
    }
    // All of them replace what was there before, and none of them another one.
    for (const value of wanted) await this.#put(at, value, { context });
    return 'written';
  }

  #hasExpired(pair: KeyPair): boolean {
    if (pair.saved === undefined || this.#valuesIn(pair).length > 0) return false;
    return liveSiblings(decodeObject(pair.saved), 0).length > 0;
  }

  /** The values that the backup has and that have not expired, the oldest first. */
  #valuesIn({ at, saved }: KeyPair): Sibling[] {
    if (saved === undefined) return [];
    const newestFirst = liveSiblings(decodeObject(saved), this.#view.wallMs());
    const { conflictRule } = this.#view.keyspace(at.keyspace, at.slot);
    return conflictRule === 'latest' ? newestFirst.slice(0, 1) : newestFirst.reverse();
  }

  /** Returns whether it was written: a client may have been faster. */
  async #put(at: KeyAt, { value, expiresAt }: Sibling, how: Partial<WriteRequest>) {
    const change = { kind: 'put', value, expiresAt } as const;
    return isDone(await this.#write({ keyspace: at.keyspace, key: at.key, change, ...how }));
  }
}

/** Throws NOT_ENOUGH_REPLICAS and NO_ANSWER: the restore is repeated then. */
function isDone(outcome: WriteOutcome): boolean {
  if (outcome.kind === 'ok') return true;
  if (outcome.kind === 'condition-failed') return false;
  const fix = 'Repeat the restore: what is written already is left as it is.';
  if (outcome.kind === 'indeterminate') {
    throw new KvorumError(
      'NO_ANSWER',
      'the write of a restored key was not confirmed in time',
      fix,
    );
  }
  const { got, needed } = outcome;
  const tooFew = `${got} of the ${needed} replicas that a restored key needs are reachable`;
  const { code, message: why } =
    outcome.why ??
    (got < needed
      ? { code: 'NOT_ENOUGH_REPLICAS', message: tooFew }
      : { code: 'OVERLOADED', message: 'the write of a restored key could not start in time' });
  throw new KvorumError(code, why, fix);
}

/**
 * Splits the parts so that only the first of a stretch continues a slot, and only the last has not
 * its end. Throws BAD_BYTES.
 */
function stretchesOf(bytes: Buffer): SlotPart[][] {
  const stretches: SlotPart[][] = [];
  for (const part of partsIn(bytes)) {
    const stretch = stretches.at(-1);
    const before = stretch?.at(-1);
    const isNext = before?.isLast && part.after === undefined && part.slot > before.slot;
    if (stretch !== undefined && isNext) stretch.push(part);
    else stretches.push([part]);
  }
  return stretches;
}

function partsIn(bytes: Buffer): SlotPart[] {
  const reader = new ByteReader(bytes);
  const parts: SlotPart[] = [];
  while (reader.left > 0) parts.push(readPart(reader));
  return parts;
}

interface FoundKey {
  readonly at: KeyAt;
  readonly object: Buffer;
}

function keysIn(keyspace: KeyspaceNumber, { items }: SlotPart): FoundKey[] {
  const found: FoundKey[] = [];
  const reader = new ItemReader(keyspace, items);
  while (reader.next()) {
    const at = { keyspace, slot: reader.key.slot, key: reader.key.view() };
    found.push({ at, object: reader.value.view() });
  }
  return found;
}

function startOf([first]: readonly SlotPart[]): CopyPosition | undefined {
  return first && { slot: first.slot, after: first.after };
}

/** The last key that the parts tell about; undefined if they tell all of their last slot. */
function endOf(keyspace: KeyspaceNumber, parts: readonly SlotPart[]): KeyAt | undefined {
  const last = parts.at(-1);
  return last === undefined || last.isLast ? undefined : keysIn(keyspace, last).at(-1)?.at;
}

function isBeyond(end: KeyAt | undefined, { slot, key }: KeyAt): boolean {
  return end !== undefined && slot === end.slot && Buffer.compare(key, end.key) > 0;
}

function isReached(end: KeyAt | undefined, { slot, after }: CopyPosition): boolean {
  if (end === undefined || after === undefined || slot !== end.slot) return false;
  return Buffer.compare(after, end.key) >= 0;
}

function isSame(a: Sibling, b: Sibling): boolean {
  return a.expiresAt === b.expiresAt && a.value.equals(b.value);
}

function nameOf({ slot, key }: KeyAt): string {
  return `${slot}:${key.toString('latin1')}`;
}

// Operations on several keys of one slot while all their key locks are held. The writes become
// durable atomically, so a power failure keeps all of them or none.

import type { Dot } from '../../causality/dot.ts';
import { type HybridTime, millisOf } from '../../causality/hybrid-clock.ts';
import { decodeObject, encodeObject, hasOrigins } from '../../causality/object-format.ts';
import {
  EMPTY_OBJECT,
  latestOf,
  liveSiblings,
  mergeObjects,
  writeSibling,
} from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import type { WriteOrder } from '../../causality/successor.ts';
import { descends } from '../../causality/version-vector.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { MultiKeyCopy, OtherCopy } from '../../protocol/copies.ts';
import { applyConflictRule, type Keyspace } from '../../protocol/keyspace.ts';
import type { TransactionItem } from '../../protocol/request.ts';
import type { Stored } from '../../storage/engine-key.ts';
import type { ObjectChange } from './copy-writer.ts';

/** The change to one key within an atomic multi-key write. */
interface KeyChange extends ObjectChange {
  readonly at: KeyAt;
}

/** The replica state and operations that a MultiKeyLock uses. */
export interface MultiKeyLockDependencies {
  readonly keyspace: Keyspace;
  /** The local copies of the locked keys, updated by writeNow(). */
  readonly copies: FoundCopy[];
  /** Resolves when this node may create dots, after renewing its actor if necessary. */
  readonly ready: () => Promise<void>;
  readonly nextDot: () => Dot;
  /** Completes a new sibling as the successor of the copy (causality/successor.ts). */
  readonly successor: (copy: FoundCopy, sibling: Sibling, order: WriteOrder) => Sibling;
  /** Updates this node's causal state from an object received from another node. */
  readonly learn: (object: StoredObject) => void;
  readonly put: (steps: readonly KeyChange[]) => WriteDurability;
}

export interface FoundCopy {
  readonly at: KeyAt;
  readonly stored: Stored | undefined;
  /** The decoded copy, or the object that represents an absent key. */
  readonly object: StoredObject;
}

/** Identifies the write that makes local copies durable: see Replica.whenKept(). */
export interface WriteDurability {
  /** Sequence number of the write that produced the current state of the copies. */
  readonly sequence: number;
  /** Resolves when that write is durable; undefined if nothing had to be written. */
  readonly durable: Promise<void> | undefined;
}

export interface MultiKeyWriteOptions {
  /** See VersionOptions.mayDerive. */
  readonly mayDerive?: boolean;
  /**
   * Whether an earlier leader may already have written the same changes with the same timestamp.
   */
  readonly isRepeated?: boolean;
}

export interface MultiKeyWriteResult {
  /** The new copies, encoded for sending to the other replicas. */
  readonly copies: readonly MultiKeyCopy[];
  readonly own: WriteDurability;
}

export interface MultiKeyMergeResult extends WriteDurability {
  /** The local copies that contain writes which the incoming objects do not cover. */
  readonly others: readonly OtherCopy[];
  /** The latest timestamp of any sibling in the merged copies. */
  readonly newestTime: HybridTime;
}

const NO_VALUE = Buffer.alloc(0);

export class MultiKeyLock {
  readonly #dependencies: MultiKeyLockDependencies;

  constructor(dependencies: MultiKeyLockDependencies) {
    this.#dependencies = dependencies;
  }

  /** The current objects, in the order of the keys. */
  get objects(): readonly StoredObject[] {
    return this.#dependencies.copies.map(({ object }) => object);
  }

  /** Resolves when writeNow() may be called. */
  ready(): Promise<void> {
    return this.#dependencies.ready();
  }

  /**
   * Applies the changes, given in the order of the keys, with a single timestamp. It is
   * synchronous, because a dot without its write would look like a lost write.
   */
  writeNow(
    time: HybridTime,
    changes: readonly TransactionItem['change'][],
    { mayDerive = false, isRepeated = false }: MultiKeyWriteOptions = {},
  ): MultiKeyWriteResult {
    const { copies, keyspace, nextDot, put, successor } = this.#dependencies;
    const steps: KeyChange[] = [];
    for (const [index, copy] of copies.entries()) {
      const { at, stored, object: known } = copy;
      const change = changes[index];
      if (change === undefined) continue;
      const isPut = change.kind === 'put';
      const write = {
        ...{ dot: nextDot(), time, isTombstone: !isPut },
        expiresAt: isPut ? change.expiresAt : 0,
        value: isPut ? change.value : NO_VALUE,
      };
      // Deleting a key that has no value targets a write that has not arrived yet.
      const isMiss = !isPut && liveSiblings(known, millisOf(time)).length === 0;
      const order = isRepeated ? 'repeated' : isMiss ? 'blind' : 'derived';
      // Terms order a linearizable keyspace, even if a key has origins from before it became one.
      const hasOrder = !keyspace.isLinearizable && (mayDerive || hasOrigins(known));
      const sibling = successor(copy, write, hasOrder ? order : 'blind');
      const after = applyConflictRule(keyspace, writeSibling(known, known.context, sibling));
      const before = stored === undefined ? EMPTY_OBJECT : known;
      steps.push({ at, before, after, encoded: encodeObject(after) });
    }
    const sent = steps.map(({ at: { key }, encoded: object }) => ({ key, object }));
    const own = put(steps);
    const { sequence } = own;
    for (const { after: object, at, encoded: value } of steps) {
      const index = copies.findIndex((copy) => copy.at === at);
      copies[index] = { at, stored: { value, sequence }, object };
    }
    return { copies: sent, own };
  }

  /** Returns the stored copies without changing them. */
  currentCopies(): MultiKeyWriteResult {
    const stored = this.#dependencies.copies.flatMap(({ at: { key }, stored: found }) => {
      return found === undefined ? [] : [{ key, object: found.value, sequence: found.sequence }];
    });
    const sequence = Math.max(0, ...stored.map((each) => each.sequence));
    return { copies: stored, own: { sequence, durable: undefined } };
  }

  /** Merges objects, given in the order of the keys, into the copies. */
  merge(incoming: readonly MultiKeyCopy[]): MultiKeyMergeResult {
    const { copies, keyspace, learn, put } = this.#dependencies;
    const steps: KeyChange[] = [];
    const others: OtherCopy[] = [];
    let known = 0;
    let newestTime = 0;
    for (const [index, { at, stored, object: ours }] of copies.entries()) {
      const { object: bytes } = incoming[index] as MultiKeyCopy;
      const theirs = decodeObject(bytes);
      learn(theirs);
      const after = applyConflictRule(keyspace, mergeObjects(ours, theirs));
      if (!descends(theirs.context, after.context)) others.push({ index, context: after.context });
      known = Math.max(known, stored?.sequence ?? 0);
      newestTime = Math.max(newestTime, latestOf(after)?.time ?? 0);
      // An absent key needs no stored object, even if its context has advanced.
      if (stored === undefined ? after.siblings.length === 0 : after === ours) continue;
      const before = stored === undefined ? EMPTY_OBJECT : ours;
      const encoded = after === theirs ? bytes : encodeObject(after);
      steps.push({ at, before, after, encoded });
    }
    return {
      others,
      newestTime,
      ...(steps.length === 0 ? { sequence: known, durable: undefined } : put(steps)),
    };
  }
}

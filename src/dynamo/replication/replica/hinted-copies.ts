// Adds and removes the hints of copies that are already stored. A hint only names a key, so each
// step takes the key lock: otherwise a write could rely on a hint that is being removed.

import { KvorumError } from '../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { decodeObject } from '../../causality/object-format.ts';
import { descends, EMPTY_VECTOR, type VersionVector } from '../../causality/version-vector.ts';
import type { NodeEngine } from '../../local-data/node-engine.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { type CopyWriter, isUnwritten } from './copy-writer.ts';
import type { Hint, HintStore } from './hint-store.ts';
import type { KeyLocks } from './key-locks.ts';
import type { OwnActor } from './own-actor.ts';
import type { ReplicaContext } from './replica-context.ts';

export class HintedCopies {
  readonly #engine: NodeEngine;
  readonly #actor: OwnActor;
  readonly #hints: HintStore;
  readonly #keyLocks: KeyLocks;
  readonly #writer: CopyWriter;

  constructor(context: ReplicaContext, keyLocks: KeyLocks, writer: CopyWriter) {
    this.#engine = context.engine;
    this.#actor = context.actor;
    this.#hints = context.hints;
    this.#keyLocks = keyLocks;
    this.#writer = writer;
  }

  /**
   * Stores hints that node number `target` is missing these copies. The hints do not count toward
   * W, so any hint that the engine rejects is left to anti-entropy. `ageMs` is the time since the
   * copies were written.
   */
  async addHints(target: number, copies: Iterable<KeyAt>, ageMs = 0): Promise<void> {
    const endStoring = this.#hints.beginStoring(target, ageMs);
    try {
      for (const at of copies) await this.#addHint(target, at, ageMs);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#hints.recordDropped(target, ageMs);
    } finally {
      endStoring();
    }
  }

  #addHint(target: number, at: KeyAt, ageMs: number): MaybePromise<void> {
    return this.#keyLocks.take(at, () => {
      return thenOrNow(this.#hints.hintFor(target, at, ageMs), (needed) => {
        if (isUnwritten(needed)) this.#writer.putHints([needed]);
      });
    });
  }

  /** Must precede the read of the copy that is delivered. See HintStore.beginDelivery(). */
  beginHintDelivery(hint: Hint): MaybePromise<void> {
    return this.#keyLocks.take(hint.at, () => this.#hints.beginDelivery(hint));
  }

  /**
   * Like beginHintDelivery(), for the hint for `target` and the key's hints for `others`. Returns
   * them, except for hints that are being delivered. Returns none if the former hint is such a
   * hint, or has been removed.
   */
  claimHints(at: KeyAt, target: number, others: readonly number[]): MaybePromise<Hint[]> {
    return this.#keyLocks.take(at, async () => {
      const claimed: Hint[] = [];
      for (const each of new Set([target, ...others])) {
        const hint = await this.#hints.find(each, at);
        if (hint !== undefined && !this.#hints.isBeingDelivered(hint)) claimed.push(hint);
        else if (each === target) break;
      }
      for (const hint of claimed) this.#hints.beginDelivery(hint);
      return claimed;
    });
  }

  /**
   * Removes `hint` after its recipients have acknowledged copies with `contexts`, unless the local
   * copy has writes that a recipient is missing. Returns whether the hint was removed. `others`
   * lists the other nodes for which this node may have hints for the key; if it has no such hints,
   * the local copy is removed too. If `others` is undefined, this node is a primary of the key and
   * keeps its copy. Then later writes count only if they have relied on the hint: the others reach
   * the recipients in the usual way, and a key that is written all the time always has some.
   */
  removeDeliveredHint(
    hint: Hint,
    contexts: readonly VersionVector[],
    others: readonly number[] | undefined,
  ): MaybePromise<boolean> {
    const { at } = hint;
    return this.#keyLocks.take(at, async () => {
      const stored = await this.#engine.get(at);
      const object = stored && decodeObject(stored.value);
      const own = object?.context ?? EMPTY_VECTOR;
      const isComplete = contexts.every((context) => descends(context, own));
      if (!isComplete && (others !== undefined || this.#hints.isRenewed(hint))) return false;
      const isKept = others === undefined || (await this.#hasHints(others, at));
      if (!isKept && object !== undefined) await this.#actor.renewIfInContext(object.context);
      this.#writer.removeHint(hint, isKept ? undefined : object);
      return true;
    });
  }

  async #hasHints(targets: readonly number[], at: KeyAt): Promise<boolean> {
    for (const target of targets) if ((await this.#hints.sequenceOf(target, at)) > 0) return true;
    return false;
  }
}

/**
 * Returns the node numbers of the replicas besides the hint's target if this node is only a
 * fallback. Returns undefined if this node is a replica, and so keeps its copy.
 */
export function listOtherReplicas(view: ClusterView, { at, target }: Hint): number[] | undefined {
  const replicas = view.replicas(view.keyspace(at.keyspace, at.slot), at.slot);
  if (replicas.includes(view.self)) return undefined;
  return replicas.map((each) => view.nodeNumber(each)).filter((number) => number !== target);
}

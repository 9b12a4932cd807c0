// Several keys of one slot while no other writer works on any of them. What a turn writes becomes
// durable in one piece, so a power failure leaves all of it or none.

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
import type { JointCopy, OtherCopy } from '../../protocol/copies.ts';
import { type Keyspace, resolved } from '../../protocol/keyspace.ts';
import type { TransactionItem } from '../../protocol/request.ts';
import type { Stored } from '../../storage/engine-key.ts';
import type { Step } from './copy-writer.ts';

/** The change of one of several copies. */
interface JointStep extends Step {
  readonly at: KeyAt;
}

/** What a turn needs of the replica. */
export interface JointTurnParts {
  readonly keyspace: Keyspace;
  /** As they are after the writes of this turn. */
  readonly copies: FoundCopy[];
  /** Resolves when this node may create dots. If it must become a new actor first, it does. */
  readonly ready: () => Promise<void>;
  readonly nextDot: () => Dot;
  /** Completes a new sibling as the successor of the copy (causality/successor.ts). */
  readonly successor: (copy: FoundCopy, sibling: Sibling, order: WriteOrder) => Sibling;
  /** Takes note of what another node knows. */
  readonly learn: (object: StoredObject) => void;
  readonly put: (steps: readonly JointStep[]) => Kept;
}

export interface FoundCopy {
  readonly at: KeyAt;
  readonly stored: Stored | undefined;
  /** What the copy, or its absence, says. */
  readonly object: StoredObject;
}

/** When copies of this node are durable: see Replica.whenKept(). */
export interface Kept {
  /** Sequence number of the write that produced their state. */
  readonly sequence: number;
  /** Resolves when that write is durable; undefined if nothing had to be written. */
  readonly durable: Promise<void> | undefined;
}

export interface JointWriteOptions {
  /** As in VersionOptions. */
  readonly mayDerive?: boolean;
  /** Whether an earlier leader may have written the same changes at the same time. */
  readonly isRepeated?: boolean;
}

export interface JointlyWritten {
  /** The new copies, as the other holders get them. */
  readonly copies: readonly JointCopy[];
  readonly own: Kept;
}

export interface JointlyMerged extends Kept {
  /** The copies that know writes which the incoming objects do not cover. */
  readonly others: readonly OtherCopy[];
  /** The latest time of any sibling that the copies have afterwards. */
  readonly newestTime: HybridTime;
}

const NO_VALUE = Buffer.alloc(0);

export class JointTurn {
  readonly #parts: JointTurnParts;

  constructor(parts: JointTurnParts) {
    this.#parts = parts;
  }

  /** In the order of the keys. */
  get objects(): readonly StoredObject[] {
    return this.#parts.copies.map(({ object }) => object);
  }

  /** Resolves when writeNow() may be called. */
  ready(): Promise<void> {
    return this.#parts.ready();
  }

  /**
   * Carries out the changes, given in the order of the keys, all at the same time. Nothing waits: a
   * dot without its write would look like a lost one.
   */
  writeNow(
    time: HybridTime,
    changes: readonly TransactionItem['change'][],
    { mayDerive = false, isRepeated = false }: JointWriteOptions = {},
  ): JointlyWritten {
    const { copies, keyspace, nextDot, put, successor } = this.#parts;
    const steps: JointStep[] = [];
    for (const [place, copy] of copies.entries()) {
      const { at, stored, object: known } = copy;
      const change = changes[place];
      if (change === undefined) continue;
      const isPut = change.kind === 'put';
      const write = {
        ...{ dot: nextDot(), time, isTombstone: !isPut },
        expiresAt: isPut ? change.expiresAt : 0,
        value: isPut ? change.value : NO_VALUE,
      };
      // A delete of a key without a value is meant for a write that has not arrived yet.
      const isMiss = !isPut && liveSiblings(known, millisOf(time)).length === 0;
      const order = isRepeated ? 'repeated' : isMiss ? 'blind' : 'derived';
      // Terms order a linearizable keyspace, even if a key has origins from before it became one.
      const hasOrder = !keyspace.isLinearizable && (mayDerive || hasOrigins(known));
      const sibling = successor(copy, write, hasOrder ? order : 'blind');
      const after = resolved(keyspace, writeSibling(known, known.context, sibling));
      const before = stored === undefined ? EMPTY_OBJECT : known;
      steps.push({ at, before, after, encoded: encodeObject(after) });
    }
    const sent = steps.map(({ at: { key }, encoded: object }) => ({ key, object }));
    const own = put(steps);
    const { sequence } = own;
    for (const { after: object, at, encoded: value } of steps) {
      const place = copies.findIndex((copy) => copy.at === at);
      copies[place] = { at, stored: { value, sequence }, object };
    }
    return { copies: sent, own };
  }

  /** Changes nothing, and tells the copies that there are. */
  asItIs(): JointlyWritten {
    const stored = this.#parts.copies.flatMap(({ at: { key }, stored: found }) => {
      return found === undefined ? [] : [{ key, object: found.value, sequence: found.sequence }];
    });
    const sequence = Math.max(0, ...stored.map((each) => each.sequence));
    return { copies: stored, own: { sequence, durable: undefined } };
  }

  /** Merges objects, given in the order of the keys, into the copies. */
  merge(incoming: readonly JointCopy[]): JointlyMerged {
    const { copies, keyspace, learn, put } = this.#parts;
    const steps: JointStep[] = [];
    const others: OtherCopy[] = [];
    let known = 0;
    let newestTime = 0;
    for (const [index, { at, stored, object: ours }] of copies.entries()) {
      const { object: bytes } = incoming[index] as JointCopy;
      const theirs = decodeObject(bytes);
      learn(theirs);
      const after = resolved(keyspace, mergeObjects(ours, theirs));
      if (!descends(theirs.context, after.context)) others.push({ index, context: after.context });
      known = Math.max(known, stored?.sequence ?? 0);
      newestTime = Math.max(newestTime, latestOf(after)?.time ?? 0);
      // An absent key needs no stored object, even if its context has grown.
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

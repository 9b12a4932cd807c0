// The value of a key as a replica stores it: siblings and their causal context.

import type { ExactInteger } from '../../base/exact-integer.ts';
import type { Actor } from './dot.ts';
import type { HybridTime } from './hybrid-clock.ts';
import type { Ordered, Origin } from './origin.ts';
import type { VersionVector } from './version-vector.ts';

export interface SiblingFacts extends Ordered {
  /** Expiry time in milliseconds since 1970; 0 if the sibling never expires. */
  readonly expiresAt: number;
  readonly isTombstone: boolean;
  /** The origin of the deleted value, if this is a tombstone that is ordered as a blind write. */
  readonly deleted?: Origin | undefined;
  /** Set if the value is the head of a collection or of a paged string. */
  readonly isCollection?: true | undefined;
  /** Set if a later exclusive sibling hides this sibling; see unhiddenSiblings(). */
  readonly isExclusive?: true | undefined;
}

export interface Sibling extends SiblingFacts {
  /** The value; empty for a tombstone. */
  readonly value: Buffer;
  /** The per-actor increments, if the value is a counter. */
  readonly counter?: Counter | undefined;
  /** The encoded entries from which the value of an active-active key is derived (crdt/). */
  readonly table?: Buffer | undefined;
}

/** A sibling that is being decoded or written, and belongs to no object yet. */
export type UnfinishedSibling = { -readonly [Field in keyof Sibling]: Sibling[Field] };

export interface Versioned<S extends SiblingFacts> {
  readonly context: VersionVector;
  readonly siblings: readonly S[];
}

export type StoredObject = Versioned<Sibling>;

export function hasTable(object: { readonly siblings: readonly object[] }): boolean {
  for (const sibling of object.siblings) {
    if ((sibling as Partial<Sibling>).table !== undefined) return true;
  }
  return false;
}

/**
 * Whether the value may combine several concurrent writes. Two copies with the same sibling may
 * then have different values, and only their contexts tell them apart.
 */
export function isMerged({ siblings }: StoredObject): boolean {
  for (const { counter, table } of siblings) {
    if (counter !== undefined || table !== undefined) return true;
  }
  return false;
}

export interface Counter {
  /**
   * The time at which the base (the value that increments are added to) was written or deleted; 0
   * if never.
   */
  readonly baseTime: HybridTime;
  /** False if the key was deleted at `baseTime` or was never written. */
  readonly hasBase: boolean;
  /** The time at which the expiry was set. */
  readonly expiryTime: HybridTime;
  /** Defined if and only if the sibling has an origin, which is the origin of the base. */
  readonly order?: CounterOrder | undefined;
  /** The per-actor contributions, in ascending order of actor. */
  readonly contributions: readonly Contribution[];
}

/**
 * Metadata that orders bases and expiries the same way as the writes that set them would be ordered
 * without a counter.
 */
export interface CounterOrder {
  /** The number of the node that wrote the base, which breaks ties as its dot would. */
  readonly baseNode: number;
  /**
   * Whether the base is, or descends from, a value that a derived write put in place of a counter.
   * Such a base wins over the other writes with the same origin, whatever their times.
   */
  readonly isOverwrite: boolean;
  readonly expiryOrigin: Origin;
  /**
   * The number of the node that set the expiry. NO_NODE if a derived write set it together with a
   * text in a sibling that already had a table. Such a text is never stripped, so it may take over
   * the expiry of a concurrent write.
   */
  readonly expiryNode: number;
}

/** What one actor has added to a counter. */
export interface Contribution {
  readonly actor: Actor;
  /**
   * `from` and `last` are the counters of the actor's first and last dot that added to this
   * contribution.
   */
  readonly from: number;
  readonly last: number;
  /** The sum of the actor's increments from dot `from` through dot `last`. */
  readonly sum: ExactInteger;
  /**
   * The last dot whose increment is excluded from the value because a later base had seen it; 0 if
   * none.
   */
  readonly seen: number;
  /** The sum of the increments up to and including dot `seen`. */
  readonly seenSum: ExactInteger;
  /** The origin of the last increment. Undefined once a base has seen the whole contribution. */
  readonly origin?: Origin | undefined;
}

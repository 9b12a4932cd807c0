// The value of a key as a replica stores it: siblings and their causal context.

import type { Actor } from './dot.ts';
import type { HybridTime } from './hybrid-clock.ts';
import type { Ordered, Origin } from './origin.ts';
import type { VersionVector } from './version-vector.ts';

export interface SiblingFacts extends Ordered {
  /** Milliseconds since 1970; 0 if it never expires. */
  readonly expiresAt: number;
  readonly isTombstone: boolean;
  /** For a tombstone that is ordered as a blind write: the origin of the value that it found. */
  readonly deleted?: Origin | undefined;
}

export interface Sibling extends SiblingFacts {
  /** Empty for a tombstone. */
  readonly value: Buffer;
  /** What the nodes have added, if the value is a counter. */
  readonly counter?: Counter | undefined;
}

export interface Versioned<S extends SiblingFacts> {
  readonly context: VersionVector;
  readonly siblings: readonly S[];
}

export type StoredObject = Versioned<Sibling>;

export interface Counter {
  /** When the value was written that the others are added to, or deleted; 0: never. */
  readonly baseTime: HybridTime;
  /** False if the key was deleted then, or was never written. */
  readonly hasBase: boolean;
  /** When the expiry was set. */
  readonly expiryTime: HybridTime;
  /** Defined if and only if the sibling has an origin, which is the origin of the base. */
  readonly order?: CounterOrder | undefined;
  /** In ascending order of their actors. */
  readonly shares: readonly Share[];
}

/** Orders base and expiry as the writes that set them would be ordered without a counter. */
export interface CounterOrder {
  /** The number of the node that wrote the base, which breaks ties as its dot would. */
  readonly baseNode: number;
  readonly expiryOrigin: Origin;
  readonly expiryNode: number;
}

/** What one actor has added. */
export interface Share {
  readonly actor: Actor;
  /** Counters of its first and its last dot that added to this share. */
  readonly from: number;
  readonly last: number;
  /** The sum of all that it added between them. */
  readonly sum: bigint;
  /** The last dot that does not count any more, because a later base had seen it; 0: none. */
  readonly seen: number;
  /** The sum up to there. */
  readonly seenSum: bigint;
  /** The origin of the last increment. Undefined once a base has seen the whole share. */
  readonly origin?: Origin | undefined;
}

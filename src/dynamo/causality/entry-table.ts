// The table of a key in an active-active keyspace. It is a set of items, each with the dot of the
// write that made it. An item never changes: a write removes items that it has seen, and adds its
// own. So items merge as siblings do, and the value is a function of the items (crdt/).
//
//   versions   one for each write that no other write has seen, with the expiry and the floors
//   entries    the value of a string or an element, or what one actor has added to that value
//   resets     the part of an actor's additions that an overwrite or a removal has seen
//
// Source: the dot stores of Almeida, Shoker, Baquero: "Delta State Replicated Data Types" (2018).

import { type Actor, compareDots, type Dot } from './dot.ts';
import type { HybridTime } from './hybrid-clock.ts';

/** The index in this list is stored. A value that merges only as a whole counts as a string. */
export const ENTRY_TYPES = ['string', 'hash', 'set', 'zset'] as const;

export type EntryType = (typeof ENTRY_TYPES)[number];

/** What a key holds. `logged`: a whole value that only the log may delete. The index is stored. */
export const CONTENTS = [...ENTRY_TYPES, 'logged', 'nothing'] as const;

export type Content = (typeof CONTENTS)[number];

/** The place of a write among all writes of its key, as under the rule `latest`. */
export interface Stamp {
  readonly time: HybridTime;
  readonly actor: Actor;
}

export const NO_FLOOR: Stamp = { time: 0, actor: 0 as Actor };

export interface Item extends Dot, Stamp {}

/** The state of the whole key after a write. Each write carries it on from the versions it saw. */
export interface Version extends Item {
  readonly content: Content;
  /** The latest write that replaced the whole value. All earlier entries are obsolete. */
  readonly floor: Stamp;
  /** The latest time of a delete or a passed expiry. Only a logged value may be earlier. */
  readonly deleteTime: HybridTime;
  /** When the expiry was set; 0 if never. */
  readonly expiryTime: HybridTime;
  /** When the expiry of this value was first set; 0 if never. */
  readonly firstExpiryTime: HybridTime;
  readonly expiresAt: number;
  /** Whether some copies may have only a stub of this write, and so may not know its expiry. */
  readonly mayBeStub: boolean;
}

/** The increments of one actor since its last reset. A run is named after its first write. */
export interface Run {
  /** The counter of that write's dot. */
  readonly from: number;
  /** Distinguishes the runs that one write begins. */
  readonly index: number;
  /** The sum of the increments as decimal text. */
  readonly sum: string;
}

export interface Entry extends Item {
  readonly type: EntryType;
  /** The name of the element as a byte string; empty for a string. */
  readonly name: string;
  /** Undefined for a run, and for a value that the sibling shows unchanged. */
  readonly value: Buffer | undefined;
  /** Whether a whole value is a head, such as that of a list. */
  readonly isHead: boolean;
  readonly run: Run | undefined;
}

export interface Reset extends Item {
  /** The last dot of the run that the write had seen, and the run as it was then. */
  readonly seen: Dot;
  readonly run: Run;
}

/** Each list ascends strictly by its comparison below. There is at least one version. */
export interface EntryTable {
  readonly versions: readonly Version[];
  readonly entries: readonly Entry[];
  readonly resets: readonly Reset[];
}

export function compareStamps(a: Stamp, b: Stamp): number {
  return a.time - b.time || a.actor - b.actor;
}

export function compareEntries(a: Entry, b: Entry): number {
  if (a.type !== b.type) return a.type < b.type ? -1 : 1;
  if (a.name !== b.name) return a.name < b.name ? -1 : 1;
  return compareDots(a, b);
}

export function compareResets(a: Reset, b: Reset): number {
  const byRun = a.seen.actor - b.seen.actor || a.run.from - b.run.from || a.run.index - b.run.index;
  return byRun || compareDots(a, b);
}

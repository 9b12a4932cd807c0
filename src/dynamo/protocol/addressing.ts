// The types with which messages address a member, a slot or a key.

import type { KeyspaceNumber, Slot } from '../../base/ids.ts';

export interface SlotAt {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
}

/** A key or a page, in a keyspace that is named elsewhere. */
export interface SlotKey {
  readonly slot: Slot;
  readonly key: Buffer;
}

/** A key with its slot, so that the key is hashed once per request. */
export interface KeyAt extends SlotAt {
  readonly key: Buffer;
}

/** Index of a member in the member list of the topology. */
export type MemberIndex = number;

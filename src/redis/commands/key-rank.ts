// The version of a key that a command has written or read, by which its messages are ordered.
// Keys are named by numbers. Two keys with the same number only get a common order.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { Rank } from '../../dynamo/causality/rank.ts';
import { keyHash } from './command-keys.ts';

export interface KeyRank {
  readonly keyId: number;
  readonly rank: Rank;
}

/** The number of values of keyHash(). */
const KEY_HASHES = 2 ** 30;

/** Returns the number of a slot among the slots of all keyspaces. */
export function toSlotId(keyspace: KeyspaceNumber, slot: Slot): number {
  return keyspace * SLOT_COUNT + slot;
}

export function keyspaceOfSlotId(slotId: number): KeyspaceNumber {
  return Math.floor(slotId / SLOT_COUNT) as KeyspaceNumber;
}

export function toKeyId(slotId: number, key: Buffer): number {
  return slotId * KEY_HASHES + keyHash(key);
}

export function slotIdOf(keyId: number): number {
  return Math.floor(keyId / KEY_HASHES);
}

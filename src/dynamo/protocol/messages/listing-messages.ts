// The messages with which nodes list keys for clients (keyspace/listing/).

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';
import type { KeyFilter, KeyPosition } from '../request.ts';

export type ListingRequest = ScanKeysRequest | PickKeyRequest | CursorRequest;
export type ListingReply = ScannedKeys | PickedKey | CursorReply;

/** Lists the receiver's keys in the order of slot and key. Reply: `scanned-keys`. */
export interface ScanKeysRequest extends KeyFilter {
  readonly kind: 'scan-keys';
  readonly keyspace: KeyspaceNumber;
  /** The receiver ignores the hash of this position. */
  readonly from: KeyPosition;
  /** The last slot of the range, inclusive. */
  readonly toSlot: Slot;
  readonly count: number;
}

export interface ScannedKeys {
  readonly kind: 'scanned-keys';
  /** The keys up to `next` that pass the filter. Dead keys may be included or omitted. */
  readonly entries: readonly ScannedKey[];
  /** Number of keys that the receiver has read, whether or not they match. */
  readonly examined: number;
  /** Where the next page begins; undefined if the range has been listed to its end. */
  readonly next: KeyPosition | undefined;
  /** Set if one of the slots is being rebuilt, so the reply does not count toward a quorum. */
  readonly isRebuilding?: true;
}

export interface ScannedKey {
  readonly slot: Slot;
  readonly key: Buffer;
  readonly version: ObjectVersion;
  /** Whether the copy is known to have the requested type. */
  readonly hasType: boolean;
}

/** Picks one of the receiver's live keys at random. Reply: `picked-key`. */
export interface PickKeyRequest {
  readonly kind: 'pick-key';
  readonly keyspace: KeyspaceNumber;
  /** A bitmap of the slots to pick from: one bit per slot, 2,048 bytes. */
  readonly slots: Buffer;
}

export interface PickedKey {
  readonly kind: 'picked-key';
  readonly key: Buffer | undefined;
}

/** Saves or reads the position for which a cursor of SCAN stands. Reply: `cursor`. */
export type CursorRequest =
  | {
      readonly kind: 'save-cursor';
      readonly cursor: number;
      readonly position: KeyPosition;
      /** The cursor with which the client requested the page. */
      readonly previous: number;
    }
  | { readonly kind: 'read-cursor'; readonly cursor: number };

export interface CursorReply {
  readonly kind: 'cursor';
  /** Defined in the reply to `read-cursor`, if the receiver knows the cursor. */
  readonly position: KeyPosition | undefined;
}

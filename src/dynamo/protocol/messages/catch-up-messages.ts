// The messages with which a data center catches up, so that each copy crosses the link once.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import { readVersion, writeVersion } from '../../causality/object-format.ts';
import type { ObjectVersion } from '../../causality/siblings.ts';
import type { SlotKey } from '../addressing.ts';
import {
  BYTES,
  enumCodec,
  FLAG,
  KEYSPACE,
  list,
  optional,
  record,
  SLOT,
  U32,
  VARINT,
} from '../field-codec.ts';

export interface OfferedHint extends SlotKey {
  readonly version: ObjectVersion;
}

/**
 * Asks a replica to take over hints for members of its data center (repair/hint-offers.ts). Reply:
 * `hint-verdicts`, once the hints that it has taken are durable.
 */
export interface HintOffer {
  readonly kind: 'offer-hints';
  readonly keyspace: KeyspaceNumber;
  /** The numbers of the nodes that have missed these versions. */
  readonly targets: readonly number[];
  readonly hints: readonly OfferedHint[];
}

/**
 * - `taken`: the receiver has the version, and delivers it to the targets.
 * - `wanted`: the sender should send its copy.
 * - `deferred`: the sender should repeat the offer later.
 */
export type HintVerdict = 'taken' | 'wanted' | 'deferred';

/** Like `read-object`, for several keys. Reply: `objects`. */
export interface ObjectsRequest {
  readonly kind: 'read-objects';
  readonly keyspace: KeyspaceNumber;
  readonly keys: readonly SlotKey[];
}

/** Asks whether a repair across the link may begin (repair/link-turns.ts). Reply: `link-use`. */
export interface TurnRequest {
  readonly kind: 'request-turn';
  /** The numbers of the nodes whose copies would be repaired. */
  readonly nodes: readonly number[];
  /** How long the sender has been waiting for its turn. */
  readonly waitedMs: number;
}

export interface LinkUse {
  readonly kind: 'link-use';
  /** Whether the receiver is delivering copies that the repair would send again. */
  readonly isBusy: boolean;
  /** The cluster time since which the receiver has been waiting for a turn of its own. */
  readonly waitsSinceMs: number | undefined;
}

export type CatchUpRequest = HintOffer | ObjectsRequest | TurnRequest;

export type CatchUpReply =
  /** One verdict for each offered hint. */
  | { readonly kind: 'hint-verdicts'; readonly verdicts: readonly HintVerdict[] }
  /** The copies of the first keys, at least one. Undefined stands for no readable copy. */
  | { readonly kind: 'objects'; readonly objects: readonly (Buffer | undefined)[] }
  | LinkUse;

const SLOT_KEY = { slot: SLOT, key: BYTES };

export const HINT_OFFER = record<Omit<HintOffer, 'kind'>>({
  keyspace: KEYSPACE,
  targets: list(U32),
  hints: list(record({ ...SLOT_KEY, version: { write: writeVersion, read: readVersion } })),
});
export const HINT_VERDICTS = record({
  verdicts: list(enumCodec<HintVerdict>(['taken', 'wanted', 'deferred'], 'verdict')),
});
export const OBJECTS_REQUEST = record({ keyspace: KEYSPACE, keys: list(record(SLOT_KEY)) });
export const OBJECTS = record({ objects: list(optional(BYTES)) });
export const TURN_REQUEST = record({ nodes: list(U32), waitedMs: VARINT });
export const LINK_USE = record<Omit<LinkUse, 'kind'>>({
  isBusy: FLAG,
  waitsSinceMs: optional(VARINT),
});

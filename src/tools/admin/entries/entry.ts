// The unit that `kvorum export` and `kvorum import` transfer: one key with its values. A source
// yields entries, collections, and unsupported keys, which Kvorum cannot store.

import type { CollectionType } from '../../../base/data-types.ts';
import { hasExpired } from '../../../base/expiry.ts';
import type { Obstacle } from '../../../parts/rdb/value-input.ts';
import type { CollectionPiece, Entry, MovedValue } from '../../../server/export-format/entries.ts';

export type { CollectionPiece, Entry, MovedValue };

/** A collection whose elements are in the staging area. */
export interface StagedCollection {
  readonly keyspace: string;
  readonly key: Buffer;
  readonly type: CollectionType;
  readonly envelope: Buffer;
  readonly expiresAt: number;
}

export interface UnsupportedKey {
  readonly keyspace: string;
  readonly key: Buffer;
  /** Why Kvorum cannot hold the key, such as `array` or LONG_VALUE. */
  readonly misfit: string;
  readonly expiresAt: number;
  /** Set if an append-only file may have removed the last element, and with it the key. */
  readonly mayBeEmpty?: boolean | undefined;
}

export type SourceItem = Entry | StagedCollection | UnsupportedKey;

export function isEntry(found: SourceItem): found is Entry {
  return 'values' in found;
}

export function isUnsupportedKey(found: SourceItem): found is UnsupportedKey {
  return 'misfit' in found;
}

/** Returns whether all values of the key have expired. */
export function isExpiredKey(found: SourceItem, nowMs: number): boolean {
  return (isEntry(found) ? found.values : [found]).every((each) =>
    hasExpired(each.expiresAt, nowMs),
  );
}

/**
 * Clamps a 64-bit Redis expiry time to Kvorum's range, where 0 means "never" and a time has 53
 * bits.
 */
export function clampExpiry(ms: number): number {
  return Math.max(1, Math.min(ms, Number.MAX_SAFE_INTEGER));
}

/** Server limits; see docs/reference/limits.md. */
export const KEY_BYTES_MAX = 16 * 1024;
export const ARGUMENT_BYTES_MAX = 16 * 1024 * 1024;
/** APPEND can grow a value up to the limit for an object, so an export may have such values. */
export const VALUE_BYTES_MAX = 20 * 1024 * 1024;
export const LONG_KEY = 'key of more than 16 KiB';
export const LONG_VALUE = 'value of more than 20 MiB';
export const OBSTACLES: Readonly<Record<Obstacle, string>> = {
  'long element': 'collection with an element of more than 16 MiB',
  'invalid document': 'json value that is invalid or beyond a limit',
};

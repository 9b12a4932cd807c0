// The unit that `kvorum export` and `kvorum import` transfer: one key with its values. A source
// yields entries and unsupported keys, which Kvorum cannot store.

/** A value and its expiry time in Unix milliseconds; 0 means no expiry. */
export interface MovedValue {
  readonly value: Buffer;
  readonly expiresAt: number;
}

export interface Entry {
  /** Name or number of the keyspace. */
  readonly keyspace: string;
  readonly key: Buffer;
  /** The key's values, newest first. Never empty. */
  readonly values: readonly MovedValue[];
}

/** The minimum and maximum number of elements that a collection may have. */
export type SizeRange = readonly [min: number, max: number];

export interface UnsupportedKey {
  readonly keyspace: string;
  readonly key: Buffer;
  /** Why Kvorum cannot hold the key: `list`, `hash`, or a string that is too long. */
  readonly misfit: string;
  readonly expiresAt: number;
  /**
   * Bounds on the number of elements. Known only for a collection that an append-only file has
   * changed.
   */
  readonly size?: SizeRange | undefined;
}

export type SourceItem = Entry | UnsupportedKey;

export function isUnsupportedKey(found: SourceItem): found is UnsupportedKey {
  return 'misfit' in found;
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

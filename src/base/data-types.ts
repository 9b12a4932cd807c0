// The table of data types. A key holds a string or a collection of one of these types.
//
// Code that depends only on a trait reads it here. Code that differs for each type, such as a file
// format, is a `Record<CollectionType, …>`. So after a row is added, the compiler reports every
// place that lacks the new type. The table is in the lowest layer because the client and the
// console use it too.

import { KvorumError } from './errors.ts';

interface Traits {
  /** What distinguishes the elements. Only elements with a position may occur several times. */
  readonly identity: 'position' | 'name' | 'id';
  /** Whether the key continues to exist without elements. */
  readonly mayBeEmpty: boolean;
  /** Whether the elements are fields that can expire individually. */
  readonly hasFieldExpiry: boolean;
  /** Whether a command can wait for new elements, as BLPOP does. */
  readonly hasBlockingReads: boolean;
}

/** The index of a row is stored (datatypes/head.ts), so a new row goes to the end. */
export const COLLECTION_TRAITS = {
  hash: { identity: 'name', mayBeEmpty: false, hasFieldExpiry: true, hasBlockingReads: false },
  set: { identity: 'name', mayBeEmpty: false, hasFieldExpiry: false, hasBlockingReads: false },
  zset: { identity: 'name', mayBeEmpty: false, hasFieldExpiry: false, hasBlockingReads: true },
  list: { identity: 'position', mayBeEmpty: false, hasFieldExpiry: false, hasBlockingReads: true },
  stream: { identity: 'id', mayBeEmpty: true, hasFieldExpiry: false, hasBlockingReads: true },
} as const satisfies Record<string, Traits>;

export type CollectionType = keyof typeof COLLECTION_TRAITS;
/** The name that TYPE returns for an existing key. */
export type ValueType = 'string' | CollectionType;

export const COLLECTION_TYPES = Object.keys(COLLECTION_TRAITS) as readonly CollectionType[];

export function isCollectionType(name: unknown): name is CollectionType {
  return COLLECTION_TYPES.includes(name as CollectionType);
}

/** Checks the type that a node reports for a collection. Throws BAD_BYTES if it is unknown. */
export function parseCollectionType(name: unknown): CollectionType {
  if (isCollectionType(name)) return name;
  throw new KvorumError(
    'BAD_BYTES',
    `the cluster has a key of the unknown type "${name}"`,
    'Upgrade the kvorum package to the release that the cluster runs.',
  );
}

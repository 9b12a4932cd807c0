// The table of data types. A key holds a string or a collection of one of these types.
//
// Code that depends only on a trait reads it here. Code that differs for each type, such as a file
// format, is a `Record<CollectionType, …>`. So after a row is added, the compiler reports every
// place that lacks the new type. The types that are one value need no such code: those records
// have one entry for all of them, which reads SINGLE_VALUE_TRAITS. The tables are in the lowest
// layer because the client and the console use them too.

import { KvorumError } from './errors.ts';
import { JSON_RELEASE } from './release.ts';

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

/** A type that is one value is a collection of one element (datatypes/single-value.ts). */
const SINGLE_VALUE = {
  identity: 'position',
  mayBeEmpty: false,
  hasFieldExpiry: false,
  hasBlockingReads: false,
} as const;

/** The index of a row is stored (datatypes/head.ts), so a new row goes to the end. */
export const COLLECTION_TRAITS = {
  hash: { identity: 'name', mayBeEmpty: false, hasFieldExpiry: true, hasBlockingReads: false },
  set: { identity: 'name', mayBeEmpty: false, hasFieldExpiry: false, hasBlockingReads: false },
  zset: { identity: 'name', mayBeEmpty: false, hasFieldExpiry: false, hasBlockingReads: true },
  list: { identity: 'position', mayBeEmpty: false, hasFieldExpiry: false, hasBlockingReads: true },
  stream: { identity: 'id', mayBeEmpty: true, hasFieldExpiry: false, hasBlockingReads: true },
  json: SINGLE_VALUE,
} as const satisfies Record<string, Traits>;

export type CollectionType = keyof typeof COLLECTION_TRAITS;
export type ValueType = 'string' | CollectionType;

export const COLLECTION_TYPES = Object.keys(COLLECTION_TRAITS) as readonly CollectionType[];

interface SingleValueTraits {
  /** Redis has the type in a module. TYPE returns this name, and dumps contain it. */
  readonly moduleName: string;
  /** The version of the module's encoding in which a dump is the value as one string. */
  readonly moduleVersion: number;
  /** The first release that can read the type. */
  readonly release: number;
  /** The command that returns the whole value, given only the key. */
  readonly readCommand: string;
  /** The command that replaces the whole value, and its words between the key and the value. */
  readonly writeCommand: readonly [name: string, ...words: string[]];
}

export const SINGLE_VALUE_TRAITS = {
  json: {
    moduleName: 'ReJSON-RL',
    moduleVersion: 3,
    release: JSON_RELEASE,
    readCommand: 'JSON.GET',
    writeCommand: ['JSON.SET', '$'],
  },
} as const satisfies Partial<Record<CollectionType, SingleValueTraits>>;

export type SingleValueType = keyof typeof SINGLE_VALUE_TRAITS;
/** The types that have many elements. */
export type ElementsType = Exclude<CollectionType, SingleValueType>;

export const SINGLE_VALUE_TYPES = Object.keys(SINGLE_VALUE_TRAITS) as readonly SingleValueType[];

export function isSingleValueType(name: unknown): name is SingleValueType {
  return SINGLE_VALUE_TYPES.includes(name as SingleValueType);
}

/** Returns the entries of a record of types for all types that are one value. */
export function forSingleValues<Entry>(
  entryOf: (type: SingleValueType) => Entry,
): Record<SingleValueType, Entry> {
  const entries = SINGLE_VALUE_TYPES.map((type) => [type, entryOf(type)]);
  return Object.fromEntries(entries);
}

/** Returns the name that TYPE gives a type. */
export function redisNameOf(type: ValueType): string {
  return isSingleValueType(type) ? SINGLE_VALUE_TRAITS[type].moduleName : type;
}

/** Converts a reply of TYPE to the name of a type. Any other reply is returned unchanged. */
export function typeOfRedisName<Name>(name: Name): Name | SingleValueType {
  return SINGLE_VALUE_TYPES.find((type) => SINGLE_VALUE_TRAITS[type].moduleName === name) ?? name;
}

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

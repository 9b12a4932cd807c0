// Validates the keyspace records and pinned quorums in the JSON of a topology (topology-codec.ts).
// They are encoded as they are in memory.

import { badBytes } from '../../base/bytes.ts';
import { LEVEL_NAMES } from '../../dynamo/protocol/consistency-level.ts';
import {
  COPIES_MAX,
  DATABASES,
  KEYSPACE_NUMBER_MAX,
  ORDER_SETTINGS,
  PARTITION_SETTINGS,
} from '../../dynamo/protocol/keyspace.ts';
import { EVICTION_POLICIES } from '../../dynamo/protocol/size-limit.ts';
import type { KeyspaceRecord, PinnedQuorums } from './keyspace-records.ts';
import type { Closing } from './topology.ts';

type Check = (value: unknown) => boolean;

const isText: Check = (value) => typeof value === 'string' && value !== '';
const isCount = integerIn(0, Number.MAX_SAFE_INTEGER);
const isCopies = integerIn(1, COPIES_MAX);
const isFlag = oneOf([true, false]);
const isLevel: Check = (value) => isCopies(value) || oneOf(LEVEL_NAMES)(value);

const QUORUMS = {
  n: isCopies,
  copies: optional((value) => isObject(value) && Object.values(value).every(isCopies)),
  r: isLevel,
  w: isLevel,
};

const isRecord = shaped({
  since: isCount,
  erasing: optional(isText),
  keyspace: shaped({
    ...QUORUMS,
    number: integerIn(0, KEYSPACE_NUMBER_MAX),
    database: optional(integerIn(0, DATABASES - 1)),
    name: isText,
    conflictRule: oneOf(['latest', 'siblings', 'merge']),
    merge: optional(shaped({ name: isText, module: optional(isText), limitMs: isCount })),
    isLinearizable: isFlag,
    isActiveActive: optional(oneOf([true])),
    isSloppy: isFlag,
    isDropped: optional(isFlag),
    durability: oneOf(['fsync', 'interval']),
    partition: optional(oneOf(PARTITION_SETTINGS)),
    order: optional(oneOf(ORDER_SETTINGS)),
    ttlMs: isCount,
    limits: shaped({ siblingsWarned: isCount, siblingsMax: isCount, objectBytesMax: isCount }),
    sizeLimit: optional(
      shaped({ bytes: isCount, policy: oneOf(EVICTION_POLICIES), samples: isCount }),
    ),
  }),
});

/** Throws BAD_BYTES. */
export function parseRecords(value: unknown): { definitions?: readonly KeyspaceRecord[] } {
  if (value === undefined) return {};
  if (Array.isArray(value) && value.every(isRecord)) return { definitions: value };
  throw badBytes('a keyspace definition of a topology is invalid');
}

const isClosing = shaped({
  keyspaces: (value) => Array.isArray(value) && value.length === 2 && value.every(isCount),
  id: isCount,
  since: isCount,
});

/** Throws BAD_BYTES. */
export function parseClosing(value: unknown): { closing?: Closing } {
  if (value === undefined) return {};
  if (isClosing(value)) return { closing: value as Closing };
  throw badBytes('the closed keyspaces of a topology are invalid');
}

/** Throws BAD_BYTES. */
export function parsePins(value: unknown): { quorums?: PinnedQuorums } {
  if (value === undefined) return {};
  if (isObject(value) && Object.values(value).every(shaped(QUORUMS))) {
    return { quorums: value as PinnedQuorums };
  }
  throw badBytes('the quorums of a topology are invalid');
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

function shaped(fields: Readonly<Record<string, Check>>): Check {
  return (value) => {
    return isObject(value) && Object.entries(fields).every(([name, check]) => check(value[name]));
  };
}

function optional(check: Check): Check {
  return (value) => value === undefined || check(value);
}

function oneOf(values: readonly unknown[]): Check {
  return (value) => values.includes(value);
}

function integerIn(min: number, max: number): Check {
  return (value) => Number.isInteger(value) && (value as number) >= min && (value as number) <= max;
}

// Validates the fields in the JSON of a topology. topology-codec.ts describes them, and checks how
// they relate to each other.

import { badBytes } from '../../base/bytes.ts';
import type { KvorumError } from '../../base/errors.ts';
import { asClusterId, asNodeId, SLOT_COUNT } from '../../base/ids.ts';
import { LEVEL_NAMES } from '../../dynamo/protocol/consistency-level.ts';
import {
  COPIES_MAX,
  DATABASES,
  KEYSPACE_NUMBER_MAX,
  ORDER_SETTINGS,
  PARTITION_SETTINGS,
} from '../../dynamo/protocol/keyspace.ts';
import { EVICTION_POLICIES } from '../../dynamo/protocol/size-limit.ts';
import type { EncodedConsumer } from './consumer-records.ts';
import type { PinnedQuorums } from './keyspace-records.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  type Homes,
  MEMBERSHIPS,
  PARTITION_CHOOSERS,
  PARTITION_REASONS,
  type PartitionChoice,
} from './topology.ts';

export interface EncodedTopology extends Omit<AgreedTopology, 'consumers' | 'placement'> {
  readonly consumers?: readonly EncodedConsumer[];
  readonly owners: readonly number[];
  readonly copysets?: EncodedCopysets;
  readonly homes?: Homes;
  readonly quorums?: PinnedQuorums;
  readonly next?: readonly number[];
  readonly nextCopysets?: EncodedCopysets;
  readonly nextHomes?: Homes;
  readonly nextQuorums?: PinnedQuorums;
  readonly stages?: readonly number[];
  readonly isOriginal?: true;
}

export interface EncodedCopysets {
  readonly order: readonly number[];
  readonly lists: readonly (readonly number[])[];
  readonly slots: readonly number[];
}

/** Returns the valid value of the field `name`, or throws BAD_BYTES. */
type Parser<Value = unknown> = (value: unknown, name: string) => Value;

const ANY_TEXT = checked<string>((value) => typeof value === 'string');
const TEXT = checked<string>((value) => typeof value === 'string' && value !== '');
const OBJECT = checked<Record<string, unknown>>((value) => typeof value === 'object' && !!value);
const COUNT = integerIn(0, Number.MAX_SAFE_INTEGER);
const COUNTS = list(COUNT);
const FLAG = oneOf([true, false]);
const TRUE_IF_SET: Parser = (value) => value === true || undefined;
const CAPACITY = checked((value) => typeof value === 'number' && value > 0);
const SHARE = checked((value) => typeof value === 'number' && value >= 0 && value < 1);

const MEMBER = object<ClusterMember>({
  id: (value, name) => asNodeId(TEXT(value, name)),
  name: TEXT,
  host: TEXT,
  rack: TEXT,
  dataCenter: TEXT,
  capacity: CAPACITY,
  clientAddress: TEXT,
  httpAddress: TEXT,
  peerAddress: TEXT,
  number: optional(COUNT),
  membership: optional(oneOf(MEMBERSHIPS)),
  lastIncarnation: optional(COUNT),
  relief: optional(object({ share: SHARE, slots: COUNTS })),
  historyStart: optional(object({ run: COUNT, sequence: COUNT })),
  historyLostIn: optional(COUNT),
  awayIn: optional(COUNT),
  configuredCapacity: optional(CAPACITY),
});

const CHOICE = object<PartitionChoice>({
  keyspace: COUNT,
  partition: oneOf(['slots', 'none']),
  by: oneOf(PARTITION_CHOOSERS),
  reason: (value) => PARTITION_REASONS.find((reason) => reason === value),
  changeCount: optional(COUNT),
  atMs: COUNT,
});

const COPIES = integerIn(1, COPIES_MAX);
const LEVEL = numberOr(COPIES, oneOf(LEVEL_NAMES));
const QUORUMS = { n: COPIES, copies: optional(dictionary(COPIES)), r: LEVEL, w: LEVEL };

const KEYSPACE = object({
  ...QUORUMS,
  number: integerIn(0, KEYSPACE_NUMBER_MAX),
  database: optional(integerIn(0, DATABASES - 1)),
  name: TEXT,
  conflictRule: oneOf(['latest', 'siblings', 'merge']),
  merge: optional(object({ name: TEXT, module: optional(TEXT), limitMs: COUNT })),
  isLinearizable: FLAG,
  isActiveActive: optional(oneOf([true])),
  isSloppy: FLAG,
  isDropped: optional(FLAG),
  durability: oneOf(['fsync', 'interval']),
  partition: optional(oneOf(PARTITION_SETTINGS)),
  order: optional(oneOf(ORDER_SETTINGS)),
  ttlMs: COUNT,
  limits: object({ siblingsWarned: COUNT, siblingsMax: COUNT, objectBytesMax: COUNT }),
  sizeLimit: optional(object({ bytes: COUNT, policy: oneOf(EVICTION_POLICIES), samples: COUNT })),
});

const CONFIGURED_COPIES = object({
  number: COUNT,
  name: TEXT,
  copies: numberOr(COUNT, dictionary(COUNT)),
});
const CONSUMER = object({
  id: COUNT,
  name: ANY_TEXT,
  user: ANY_TEXT,
  database: optional(COUNT),
  retentionMs: COUNT,
  registeredMs: COUNT,
});
const RECORD = object({ keyspace: KEYSPACE, since: COUNT, erasing: optional(TEXT) });
const CLOSING = object({ keyspaces: list(COUNT, { min: 2, max: 2 }), id: COUNT, since: COUNT });
const INDEX = object({
  database: COUNT,
  words: list(ANY_TEXT, { min: 1 }),
  aliases: optional(list(ANY_TEXT)),
  user: optional(TEXT),
});
const COPYSETS = object<EncodedCopysets>({ order: COUNTS, lists: list(COUNTS), slots: COUNTS });
const HOMES = dictionary(integerIn(0, SLOT_COUNT - 1), /^\d+$/);
const PINS = verbatim(dictionary(object(QUORUMS)));

export const parseTopology = object<EncodedTopology>({
  release: optional(COUNT),
  clusterId: (value, name) => asClusterId(TEXT(value, name)),
  epoch: COUNT,
  wanted: optional(COUNT),
  voters: list(object({ member: COUNT, birth: COUNT }), { min: 1 }),
  members: list(MEMBER),
  copies: optional(list(CONFIGURED_COPIES)),
  users: optional(list(object({ name: TEXT, rules: optional(TEXT), deletedIn: optional(COUNT) }))),
  libraries: optional(list(ANY_TEXT)),
  partitions: optional(list(CHOICE)),
  homes: optional(HOMES),
  nextHomes: optional(HOMES),
  closing: optional(verbatim(CLOSING)),
  consumers: optional(verbatim(list(CONSUMER))),
  indexes: optional(verbatim(list(INDEX))),
  definitions: optional(verbatim(list(RECORD))),
  hasTwoPhaseCommit: TRUE_IF_SET,
  quorums: optional(PINS),
  nextQuorums: optional(PINS),
  owners: COUNTS,
  next: optional(COUNTS),
  copysets: optional(COPYSETS),
  nextCopysets: optional(COPYSETS),
  stages: optional(COUNTS),
  isOriginal: TRUE_IF_SET,
});

export function invalidFieldError(name: string): KvorumError {
  return badBytes(`the field "${name}" of a topology is invalid`);
}

function checked<Value>(isValid: (value: unknown) => boolean): Parser<Value> {
  return (value, name) => {
    if (isValid(value)) return value as Value;
    throw invalidFieldError(name);
  };
}

/** The result has only the listed fields that are defined, in the listed order. */
function object<Value>(fields: Readonly<Record<keyof Value, Parser>>): Parser<Value> {
  const parsers = Object.entries<Parser>(fields);
  return (value, name) => {
    const json = OBJECT(value, name);
    const entries = parsers.map(([field, parse]) => [field, parse(json[field], field)]);
    return Object.fromEntries(entries.filter(([, each]) => each !== undefined));
  };
}

/** Validates a value, but keeps its unknown fields and the order of its fields. */
function verbatim(parse: Parser): Parser {
  return (value, name) => {
    parse(value, name);
    return value;
  };
}

function dictionary(parse: Parser, keyPattern = /^/): Parser {
  return (value, name) => {
    const entries = Object.entries(OBJECT(value, name));
    if (!entries.every(([key]) => keyPattern.test(key))) throw invalidFieldError(name);
    return Object.fromEntries(entries.map(([key, each]) => [key, parse(each, name)]));
  };
}

function list(parse: Parser, { min = 0, max = Number.POSITIVE_INFINITY } = {}): Parser {
  return (value, name) => {
    const isList = Array.isArray(value) && value.length >= min && value.length <= max;
    if (isList) return value.map((each) => parse(each, name));
    throw invalidFieldError(name);
  };
}

function optional(parse: Parser): Parser {
  return (value, name) => (value === undefined ? undefined : parse(value, name));
}

function numberOr(parseNumber: Parser, parseOther: Parser): Parser {
  return (value, name) => (typeof value === 'number' ? parseNumber : parseOther)(value, name);
}

function oneOf(values: readonly unknown[]): Parser {
  return checked((value) => values.includes(value));
}

function integerIn(min: number, max: number): Parser {
  return checked(
    (value) => Number.isInteger(value) && Number(value) >= min && Number(value) <= max,
  );
}

// SORT and SORT_RO. Text is compared byte by byte, as Redis does in the C locale.

import { assert } from '../../../base/assert.ts';
import { NO_BYTES } from '../../../base/bytes.ts';
import { type CollectionType, forSingleValues } from '../../../base/data-types.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { checkHeld, checkHeldBytes } from '../../../parts/datatypes/command-memory.ts';
import { DEFAULT_ENCODING_LIMITS } from '../../../parts/datatypes/encoding-limits.ts';
import { Hash } from '../../../parts/datatypes/hashes.ts';
import { List } from '../../../parts/datatypes/lists.ts';
import { MemberSet } from '../../../parts/datatypes/sets.ts';
import { parseScore } from '../../../parts/datatypes/sorted-sets/score-text.ts';
import { memberOf, SortedSet } from '../../../parts/datatypes/sorted-sets/sorted-sets.ts';
import {
  collectRanges,
  forEachIndex,
  forEachRange,
  STEP_ELEMENTS,
  type Steps,
  sortInSteps,
  stepsOf,
} from '../../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader, throwWrongType } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseInteger } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import type { KeySpec } from '../command-spec.ts';
import { firstKeyAnd, oneKey } from '../key-specs.ts';
import { elementsReply } from '../replies/elements-reply.ts';
import type { Reply } from '../replies/reply.ts';
import { KEYS_ON_LEADER } from '../trait-families.ts';
import { onlySlotOf } from './pattern-slot.ts';

interface SortOptions {
  isDescending: boolean;
  isAlphabetic: boolean;
  /** False if a BY pattern has no `*`, so that all elements have the same weight. */
  isSorted: boolean;
  by?: Buffer | undefined;
  readonly gets: Buffer[];
  offset: number;
  /** Negative for no limit. */
  count: number;
  target?: Buffer;
}

const NOT_A_NUMBER = "One or more scores can't be converted into double";
const SYNTAX = 'key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA]';
const SHARED = {
  arity: -2,
  complexity: 'O(N*log(N)) for N elements; O(M) for M results without sorting',
};
const CATEGORIES = '@set @sortedset @list @slow @dangerous';
const OPERAND_COUNTS = new Map([
  ['by', 1],
  ['get', 1],
  ['store', 1],
  ['limit', 2],
]);

const PATTERN_KEYS: KeySpec = {
  ...oneKey('RO access', 'The keys of BY and GET depend on the elements'),
  find: () => [],
};
const TARGET_KEY: KeySpec = {
  ...oneKey('OW update', 'STORE may be anywhere among the options'),
  find(args) {
    let target: Buffer[] = [];
    for (let at = 2; at < args.length; at += 1 + (OPERAND_COUNTS.get(optionOf(args[at])) ?? 0)) {
      if (optionOf(args[at]) === 'store' && at + 1 < args.length) target = [args[at + 1] as Buffer];
    }
    return target;
  },
};

export const SORT_COMMANDS = commandGroup('generic', [
  {
    ...SHARED,
    name: 'sort',
    flags: 'write denyoom movablekeys',
    keys: firstKeyAnd([PATTERN_KEYS, TARGET_KEY]),
    traits: KEYS_ON_LEADER,
    categories: `@write ${CATEGORIES}`,
    syntax: `${SYNTAX} [STORE destination]`,
    summary: 'Sorts the elements of a list, set or sorted set, and returns or stores them.',
    since: '1.0.0',
    run: onLeader((call, keys) => sort(call, keys, parseOptions(call, 'sort'))),
  },
  {
    ...SHARED,
    name: 'sort_ro',
    flags: 'readonly movablekeys',
    keys: firstKeyAnd([PATTERN_KEYS]),
    // It finds further keys while it runs, with the rights of its user.
    traits: { ...KEYS_ON_LEADER, hasPrivateReply: true, readsAnyCollection: true },
    categories: `@read ${CATEGORIES}`,
    syntax: SYNTAX,
    summary: 'Returns the sorted elements of a list, set or sorted set.',
    since: '7.0.0',
    run: onLeader((call, keys) => sort(call, keys, parseOptions(call, 'sort_ro'))),
  },
]);

function parseOptions(call: Call, command: 'sort' | 'sort_ro'): SortOptions {
  const { args } = call;
  const options: SortOptions = {
    isDescending: false,
    isAlphabetic: false,
    isSorted: true,
    gets: [],
    offset: 0,
    count: -1,
  };
  for (let at = 2; at < args.length; at++) {
    const option = optionOf(args[at]);
    const operand = args[at + 1] as Buffer;
    at += OPERAND_COUNTS.get(option) ?? 0;
    if (at >= args.length) failSyntax();
    if (option === 'asc' || option === 'desc') options.isDescending = option === 'desc';
    else if (option === 'alpha') options.isAlphabetic = true;
    else if (option === 'limit') {
      options.offset = parseInteger(operand);
      options.count = parseInteger(args[at]);
    } else if (option === 'store' && command === 'sort') options.target = operand;
    else if (option === 'by' || option === 'get') {
      if (option === 'get') options.gets.push(operand);
      else options.by = operand;
      if (option === 'by' && !operand.includes('*')) options.isSorted = false;
      else checkPattern(call, { command, option: option.toUpperCase(), pattern: operand });
    } else failSyntax();
  }
  return options;
}

/** Refuses a pattern that may name a key that the command must not read. */
function checkPattern(
  { args, caller, environment, keyspace, transaction }: Call,
  { command, option, pattern }: { command: string; option: string; pattern: Buffer },
): void {
  const denied = `${option} option of SORT denied`;
  const isInSlot = !pattern.includes('*') || onlySlotOf(pattern) === slotOf(args[1] as Buffer);
  if (environment.isSingleSlot && !isInSlot) {
    fail(`${denied} in Cluster mode when keys formed by the pattern may be in different slots.`);
  }
  const database = transaction?.database ?? keyspace;
  if (!caller.account.rights.mayReadAllKeys({ command, keyspaces: [database] })) {
    fail(`${denied} due to insufficient ACL permissions.`);
  }
}

function* sort(call: Call, keys: CollectionKeys, options: SortOptions): Steps<Reply> {
  const { gets, target } = options;
  const source = keys.readAny(call.args[1] as Buffer);
  const isSortable = source instanceof Collection && SLICERS[source.type] !== undefined;
  if (source !== undefined && !isSortable) throwWrongType();
  const elements = isSortable ? yield* select(call, keys, { source, ...options }) : [];
  const results =
    gets.length === 0
      ? elements
      : yield* mapInSteps(elements.length * gets.length, (at) => {
          return lookUp(keys, gets[at % gets.length]!, elements[Math.floor(at / gets.length)]!);
        });
  const count = results.length;
  if (target === undefined) {
    const slice = (start: number, end: number) =>
      results.slice(start, end).map((each) => each ?? null);
    return yield* stepsOf(elementsReply(call, { shape: 'array', count, slice }));
  }
  if (count > 0) {
    checkHeldBytes(results.reduce((sum, each) => sum + (each?.length ?? 0), 0));
    const list = new List(keys.replace(target, 'list'), call.environment.settings.encodingLimits);
    yield* forEachRange(count, (start, end) => {
      list.push(
        'right',
        results.slice(start, end).map((result) => result ?? NO_BYTES),
      );
    });
    keys.publish('sortstore', target);
  } else if (keys.delete(target)) keys.publish('del', target);
  return count;
}

function* mapInSteps<Item>(count: number, itemAt: (index: number) => Item): Steps<Item[]> {
  const items: Item[] = [];
  yield* forEachIndex(count, function* (index) {
    if (index > 0 && index % STEP_ELEMENTS === 0) yield;
    checkHeld(items.push(itemAt(index)));
  });
  return items;
}

/** Returns the elements within the limit, in their order. */
function* select(
  call: Call,
  keys: CollectionKeys,
  options: SortOptions & { source: Collection },
): Steps<Buffer[]> {
  const { source, isDescending, isSorted, offset, count, target } = options;
  const size = source.count;
  const start = Math.min(Math.max(offset, 0), size);
  const end = count < 0 ? size : Math.min(start + count, size);
  const read = (first: number) => {
    return collectRanges(end - start, (from, to) => sliceOf(source, first + from, first + to));
  };
  // As in Redis, a set has a defined order if it is stored, or if a script reads it.
  const isInScript = call.script !== undefined;
  if (!isSorted && source.type !== 'set') {
    return isDescending ? (yield* read(size - end)).reverse() : yield* read(start);
  }
  if (!isSorted && target === undefined && !isInScript) return yield* read(start);
  const all = yield* collectRanges(size, (from, to) => sliceOf(source, from, to));
  const ordering = isSorted ? options : { ...options, isAlphabetic: true, by: undefined };
  return (yield* order(keys, all, ordering)).slice(start, end);
}

type Slicer = (source: Collection, start: number, end: number) => Buffer[];

/** A type without a slicer cannot be sorted. */
const SLICERS: Readonly<Record<CollectionType, Slicer | undefined>> = {
  hash: undefined,
  set: (source, start, end) => new MemberSet(source).slice(start, end),
  zset: (source, start, end) => new SortedSet(source).slice(start, end).map(memberOf),
  list: (source, start, end) => new List(source, DEFAULT_ENCODING_LIMITS).range(start, end - 1),
  stream: undefined,
  ...forSingleValues(() => undefined),
};

function sliceOf(source: Collection, start: number, end: number): Buffer[] {
  const slice = SLICERS[source.type];
  assert(slice !== undefined, 'the type can be sorted');
  return slice(source, start, end);
}

interface Weighted {
  readonly element: Buffer;
  readonly text: Buffer | undefined;
  readonly number: number;
}

function* order(
  keys: CollectionKeys,
  elements: readonly Buffer[],
  options: SortOptions,
): Steps<Buffer[]> {
  const { by, isAlphabetic, isDescending } = options;
  const weighted = yield* mapInSteps(elements.length, (at): Weighted => {
    const element = elements[at]!;
    const text = by === undefined ? element : lookUp(keys, by, element);
    return { element, text, number: isAlphabetic ? 0 : parseWeight(text) };
  });
  const compare = (a: Weighted, b: Weighted): number => {
    if (!isAlphabetic)
      return a.number === b.number ? a.element.compare(b.element) : a.number - b.number;
    return a.text && b.text ? a.text.compare(b.text) : Number(!b.text) - Number(!a.text);
  };
  const sorted = yield* sortInSteps(weighted, isDescending ? (a, b) => compare(b, a) : compare);
  return sorted.map(({ element }) => element);
}

/** Unlike a score, a weight may be missing or empty, and may begin with white space. */
function parseWeight(weight: Buffer | undefined): number {
  if (weight === undefined || weight.length === 0) return 0;
  const start = weight.findIndex((byte) => byte !== 0x20 && (byte < 0x09 || byte > 0x0d));
  return parseScore(weight.subarray(Math.max(start, 0))) ?? fail(NOT_A_NUMBER);
}

/** Resolves `#`, `prefix*suffix` or `prefix*suffix->field` for an element. */
function lookUp(keys: CollectionKeys, pattern: Buffer, element: Buffer): Buffer | undefined {
  if (pattern.length === 1 && pattern[0] === 0x23) return element;
  const star = pattern.indexOf('*');
  if (star < 0) return undefined;
  const arrow = pattern.indexOf('->', star + 1);
  const hasField = arrow >= 0 && arrow + 2 < pattern.length;
  const suffix = pattern.subarray(star + 1, hasField ? arrow : undefined);
  const value = keys.readAny(Buffer.concat([pattern.subarray(0, star), element, suffix]));
  if (!(value instanceof Collection)) return hasField ? undefined : value;
  return hasField && value.type === 'hash'
    ? new Hash(value).get(pattern.subarray(arrow + 2))
    : undefined;
}

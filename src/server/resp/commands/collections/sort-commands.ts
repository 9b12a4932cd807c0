// SORT and SORT_RO. Text is compared byte by byte, as Redis does in the C locale.

import { Collection } from '../../../../collections/collection.ts';
import { Hash } from '../../../../collections/hash.ts';
import { List } from '../../../../collections/list.ts';
import { parseScore } from '../../../../collections/score-text.ts';
import { MemberSet } from '../../../../collections/set.ts';
import { memberOf, SortedSet } from '../../../../collections/sorted-set.ts';
import { slotOf } from '../../../../ring/slot.ts';
import { error, type Reply } from '../../protocol/reply.ts';
import { type Call, commandGroup, type KeySpec, oneKey } from '../../session/command.ts';
import { type CollectionKeys, onLeader, throwReply, throwWrongType } from '../collection-keys.ts';
import { SYNTAX_ERROR } from '../key-access.ts';
import { onlySlotOf } from '../scan-commands.ts';
import { optionOf, parseInteger } from './arguments.ts';
import { firstKeyAnd } from './key-positions.ts';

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

const EMPTY = Buffer.alloc(0);
const NOT_A_NUMBER = error("ERR One or more scores can't be converted into double");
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
    ...{ isDescending: false, isAlphabetic: false, isSorted: true },
    ...{ gets: [], offset: 0, count: -1 },
  };
  for (let at = 2; at < args.length; at++) {
    const option = optionOf(args[at]);
    const operand = args[at + 1] as Buffer;
    at += OPERAND_COUNTS.get(option) ?? 0;
    if (at >= args.length) throwReply(SYNTAX_ERROR);
    if (option === 'asc' || option === 'desc') options.isDescending = option === 'desc';
    else if (option === 'alpha') options.isAlphabetic = true;
    else if (option === 'limit')
      [options.offset, options.count] = [parseInteger(operand), parseInteger(args[at])];
    else if (option === 'store' && command === 'sort') options.target = operand;
    else if (option === 'by' || option === 'get') {
      if (option === 'get') options.gets.push(operand);
      else options.by = operand;
      if (option === 'by' && !operand.includes('*')) options.isSorted = false;
      else checkPattern(call, { command, option: option.toUpperCase(), pattern: operand });
    } else throwReply(SYNTAX_ERROR);
  }
  return options;
}

/** Refuses a pattern that may name a key that the command must not read. */
function checkPattern(
  { args, server, session }: Call,
  { command, option, pattern }: { command: string; option: string; pattern: Buffer },
): void {
  const denied = `ERR ${option} option of SORT denied`;
  const isInSlot = !pattern.includes('*') || onlySlotOf(pattern) === slotOf(args[1] as Buffer);
  if (server.redirect === 'moved' && !isInSlot) {
    throwReply(
      error(`${denied} in Cluster mode when keys formed by the pattern may be in different slots.`),
    );
  }
  if (!session.account.rights.mayReadAllKeys({ command, keyspaces: [session.keyspace] })) {
    throwReply(error(`${denied} due to insufficient ACL permissions.`));
  }
}

function sort(call: Call, keys: CollectionKeys, options: SortOptions): Reply {
  const { gets, target } = options;
  const source = keys.readAny(call.args[1] as Buffer);
  const isSortable =
    source instanceof Collection && source.type !== 'hash' && source.type !== 'stream';
  if (source !== undefined && !isSortable) throwWrongType();
  const elements = isSortable ? select(call, keys, { source, ...options }) : [];
  const results = elements.flatMap((element) => {
    return gets.length === 0 ? [element] : gets.map((pattern) => lookUp(keys, pattern, element));
  });
  if (target === undefined) return results.map((result) => result ?? null);
  if (results.length > 0) {
    const list = new List(keys.replace(target, 'list'), call.server.settings.encodingLimits);
    list.push(
      'right',
      results.map((result) => result ?? EMPTY),
    );
    keys.publish('sortstore', target);
  } else if (keys.delete(target)) keys.publish('del', target);
  return results.length;
}

/** Returns the elements within the limit, in their order. */
function select(
  call: Call,
  keys: CollectionKeys,
  options: SortOptions & { source: Collection },
): Buffer[] {
  const { source, isDescending, isSorted, offset, count } = options;
  const size = source.count;
  const start = Math.min(Math.max(offset, 0), size);
  const end = count < 0 ? size : Math.min(start + count, size);
  const slice = (from: number, to: number): Buffer[] => {
    if (from === to) return [];
    if (source.type === 'set') return new MemberSet(source).slice().slice(from, to);
    if (source.type === 'zset') return new SortedSet(source).slice(from, to).map(memberOf);
    return new List(source, call.server.settings.encodingLimits).range(from, to - 1);
  };
  if (isSorted) return order(keys, slice(0, size), options).slice(start, end);
  if (source.type !== 'set')
    return isDescending ? slice(size - end, size - start).reverse() : slice(start, end);
  // As in Redis, a set has a defined order if it is stored, or if a script reads it.
  if (options.target === undefined && call.changedKeys === undefined) return slice(start, end);
  return order(keys, slice(0, size), { ...options, isAlphabetic: true, by: undefined }).slice(
    start,
    end,
  );
}

function order(keys: CollectionKeys, elements: readonly Buffer[], options: SortOptions): Buffer[] {
  const { by, isAlphabetic, isDescending } = options;
  const weights =
    by === undefined ? elements : elements.map((element) => lookUp(keys, by, element));
  const numbers = isAlphabetic ? [] : weights.map(parseWeight);
  const compare = (a: number, b: number): number => {
    if (!isAlphabetic) {
      return numbers[a] === numbers[b]
        ? elements[a]!.compare(elements[b]!)
        : numbers[a]! - numbers[b]!;
    }
    const [first, second] = [weights[a], weights[b]];
    return first && second ? first.compare(second) : Number(!second) - Number(!first);
  };
  const indexes = [...elements.keys()].sort(isDescending ? (a, b) => compare(b, a) : compare);
  return indexes.map((index) => elements[index]!);
}

/** Unlike a score, a weight may be missing or empty, and may begin with white space. */
function parseWeight(weight: Buffer | undefined): number {
  if (weight === undefined || weight.length === 0) return 0;
  const start = weight.findIndex((byte) => byte !== 0x20 && (byte < 0x09 || byte > 0x0d));
  return parseScore(weight.subarray(Math.max(start, 0))) ?? throwReply(NOT_A_NUMBER);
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

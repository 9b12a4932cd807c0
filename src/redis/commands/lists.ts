// The commands on lists, except for those that pop (list-pops.ts). datatypes/lists.ts has their
// semantics.

import { INT64_MIN } from '../../base/integer64.ts';
import type { Collection } from '../../parts/datatypes/collection.ts';
import { List, type ListEnd } from '../../parts/datatypes/lists.ts';
import type { Steps } from '../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader } from './access/collection-keys.ts';
import {
  fail,
  failSyntax,
  optionOf,
  parseAtLeast,
  parseBigInteger,
  parseInteger,
} from './arguments.ts';
import type { Call } from './call.ts';
import { commandGroup, type Row } from './command.ts';
import { oneKey } from './key-specs.ts';
import { elementsReply } from './replies/elements-reply.ts';
import { OK, type Reply } from './replies/reply.ts';
import { ADDITION, ELEMENT_LISTING, ELEMENT_UPDATE, ONE_KEY_ON_LEADER } from './trait-families.ts';

type Words = readonly [name: Buffer, key: Buffer, Buffer, Buffer, Buffer];

const READS = { flags: 'readonly', keys: oneKey('RO access') };
const SEARCH = 'O(N) for N elements before the match';

export function listOf({ environment }: Call, collection: Collection): List {
  return new List(collection, environment.settings.encodingLimits);
}

/** Returns a handler for a command whose first argument is a list, which may be missing. */
function onList(
  use: 'read' | 'update',
  handler: (
    open: () => List | undefined,
    args: Words,
    keys: CollectionKeys,
  ) => Reply | Steps<Reply>,
) {
  return onLeader((call, keys) => {
    const open = () => {
      const collection = keys[use](call.args[1] as Buffer, 'list');
      return collection && listOf(call, collection);
    };
    return handler(open, call.args as Words, keys);
  });
}

function pushRow(name: string, end: ListEnd): Row {
  const creates = !name.endsWith('x');
  const where = end === 'left' ? 'Prepends elements to' : 'Appends elements to';
  return {
    name,
    arity: -3,
    flags: 'write denyoom fast',
    keys: oneKey('RW insert'),
    traits: { ...ADDITION, waiterEffect: creates ? 'adds' : 'any' },
    syntax: 'key element [element ...]',
    summary: `${where} a list${creates ? '' : ' that exists'}.`,
    since: creates ? '1.0.0' : '2.2.0',
    complexity: 'O(log N) for each element',
    run: onLeader((call, keys) => {
      const key = call.args[1] as Buffer;
      const collection = creates ? keys.updateOrCreate(key, 'list') : keys.update(key, 'list');
      if (collection === undefined) return 0;
      const list = listOf(call, collection);
      list.push(end, call.args.slice(2));
      keys.publish(end === 'left' ? 'lpush' : 'rpush', key);
      return list.length;
    }),
  };
}

export const LIST_COMMANDS = commandGroup('list', [
  pushRow('lpush', 'left'),
  pushRow('rpush', 'right'),
  pushRow('lpushx', 'left'),
  pushRow('rpushx', 'right'),
  {
    name: 'llen',
    arity: 2,
    flags: 'readonly fast',
    keys: oneKey('RO'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key',
    summary: 'Returns the length of a list.',
    since: '1.0.0',
    run: onList('read', (open) => open()?.length ?? 0),
  },
  {
    ...READS,
    name: 'lindex',
    arity: 3,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key index',
    summary: 'Returns the element of a list at an index.',
    since: '1.0.0',
    complexity: 'O(log N)',
    run: onList('read', (open, [, , index]) => open()?.get(parseInteger(index)) ?? null),
  },
  {
    ...READS,
    name: 'lrange',
    arity: 4,
    traits: ELEMENT_LISTING,
    syntax: 'key start stop',
    summary: 'Returns a range of the elements of a list.',
    since: '1.0.0',
    complexity: 'O(log N + M) for M returned elements',
    run: onLeader((call, keys) => {
      const [, key, first, last] = call.args as Words;
      const indexes = [parseInteger(first), parseInteger(last)] as const;
      const collection = keys.read(key, 'list');
      if (collection === undefined) return [];
      const list = listOf(call, collection);
      const [start, end] = list.span(...indexes);
      const slice = (from: number, to: number) => list.range(start + from, start + to - 1);
      return elementsReply(call, { shape: 'array', count: end - start, slice });
    }),
  },
  {
    ...READS,
    name: 'lpos',
    arity: -3,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key element [RANK rank] [COUNT num-matches] [MAXLEN len]',
    summary: 'Returns the indexes of matching elements in a list.',
    since: '6.0.6',
    complexity: SEARCH,
    run: onList('read', findPositions),
  },
  {
    name: 'lset',
    arity: 4,
    flags: 'write denyoom',
    keys: oneKey('RW update'),
    traits: ELEMENT_UPDATE,
    syntax: 'key index element',
    summary: 'Replaces the element of a list at an index.',
    since: '1.0.0',
    complexity: 'O(log N)',
    run: onList('update', (open, [, key, index, value], keys) => {
      const list = open() ?? fail('no such key');
      if (!list.set(parseInteger(index), value)) fail('index out of range');
      keys.publish('lset', key);
      return OK;
    }),
  },
  {
    name: 'linsert',
    arity: 5,
    flags: 'write denyoom',
    keys: oneKey('RW insert'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key <BEFORE | AFTER> pivot element',
    summary: 'Inserts an element before or after another element of a list.',
    since: '2.2.0',
    complexity: SEARCH,
    run: onList('update', function* (open, [, key, where, pivot, value], keys) {
      const side = optionOf(where);
      if (side !== 'before' && side !== 'after') return failSyntax();
      const list = open();
      if (list === undefined) return 0;
      if (!(yield* list.insert(side, { pivot, value }))) return -1;
      keys.publish('linsert', key);
      return list.length;
    }),
  },
  {
    name: 'lrem',
    arity: 4,
    flags: 'write',
    keys: oneKey('RW delete'),
    traits: ELEMENT_UPDATE,
    syntax: 'key count element',
    summary: 'Removes matching elements from a list.',
    since: '1.0.0',
    complexity: 'O(N) for N elements before the last match',
    run: onList('update', function* (open, [, key, word, value], keys) {
      const count = parseInteger(word);
      const limit = Math.abs(count) || Number.POSITIVE_INFINITY;
      const list = open();
      const removed = list ? yield* list.remove(value, count < 0 ? 'right' : 'left', limit) : 0;
      if (removed > 0) keys.publish('lrem', key);
      return removed;
    }),
  },
  {
    name: 'ltrim',
    arity: 4,
    flags: 'write',
    keys: oneKey('RW delete'),
    traits: ELEMENT_UPDATE,
    syntax: 'key start stop',
    summary: 'Keeps only a range of the elements of a list.',
    since: '1.0.0',
    complexity: 'O(log N)',
    run: onList('update', (open, [, key, start, stop], keys) => {
      const first = parseInteger(start);
      const last = parseInteger(stop);
      const list = open();
      list?.trim(first, last);
      if (list !== undefined) keys.publish('ltrim', key);
      return OK;
    }),
  },
]);

function* findPositions(open: () => List | undefined, args: readonly Buffer[]): Steps<Reply> {
  let rank = 1;
  let searched = 0;
  let count: number | undefined;
  for (let at = 3; at < args.length; at += 2) {
    const option = optionOf(args[at]);
    const word = args[at + 1] ?? failSyntax();
    if (option === 'rank') rank = parseRank(word);
    else if (option === 'count') count = parseAtLeast(word, 0, "COUNT can't be negative");
    else if (option === 'maxlen') searched = parseAtLeast(word, 0, "MAXLEN can't be negative");
    else failSyntax();
  }
  const search = {
    from: rank < 0 ? 'right' : 'left',
    skipped: Math.abs(rank) - 1,
    count: (count ?? 1) || Number.POSITIVE_INFINITY,
    compared: searched || undefined,
  } as const;
  const list = open();
  const found = list ? yield* list.indexesOf(args[2] as Buffer, search) : [];
  return count === undefined ? (found[0] ?? null) : found;
}

function parseRank(word: Buffer): number {
  const rank = parseBigInteger(word);
  if (rank === INT64_MIN) {
    fail(`value is out of range, value must between ${INT64_MIN + 1n} and ${-INT64_MIN - 1n}`);
  }
  if (rank !== 0n) return Number(rank);
  return fail(
    "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use " +
      'negative to start from the end of the list',
  );
}

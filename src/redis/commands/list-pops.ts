// The commands that pop from lists or move elements between them, with their blocking forms.

import type { Collection } from '../../parts/datatypes/collection.ts';
import type { ListEnd } from '../../parts/datatypes/lists.ts';
import { type Steps, stepsOf } from '../../parts/datatypes/steps.ts';
import { block, NULL_ARRAY, updateOrWait } from './access/blocking.ts';
import { type CollectionKeys, onLeader } from './access/collection-keys.ts';
import {
  fail,
  failSyntax,
  type MultiPop,
  optionOf,
  parseCount,
  parseMultiPop,
  parseTimeoutSeconds,
} from './arguments.ts';
import type { Call } from './call.ts';
import { commandGroup, type Row } from './command.ts';
import { oneKey, twoKeys } from './key-specs.ts';
import { listOf } from './lists.ts';
import { elementsReply } from './replies/elements-reply.ts';
import type { Reply } from './replies/reply.ts';
import { BLOCKING, KEYS_ON_LEADER, ONE_KEY_ON_LEADER } from './trait-families.ts';

const POPS = 'RW access delete';
const PER_ELEMENT = 'O(log N + M) for M returned elements';

type Pop = MultiPop<ListEnd>;
const ENDS = ['left', 'right'] as const;

function parseEnd(word: Buffer | undefined): ListEnd {
  const end = optionOf(word);
  return end === 'left' || end === 'right' ? end : failSyntax();
}

/** Returns the first list that exists, with its key. */
function firstList(call: Call, keys: CollectionKeys, sources: readonly Buffer[]) {
  for (const key of sources) {
    const collection = updateOrWait(call, keys, { key, type: 'list' });
    if (collection !== undefined) return { key, list: listOf(call, collection) };
  }
  return undefined;
}

/** Pops one element from the first list that exists, and returns its key and the element. */
function popOne(call: Call, keys: CollectionKeys, { sources, end }: Omit<Pop, 'count'>) {
  const found = firstList(call, keys, sources);
  if (found === undefined) return undefined;
  const element = found.list.pop(end);
  keys.publish(end === 'left' ? 'lpop' : 'rpop', found.key);
  return [found.key, element] as const;
}

/** Pops from the first list that exists, and returns its key and the reply with the elements. */
function* popMany(call: Call, keys: CollectionKeys, { sources, end, count }: Pop) {
  const found = firstList(call, keys, sources);
  if (found === undefined) return undefined;
  const { key, list } = found;
  const elements = yield* stepsOf(
    elementsReply(call, {
      shape: 'array',
      count: Math.min(count, list.length),
      slice: (start, stop) => list.sliceFrom(end, start, stop),
    }),
  );
  list.drop(end, count);
  if (count > 0) keys.publish(end === 'left' ? 'lpop' : 'rpop', key);
  return [key, elements] as const;
}

function* popCounted(call: Call, keys: CollectionKeys, pop: Pop): Steps<Reply> {
  return (yield* popMany(call, keys, pop))?.[1] ?? NULL_ARRAY;
}

function waitedLists(sources: readonly Buffer[]) {
  return sources.map((key) => ({ key, need: 'list' }));
}

function popRow(name: string, end: ListEnd): Row {
  return {
    name,
    arity: -2,
    flags: 'write fast',
    keys: oneKey(POPS),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key [count]',
    summary: `Removes and returns the ${end === 'left' ? 'first' : 'last'} elements of a list.`,
    since: '1.0.0',
    complexity: PER_ELEMENT,
    run: onLeader((call, keys) => {
      const { args } = call;
      if (args.length > 3) fail(`wrong number of arguments for '${name}' command`);
      const sources = [args[1] as Buffer];
      if (args.length === 2) return popOne(call, keys, { sources, end })?.[1] ?? null;
      return popCounted(call, keys, { sources, end, count: parseCount(args[2]) });
    }),
  };
}

function blockingPopRow(name: string, end: ListEnd): Row {
  return {
    name,
    arity: -3,
    flags: 'write noscript blocking',
    keys: { ...oneKey(POPS), last: -2 },
    traits: BLOCKING,
    syntax: 'key [key ...] timeout',
    summary: `Pops the ${end === 'left' ? 'first' : 'last'} element of a list, or waits for it.`,
    since: '2.0.0',
    complexity: 'O(K + log N) for K keys',
    run: onLeader((call, keys) => {
      const timeoutMs = parseTimeoutSeconds(call.args.at(-1) as Buffer);
      const sources = call.args.slice(1, -1);
      const popped = popOne(call, keys, { sources, end });
      return popped ?? block(call, keys, { keys: waitedLists(sources), timeoutMs });
    }),
  };
}

/** Returns the element that was moved, or undefined if the source is missing. */
function move(call: Call, keys: CollectionKeys, [from, to]: readonly [ListEnd, ListEnd]) {
  const [, key, target] = call.args as [Buffer, Buffer, Buffer];
  const source = updateOrWait(call, keys, { key, type: 'list' });
  if (source === undefined) return undefined;
  const destination: Collection = keys.updateOrCreate(target, 'list');
  const element = listOf(call, source).pop(from);
  listOf(call, destination).push(to, [element]);
  keys.publish(to === 'left' ? 'lpush' : 'rpush', target);
  keys.publish(from === 'left' ? 'lpop' : 'rpop', key);
  return element;
}

function moveRows(name: string, { hasEnds, since }: { hasEnds: boolean; since: string[] }): Row[] {
  const endsOf = ({ args }: Call): [ListEnd, ListEnd] => {
    return hasEnds ? [parseEnd(args[3]), parseEnd(args[4])] : ['right', 'left'];
  };
  const shared = { keys: twoKeys(POPS, 'RW insert'), complexity: 'O(log N)' };
  const syntax = `source destination${hasEnds ? ' <LEFT | RIGHT> <LEFT | RIGHT>' : ''}`;
  const arity = hasEnds ? 5 : 3;
  const moveOrWait = (call: Call, keys: CollectionKeys): Reply => {
    const ends = endsOf(call);
    const timeoutMs = parseTimeoutSeconds(call.args[arity] as Buffer);
    const waited = waitedLists([call.args[1] as Buffer]);
    return (
      move(call, keys, ends) ?? block(call, keys, { keys: waited, timeoutMs, otherwise: null })
    );
  };
  return [
    {
      ...shared,
      name,
      arity,
      syntax,
      flags: 'write denyoom',
      traits: KEYS_ON_LEADER,
      summary: 'Pops an element from a list and pushes it to another.',
      since: since[0] as string,
      run: onLeader((call, keys) => move(call, keys, endsOf(call)) ?? null),
    },
    {
      ...shared,
      name: `b${name}`,
      arity: arity + 1,
      syntax: `${syntax} timeout`,
      flags: 'write denyoom noscript blocking',
      traits: BLOCKING,
      summary: 'Pops an element from a list and pushes it to another, or waits for it.',
      since: since[1] as string,
      run: onLeader(moveOrWait),
    },
  ];
}

export const LIST_POPS = commandGroup('list', [
  popRow('lpop', 'left'),
  popRow('rpop', 'right'),
  blockingPopRow('blpop', 'left'),
  blockingPopRow('brpop', 'right'),
  ...moveRows('lmove', { hasEnds: true, since: ['6.2.0', '6.2.0'] }),
  ...moveRows('rpoplpush', { hasEnds: false, since: ['1.2.0', '2.2.0'] }),
  {
    name: 'lmpop',
    arity: -4,
    flags: 'write movablekeys',
    keys: { ...oneKey(POPS), first: 2, last: -1, countAt: 1 },
    traits: KEYS_ON_LEADER,
    syntax: 'numkeys key [key ...] <LEFT | RIGHT> [COUNT count]',
    summary: 'Pops elements from the first of several lists that exists.',
    since: '7.0.0',
    complexity: PER_ELEMENT,
    run: onLeader(function* (call, keys) {
      return (yield* popMany(call, keys, parseMultiPop(call.args, 1, ENDS))) ?? NULL_ARRAY;
    }),
  },
  {
    name: 'blmpop',
    arity: -5,
    flags: 'write blocking movablekeys',
    keys: { ...oneKey(POPS), first: 3, last: -1, countAt: 2 },
    traits: BLOCKING,
    syntax: 'timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]',
    summary: 'Pops elements from the first of several lists that exists, or waits for them.',
    since: '7.0.0',
    complexity: PER_ELEMENT,
    run: onLeader(function* (call, keys) {
      const pop = parseMultiPop(call.args, 2, ENDS);
      const timeoutMs = parseTimeoutSeconds(call.args[1] as Buffer);
      const popped = yield* popMany(call, keys, pop);
      return popped ?? block(call, keys, { keys: waitedLists(pop.sources), timeoutMs });
    }),
  },
]);

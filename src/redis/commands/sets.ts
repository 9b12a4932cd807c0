// The commands of sets. datatypes/sets.ts has the semantics.

import {
  countCommonMembers,
  intersectSets,
  MemberSet,
  subtractSets,
  subtractSetsForStoring,
  uniteSets,
} from '../../parts/datatypes/sets.ts';
import { applyInBatches, mapBatches, type Steps, stepsOf } from '../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader } from './access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseCount, parseKeyCount, parseLimit } from './arguments.ts';
import type { Call } from './call.ts';
import { commandGroup, type Row } from './command.ts';
import { scanElements } from './element-scan.ts';
import { allKeys, countedKeys, destinationAndKeys, oneKey, twoKeys } from './key-specs.ts';
import { randomIndexesOf, sampleElements } from './random-elements.ts';
import { elementsOf, elementsReply } from './replies/elements-reply.ts';
import type { Reply } from './replies/reply.ts';
import {
  ELEMENT_LISTING,
  KEYS_ON_LEADER,
  MERGEABLE_ADDITION,
  MERGEABLE_UPDATE,
  ONE_KEY_ON_LEADER,
  RANDOM_READ,
} from './trait-families.ts';

const PER_MEMBER = 'O(log N) for each member';
const READ = {
  flags: 'readonly fast',
  keys: oneKey('RO access'),
  since: '1.0.0',
  complexity: PER_MEMBER,
};
const READ_MANY = { ...READ, flags: 'readonly' };
const WRITE = {
  flags: 'write fast',
  since: '1.0.0',
  complexity: PER_MEMBER,
};

function readSet(keys: CollectionKeys, key: Buffer | undefined): MemberSet | undefined {
  const collection = keys.read(key as Buffer, 'set');
  return collection && new MemberSet(collection);
}

function updateSet(keys: CollectionKeys, key: Buffer): MemberSet | undefined {
  const collection = keys.update(key, 'set');
  return collection && new MemberSet(collection);
}

function updateOrCreateSet({ environment }: Call, keys: CollectionKeys, key: Buffer): MemberSet {
  return new MemberSet(keys.updateOrCreate(key, 'set'), environment.settings.encodingLimits);
}

function addMembers(call: Call, keys: CollectionKeys, key: Buffer, members: readonly Buffer[]) {
  const set = updateOrCreateSet(call, keys, key);
  return keys.publishIfAny('sadd', key, applyInBatches(set, set.addAll, members));
}

function removeMembers(keys: CollectionKeys, key: Buffer, members: readonly Buffer[]) {
  const set = updateSet(keys, key);
  return set ? keys.publishIfAny('srem', key, applyInBatches(set, set.deleteAll, members)) : 0;
}

function moveMember(call: Call, keys: CollectionKeys): Reply {
  const [, from, to, member] = call.args as [Buffer, Buffer, Buffer, Buffer];
  const source = updateSet(keys, from);
  if (source === undefined) return 0;
  // The destination must have the right type even if nothing moves.
  updateSet(keys, to);
  if (from.equals(to)) return Number(source.has(member));
  if (source.deleteAll([member]) === 0) return 0;
  keys.publish('srem', from);
  keys.save(from);
  keys.publishIfAny('sadd', to, updateOrCreateSet(call, keys, to).addAll([member]));
  return 1;
}

function* popMembers(call: Call, keys: CollectionKeys): Steps<Reply> {
  const { args } = call;
  const key = args[1] as Buffer;
  if (args.length > 3) failSyntax();
  const count = args.length === 2 ? 1 : parseCount(args[2]);
  const set = updateSet(keys, key);
  const popped = set ? yield* set.pop(count, randomIndexesOf(call)) : [];
  if (popped.length > 0) keys.publish('spop', key);
  return args.length === 2
    ? (popped[0] ?? null)
    : yield* stepsOf(elementsReply(call, elementsOf('set', popped)));
}

function countIntersection({ args }: Call, keys: CollectionKeys): Steps<Reply> {
  const end = 2 + parseKeyCount(args[1]);
  if (end > args.length) fail("Number of keys can't be greater than number of args");
  let limit = Infinity;
  for (let at = end; at < args.length; at += 2) {
    if (optionOf(args[at]) !== 'limit' || at + 1 === args.length) failSyntax();
    limit = parseLimit(args[at + 1]);
  }
  const sets = args.slice(2, end).map((key) => readSet(keys, key));
  return countCommonMembers(sets, limit);
}

/** Returns the rows of an operation on several sets, and of its form that stores the result. */
function operationRows(
  name: 'sinter' | 'sunion' | 'sdiff',
  result: string,
  operate: (sets: readonly (MemberSet | undefined)[]) => Steps<Buffer[]>,
): Row[] {
  const operateForStoring = name === 'sdiff' ? subtractSetsForStoring : operate;
  function* list(call: Call, keys: CollectionKeys): Steps<Reply> {
    const members = yield* operate(call.args.slice(1).map((each) => readSet(keys, each)));
    return yield* stepsOf(elementsReply(call, elementsOf('set', members)));
  }
  function* store({ args, environment }: Call, keys: CollectionKeys): Steps<Reply> {
    const key = args[1] as Buffer;
    const members = yield* operateForStoring(args.slice(2).map((each) => readSet(keys, each)));
    if (members.length > 0) {
      yield* new MemberSet(keys.replace(key, 'set'), environment.settings.encodingLimits).fill(
        members,
      );
      keys.publish(`${name}store`, key);
    } else if (keys.delete(key)) {
      keys.publish('del', key);
    }
    return members.length;
  }
  return [
    {
      ...READ_MANY,
      name,
      arity: -2,
      keys: allKeys('RO access'),
      traits: KEYS_ON_LEADER,
      tips: 'nondeterministic_output_order',
      syntax: 'key [key ...]',
      summary: `Returns ${result}.`,
      run: onLeader(list),
    },
    {
      ...WRITE,
      name: `${name}store`,
      arity: -3,
      flags: 'write denyoom',
      keys: destinationAndKeys(name === 'sinter' ? 'RW update' : 'OW update'),
      traits: KEYS_ON_LEADER,
      syntax: 'destination key [key ...]',
      summary: `Stores ${result}.`,
      run: onLeader(store),
    },
  ];
}

const itself = (member: Buffer) => member;

export const SET_COMMANDS = commandGroup('set', [
  {
    ...WRITE,
    name: 'sadd',
    arity: -3,
    flags: 'write denyoom fast',
    keys: oneKey('RW insert'),
    traits: MERGEABLE_ADDITION,
    syntax: 'key member [member ...]',
    summary: 'Adds members to a set, and returns how many are new.',
    run: onLeader((call, keys) => addMembers(call, keys, call.args[1]!, call.args.slice(2))),
  },
  {
    ...WRITE,
    name: 'srem',
    arity: -3,
    keys: oneKey('RW delete'),
    traits: MERGEABLE_UPDATE,
    syntax: 'key member [member ...]',
    summary: 'Removes members, and the key with its last member.',
    run: onLeader(({ args }, keys) => removeMembers(keys, args[1]!, args.slice(2))),
  },
  {
    ...WRITE,
    name: 'smove',
    arity: 4,
    keys: twoKeys('RW access delete', 'RW insert'),
    traits: KEYS_ON_LEADER,
    syntax: 'source destination member',
    summary: 'Moves a member to another set.',
    run: onLeader(moveMember),
  },
  {
    ...WRITE,
    name: 'spop',
    arity: -2,
    keys: oneKey('RW access delete'),
    traits: ONE_KEY_ON_LEADER,
    tips: 'nondeterministic_output',
    syntax: 'key [count]',
    summary: 'Removes random members and returns them.',
    run: onLeader(popMembers),
  },
  {
    ...READ,
    name: 'scard',
    arity: 2,
    keys: oneKey('RO'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key',
    summary: 'Returns the number of members.',
    complexity: 'O(1)',
    run: onLeader(({ args }, keys) => readSet(keys, args[1])?.size ?? 0),
  },
  {
    ...READ,
    name: 'sismember',
    arity: 3,
    keys: oneKey('RO'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key member',
    summary: 'Returns whether a set has a member.',
    run: onLeader(({ args }, keys) => (readSet(keys, args[1])?.has(args[2]!) ? 1 : 0)),
  },
  {
    ...READ,
    name: 'smismember',
    arity: -3,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key member [member ...]',
    summary: 'Returns for each of several members whether a set has it.',
    since: '6.2.0',
    run: onLeader(({ args }, keys) => {
      const set = readSet(keys, args[1]);
      return mapBatches(args.slice(2), (members) => {
        return set?.hasEach(members).map(Number) ?? members.map(() => 0);
      });
    }),
  },
  {
    ...READ_MANY,
    name: 'smembers',
    arity: 2,
    traits: ELEMENT_LISTING,
    tips: 'nondeterministic_output_order',
    syntax: 'key',
    summary: 'Returns all members.',
    complexity: 'O(N)',
    run: onLeader((call, keys) => {
      const set = readSet(keys, call.args[1]);
      const slice = (start: number, end: number) => set?.slice(start, end) ?? [];
      return elementsReply(call, { shape: 'set', count: set?.size ?? 0, slice });
    }),
  },
  {
    ...READ_MANY,
    name: 'srandmember',
    arity: -2,
    traits: RANDOM_READ,
    tips: 'nondeterministic_output',
    syntax: 'key [count]',
    summary: 'Returns random members, which may repeat if the count is negative.',
    run: onLeader((call, keys) => {
      const open = () => readSet(keys, call.args[1]);
      return sampleElements(call, { open, nameOf: itself });
    }),
  },
  {
    ...READ_MANY,
    name: 'sscan',
    arity: -3,
    traits: ONE_KEY_ON_LEADER,
    tips: 'nondeterministic_output',
    syntax: 'key cursor [MATCH pattern] [COUNT count]',
    summary: 'Returns the next members of an iteration.',
    since: '2.8.0',
    complexity: 'O(log N + M) for M returned members',
    run: onLeader(({ args }, keys) => {
      const open = () => readSet(keys, args[1]);
      return scanElements(args, { open, nameOf: itself });
    }),
  },
  ...operationRows('sinter', 'the members that are in all sets', intersectSets),
  ...operationRows('sunion', 'the members that are in at least one set', uniteSets),
  ...operationRows('sdiff', 'the members that are only in the first set', subtractSets),
  {
    ...READ_MANY,
    name: 'sintercard',
    arity: -3,
    flags: 'readonly movablekeys',
    keys: countedKeys(1, 'RO access'),
    traits: KEYS_ON_LEADER,
    syntax: 'numkeys key [key ...] [LIMIT limit]',
    summary: 'Counts the members that are in all sets.',
    since: '7.0.0',
    run: onLeader(countIntersection),
  },
]);

// ZPOPMIN, ZPOPMAX and ZMPOP, and the parts of them that their blocking forms use.

import type { Scored } from '../../../parts/datatypes/sorted-sets/sorted-sets.ts';
import {
  afterSteps,
  type MaybeSteps,
  readRanges,
  type Steps,
  stepsOf,
} from '../../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { failSyntax, type MultiPop, parseCount, parseMultiPop } from '../arguments.ts';
import type { Call } from '../call.ts';
import type { Row } from '../command.ts';
import { countedKeys, oneKey } from '../key-specs.ts';
import { elementsReply } from '../replies/elements-reply.ts';
import type { Reply } from '../replies/reply.ts';
import { KEYS_ON_LEADER, ONE_KEY_ON_LEADER } from '../trait-families.ts';
import { FAST_WRITE, pairOf, SLOW_WRITE, scoredReply, updateSortedSet } from './sorted-set-keys.ts';

export const SCORE_ENDS = ['min', 'max'] as const;
export type ScoreEnd = (typeof SCORE_ENDS)[number];

/** Removes up to `count` members and publishes the event. Returns none for a missing key. */
export function popScored(
  keys: CollectionKeys,
  key: Buffer,
  end: ScoreEnd,
  count: number,
): MaybeSteps<Scored[]> {
  const set = updateSortedSet(keys, key);
  if (set === undefined || count === 0) return [];
  const taken = Math.min(count, set.size);
  const start = end === 'min' ? 0 : set.size - taken;
  const popped = readRanges(taken, (from, to) => set.slice(start + from, start + to));
  return afterSteps(popped, (elements) => {
    set.removeRange({ start, end: start + taken });
    keys.publish(`zpop${end}`, key);
    return end === 'min' ? elements : elements.reverse();
  });
}

/** Pops from a key that exists, and returns the reply of ZMPOP. */
export function* popWithKey(
  call: Call,
  keys: CollectionKeys,
  key: Buffer,
  pop: MultiPop<ScoreEnd>,
): Steps<Reply> {
  const popped = yield* stepsOf(popScored(keys, key, pop.end, pop.count));
  const slice = (start: number, end: number) => popped.slice(start, end).map(pairOf);
  return [
    key,
    yield* stepsOf(elementsReply(call, { shape: 'array', count: popped.length, slice })),
  ];
}

function onlyPairOf(popped: readonly Scored[]): Reply[] {
  return popped[0] === undefined ? [] : pairOf(popped[0]);
}

function popRow(end: ScoreEnd): Row {
  return {
    ...FAST_WRITE,
    name: `zpop${end}`,
    arity: -2,
    keys: oneKey('RW access delete'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key [count]',
    summary: `Pops the members with the ${end === 'min' ? 'low' : 'high'}est scores.`,
    since: '5.0.0',
    run: onLeader((call, keys) => {
      const { args } = call;
      if (args.length > 3) failSyntax();
      const key = args[1] as Buffer;
      if (args.length === 2) return afterSteps(popScored(keys, key, end, 1), onlyPairOf);
      const popping = popScored(keys, key, end, parseCount(args[2]));
      return afterSteps(popping, (popped) => scoredReply(call, popped, true));
    }),
  };
}

export const POP_ROWS: readonly Row[] = [
  popRow('min'),
  popRow('max'),
  {
    ...SLOW_WRITE,
    name: 'zmpop',
    arity: -4,
    flags: 'write movablekeys',
    keys: countedKeys(1, 'RW access delete'),
    traits: KEYS_ON_LEADER,
    syntax: 'numkeys key [key ...] <MIN | MAX> [COUNT count]',
    summary: 'Removes and returns members at one end of the first sorted set that exists.',
    since: '7.0.0',
    run: onLeader((call, keys) => {
      const pop = parseMultiPop(call.args, 1, SCORE_ENDS);
      const key = pop.sources.find((each) => keys.update(each, 'zset') !== undefined);
      return key === undefined ? { kind: 'null-array' } : popWithKey(call, keys, key, pop);
    }),
  },
];

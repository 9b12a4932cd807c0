// ZPOPMIN, ZPOPMAX and ZMPOP, and the parts of them that their blocking forms use.

import type { Scored } from '../../../../collections/sorted-set.ts';
import type { Reply } from '../../protocol/reply.ts';
import { oneKey, type Row } from '../../session/command.ts';
import { type CollectionKeys, onLeader } from '../collection-keys.ts';
import { failSyntax, optionOf, parseAtLeast, parseCount, parseKeyCount } from './arguments.ts';
import { countedKeys } from './key-positions.ts';
import { FAST_WRITE, pairOf, SLOW_WRITE, scoredReply, updateSortedSet } from './sorted-set-keys.ts';

export type ScoreEnd = 'min' | 'max';

export interface Zmpop {
  readonly keys: readonly Buffer[];
  readonly end: ScoreEnd;
  readonly count: number;
}

/** Removes up to `count` members and publishes the event. Returns none for a missing key. */
export function popScored(
  keys: CollectionKeys,
  key: Buffer,
  end: ScoreEnd,
  count: number,
): Scored[] {
  const popped = updateSortedSet(keys, key)?.pop(end, count) ?? [];
  if (popped.length > 0) keys.publish(`zpop${end}`, key);
  return popped;
}

/** Parses `numkeys key [key ...] <MIN | MAX> [COUNT count]`, from the argument `countAt` on. */
export function parseZmpop(args: readonly Buffer[], countAt: number): Zmpop {
  const endAt = countAt + 1 + parseKeyCount(args[countAt]);
  const end = optionOf(args[endAt]);
  if (end !== 'min' && end !== 'max') failSyntax();
  const hasCount = optionOf(args[endAt + 1]) === 'count' && endAt + 2 < args.length;
  const count = hasCount ? parseAtLeast(args[endAt + 2], 1, 'count should be greater than 0') : 1;
  if (args.length > endAt + (hasCount ? 3 : 1)) failSyntax();
  return { keys: args.slice(countAt + 1, endAt), end, count };
}

/** Pops from the first key that exists. Returns the reply of ZMPOP, or undefined if none exists. */
export function popFromFirst(keys: CollectionKeys, pop: Zmpop): Reply | undefined {
  for (const key of pop.keys) {
    const popped = popScored(keys, key, pop.end, pop.count);
    if (popped.length > 0) return [key, popped.map(pairOf)];
  }
  return undefined;
}

function popRow(end: ScoreEnd): Row {
  return {
    ...FAST_WRITE,
    name: `zpop${end}`,
    arity: -2,
    keys: oneKey('RW access delete'),
    syntax: 'key [count]',
    summary: `Pops the members with the ${end === 'min' ? 'low' : 'high'}est scores.`,
    since: '5.0.0',
    run: onLeader((call, keys) => {
      const { args } = call;
      if (args.length > 3) failSyntax();
      const count = args.length === 2 ? 1 : parseCount(args[2]);
      const popped = popScored(keys, args[1] as Buffer, end, count);
      return args.length === 2 ? popped.flatMap(pairOf) : scoredReply(call, popped, true);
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
    syntax: 'numkeys key [key ...] <MIN | MAX> [COUNT count]',
    summary: 'Removes and returns members at one end of the first sorted set that exists.',
    since: '7.0.0',
    run: onLeader(({ args }, keys) => {
      return popFromFirst(keys, parseZmpop(args, 1)) ?? { kind: 'null-array' };
    }),
  },
];

// BZPOPMIN, BZPOPMAX and BZMPOP: the blocking forms of the commands in pops.ts.

import { stepsOf } from '../../../parts/datatypes/steps.ts';
import { block, updateOrWait } from '../access/blocking.ts';
import type { CollectionKeys } from '../access/collection-keys.ts';
import { onLeader } from '../access/collection-keys.ts';
import { parseMultiPop, parseTimeoutSeconds } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup, type Row } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { BLOCKING } from '../trait-families.ts';
import { popScored, popWithKey, SCORE_ENDS, type ScoreEnd } from './pops.ts';
import { pairOf } from './sorted-set-keys.ts';

const POPS = oneKey('RW access delete');

function firstExisting(call: Call, keys: CollectionKeys, sources: readonly Buffer[]) {
  return sources.find((key) => updateOrWait(call, keys, { key, type: 'zset' }) !== undefined);
}

function waitedSets(sources: readonly Buffer[]) {
  return sources.map((key) => ({ key, need: 'zset' }));
}

function popRow(end: ScoreEnd): Row {
  return {
    name: `bzpop${end}`,
    arity: -3,
    flags: 'write noscript blocking fast',
    keys: { ...POPS, last: -2 },
    traits: BLOCKING,
    syntax: 'key [key ...] timeout',
    summary: `Pops the member with the ${end === 'min' ? 'low' : 'high'}est score, or waits.`,
    since: '5.0.0',
    complexity: 'O(K + log N) for K keys',
    run: onLeader(function* (call, keys) {
      const timeoutMs = parseTimeoutSeconds(call.args.at(-1) as Buffer);
      const sources = call.args.slice(1, -1);
      const key = firstExisting(call, keys, sources);
      if (key === undefined) return block(call, keys, { keys: waitedSets(sources), timeoutMs });
      return [key, ...(yield* stepsOf(popScored(keys, key, end, 1))).flatMap(pairOf)];
    }),
  };
}

export const SORTED_SET_WAITS = commandGroup('sorted-set', [
  popRow('min'),
  popRow('max'),
  {
    name: 'bzmpop',
    arity: -5,
    flags: 'write blocking movablekeys',
    keys: { ...POPS, first: 3, last: 3, countAt: 2 },
    traits: BLOCKING,
    syntax: 'timeout numkeys key [key ...] <MIN | MAX> [COUNT count]',
    summary: 'Pops members from the first of several sorted sets that exists, or waits for them.',
    since: '7.0.0',
    complexity: 'O(log N) for each returned member',
    run: onLeader((call, keys) => {
      const pop = parseMultiPop(call.args, 2, SCORE_ENDS);
      const timeoutMs = parseTimeoutSeconds(call.args[1] as Buffer);
      const key = firstExisting(call, keys, pop.sources);
      if (key === undefined) return block(call, keys, { keys: waitedSets(pop.sources), timeoutMs });
      return popWithKey(call, keys, key, pop);
    }),
  },
]);

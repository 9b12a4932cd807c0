// The commands of sorted sets that name members, and the table of all commands of sorted sets.
// datatypes/sorted-sets/sorted-sets.ts has the semantics.

import { formatScore, parseScore } from '../../../parts/datatypes/sorted-sets/score-text.ts';
import {
  type AddOptions,
  type AddOutcome,
  memberOf,
  type Scored,
  SortedSet,
} from '../../../parts/datatypes/sorted-sets/sorted-sets.ts';
import {
  applyInBatches,
  collectRanges,
  type MaybeSteps,
  mapBatches,
  STEP_ELEMENTS,
  type Steps,
} from '../../../parts/datatypes/steps.ts';
import { NULL_ARRAY } from '../access/blocking.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup, type Row } from '../command.ts';
import { scanElements } from '../element-scan.ts';
import { oneKey } from '../key-specs.ts';
import { sampleElements } from '../random-elements.ts';
import type { Reply } from '../replies/reply.ts';
import {
  ELEMENT_UPDATE,
  MERGEABLE_ADDITION,
  MERGEABLE_UPDATE,
  ONE_KEY_ON_LEADER,
  RANDOM_READ,
} from '../trait-families.ts';
import { OPERATION_ROWS } from './algebra.ts';
import { POP_ROWS } from './pops.ts';
import { RANGE_ROWS } from './ranges.ts';
import {
  FAST_READ,
  FAST_WRITE,
  PER_MEMBER,
  readSortedSet,
  SLOW_READ,
  scoreReply,
  updateSortedSet,
} from './sorted-set-keys.ts';

const FLAGS = ['nx', 'xx', 'gt', 'lt', 'ch', 'incr'];
const DIGIT_NINE = 0x39;

export interface Addition extends AddOptions {
  readonly elements: readonly Scored[];
  /** Whether the reply also counts the members whose score has changed. */
  readonly countsChanges: boolean;
}

function flagOf(word: Buffer | undefined): string | undefined {
  // The word is usually a score, and a score that begins with a digit need not become a string.
  if (word === undefined || (word[0] as number) <= DIGIT_NINE) return undefined;
  const option = optionOf(word);
  return FLAGS.includes(option) ? option : undefined;
}

/** Whether ZADD or GEOADD writes its members whatever the set holds. */
export function isUnconditional(args: readonly Buffer[]): boolean {
  for (let at = 2, flag = flagOf(args[at]); flag !== undefined; flag = flagOf(args[++at])) {
    if (flag !== 'ch' && flag !== 'incr') return false;
  }
  return true;
}

/** Parses ZADD. Redis parses ZINCRBY in the same way, as if it began with the flag INCR. */
function parseAddition(args: readonly Buffer[], flags: string[]): Addition {
  let at = 2;
  for (let flag = flagOf(args[at]); flag !== undefined; flag = flagOf(args[++at])) flags.push(flag);
  const nx = flags.includes('nx');
  const xx = flags.includes('xx');
  const gt = flags.includes('gt');
  const lt = flags.includes('lt');
  const incr = flags.includes('incr');
  const left = args.length - at;
  if (left === 0 || left % 2 === 1) failSyntax();
  if (nx && xx) fail('XX and NX options at the same time are not compatible');
  if ((gt && lt) || (nx && (gt || lt))) {
    fail('GT, LT, and/or NX options at the same time are not compatible');
  }
  if (incr && left > 2) fail('INCR option supports a single increment-element pair');
  const elements = new Array<Scored>(left / 2);
  for (let index = 0; at < args.length; at += 2) {
    const score = parseScore(args[at] as Buffer);
    if (score === undefined) fail('value is not a valid float');
    elements[index++] = { member: args[at + 1] as Buffer, score };
  }
  const only = nx ? 'new' : xx ? 'existing' : undefined;
  const direction = gt ? 'greater' : lt ? 'less' : undefined;
  return { elements, only, direction, isIncrement: incr, countsChanges: flags.includes('ch') };
}

/** Adds members to the command's first key, and returns the reply of ZADD. */
export function addScored(call: Call, keys: CollectionKeys, addition: Addition): MaybeSteps<Reply> {
  const key = call.args[1] as Buffer;
  const { elements, only, isIncrement } = addition;
  const collection =
    only === 'existing' ? keys.update(key, 'zset') : keys.updateOrCreate(key, 'zset');
  if (collection === undefined) return isIncrement ? null : 0;
  const set = new SortedSet(collection, call.environment.settings.encodingLimits);
  const adding = { keys, key, addition };
  if (elements.length > STEP_ELEMENTS) return addInSteps(set, adding);
  return reportAddition(set.addAll(elements, addition), adding);
}

interface Adding {
  readonly keys: CollectionKeys;
  readonly key: Buffer;
  readonly addition: Addition;
}

function* addInSteps(set: SortedSet, adding: Adding): Steps<Reply> {
  const { addition } = adding;
  const outcomes = yield* collectRanges(addition.elements.length, (start, end) => {
    return set.addAll(addition.elements.slice(start, end), addition);
  });
  return reportAddition(outcomes, adding);
}

/** Publishes the event of an addition, and returns its reply. */
function reportAddition(outcomes: readonly AddOutcome[], { keys, key, addition }: Adding): Reply {
  const { isIncrement, countsChanges } = addition;
  let added = 0;
  let updated = 0;
  let score: number | undefined;
  for (const outcome of outcomes) {
    if (outcome.kind === 'not-a-number') fail('resulting score is not a number (NaN)');
    if (outcome.kind === 'added') added += 1;
    if (outcome.kind === 'updated') updated += 1;
    if ('score' in outcome) score = outcome.score;
  }
  if (added + updated > 0) keys.publish(isIncrement ? 'zincr' : 'zadd', key);
  if (isIncrement) return scoreReply(score);
  return countsChanges ? added + updated : added;
}

function removeMembers({ args }: Call, keys: CollectionKeys): MaybeSteps<Reply> {
  const key = args[1] as Buffer;
  const set = updateSortedSet(keys, key);
  if (set === undefined) return 0;
  return keys.publishIfAny('zrem', key, applyInBatches(set, set.deleteAll, args.slice(2)));
}

function rankRow(name: string, from: 'lowest' | 'highest'): Row {
  return {
    ...FAST_READ,
    name,
    arity: -3,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key member [WITHSCORE]',
    summary: `Returns the position of a member, counted from the ${from} score.`,
    since: '2.0.0',
    run: onLeader(({ args }, keys) => {
      if (args.length > 4) fail(`wrong number of arguments for '${name}' command`);
      const withScore = args.length === 4;
      if (withScore && optionOf(args[3]) !== 'withscore') failSyntax();
      const set = readSortedSet(keys, args[1]!);
      const ascending = set?.rankOf(args[2]!);
      if (set === undefined || ascending === undefined) return withScore ? NULL_ARRAY : null;
      const rank = from === 'lowest' ? ascending : set.size - 1 - ascending;
      return withScore ? [rank, scoreReply(set.scoreOf(args[2]!))] : rank;
    }),
  };
}

export const SORTED_SET_COMMANDS = commandGroup('sorted-set', [
  {
    ...FAST_WRITE,
    name: 'zadd',
    arity: -4,
    flags: 'write denyoom fast',
    keys: oneKey('RW update'),
    traits: { ...ELEMENT_UPDATE, waiterEffect: 'adds', isMergeable: isUnconditional },
    syntax: 'key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]',
    summary: 'Adds members to a sorted set, or changes their scores.',
    since: '1.2.0',
    run: onLeader((call, keys) => addScored(call, keys, parseAddition(call.args, []))),
  },
  {
    ...FAST_WRITE,
    name: 'zincrby',
    arity: 4,
    flags: 'write denyoom fast',
    keys: oneKey('RW access update'),
    traits: MERGEABLE_ADDITION,
    syntax: 'key increment member',
    summary: 'Adds to the score of a member, and returns the sum.',
    since: '1.2.0',
    run: onLeader((call, keys) => addScored(call, keys, parseAddition(call.args, ['incr']))),
  },
  {
    ...FAST_WRITE,
    name: 'zrem',
    arity: -3,
    keys: oneKey('RW delete'),
    traits: MERGEABLE_UPDATE,
    syntax: 'key member [member ...]',
    summary: 'Removes members, and the key with its last member.',
    since: '1.2.0',
    run: onLeader(removeMembers),
  },
  {
    ...FAST_READ,
    name: 'zcard',
    arity: 2,
    keys: oneKey('RO'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key',
    summary: 'Returns the number of members.',
    since: '1.2.0',
    complexity: 'O(1)',
    run: onLeader(({ args }, keys) => readSortedSet(keys, args[1]!)?.size ?? 0),
  },
  {
    ...FAST_READ,
    name: 'zscore',
    arity: 3,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key member',
    summary: 'Returns the score of a member.',
    since: '1.2.0',
    run: onLeader(({ args }, keys) => scoreReply(readSortedSet(keys, args[1]!)?.scoreOf(args[2]!))),
  },
  {
    ...FAST_READ,
    name: 'zmscore',
    arity: -3,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key member [member ...]',
    summary: 'Returns the scores of several members.',
    since: '6.2.0',
    complexity: PER_MEMBER,
    run: onLeader(({ args }, keys) => {
      const set = readSortedSet(keys, args[1]!);
      return mapBatches(args.slice(2), (members) => {
        const scores = set?.scoresOf(members);
        return members.map((_, index) => scoreReply(scores?.[index]));
      });
    }),
  },
  rankRow('zrank', 'lowest'),
  rankRow('zrevrank', 'highest'),
  {
    ...SLOW_READ,
    name: 'zrandmember',
    arity: -2,
    traits: RANDOM_READ,
    tips: 'nondeterministic_output',
    syntax: 'key [count [WITHSCORES]]',
    summary: 'Returns random members, which may repeat if the count is negative.',
    since: '6.2.0',
    complexity: PER_MEMBER,
    run: onLeader((call, keys) => {
      const open = () => readSortedSet(keys, call.args[1]!);
      const values = { option: 'withscores', of: ({ score }: Scored) => scoreReply(score) };
      return sampleElements(call, { open, nameOf: memberOf, values });
    }),
  },
  {
    ...SLOW_READ,
    name: 'zscan',
    arity: -3,
    traits: ONE_KEY_ON_LEADER,
    tips: 'nondeterministic_output',
    syntax: 'key cursor [MATCH pattern] [COUNT count] [NOSCORES]',
    summary: 'Returns the next members and scores of an iteration.',
    since: '2.8.0',
    run: onLeader(({ args }, keys) => {
      return scanElements(args, {
        open: () => readSortedSet(keys, args[1]!),
        nameOf: memberOf,
        values: { omittedBy: 'noscores', of: ({ score }) => formatScore(score) },
      });
    }),
  },
  ...RANGE_ROWS,
  ...POP_ROWS,
  ...OPERATION_ROWS,
]);

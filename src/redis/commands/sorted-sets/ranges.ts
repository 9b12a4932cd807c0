// The commands that return, store, count or remove a range of a sorted set. A range is given by
// ranks, scores or members, and is converted to ranks first.

import { parseScoreLimit } from '../../../parts/datatypes/sorted-sets/score-text.ts';
import type {
  Bound,
  MemberBound,
  RankRange,
  SortedSet,
} from '../../../parts/datatypes/sorted-sets/sorted-sets.ts';
import { collectRanges } from '../../../parts/datatypes/steps.ts';
import { onLeader } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseInteger } from '../arguments.ts';
import type { Row } from '../command.ts';
import { oneKey, twoKeys } from '../key-specs.ts';
import { ELEMENT_LISTING, KEYS_ON_LEADER, ONE_KEY_ON_LEADER } from '../trait-families.ts';
import {
  FAST_READ,
  PER_RANGE,
  readSortedSet,
  type ScoredList,
  SLOW_READ,
  SLOW_WRITE,
  scoredReply,
  storeScored,
  updateSortedSet,
} from './sorted-set-keys.ts';

type RangeKind = 'rank' | 'score' | 'lex';

interface Range {
  ranksIn(set: SortedSet): RankRange;
}

/** What the name of a command decides. Options decide the rest. */
interface Form {
  readonly kind?: RangeKind;
  readonly isReversed?: boolean;
  readonly isStored?: boolean;
}

interface Query {
  readonly range: Range;
  readonly isReversed: boolean;
  readonly withScores: boolean;
  readonly offset: number;
  /** Negative for no limit. */
  readonly limit: number;
}

const [OPEN, CLOSED, MINUS, PLUS] = Buffer.from('([-+');
const NOUNS = { rank: 'ranks', score: 'scores', lex: 'names' };

function parseScoreBound(word: Buffer): Bound<number> {
  const isExclusive = word[0] === OPEN;
  const value = parseScoreLimit(isExclusive ? word.subarray(1) : word);
  return { value: value ?? fail('min or max is not a float'), isExclusive };
}

function parseMemberBound(word: Buffer): MemberBound {
  const [first] = word;
  if (first === OPEN || first === CLOSED) {
    return { value: word.subarray(1), isExclusive: first === OPEN };
  }
  if (word.length === 1 && (first === MINUS || first === PLUS)) return first === MINUS ? '-' : '+';
  return fail('min or max not valid string range item');
}

/** Parses the two arguments from `at` on. In a reversed range they begin at the highest score. */
function parseRange(args: readonly Buffer[], at: number, form: Form): Range {
  const { kind = 'rank', isReversed } = form;
  const first = args[at] as Buffer;
  const last = args[at + 1] as Buffer;
  const [low, high] = isReversed ? [last, first] : [first, last];
  if (kind === 'score') {
    const min = parseScoreBound(low);
    const max = parseScoreBound(high);
    return { ranksIn: (set) => set.rangeOfScores(min, max) };
  }
  if (kind === 'lex') {
    const min = parseMemberBound(low);
    const max = parseMemberBound(high);
    return { ranksIn: (set) => set.rangeOfMembers(min, max) };
  }
  const from = parseInteger(first);
  const to = parseInteger(last);
  const ranksIn = ({ size }: SortedSet): RankRange => {
    const start = Math.min(size, from < 0 ? Math.max(0, size + from) : from);
    const end = Math.max(start, Math.min(size, (to < 0 ? size + to : to) + 1));
    return isReversed ? { start: size - end, end: size - start } : { start, end };
  };
  return { ranksIn };
}

/** Parses the range that begins at the argument `rangeAt`, and the options after it. */
function parseQuery(args: readonly Buffer[], rangeAt: number, form: Form): Query {
  let { kind, isReversed } = form;
  let withScores = false;
  let offset = 0;
  let limit = -1;
  for (let at = rangeAt + 2; at < args.length; at++) {
    const option = optionOf(args[at]);
    if (option === 'withscores' && !form.isStored) {
      withScores = true;
    } else if (option === 'limit' && at + 2 < args.length) {
      offset = parseInteger(args[++at]);
      limit = parseInteger(args[++at]);
    } else if (option === 'rev' && isReversed === undefined) {
      isReversed = true;
    } else if ((option === 'byscore' || option === 'bylex') && kind === undefined) {
      kind = option === 'byscore' ? 'score' : 'lex';
    } else {
      failSyntax();
    }
  }
  if (kind === undefined || kind === 'rank') {
    if (limit !== -1) {
      fail('syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX');
    }
    offset = 0;
  }
  if (withScores && kind === 'lex') {
    fail('syntax error, WITHSCORES not supported in combination with BYLEX');
  }
  const range = parseRange(args, rangeAt, { kind, isReversed });
  return { range, isReversed: isReversed ?? false, withScores, offset, limit };
}

/** Returns the ranks of a query's elements. */
function select(set: SortedSet, { range, isReversed, offset, limit }: Query): RankRange {
  const { start, end } = range.ranksIn(set);
  const count = Math.min(end - start - offset, limit < 0 ? Infinity : limit);
  if (offset < 0 || count <= 0) return { start: 0, end: 0 };
  const first = isReversed ? end - offset - count : start + offset;
  return { start: first, end: first + count };
}

function listOf(set: SortedSet, { start, end }: RankRange, isReversed: boolean): ScoredList {
  const slice = (from: number, to: number) => {
    return isReversed
      ? set.slice(end - to, end - from).reverse()
      : set.slice(start + from, start + to);
  };
  return { length: end - start, slice };
}

function queryRow(name: string, form: Form, docs: Pick<Row, 'syntax' | 'since'>): Row {
  const noun = form.kind === undefined ? 'ranks, scores or names' : NOUNS[form.kind];
  return {
    ...SLOW_READ,
    ...docs,
    name,
    arity: -4,
    traits: ELEMENT_LISTING,
    summary: `Returns the members in a range of ${noun}${form.isReversed ? ', descending' : ''}.`,
    run: onLeader((call, keys) => {
      const query = parseQuery(call.args, 2, form);
      const set = readSortedSet(keys, call.args[1] as Buffer);
      if (set === undefined) return [];
      return scoredReply(call, listOf(set, select(set, query), query.isReversed), query.withScores);
    }),
  };
}

function countRow(name: string, kind: RangeKind, since: string): Row {
  return {
    ...FAST_READ,
    name,
    arity: 4,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key min max',
    summary: `Counts the members in a range of ${NOUNS[kind]}.`,
    since,
    run: onLeader(({ args }, keys) => {
      const range = parseRange(args, 2, { kind });
      const set = readSortedSet(keys, args[1] as Buffer);
      const ranks = set && range.ranksIn(set);
      return ranks === undefined ? 0 : ranks.end - ranks.start;
    }),
  };
}

function removalRow(kind: RangeKind, since: string): Row {
  const name = `zremrangeby${kind}` as const;
  return {
    ...SLOW_WRITE,
    name,
    arity: 4,
    keys: oneKey('RW delete'),
    traits: { ...ONE_KEY_ON_LEADER, isMergeable: true },
    syntax: kind === 'rank' ? 'key start stop' : 'key min max',
    summary: `Removes the members in a range of ${NOUNS[kind]}.`,
    since,
    run: onLeader(({ args }, keys) => {
      const key = args[1] as Buffer;
      const range = parseRange(args, 2, { kind });
      const set = updateSortedSet(keys, key);
      if (set === undefined) return 0;
      const ranks = range.ranksIn(set);
      set.removeRange(ranks);
      if (ranks.end > ranks.start) keys.publish(name, key);
      return ranks.end - ranks.start;
    }),
  };
}

const LIMIT = '[LIMIT offset count]';

export const RANGE_ROWS: readonly Row[] = [
  queryRow(
    'zrange',
    {},
    { syntax: `key start stop [BYSCORE | BYLEX] [REV] ${LIMIT} [WITHSCORES]`, since: '1.2.0' },
  ),
  queryRow(
    'zrevrange',
    { kind: 'rank', isReversed: true },
    { syntax: 'key start stop [WITHSCORES]', since: '1.2.0' },
  ),
  queryRow(
    'zrangebyscore',
    { kind: 'score', isReversed: false },
    { syntax: `key min max [WITHSCORES] ${LIMIT}`, since: '1.0.5' },
  ),
  queryRow(
    'zrevrangebyscore',
    { kind: 'score', isReversed: true },
    { syntax: `key max min [WITHSCORES] ${LIMIT}`, since: '2.2.0' },
  ),
  queryRow(
    'zrangebylex',
    { kind: 'lex', isReversed: false },
    { syntax: `key min max ${LIMIT}`, since: '2.8.9' },
  ),
  queryRow(
    'zrevrangebylex',
    { kind: 'lex', isReversed: true },
    { syntax: `key max min ${LIMIT}`, since: '2.8.9' },
  ),
  {
    ...SLOW_WRITE,
    name: 'zrangestore',
    arity: -5,
    flags: 'write denyoom',
    keys: twoKeys('OW update', 'RO access'),
    traits: KEYS_ON_LEADER,
    syntax: `destination source min max [BYSCORE | BYLEX] [REV] ${LIMIT}`,
    summary: 'Stores the members in a range of ranks, scores or names.',
    since: '6.2.0',
    complexity: PER_RANGE,
    run: onLeader(function* (call, keys) {
      const [, key, source] = call.args as [Buffer, Buffer, Buffer];
      const query = parseQuery(call.args, 3, { isStored: true });
      const set = readSortedSet(keys, source);
      const list: ScoredList = set === undefined ? [] : listOf(set, select(set, query), false);
      const elements = yield* collectRanges(list.length, (start, end) => list.slice(start, end));
      return yield* storeScored(call, keys, { key, elements, event: 'zrangestore' });
    }),
  },
  countRow('zcount', 'score', '2.0.0'),
  countRow('zlexcount', 'lex', '2.8.9'),
  removalRow('rank', '2.0.0'),
  removalRow('score', '1.2.0'),
  removalRow('lex', '2.8.9'),
];

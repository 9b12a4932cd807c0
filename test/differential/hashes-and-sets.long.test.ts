// Compares the commands of hashes, sets and sorted sets with redis-server, on collections that fit
// into their heads and on collections with pages.

import { STEP_ELEMENTS } from '../../src/parts/datatypes/steps.ts';
import type { Choices, Phrase } from './test-choices.ts';
import { compareFamilies, type Family } from './test-comparison.ts';
import { atIndex, shapeOnly, unordered, unorderedPairs } from './test-normalizers.ts';

const numbers = (count: number) => Array.from({ length: count }, (_, index) => index);
const NAMES = ['a', 'b', 'c', 'd', '1', '2', '-3', '10', '', 'name:7', 'name:70', 'name:150'];
const ODD_NAMES = ['01', '\xff\x00', 'l'.repeat(65), 'L'.repeat(3000), '9223372036854775808'];
const MANY_NAMES = numbers(200).map((index) => `name:${index}`);
const FLOATS = ['0', '1', '1', '2', '-1', '1.5', '0.1', '-2.25', '7', '1e3', 'inf', '-inf'];
const ODD_FLOATS = [
  ...['nan', '', ' 1', '1 ', 'abc', '1e400', '1e-400', '0x1p3', '+Infinity', '.5', '5.', '1e'],
  ...['1e21', '1e-5', '2.98023223876953125e-8', '9007199254740993', '1e308', '4.9e-324'],
  ...['1e17', '5e18', '0.0001234', '12345.6789012', '1.2345678901234567e22'],
];
const WRONG_TYPE = ['SET', 'string', 'x'];

const name = (c: Choices) => c.mostly(NAMES, ODD_NAMES);
const names = (c: Choices) => c.repeat(1, 5, () => name(c));
const float = (c: Choices) => c.mostly(FLOATS, ODD_FLOATS);
const randomCount = (c: Choices) => c.mostly([c.smallInteger()], ['-9223372036854775808', '999']);

/** A scan of a whole collection in one step, or with arguments that are refused. */
function scanArguments(c: Choices): Phrase {
  const pattern = c.maybe('MATCH', c.pick(['*', 'name:1*', '?', '[a-c]']));
  const count = ['COUNT', c.mostly(['5000'], ['0', 'x'])];
  return [c.mostly(['0'], ['x']), pattern, count, c.maybe(c.pick(['NOVALUES', 'NOSCORES']))];
}

const scanned = atIndex(1, (reply, words) => {
  return words.some((word) => /^NO(VALUES|SCORES)$/.test(word))
    ? unordered(reply)
    : unorderedPairs(reply);
});

/** Chooses one of several generators, each of which gets a function that picks a key. */
function generator(
  keys: readonly string[],
  make: (c: Choices, key: () => string) => readonly (() => Phrase)[],
): Pick<Family, 'keys' | 'generate'> {
  const generate = (c: Choices) => c.pick(make(c, () => c.mostly(keys, ['string'])))();
  return { keys: [...keys, 'string'], generate };
}

const HASHES: Family = {
  name: 'hashes',
  runsActiveActive: true,
  setup: [
    WRONG_TYPE,
    ['HSET', 'large', ...MANY_NAMES.flatMap((field, index) => [field, `${index}`])],
    ['HSET', 'wide', ...MANY_NAMES.slice(0, 80).flatMap((field) => [field, 'v'.repeat(40)])],
  ],
  ...generator(['h', 'h', 'other', 'large', 'wide'], (c, key) => {
    const value = () => c.mostly(['1', '-5', 'v', '1.5'], [...ODD_NAMES, '9223372036854775807']);
    return [
      () => [c.pick(['HSET', 'HMSET']), key(), c.repeat(1, 5, () => [name(c), value()])],
      () => ['HSETNX', key(), name(c), value()],
      () => [c.pick(['HDEL', 'HMGET']), key(), names(c)],
      () => ['HDEL', key(), c.oneIn(8) ? MANY_NAMES.slice(c.below(9)) : NAMES],
      () => [c.pick(['HGET', 'HEXISTS', 'HSTRLEN']), key(), name(c)],
      () => [c.pick(['HLEN', 'HGETALL', 'HKEYS', 'HVALS']), key()],
      () => ['HINCRBY', key(), name(c), c.integer()],
      () => ['HINCRBYFLOAT', key(), name(c), float(c)],
      () => ['HRANDFIELD', key(), c.oneIn(4) ? [] : [randomCount(c), c.maybe('WITHVALUES')]],
      () => ['HSCAN', key(), scanArguments(c)],
      () => ['OBJECT', 'ENCODING', c.pick(['h', 'large', 'wide'])],
    ];
  }),
  normalizers: {
    HGETALL: unorderedPairs,
    HKEYS: unordered,
    HVALS: unordered,
    HRANDFIELD: shapeOnly,
    HSCAN: scanned,
  },
};

/** Hashes that stay small must return their fields in the order of insertion. */
const SMALL_HASHES: Family = {
  name: 'small hashes',
  runsActiveActive: true,
  setup: HASHES.setup,
  ...generator(['h', 'wide'], (c, key) => [
    () => ['HSET', key(), c.repeat(1, 3, () => [c.pick(NAMES), c.pick(NAMES)])],
    () => ['HDEL', key(), c.pick(NAMES)],
    () => [c.pick(['HGETALL', 'HKEYS', 'HVALS']), key()],
    () => ['HSCAN', key(), c.pick(['0', '7']), 'COUNT', '1'],
  ]),
};

function countedKeys(c: Choices, key: () => string): { count: number; words: Phrase } {
  const keys = c.repeat(1, 3, key);
  const count = keys.length;
  return { count, words: [c.mostly([`${count}`], ['0', '-1', 'x', '9']), keys] };
}

const SETS: Family = {
  name: 'sets',
  runsActiveActive: true,
  setup: [
    WRONG_TYPE,
    ['SADD', 'large', ...MANY_NAMES, ...numbers(300).map(String)],
    ['SADD', 'integers', ...numbers(40).map((index) => `${((index * 37) % 101) - 50}`)],
  ],
  ...generator(['s', 's', 'other', 'large', 'integers'], (c, key) => [
    () => ['SADD', key(), names(c)],
    () => [c.pick(['SADD', 'SREM', 'SMISMEMBER']), key(), names(c)],
    () => ['SISMEMBER', key(), name(c)],
    () => [c.pick(['SCARD', 'SMEMBERS']), key()],
    () => ['SMOVE', key(), key(), name(c)],
    () => [c.oneIn(6) ? 'SPOP' : 'SRANDMEMBER', key(), c.oneIn(3) ? [] : randomCount(c)],
    () => [c.pick(['SINTER', 'SUNION', 'SDIFF']), c.repeat(1, 3, key)],
    () => [c.pick(['SINTERSTORE', 'SUNIONSTORE', 'SDIFFSTORE']), c.repeat(2, 4, key)],
    () => ['SINTERCARD', countedKeys(c, key).words, c.maybe('LIMIT', c.integer())],
    () => ['SSCAN', key(), scanArguments(c)],
  ]),
  normalizers: {
    ...{ SMEMBERS: unordered, SINTER: unordered, SUNION: unordered, SDIFF: unordered },
    ...{ SPOP: shapeOnly, SRANDMEMBER: shapeOnly, SSCAN: atIndex(1, unordered) },
  },
  diverges: ([command]) => /^spop$/i.test(`${command}`),
};

const limit = (c: Choices) => c.maybe('LIMIT', c.integer(), c.integer());
const scoreRange = (c: Choices) => c.repeat(2, 2, () => c.pick(['', '', '(']) + float(c));
const rankRange = (c: Choices) => [c.integer(), c.integer()];

function weighting(c: Choices, count: number): Phrase {
  // Redis keeps a negative zero in some encodings, so no weight turns a score into one.
  const weight = () => c.mostly(['1', '2', '0.1', '3'], ['inf', 'nan', 'x']);
  const aggregate = c.maybe('AGGREGATE', c.mostly(['SUM', 'min', 'MAX'], ['AVG']));
  return [c.maybe('WEIGHTS', c.repeat(count, count, weight)), aggregate];
}

const SORTED_SETS: Family = {
  name: 'sorted sets',
  runsActiveActive: true,
  setup: [
    WRONG_TYPE,
    ['SADD', 'set', 'a', '1', 'name:7'],
    [
      'ZADD',
      'large',
      ...MANY_NAMES.flatMap((member, index) => [`${(index % 23) / 2 - 3}`, member]),
    ],
  ],
  ...generator(['z', 'z', 'other', 'large', 'large', 'set'], (c, key) => {
    const flags = () => c.repeat(0, 2, () => c.pick(['NX', 'XX', 'gt', 'LT', 'CH', 'INCR']));
    const scores = () => c.maybe('WITHSCORES');
    const operation = () => c.pick(['ZUNION', 'ZINTER', 'ZDIFF']);
    const operands = () => {
      const { count, words } = countedKeys(c, key);
      return [words, weighting(c, count)];
    };
    const range = () => (c.oneIn(2) ? rankRange(c) : [scoreRange(c), 'BYSCORE', limit(c)]);
    return [
      () => ['ZADD', key(), c.repeat(1, 6, () => [float(c), name(c)])],
      () => ['ZADD', key(), flags(), c.repeat(1, 2, () => [float(c), name(c)])],
      () => ['ZINCRBY', key(), c.mostly([float(c)], ['nx']), name(c)],
      () => [c.pick(['ZREM', 'ZMSCORE']), key(), names(c)],
      () => ['ZSCORE', key(), name(c)],
      () => [c.pick(['ZRANK', 'ZREVRANK']), key(), name(c), c.maybe('WITHSCORE')],
      () => (c.oneIn(2) ? ['ZCARD', key()] : ['OBJECT', 'ENCODING', c.pick(['z', 'large'])]),
      () => ['ZRANGE', key(), range(), c.maybe('REV'), scores()],
      () => ['ZREVRANGE', key(), rankRange(c), scores(), c.oneIn(9) ? limit(c) : []],
      () => [
        c.pick(['ZRANGEBYSCORE', 'ZREVRANGEBYSCORE']),
        key(),
        scoreRange(c),
        limit(c),
        scores(),
      ],
      () => ['ZRANGESTORE', key(), key(), range(), c.maybe('REV')],
      () => [c.pick(['ZCOUNT', 'ZCOUNT', 'ZREMRANGEBYSCORE']), key(), scoreRange(c)],
      () => ['ZREMRANGEBYRANK', key(), rankRange(c)],
      () => [c.pick(['ZPOPMIN', 'ZPOPMAX']), key(), c.maybe(c.integer())],
      () => [
        'ZMPOP',
        countedKeys(c, key).words,
        c.mostly(['MIN', 'max'], ['x']),
        c.maybe('COUNT', c.integer()),
      ],
      () => [operation(), operands(), scores()],
      () => [`${operation()}STORE`, key(), operands()],
      () => ['ZINTERCARD', countedKeys(c, key).words, c.maybe('LIMIT', c.integer())],
      () => ['ZRANDMEMBER', key(), c.oneIn(4) ? [] : [randomCount(c), scores()]],
      () => ['ZSCAN', key(), scanArguments(c)],
    ];
  }),
  normalizers: { ZRANDMEMBER: shapeOnly, ZSCAN: scanned },
};

/** Ranges of members are defined if the members ascend with their ranks. */
const MEMBER_RANGES: Family = {
  name: 'ranges of members',
  setup: [
    WRONG_TYPE,
    ['ZADD', 'z', ...NAMES.flatMap((member) => ['0', member])],
    ['ZADD', 'large', ...MANY_NAMES.flatMap((member) => ['5', member])],
    ['ZADD', 'ascending', ...MANY_NAMES.toSorted().flatMap((member, at) => [`${at >> 2}`, member])],
  ],
  ...generator(['z', 'large', 'ascending', 'other'], (c, key) => {
    const bound = () =>
      c.mostly(['-', '+', `[${name(c)}`, `(${name(c)}`, '[name:5'], ['a', '', '+x']);
    const range = () => [bound(), bound()];
    return [
      () => [c.pick(['ZRANGEBYLEX', 'ZREVRANGEBYLEX']), key(), range(), limit(c)],
      () => [
        'ZRANGE',
        key(),
        range(),
        'BYLEX',
        c.maybe('REV'),
        limit(c),
        c.oneIn(9) ? 'WITHSCORES' : [],
      ],
      () => ['ZRANGESTORE', 'other', key(), range(), 'BYLEX', c.maybe('REV'), limit(c)],
      () => [c.oneIn(5) ? 'ZREMRANGEBYLEX' : 'ZLEXCOUNT', key(), range()],
    ];
  }),
};

const LONG_NAMES = numbers(STEP_ELEMENTS + 50).map((index) => `n${index}`);

/** These commands run in several steps, and their replies are encoded on the leader. */
const LONG_COMMANDS: Family = {
  name: 'commands in several steps',
  keys: ['stored'],
  setup: [
    ['HSET', 'h', ...LONG_NAMES.flatMap((field) => [field, 'v'])],
    ['SADD', 's', ...LONG_NAMES],
    ['SADD', 'few', 'n7', 'other'],
    ['RPUSH', 'l', ...LONG_NAMES],
    ['ZADD', 'z', ...LONG_NAMES.flatMap((member, index) => [`${index % 77}.5`, member])],
  ],
  generate: (c) => {
    const commands = [
      ...['HGETALL h', 'HKEYS h', 'HRANDFIELD h -1100 WITHVALUES', 'SMEMBERS s', 'LRANGE l 3 -2'],
      ...['SUNION s few', 'SINTER s s', 'SDIFF s few', 'SINTERCARD 2 s s LIMIT 1030'],
      ...['ZRANGE z 1 -1 WITHSCORES', 'ZREVRANGE z 2 -3', 'ZUNION 2 z s WITHSCORES'],
      ...['SUNIONSTORE stored s few', 'ZINTERSTORE stored 2 z s', 'ZRANGESTORE stored z 1 -1 REV'],
    ];
    return c.pick(commands).split(' ');
  },
  normalizers: { ...HASHES.normalizers, ...SETS.normalizers },
};

compareFamilies([HASHES, SMALL_HASHES, SETS, SORTED_SETS, MEMBER_RANGES], 250);
compareFamilies([LONG_COMMANDS], 50);

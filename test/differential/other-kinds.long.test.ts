// Compares with redis-server what is built on the collections, and the commands for keys of any
// type.

import type { Choices, Phrase } from './test-choices.ts';
import { compareFamilies, type Family } from './test-comparison.ts';

const numbered = (count: number, make: (n: number) => Phrase) =>
  Array.from({ length: count }, (_, n) => make(n)).flat() as string[];

const HYPERLOGLOGS: Family = {
  name: 'HyperLogLogs',
  keys: ['h', 'i', 'dense', 'text', 'list'],
  setup: [
    ['SET', 'text', 'HYLL, but only in its name'],
    ['RPUSH', 'list', 'a'],
    ['PFADD', 'dense', ...numbered(2_500, (n) => `element ${n}`)],
  ],
  generate(choices) {
    const key = () => choices.mostly(['h', 'i', 'dense'], ['text', 'list']);
    const element = () => 'e'.repeat(choices.below(20)) + choices.below(300);
    return choices.pick<() => Phrase>([
      () => ['PFADD', key(), choices.repeat(0, 4, element)],
      () => ['PFADD', key(), choices.repeat(20, 60, element)],
      () => ['PFCOUNT', choices.repeat(1, 3, key)],
      () => ['PFCOUNT', key()],
      () => ['PFMERGE', choices.repeat(1, 3, key)],
      () => ['PFDEBUG', choices.mostly(['ENCODING', 'DECODE'], ['TODENSE', 'FOO']), key()],
      () => [choices.mostly(['TTL'], ['DEL']), choices.pick(['h', 'i'])],
    ])();
  },
};

const PLACES = ['Oslo', 'Lima', 'Perth', 'Suva', 'a', 'b', 'c', 'd', 'e', 'f', 'g'];
const UNITS = ['m', 'km', 'km', 'KM', 'mi', 'ft'];

/** Returns a position anywhere, or near one of a few centers so that small searches find it. */
function position(choices: Choices): string[] {
  if (choices.oneIn(25))
    return [
      choices.pick(['180', '-180', '181', 'abc', '0']),
      choices.pick(['85.05112878', '86', '-inf', '0']),
    ];
  const [longitude, latitude, spread] = choices.pick([
    [0, 0, 80],
    [10.75, 59.9, 0.01],
    [10.75, 59.9, 2],
    [179.5, -17, 1],
    [-60, 82, 3],
  ] as const);
  const near = (center: number) => center + spread * (choices.below(20_001) / 10_000 - 1);
  return [String(((near(longitude) + 540) % 360) - 180), String(near(latitude))];
}

const GEO: Family = {
  name: 'geo',
  keys: ['g', 'h', 'text'],
  setup: [['SET', 'text', 'a']],
  generate(choices) {
    const key = () => choices.mostly(['g'], ['h', 'text']);
    const member = () => choices.pick(PLACES);
    const unit = () => choices.mostly(UNITS, ['yd']);
    const length = () =>
      choices.mostly(['1', '150', '300', '900', '4000', '25000'], ['0', '-1', 'abc']);
    const order = () => [
      choices.maybe(choices.pick(['ASC', 'DESC'])),
      choices.maybe('COUNT', choices.mostly(['1', '2', '5'], ['0', 'abc']), choices.maybe('ANY')),
    ];
    const extras = () => ['WITHCOORD', 'WITHDIST', 'WITHHASH'].map((each) => choices.maybe(each));
    // Distances are not stored, because their last bit depends on the math library.
    const store = () => (choices.oneIn(5) ? ['STORE', 'h'] : extras());
    const area = () => [
      choices.mostly<Phrase>(
        [
          ['FROMMEMBER', member()],
          ['FROMLONLAT', position(choices)],
        ],
        [[]],
      ),
      choices.mostly<Phrase>(
        [
          ['BYRADIUS', length(), unit()],
          ['BYBOX', length(), length(), unit()],
        ],
        [[]],
      ),
    ];
    const options = () =>
      choices.repeat(0, 1, () => choices.pick(['NX', 'XX', 'CH', ['NX', 'XX']]));
    const suffix = () => choices.mostly([''], ['_RO']);
    return choices.pick<() => Phrase>([
      () => ['GEOADD', key(), options(), choices.repeat(1, 6, () => [position(choices), member()])],
      () => ['GEODIST', key(), member(), member(), choices.maybe(unit())],
      () => [choices.pick(['GEOPOS', 'GEOHASH']), key(), choices.repeat(0, 3, member)],
      () => [`GEORADIUS${suffix()}`, key(), position(choices), length(), unit(), order(), store()],
      () => [`GEORADIUSBYMEMBER${suffix()}`, key(), member(), length(), unit(), order(), store()],
      () => ['GEOSEARCH', key(), area(), order(), extras()],
      () => ['GEOSEARCHSTORE', 'h', key(), area(), order(), choices.mostly([[]], [['WITHDIST']])],
    ])();
  },
};

const SORTING: Family = {
  name: 'SORT',
  keys: ['list', 'words', 'set', 'zset', 'out', 'w1'],
  setup: [
    ['RPUSH', 'list', '3', '1', '10', '2', '1', '1e1', '-4.5'],
    ['RPUSH', 'words', 'pear', '', ' 7', 'Fig', '2'],
    ['SADD', 'set', '3', '1', '10', '2'],
    ['ZADD', 'zset', '1', '10', '2', '3', '3', '1', '4', '2'],
    [
      'MSET',
      'w1',
      '30',
      'w2',
      '4',
      'w3',
      '-1',
      'w10',
      '200',
      'n1',
      'one',
      'n2',
      'two',
      'n3',
      'three',
    ],
    ['HSET', 'h1', 'f', '9', 'g', 'x'],
    ['HSET', 'h2', 'f', '8'],
    ['HSET', 'h10', 'f', '7'],
  ],
  generate(choices) {
    const key = choices.mostly(['list', 'list', 'words', 'set', 'zset'], ['w1', 'h1', 'none']);
    const pattern = () => choices.pick(['w*', 'n*', 'h*->f', 'h*->g', 'h*->', 'h*', '#', 'nosort']);
    const isAlphabetic = choices.oneIn(3);
    // Redis leaves the order of equal alphabetic weights open, so there all weights differ.
    const isUnique = key === 'set' || key === 'zset';
    const by = isAlphabetic ? choices.pick(['nosort', isUnique ? 'w*' : 'nosort']) : pattern();
    return [
      [choices.mostly(['SORT'], ['SORT_RO']), key, choices.maybe('BY', by)],
      choices.maybe('LIMIT', choices.smallInteger(), choices.smallInteger()),
      choices.repeat(0, 2, () => ['GET', pattern()]),
      [choices.maybe(choices.pick(['ASC', 'DESC'])), isAlphabetic ? 'ALPHA' : []],
      choices.maybe('STORE', choices.mostly(['out'], ['w1'])),
    ];
  },
};

const LONG = 'x'.repeat(100);
const ANY_KEYS = ['text', 'list', 'set', 'hash', 'zset', 'stream', '{zset}near', 'far'];

const ANY_TYPE: Family = {
  name: 'keys of any type',
  keys: ANY_KEYS,
  setup: [
    ['SET', 'text', '12'],
    ['RPUSH', 'list', ...numbered(40, (n) => `${n}${LONG}`)],
    ['SADD', 'set', 'a', 'b'],
    ['HSET', 'hash', 'field', 'value'],
    ['ZADD', 'zset', ...numbered(40, (n) => [`${n}`, `${n}${LONG}`])],
    ['XADD', 'stream', '1-1', 'field', 'value'],
    ['EXPIRE', 'hash', '100000'],
  ],
  generate(choices) {
    const key = () => choices.pick(ANY_KEYS);
    const stringCommand = () =>
      choices.pick([
        ...['GET K', 'STRLEN K', 'GETRANGE K 0 -1', 'INCR K', 'INCRBYFLOAT K 0.5', 'APPEND K 1'],
        ...[
          'GETSET K 1',
          'GETDEL K',
          'GETEX K',
          'GETEX K PERSIST',
          'GETEX K EX 100000',
          'GETEX K EX 0',
        ],
        ...[
          'SET K 1 GET',
          'SET K 1 NX GET',
          'SET K 1 XX GET',
          'SETNX K 1',
          'MSETNX K 1',
          'MGET K K',
        ],
        ...[
          'SETRANGE K 1 2',
          'SETBIT K 90 1',
          'GETBIT K 1',
          'BITCOUNT K',
          'BITPOS K 1',
          'LCS K K LEN',
        ],
        ...['BITFIELD K GET u8 0', 'BITFIELD K INCRBY u8 0 1', 'BITOP OR far K K', 'PFCOUNT K'],
      ]);
    const keyCommand = () =>
      choices.pick([
        ...[
          'TYPE K',
          'EXISTS K K',
          'TOUCH K',
          'PERSIST K',
          'EXPIRE K 100000',
          'EXPIRE K 100000 NX',
        ],
        ...['RENAME K K', 'RENAMENX K K', 'COPY K K', 'COPY K K REPLACE', 'COPY K K REPLACE'],
        ...['RPUSH K a', 'ZADD K 1 a', 'HSET K a b'],
      ]);
    const replacing = () =>
      choices.pick(['SET K 1', 'SET K 1 KEEPTTL', 'SET K 1 XX', 'DEL K', 'EXPIRE K -1']);
    const line = choices.mostly([stringCommand, keyCommand], [replacing])();
    return line.split(' ').map((word) => (word === 'K' ? key() : word));
  },
};

compareFamilies([HYPERLOGLOGS, GEO, SORTING, ANY_TYPE], 400);

// Compares the expiry of hash fields with Redis 8, and with Valkey 9 for the valid commands on
// which the two agree. Times are absolute or far away, so that no field expires during a run.

import type { Choices, Phrase } from './test-choices.ts';
import { compareFamilies, type Family } from './test-comparison.ts';
import { atIndex, shapeOnly, unordered, unorderedPairs } from './test-normalizers.ts';
import { itemsOf, type Wire } from './test-wire-client.ts';

const NAMES = ['a', 'b', 'c', 'd', '1', '', 'FIELDS', 'name:7', 'name:70', 'name:150'];
const ODD_NAMES = ['\xff\x00', 'l'.repeat(65), 'L'.repeat(3_000)];
const MANY_NAMES = Array.from({ length: 600 }, (_, index) => `name:${index}`);
const KEYS = ['h', 'h', 'other', 'large', 'expiring'];
const SECONDS = ['4000000000', '4000000001', '4100000000'];
const MILLISECONDS = ['4000000000000', '4000000001000', '4000000000001', '4000000000999'];
const ODD_TIMES = ['-1', 'x', '', '1.5', '70368744177664', '9223372036854775807'];

const SETUP = [
  ['SET', 'string', 'x'],
  ['HSET', 'large', ...MANY_NAMES.flatMap((field, index) => [field, `${index}`])],
  ['HPEXPIREAT', 'large', '4000000000000', 'FIELDS', '300', ...MANY_NAMES.slice(50, 350)],
  ['HSETEX', 'expiring', 'EXAT', '4000000001', 'FIELDS', '2', 'a', '1', 'b', '2'],
];

/** Rounds a time to live, which the two servers compute at different moments. */
function roughly(reply: Wire): Wire {
  if (typeof reply !== 'string') return { ...reply, items: itemsOf(reply).map(roughly) };
  return /^:\d{6,}$/.test(reply) ? `:${Number(reply.slice(1)).toPrecision(2)}` : reply;
}

const NORMALIZERS = {
  ...{ HGETALL: unorderedPairs, HKEYS: unordered, HVALS: unordered, HRANDFIELD: shapeOnly },
  ...{ HSCAN: atIndex(1, unorderedPairs), HTTL: roughly, HPTTL: roughly },
};

const name = (c: Choices) => c.mostly(NAMES, ODD_NAMES);
const value = (c: Choices) => c.mostly(['1', '-5', 'v', '1.5'], ODD_NAMES);

function fields(c: Choices, make: () => Phrase = () => name(c)): Phrase {
  const list = c.repeat(1, 4, make);
  return [c.mostly(['FIELDS'], ['fields']), `${list.length}`, list];
}

/** The commands that had no expiries, and a read that shows the expiries of all usual fields. */
function otherCommands(c: Choices, key: () => string): (() => Phrase)[] {
  const readAll = () => ['HPEXPIRETIME', key(), 'FIELDS', `${NAMES.length}`, NAMES];
  return [
    ...[readAll, readAll, readAll],
    () => ['HSET', key(), c.repeat(1, 6, () => [name(c), value(c)])],
    () => ['HSETNX', key(), name(c), value(c)],
    () => [c.pick(['HDEL', 'HMGET']), key(), c.repeat(1, 5, () => name(c))],
    () => [c.pick(['HGET', 'HEXISTS', 'HSTRLEN']), key(), name(c)],
    () => [c.pick(['HLEN', 'HGETALL', 'HKEYS', 'HVALS', 'TTL', 'PERSIST']), key()],
    () => [c.pick(['HINCRBY', 'HINCRBYFLOAT']), key(), name(c), '2'],
    () => ['HRANDFIELD', key(), c.pick(['3', '-3', '999']), c.maybe('WITHVALUES')],
    () => ['HSCAN', key(), '0', 'COUNT', '5000'],
  ];
}

function family(name: string, make: (c: Choices, key: () => string) => (() => Phrase)[]): Family {
  const generate = (c: Choices) => c.pick(make(c, () => c.mostly(KEYS, ['string'])))();
  const keys = [...KEYS, 'string'];
  return { name, keys, setup: SETUP, normalizers: NORMALIZERS, generate, runsActiveActive: false };
}

const ALL_COMMANDS = family('expiring fields', (c, key) => {
  const time = (valid: readonly string[]) => c.mostly([...valid, ...valid, '0', '1'], ODD_TIMES);
  const condition = () => c.repeat(0, c.oneIn(9) ? 2 : 1, () => c.pick(['NX', 'XX', 'gt', 'LT']));
  const list = (make?: () => Phrase) => {
    const odd = [c.mostly(['FIELDS'], ['x']), c.pick(['0', '-1', 'x', '1', '9']), name(c), 'v'];
    return c.oneIn(12) ? odd : fields(c, make);
  };
  const expiry = () => {
    const valid = [['EXAT', time(SECONDS)], ['pxat', time(MILLISECONDS)], 'KEEPTTL', 'PERSIST', []];
    return c.mostly<Phrase>(valid, [['EX', c.pick(['0', '-1'])], 'PX', ['KEEPTTL', 'PXAT', '1']]);
  };
  const inAnyOrder = (options: Phrase, last: Phrase) => {
    return c.oneIn(6) ? [last, options] : [options, last];
  };
  const set = () => {
    const options = [c.maybe(c.mostly<Phrase>(['FNX', 'fxx'], [['FNX', 'FXX'], 'GT'])), expiry()];
    return [
      'HSETEX',
      key(),
      inAnyOrder(
        options,
        list(() => [name(c), value(c)]),
      ),
    ];
  };
  return [
    ...otherCommands(c, key),
    ...[set, set, set],
    () => ['HEXPIREAT', key(), time(SECONDS), inAnyOrder(condition(), list())],
    () => ['HPEXPIREAT', key(), time(MILLISECONDS), inAnyOrder(condition(), list())],
    () => [c.pick(['HEXPIRE', 'HPEXPIRE']), key(), c.pick(['0', ...ODD_TIMES]), list()],
    () => ['HGETEX', key(), inAnyOrder(expiry(), list())],
    () => [c.pick(['HTTL', 'HPTTL', 'HEXPIRETIME']), key(), list()],
    () => [c.pick(['HPERSIST', 'HGETDEL']), key(), list()],
    () => [c.pick(['HPERSIST', 'HGETDEL']), 'large', 'FIELDS', '400', MANY_NAMES.slice(0, 400)],
    () => [c.pick(['RENAME', 'COPY']), key(), 'other'],
    () => ['EXPIRE', key(), '100000'],
  ];
});

/** The absolute times differ by the delay between the servers, so only the rest is read. */
const RELATIVE_TIMES = family('times to live of fields', (c, key) => [
  () => ['HSETEX', key(), c.pick(['EX', 'PX']), '2000500000', fields(c, () => [name(c), 'v'])],
  () => ['HGETEX', key(), c.pick(['EX', 'PX']), '3000500000', fields(c)],
  () => [c.pick(['HEXPIRE', 'HPEXPIRE']), key(), '5000500000', c.maybe('NX'), fields(c)],
  () => [c.pick(['HTTL', 'HPTTL']), key(), fields(c)],
]);

const COMMON_COMMANDS = family('valid commands on expiring fields', (c, key) => [
  ...otherCommands(c, key),
  () => ['HSETEX', key(), 'PXAT', c.pick(MILLISECONDS), fields(c, () => [name(c), value(c)])],
  () => ['HSETEX', key(), c.pick(['NX', 'xx']), c.maybe('FNX'), fields(c, () => [name(c), 'v'])],
  () => ['HPEXPIREAT', key(), c.pick(MILLISECONDS), c.maybe(c.pick(['NX', 'GT', 'LT'])), fields(c)],
  () => ['HGETEX', key(), c.pick<Phrase>([['EXAT', c.pick(SECONDS)], 'PERSIST']), fields(c)],
  () => [c.pick(['HPERSIST', 'HGETDEL', 'HTTL']), key(), fields(c)],
]);

compareFamilies([ALL_COMMANDS], 1_000, 'redis8');
compareFamilies([RELATIVE_TIMES], 100, 'redis8');
compareFamilies([{ ...COMMON_COMMANDS, isNeverDamaged: true }], 300, 'valkey9');

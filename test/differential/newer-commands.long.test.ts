// Compares the commands and options that Redis 8 and Valkey 9 have added with these servers.
// redis/commands/newer-commands.long.test.ts tests what depends on time or on other nodes.

import { xxh3 } from '../../src/parts/datatypes/strings/xxh3.ts';
import type { Choices, Phrase } from './test-choices.ts';
import { compareFamilies, type Family } from './test-comparison.ts';
import type { Normalizer } from './test-normalizers.ts';
import { itemsOf, type Wire } from './test-wire-client.ts';

const COMMANDS_PER_FAMILY = 400;
const STRING_KEYS = ['a', 'b', 'c', 'list'];
const STRING_SETUP = [['RPUSH', 'list', 'x']];
const VALUES = ['', '1', '7', '2.5', 'text', '\xff\x0f\xf0', '\x55\xaa\x33\xcc\x01\x80'];
const DIGESTS = VALUES.map((value) => {
  return xxh3(Buffer.from(value, 'latin1')).toString(16).padStart(16, '0');
});

function stringWords(c: Choices) {
  const time = () => c.mostly(['100000', '200000'], ['0', '-1', 'x', '9223372036854775807']);
  return {
    key: () => c.mostly(['a', 'b', 'c'], ['list']),
    value: () => c.pick(VALUES),
    expiry: (other: string) => {
      return c.pick<Phrase>([[], other, ['EX', time()], ['PX', time()], ['EXAT', '99999999999']]);
    },
  };
}

const CONDITIONS: Family = {
  name: 'conditions',
  keys: STRING_KEYS,
  setup: STRING_SETUP,
  generate(c) {
    const { expiry, key, value } = stringWords(c);
    const digest = c.mostly(DIGESTS, [DIGESTS[1]?.toUpperCase() as string, 'z'.repeat(16)]);
    const comparison = () => {
      return c.pick([
        [c.pick(['IFEQ', 'ifne']), value()],
        [c.pick(['IFDEQ', 'ifdne']), digest],
      ]);
    };
    const pairs = c.repeat(1, 3, () => [key(), value()]);
    const count = c.mostly([`${pairs.length}`], ['0', '9', 'x', '4294967297']);
    const rule = () => c.maybe(c.mostly(['NX', 'XX'], ['GET']));
    return c.pick<Phrase>([
      ['SET', key(), value()],
      ['SET', key(), value(), comparison(), c.maybe('GET'), expiry('KEEPTTL')],
      ['SET', key(), value(), c.pick([[], 'NX', comparison()]), comparison()],
      ['SET', key(), value(), c.pick(['IFDEQ', 'IFDNE']), 'short'],
      ['DELEX', key(), c.mostly([comparison()], [[], ['IFDEQ', 'short'], ['IF', 'x']])],
      ['DIGEST', key()],
      ['MSETEX', count, pairs, rule(), expiry('KEEPTTL'), c.oneIn(4) ? rule() : []],
    ]);
  },
};

const INTEGER_LIMITS = ['9223372036854775807', '-9223372036854775808'];
const FLOATS = ['0.1', '1.5', '-3', '1e2', '7', '-0.25', '1e20'];

const COUNTERS: Family = {
  name: 'INCREX',
  keys: STRING_KEYS,
  setup: STRING_SETUP,
  generate(c) {
    const { expiry, key, value } = stringWords(c);
    const isFloat = c.oneIn(3);
    const number = () => (isFloat ? c.mostly(FLOATS, ['inf', '-inf', 'x']) : c.integer());
    const increment = isFloat ? ['BYFLOAT', number()] : c.maybe('BYINT', number());
    const bounds = [c.maybe('LBOUND', number()), c.maybe('UBOUND', number()), c.maybe('SATURATE')];
    const time = c.oneIn(10) ? ['PXAT', '1'] : expiry('PERSIST');
    const options = [increment, bounds, time, c.oneIn(5) ? 'ENX' : []];
    if (c.oneIn(5)) return ['SET', key(), c.pick([value(), '3', 'inf', ...INTEGER_LIMITS])];
    return ['INCREX', key(), c.oneIn(2) ? options : options.reverse()];
  },
};

const ALGEBRA: Family = {
  name: 'BITOP and AGGREGATE COUNT',
  keys: [...STRING_KEYS, 'out'],
  setup: [
    ...STRING_SETUP,
    ['ZADD', 'y', '1', 'a', '2', 'b', 'inf', 'c'],
    ['ZADD', 'z', '0', 'b', '-4', 'c', '5', 'd'],
    ['SADD', 'set', 'a', 'c', 'e'],
  ],
  generate(c) {
    const { key, value } = stringWords(c);
    const operator = c.pick(['DIFF', 'diff1', 'ANDOR', 'ONE', 'ONE', 'AND', 'OR', 'XOR']);
    const sets = c.repeat(1, 3, () => c.mostly(['y', 'z', 'set'], ['none']));
    const weights = c.maybe(
      'WEIGHTS',
      ...sets.map(() => c.mostly(['2', '-1', '0.5'], ['inf', '0'])),
    );
    const operands = [`${sets.length}`, sets, weights, 'AGGREGATE', 'COUNT'];
    return c.pick<Phrase>([
      ['SET', key(), value()],
      ['BITOP', operator, c.pick([key(), 'out']), c.repeat(1, 5, key)],
      ['BITOP', operator, 'out', c.repeat(2, 3, key)],
      [c.pick(['ZUNION', 'ZINTER']), operands, 'WITHSCORES'],
      [c.pick(['ZUNIONSTORE', 'ZINTERSTORE']), 'out', operands],
    ]);
  },
};

/** Only these entries are idle for long enough to be claimed: XCLAIM dates them back to 1970. */
const LONG_IDLE_MS = '500000';

function streamCommand(c: Choices): Phrase {
  const key = c.mostly(['s'], ['text', 'none']);
  const [group, consumer] = [c.mostly(['g', 'g', 'h'], ['missing']), c.pick(['ann', 'bob'])];
  const id = () => (c.oneIn(40) ? 'x' : `${1 + c.below(34)}`);
  const listed = c.repeat(1, 3, id);
  const ids = ['IDS', c.mostly([`${listed.length}`], ['0', '9', 'x']), listed];
  const policy = c.pick<Phrase>([[], 'KEEPREF', 'DELREF', 'delref', 'ACKED', 'ACKED']);
  const sign = c.mostly(['=', '~'], [[]] as Phrase[]);
  const by = c.oneIn(2)
    ? ['MAXLEN', sign, `${12 + c.below(20)}`]
    : ['MINID', sign, `${c.below(18)}`];
  const threshold = [by, sign === '~' ? c.maybe('LIMIT', `${c.below(12)}`) : []];
  const mode = c.mostly(['SILENT', 'fail', 'FATAL'], ['LOUD']);
  const claimed = id();
  const read = ['XREADGROUP', 'GROUP', group, consumer, 'COUNT', `${1 + c.below(4)}`];
  const claim = ['CLAIM', c.mostly([LONG_IDLE_MS], ['-1', 'x']), c.oneIn(6) ? 'NOACK' : []];
  // No two entries get the same time, and the order of their times is not that of their ids.
  const time = `${1_000 + ((Number(claimed) * 7) % 37)}`;
  return c.pick<Phrase>([
    ['XADD', key, policy, c.maybe(threshold), '30-*', 'f', 'v'],
    ['XTRIM', key, threshold, policy],
    ['XDELEX', key, c.oneIn(4) ? [ids, policy] : [policy, ids]],
    ['XACKDEL', key, group, policy, ids],
    ['XACK', key, group, c.repeat(2, 6, id)],
    ['XNACK', key, group, mode, ids, c.maybe('RETRYCOUNT', c.smallInteger()), c.maybe('FORCE')],
    [read, claim, 'STREAMS', key, c.mostly(['>'], ['0'])],
    [read, 'STREAMS', key, '>'],
    ['XCLAIM', key, group, consumer, c.pick(['0', LONG_IDLE_MS]), claimed, 'TIME', time],
    ['XAUTOCLAIM', key, group, consumer, LONG_IDLE_MS, id(), 'COUNT', '2'],
    ['XPENDING', key, group, c.maybe('IDLE', LONG_IDLE_MS), '-', '+', '50', c.maybe(consumer)],
    ['XPENDING', key, group],
    c.oneIn(4) ? ['XGROUP', c.pick(['DESTROY', 'CREATE']), key, 'h', c.maybe('0')] : ['XLEN', key],
  ]);
}

/** Keeps only whether an idle time, the third of four items, is long, short or absent. */
function withRoughIdleTimes(reply: Wire): Wire {
  if (typeof reply === 'string') return reply;
  const items = reply.items.map(withRoughIdleTimes);
  const idleMs = items.length === 4 ? /^:(\d+)$/.exec(String(items[2]))?.[1] : undefined;
  if (idleMs !== undefined) items[2] = `:${Number(idleMs) >= Number(LONG_IDLE_MS)}`;
  return { type: reply.type, items };
}

const STREAMS: Family = {
  name: 'references and released entries',
  keys: ['s', 'text', 'none'],
  setup: [
    ['CONFIG', 'SET', 'stream-node-max-entries', '5'],
    ['SET', 'text', 'x'],
    ...Array.from({ length: 30 }, (_, at) => ['XADD', 's', `${at + 1}`, 'f', `${at}`]),
    ['XGROUP', 'CREATE', 's', 'g', '6'],
    ['XGROUP', 'CREATE', 's', 'h', '11'],
    ['XREADGROUP', 'GROUP', 'g', 'ann', 'COUNT', '14', 'STREAMS', 's', '>'],
    ['XREADGROUP', 'GROUP', 'h', 'bob', 'COUNT', '4', 'STREAMS', 's', '>'],
    ['XACK', 's', 'g', '8', '9', '13'],
  ],
  generate: streamCommand,
  normalizers: { XPENDING: withRoughIdleTimes, XREADGROUP: withRoughIdleTimes },
};

const withoutTreeSizes: Normalizer = (reply) => {
  if (typeof reply === 'string') return reply;
  const items = itemsOf(reply);
  return {
    ...reply,
    items: items.map((item, at) => (items[at - 1] === '$radix-tree-nodes' ? ':' : item)),
  };
};

const PRODUCERS: Family = {
  name: 'idempotent producers',
  keys: ['s', 'text'],
  setup: [
    ['SET', 'text', 'x'],
    // After an id in the future, no new id depends on the clock.
    ['XADD', 's', '9999999999999-0', 'f', 'v'],
    ['XCFGSET', 's', 'IDMP-MAXSIZE', '3'],
    // Redis rejects XIDMPRECORD for a deleted entry, so this stream is never trimmed.
    ['XADD', 'kept', '9999999999999-0', 'f', 'v'],
  ],
  generate(c) {
    const key = c.mostly(['s'], ['text']);
    const producer = c.mostly(['p', 'q', 'pp'], ['']);
    const named = ['IDMP', producer, c.mostly(['1', '2', '3', '4', 'p1'], [''])];
    const options = c.mostly<Phrase>([named, named, ['IDMPAUTO', producer]], [[named, named]]);
    const fields = c.pick(['a 1 b 2', 'b 2 a 1', 'a 2 b 1', 'a 1']).split(' ');
    const add = [
      'XADD',
      key,
      options,
      c.maybe('MAXLEN', '5'),
      c.mostly(['*'], ['7', '7-*']),
      fields,
    ];
    const setting = () => [
      c.mostly(['IDMP-MAXSIZE', 'idmp-duration'], ['SIZE']),
      c.mostly(['2', '3', '100'], ['0', '10001', '86401', 'x']),
    ];
    // Redis would also keep several messages of a producer for one entry, so no name varies here.
    const recorded = [c.mostly(['r'], ['']), c.mostly(['m'], [''])];
    const id = c.pick(['9999999999999-0', '99999999999999-0', 'x']);
    if (c.oneIn(12)) return ['XIDMPRECORD', c.mostly(['kept'], ['none', 'text']), recorded, id];
    if (c.oneIn(12)) return ['XCFGSET', c.mostly([key], ['none']), c.repeat(0, 2, setting)];
    return c.oneIn(4) ? ['XINFO', 'STREAM', key] : add;
  },
  normalizers: { XINFO: withoutTreeSizes },
};

/** Positions on a grid around Sicily. No member lies exactly on the edge of a polygon. */
const position = (c: Choices) => [`${12 + c.below(40) / 10}`, `${36 + c.below(30) / 10}`];

const VALKEY: Family = {
  name: 'DELIFEQ, MSETEX and BYPOLYGON',
  keys: [...STRING_KEYS, 'geo', 'out'],
  setup: STRING_SETUP,
  generate(c) {
    const { key, value } = stringWords(c);
    const vertices = c.repeat(3, 6, () => position(c));
    const polygon = ['BYPOLYGON', c.mostly([`${vertices.length}`], ['2', '9', 'x']), vertices];
    const other = c.oneIn(10) ? c.pick(['FROMLONLAT 13 37', 'BYRADIUS 1 km']).split(' ') : [];
    const area = c.oneIn(2) ? [polygon, other] : [other, polygon];
    const member = () => [`${12 + c.below(4_000) / 997}`, `${36 + c.below(3_000) / 991}`];
    return c.pick<Phrase>([
      ['MSETEX', '2', key(), value(), key(), value(), c.maybe(c.pick(['NX', 'XX', 'KEEPTTL']))],
      ['DELIFEQ', key(), value()],
      ['SET', key(), value(), 'IFEQ', value(), 'KEEPTTL'],
      ['GEOADD', 'geo', c.repeat(4, 9, () => [member(), `${c.below(200)}`])],
      [
        'GEOSEARCH',
        'geo',
        area,
        c.pick(['ASC', 'DESC']),
        c.maybe('WITHDIST'),
        c.maybe('COUNT', '3'),
      ],
      ['GEOSEARCHSTORE', 'out', 'geo', area],
    ]);
  },
  isNeverDamaged: true,
};

compareFamilies([CONDITIONS, COUNTERS, ALGEBRA, STREAMS, PRODUCERS], COMMANDS_PER_FAMILY, 'redis8');
compareFamilies([VALKEY], COMMANDS_PER_FAMILY, 'valkey9');

// Compares the commands on lists and streams with redis-server.
// sim/tests/log/leader/blocking/blocking.test.ts tests commands that are woken.

import type { Choices, Phrase } from './test-choices.ts';
import { compareFamilies, type Family } from './test-comparison.ts';
import type { Normalizer } from './test-normalizers.ts';
import { itemsOf, type Wire } from './test-wire-client.ts';

/** By default redis-server looks for timeouts ten times a second. */
const QUICK_TIMEOUTS = ['CONFIG', 'SET', 'hz', '500'];
const ELEMENTS = ['a', 'b', 'c', '', '7', 'x'.repeat(700)];
const numbered = (count: number) => Array.from({ length: count }, (_, at) => `element ${at % 50}`);

function listCommand(c: Choices): Phrase {
  const key = () => c.mostly(['l', 'l', 'm', 'long', 'none'], ['text']);
  const element = () => c.pick([...ELEMENTS, 'element 3']);
  const end = () => c.mostly(['LEFT', 'right'], ['up']);
  const timeout = () => c.mostly(['0.001'], ['-1', 'soon', '']);
  const keys = c.repeat(1, 3, key);
  const counted = [c.mostly([String(keys.length)], ['0', '9', 'x']), keys, end()];
  const count = c.maybe('COUNT', c.smallInteger());
  const positionOption = () => [c.mostly(['RANK', 'COUNT', 'MAXLEN'], ['NO']), c.smallInteger()];
  return c.pick<Phrase>([
    [c.pick(['LPUSH', 'RPUSH']), key(), c.repeat(1, 5, element)],
    [c.pick(['LPUSH', 'RPUSH', 'LPUSHX', 'RPUSHX']), key(), c.repeat(1, 5, element)],
    [c.pick(['LPOP', 'RPOP']), key(), c.maybe(c.integer())],
    [c.pick(['BLPOP', 'BRPOP']), keys, timeout()],
    ['LLEN', key()],
    ['LINDEX', key(), c.integer()],
    ['LSET', key(), c.integer(), element()],
    ['LRANGE', key(), c.integer(), c.integer()],
    ['LTRIM', key(), c.integer(), c.integer()],
    ['LREM', key(), c.smallInteger(), element()],
    ['LINSERT', key(), c.mostly(['BEFORE', 'after'], ['at']), element(), element()],
    ['LPOS', key(), element(), c.repeat(0, 3, positionOption)],
    ['LMOVE', key(), key(), end(), end()],
    ['BLMOVE', key(), key(), end(), end(), timeout()],
    ['RPOPLPUSH', key(), key()],
    ['BRPOPLPUSH', key(), key(), timeout()],
    ['LMPOP', counted, count],
    ['BLMPOP', timeout(), counted, count],
  ]);
}

const LISTS: Family = {
  name: 'lists',
  keys: ['l', 'm', 'long', 'none', 'text'],
  setup: [
    QUICK_TIMEOUTS,
    ['SET', 'text', 'x'],
    ['RPUSH', 'l', 'a', 'b', 'a', 'c', 'a'],
    ['RPUSH', 'long', ...numbered(400)],
    ['EXPIRE', 'l', '1000'],
  ],
  generate: listCommand,
};

const SORTED_SET_WAITS: Family = {
  name: 'blocking pops of sorted sets',
  keys: ['y', 'z', 'text'],
  setup: [QUICK_TIMEOUTS, ['SET', 'text', 'x']],
  generate(c) {
    const keys = c.repeat(1, 3, () => c.mostly(['y', 'z'], ['text']));
    const timeout = c.mostly(['0.001'], ['-1', 'soon']);
    const counted = [c.mostly([String(keys.length)], ['0', '9']), keys];
    const end = c.mostly(['MIN', 'max'], ['up']);
    return c.pick<Phrase>([
      ['ZADD', c.pick(['y', 'z']), c.repeat(2, 6, () => [c.pick(['1.5', '-2']), `${c.below(20)}`])],
      [c.pick(['BZPOPMIN', 'BZPOPMAX']), keys, timeout],
      ['BZMPOP', timeout, counted, end, c.maybe('COUNT', c.smallInteger())],
    ]);
  },
};

const MAX = '18446744073709551615';

/** The parts from which commands on streams are built. No id depends on the clock. */
function streamWords(c: Choices) {
  const usual = () => `${c.below(30)}${c.pick(['', '-0', '-0', '-1'])}`;
  const unusual = ['x', '', '-', '+', '1-', '1-2-3', '01', '0-0', `${MAX}-${MAX}`, `${MAX}0`, '$'];
  const id = () => (c.oneIn(15) ? c.pick(unusual) : usual());
  const bound = (open: string) => c.pick([open, open, id(), `(${id()}`]);
  const threshold = () => {
    const sign = c.pick([[], '=', '~', '~']);
    const by = c.oneIn(2)
      ? ['MAXLEN', sign, c.pick([c.smallInteger(), '17'])]
      : ['MINID', sign, id()];
    return [by, c.oneIn(6) ? ['LIMIT', c.smallInteger()] : []];
  };
  return {
    ...{ id, threshold },
    key: () => c.mostly(['s', 's', 's', 't'], ['text', 'none']),
    range: () => [bound('-'), bound('+')],
    group: () => c.mostly(['g', 'g', 'h'], ['missing']),
    consumer: () => c.pick(['ann', 'bob', '']),
    count: () => c.maybe('COUNT', c.smallInteger()),
    block: () => (c.oneIn(8) ? ['BLOCK', c.mostly(['1'], ['-1', 'x'])] : []),
    idle: () => c.mostly(['0', '0', '-1', '500000'], ['x']),
  };
}

function entryCommand(c: Choices): Phrase {
  const { block, count, id, key, range, threshold } = streamWords(c);
  const fields = () => c.repeat(1, 2, () => [c.pick(['f', 'f', 'g']), c.pick(ELEMENTS)]);
  const newId = () => c.pick([id(), `${20 + c.below(12)}-*`, '31-*', '31-*']);
  const keys = c.repeat(1, 2, key);
  const counters = [c.maybe('ENTRIESADDED', c.integer()), c.maybe('MAXDELETEDID', id())];
  return c.pick<Phrase>([
    ['XADD', key(), newId(), fields()],
    ['XADD', key(), c.maybe('NOMKSTREAM'), c.maybe(threshold()), newId(), fields()],
    ['XTRIM', key(), threshold()],
    ['XDEL', key(), c.repeat(1, 3, id)],
    ['XLEN', key()],
    ['XRANGE', key(), range(), count()],
    ['XREVRANGE', key(), range().reverse(), count()],
    ['XSETID', key(), id(), counters],
    ['XREAD', count(), block(), 'STREAMS', keys, keys.map(() => c.mostly([id()], ['$', '>', '+']))],
    ['XINFO', 'STREAM', key(), c.maybe('FULL', count())],
  ]);
}

function groupCommand(c: Choices): Phrase {
  const { block, consumer, count, group, id, idle, key, range } = streamWords(c);
  const position = [c.pick([id(), '$', '0']), c.maybe('ENTRIESREAD', c.smallInteger())];
  const keys = c.repeat(1, 2, key);
  const read = (after: () => string) => [
    ...['XREADGROUP', 'GROUP', group(), consumer(), c.pick([count(), ['COUNT', '2']]), block()],
    ...[c.oneIn(6) ? 'NOACK' : [], 'STREAMS', keys, keys.map(after)],
  ];
  const claimOption = () => {
    const retries = ['RETRYCOUNT', c.smallInteger()];
    return c.pick([
      'FORCE',
      'JUSTID',
      ['IDLE', '900000'],
      ['TIME', '5'],
      retries,
      ['LASTID', id()],
    ]);
  };
  const listed = [c.maybe('IDLE', idle()), range(), c.smallInteger(), c.maybe(consumer())];
  const claimer = [key(), group(), consumer(), idle()];
  return c.pick<Phrase>([
    ['XGROUP', 'CREATE', key(), group(), position, c.maybe('MKSTREAM')],
    ['XGROUP', 'SETID', key(), group(), position],
    ['XGROUP', c.pick(['CREATECONSUMER', 'DELCONSUMER']), key(), group(), consumer()],
    c.oneIn(4) ? ['XGROUP', 'DESTROY', key(), group()] : ['XPENDING', key(), group()],
    read(() => '>'),
    read(() => c.pick(['>', '0', id()])),
    ['XACK', key(), group(), c.repeat(1, 3, id)],
    ['XPENDING', key(), group(), listed],
    ['XCLAIM', claimer, c.repeat(1, 4, id), c.repeat(0, 2, claimOption)],
    ['XAUTOCLAIM', claimer, range().slice(0, 1), count(), c.maybe('JUSTID')],
    c.pick([
      ['XINFO', 'GROUPS', key()],
      ['XINFO', 'CONSUMERS', key(), group()],
    ]),
    ['XINFO', 'STREAM', key(), 'FULL'],
    entryCommand(c),
    entryCommand(c),
  ]);
}

/**
 * Hides the value of these fields, and times since 1970. The progress of a group follows Redis 8
 * instead of Valkey, so documented-arguments.long.test.ts compares it.
 */
const UNSPECIFIED = ['$idle', '$inactive', '$radix-tree-nodes', '$entries-read', '$lag'];

function withoutTimes(reply: Wire): Wire {
  if (typeof reply === 'string') return /^:\d{13}$/.test(reply) ? ':time' : reply;
  const items = reply.items.map((item, at) => {
    const field = reply.items[at - 1] as string;
    const wasNeverActive = field === '$inactive' && item === ':-1';
    return UNSPECIFIED.includes(field) && !wasNeverActive ? ':' : withoutTimes(item);
  });
  return { type: reply.type, items };
}

/** Keeps only the order of magnitude that IDLE and TIME give to an idle time. */
const withRoughIdleTimes: Normalizer = (reply, words) => {
  if (typeof reply === 'string' || words.length === 3) return reply;
  const rough = (ms: Wire) => `:${Number(ms.toString().slice(1)) >= 500_000}`;
  const items = reply.items.map((entry) => {
    return { type: '*', items: itemsOf(entry).map((item, at) => (at === 2 ? rough(item) : item)) };
  });
  return { type: reply.type, items };
};

const STREAMS: Family = {
  name: 'streams',
  keys: ['s', 't', 'none', 'text'],
  setup: [
    QUICK_TIMEOUTS,
    ['CONFIG', 'SET', 'stream-node-max-entries', '5', 'stream-node-max-bytes', '1000'],
    ['SET', 'text', 'x'],
    ...numbered(24).map((value, at) => ['XADD', 's', `${at + 1}`, 'f', value.repeat(at)]),
    ['XGROUP', 'CREATE', 's', 'g', '0'],
    ['XGROUP', 'CREATE', 't', 'g', '$', 'MKSTREAM'],
    ['XREADGROUP', 'GROUP', 'g', 'ann', 'COUNT', '12', 'STREAMS', 's', '>'],
  ],
  generate: entryCommand,
  normalizers: { XINFO: withoutTimes, XPENDING: withRoughIdleTimes },
};

const GROUPS: Family = { ...STREAMS, name: 'consumer groups', generate: groupCommand };

compareFamilies([LISTS, SORTED_SET_WAITS, STREAMS, GROUPS], 500);

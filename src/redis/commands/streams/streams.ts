// The commands that add, remove and list the entries of a stream. datatypes/streams/streams.ts has
// their semantics.

import { type Steps, sumOverBatches } from '../../../parts/datatypes/steps.ts';
import { groupsOf } from '../../../parts/datatypes/streams/consumer-groups.ts';
import { Producers } from '../../../parts/datatypes/streams/producers.ts';
import {
  isReferencePolicy,
  type ReferencePolicy,
  References,
} from '../../../parts/datatypes/streams/references.ts';
import {
  formatId,
  MAX_ID,
  MIN_ID,
  msOf,
  type StreamId,
} from '../../../parts/datatypes/streams/stream-id.ts';
import type { Stream, Trim } from '../../../parts/datatypes/streams/streams.ts';
import { NULL_ARRAY } from '../access/blocking.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseBigInteger, parseInteger } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup, type Row } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { elementsReply } from '../replies/elements-reply.ts';
import { OK, type Reply } from '../replies/reply.ts';
import { ADDITION, ELEMENT_LISTING, ELEMENT_UPDATE, ONE_KEY_ON_LEADER } from '../trait-families.ts';
import { mayTrimNewEntries } from '../transactions/waiter-rules.ts';
import { POLICY_SYNTAX } from './deletions.ts';
import { messageOf, type Producer, parseProducer } from './producers.ts';
import {
  entriesOf,
  parseRangeEnd,
  parseRangeStart,
  parseStrictId,
  readStream,
  streamOf,
  updateStream,
} from './stream-arguments.ts';

const TRIM_SYNTAX = '<MAXLEN | MINID> [= | ~] threshold [LIMIT count]';
/** By default, approximate trimming removes at most this many blocks, and this many entries. */
const TRIMMED_BLOCKS = 100;
const TRIMMED_ENTRIES_MAX = 1_000_000;
const TRIMMED_ENTRIES_WITHOUT_BLOCKS = 10_000;

/** The id of a new entry: given, chosen by the stream, or chosen within a given millisecond. */
type WantedId = { readonly id: StreamId; readonly hasSequence: boolean } | 'automatic';

interface AddOptions {
  readonly trim: Trim | undefined;
  readonly policy: ReferencePolicy | undefined;
  readonly producer: Producer | undefined;
  readonly creates: boolean;
  readonly wanted: WantedId;
  /** The index of the first field. */
  readonly fieldsAt: number;
}

/** Parses the options of XADD or XTRIM. */
function parseOptions({ args, environment }: Call, isAdd: boolean): AddOptions {
  let keep: Trim['keep'] | undefined;
  let limit: number | undefined;
  let policy: ReferencePolicy | undefined;
  let producer: Producer | undefined;
  let wanted: WantedId = 'automatic';
  let creates = true;
  let isApproximate = false;
  let at = 2;
  for (; at < args.length; at++) {
    const option = optionOf(args[at]);
    const left = args.length - 1 - at;
    if ((option === 'maxlen' || option === 'minid') && left > 0) {
      if (keep !== undefined) {
        fail('syntax error, MAXLEN and MINID options at the same time are not compatible');
      }
      const sign = left > 1 ? optionOf(args[at + 1]) : '';
      isApproximate = sign === '~';
      at += isApproximate || sign === '=' ? 2 : 1;
      keep =
        option === 'minid'
          ? { fromId: parseStrictId(args[at]) }
          : { length: parseSize(args[at], 'MAXLEN') };
    } else if (option === 'limit' && left > 0) limit = parseSize(args[++at], 'LIMIT');
    else if (policy === undefined && isReferencePolicy(option)) policy = option;
    else if (!isAdd) failSyntax();
    else if (option === 'nomkstream') creates = false;
    else if ((option === 'idmpauto' && left > 0) || (option === 'idmp' && left > 1)) {
      if (producer !== undefined) fail('syntax error, IDMP/IDMPAUTO specified multiple times');
      producer = parseProducer(args[++at] as Buffer, option === 'idmp' ? args[++at] : undefined);
    } else {
      if (option !== '*') wanted = parseWantedId(args[at] as Buffer);
      if (option !== '*' && producer !== undefined) {
        fail('syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs');
      }
      break;
    }
  }
  checkTrim({ hasThreshold: keep !== undefined, isAdd, isApproximate, limit });
  const entries = TRIMMED_BLOCKS * environment.settings.encodingLimits.streamNodeEntries;
  const usual = Math.min(entries || TRIMMED_ENTRIES_WITHOUT_BLOCKS, TRIMMED_ENTRIES_MAX);
  const trim = keep && { keep, isApproximate, limit: findTrimLimit(isApproximate, limit ?? usual) };
  return { trim, policy, producer, creates, wanted, fieldsAt: at + 1 };
}

/** Returns the most entries that one command trims. `LIMIT 0` lifts the limit. */
function findTrimLimit(isApproximate: boolean, limit: number): number {
  if (!isApproximate || limit === 0) return Number.POSITIVE_INFINITY;
  return limit;
}

function checkTrim(options: {
  readonly hasThreshold: boolean;
  readonly isAdd: boolean;
  readonly isApproximate: boolean;
  readonly limit: number | undefined;
}): void {
  const { hasThreshold, isAdd, isApproximate, limit } = options;
  if (limit && !hasThreshold) {
    fail('syntax error, LIMIT cannot be used without specifying a trimming strategy');
  }
  if (!isAdd && !hasThreshold) fail('syntax error, XTRIM must be called with a trimming strategy');
  if (limit !== undefined && !isApproximate) {
    fail('syntax error, LIMIT cannot be used without the special ~ option');
  }
}

function parseSize(word: Buffer | undefined, option: string): number {
  const size = parseInteger(word);
  return size < 0 ? fail(`The ${option} argument must be >= 0.`) : size;
}

function parseWantedId(word: Buffer): WantedId {
  const hasSequence = word.indexOf('-') !== word.length - 2 || word.at(-1) !== 0x2a;
  return { id: parseStrictId(hasSequence ? word : word.subarray(0, -2)), hasSequence };
}

function add(call: Call, keys: CollectionKeys): Reply | Steps<Reply> {
  const options = parseOptions(call, true);
  const { creates, fieldsAt, producer, wanted } = options;
  const key = call.args[1] as Buffer;
  const words = call.args.slice(fieldsAt);
  if (words.length < 2 || words.length % 2 === 1) {
    fail("wrong number of arguments for 'xadd' command");
  }
  if (wanted !== 'automatic' && wanted.hasSequence && wanted.id === MIN_ID) {
    fail('The ID specified in XADD must be greater than 0-0');
  }
  const collection = creates ? keys.updateOrCreate(key, 'stream') : keys.update(key, 'stream');
  if (collection === undefined) return null;
  const stream = streamOf(call, collection);
  const message = producer && messageOf(producer, words);
  const producers = message && new Producers(stream, keys.nowMs);
  const earlierId = message && producers?.recognize(message);
  if (earlierId !== undefined) return formatId(earlierId);
  const { lastId } = stream.counters;
  if (lastId === MAX_ID) {
    fail('The stream has exhausted the last possible ID, unable to add more items');
  }
  let id: StreamId;
  if (wanted === 'automatic') id = stream.nextId(keys.nowMs);
  else id = wanted.hasSequence ? wanted.id : stream.nextIdIn(msOf(wanted.id));
  if (id <= lastId) {
    fail('The ID specified in XADD is equal or smaller than the target stream top item');
  }
  stream.add({ id, words });
  if (message !== undefined) producers?.record(message, id);
  keys.publish('xadd', key);
  return trimThen(stream, options, (removed) => {
    if (removed > 0) keys.publish('xtrim', key);
    return formatId(id);
  });
}

/** Trims a stream as the options say, and passes the number of removed entries to `toReply`. */
function trimThen(
  stream: Stream,
  { policy, trim }: AddOptions,
  toReply: (removed: number) => Reply,
): Reply | Steps<Reply> {
  if (trim === undefined) return toReply(0);
  if (policy === undefined) return toReply(stream.trim(trim));
  return (function* () {
    return toReply(yield* new References(stream, policy).trim(trim));
  })();
}

function setId(call: Call, keys: CollectionKeys): Reply {
  const { args } = call;
  const key = args[1] as Buffer;
  const lastId = parseStrictId(args[2]);
  let entriesAdded: bigint | undefined;
  let maxDeletedId = MIN_ID;
  for (let at = 3; at < args.length; at += 2) {
    const option = optionOf(args[at]);
    const word = args[at + 1] ?? failSyntax();
    if (option === 'entriesadded') entriesAdded = parseBigInteger(word);
    else maxDeletedId = option === 'maxdeletedid' ? parseStrictId(word) : failSyntax();
    if ((entriesAdded ?? 0n) < 0n) fail('entries_added must be positive');
    if (lastId < maxDeletedId) failSetId('the provided max_deleted_entry_id');
  }
  const stream = updateStream(call, keys, key) ?? fail('no such key');
  const before = stream.counters;
  if (lastId < before.maxDeletedId) failSetId('current max_deleted_entry_id');
  if (lastId < stream.topId) failSetId('the target stream top item');
  if (entriesAdded !== undefined && entriesAdded < stream.length) {
    fail('The entries_added specified in XSETID is smaller than the target stream length');
  }
  stream.setCounters({
    lastId,
    entriesAdded: entriesAdded ?? before.entriesAdded,
    maxDeletedId: maxDeletedId || before.maxDeletedId,
  });
  if (lastId < before.lastId) for (const group of groupsOf(stream)) group.noteLowerLastId();
  keys.publish('xsetid', key);
  return OK;
}

function failSetId(bound: string): never {
  return fail(`The ID specified in XSETID is smaller than ${bound}`);
}

function rangeRow(name: string, isReversed: boolean): Row {
  return {
    name,
    arity: -4,
    flags: 'readonly',
    keys: oneKey('RO access'),
    traits: ELEMENT_LISTING,
    syntax: `key ${isReversed ? 'end start' : 'start end'} [COUNT count]`,
    summary: `Returns a range of the entries of a stream${isReversed ? ', newest first' : ''}.`,
    since: '5.0.0',
    complexity: 'O(log N + M) for M returned entries',
    run: onLeader((call, keys) => {
      const { args } = call;
      const first = parseRangeStart(args[isReversed ? 3 : 2] as Buffer);
      const last = parseRangeEnd(args[isReversed ? 2 : 3] as Buffer);
      let count = Number.POSITIVE_INFINITY;
      for (let at = 4; at < args.length; at += 2) {
        if (optionOf(args[at]) !== 'count') failSyntax();
        count = parseInteger(args[at + 1] ?? failSyntax());
      }
      const stream = readStream(call, keys, args[1] as Buffer);
      if (stream === undefined) return [];
      if (count <= 0) return NULL_ARRAY;
      return elementsReply(call, entriesOf(stream, { first, last, count }, isReversed));
    }),
  };
}

export const STREAM_COMMANDS = commandGroup('stream', [
  {
    name: 'xadd',
    arity: -5,
    flags: 'write denyoom fast',
    keys: oneKey('RW update', 'The command may also remove entries.'),
    traits: {
      ...ADDITION,
      waiterEffect: (args) => (mayTrimNewEntries(args) ? 'any' : 'adds'),
    },
    tips: 'nondeterministic_output',
    syntax:
      `key [NOMKSTREAM] ${POLICY_SYNTAX} [IDMPAUTO producer | IDMP producer message] ` +
      `[${TRIM_SYNTAX}] <* | id> field value [field value ...]`,
    summary: 'Appends an entry to a stream.',
    since: '5.0.0',
    complexity: 'O(log N)',
    run: onLeader(add),
  },
  {
    name: 'xtrim',
    arity: -4,
    flags: 'write',
    keys: oneKey('RW delete'),
    traits: { ...ONE_KEY_ON_LEADER, waiterEffect: 'takes' },
    tips: 'nondeterministic_output',
    syntax: `key ${TRIM_SYNTAX} ${POLICY_SYNTAX}`,
    summary: 'Removes the oldest entries of a stream.',
    since: '5.0.0',
    complexity: 'O(log N); with DELREF or ACKED, for each entry and group',
    run: onLeader((call, keys) => {
      const key = call.args[1] as Buffer;
      const options = parseOptions(call, false);
      const stream = updateStream(call, keys, key);
      if (stream === undefined) return 0;
      return trimThen(stream, options, (removed) => {
        if (removed > 0) keys.publish('xtrim', key);
        return removed;
      });
    }),
  },
  {
    name: 'xdel',
    arity: -3,
    flags: 'write fast',
    keys: oneKey('RW delete'),
    traits: { ...ELEMENT_UPDATE, waiterEffect: 'takes' },
    syntax: 'key id [id ...]',
    summary: 'Removes entries from a stream.',
    since: '5.0.0',
    complexity: 'O(log N) for each entry',
    run: onLeader(function* (call, keys) {
      const key = call.args[1] as Buffer;
      const stream = updateStream(call, keys, key);
      if (stream === undefined) return 0;
      const ids = call.args.slice(2).map((word) => parseStrictId(word));
      const removed = yield* sumOverBatches(ids, (batch) => {
        stream.prefetch(batch);
        return batch.filter((id) => stream.delete(id)).length;
      });
      if (removed > 0) keys.publish('xdel', key);
      return removed;
    }),
  },
  {
    name: 'xlen',
    arity: 2,
    flags: 'readonly fast',
    keys: oneKey('RO'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key',
    summary: 'Returns the number of entries in a stream.',
    since: '5.0.0',
    run: onLeader(({ args }, keys) => keys.read(args[1] as Buffer, 'stream')?.count ?? 0),
  },
  rangeRow('xrange', false),
  rangeRow('xrevrange', true),
  {
    name: 'xsetid',
    arity: -3,
    flags: 'write denyoom fast',
    keys: oneKey('RW update'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]',
    summary: 'Sets the last id and the counters of a stream.',
    since: '5.0.0',
    run: onLeader(setId),
  },
]);

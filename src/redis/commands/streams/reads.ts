// XREAD and XREADGROUP, which read from several streams and may wait for new entries.

import { commandLimits } from '../../../parts/datatypes/command-memory.ts';
import { STEP_ELEMENTS, type Steps, stepsOf } from '../../../parts/datatypes/steps.ts';
import {
  type Consumer,
  type ConsumerGroup,
  findGroup,
  withDelivery,
} from '../../../parts/datatypes/streams/consumer-groups.ts';
import {
  formatId,
  MAX_ID,
  MIN_ID,
  type StreamId,
} from '../../../parts/datatypes/streams/stream-id.ts';
import type { Stream, StreamEntry } from '../../../parts/datatypes/streams/streams.ts';
import { block, NULL_ARRAY, updateOrWait } from '../access/blocking.ts';
import type { CollectionKeys } from '../access/collection-keys.ts';
import { onLeader } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseInteger, parseTimeoutMs } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import type { KeySpec } from '../command-spec.ts';
import { elementsOf, elementsReply } from '../replies/elements-reply.ts';
import { map, type Reply } from '../replies/reply.ts';
import { BLOCKING } from '../trait-families.ts';
import { openConsumer, recordAttempt } from './consumer-groups.ts';
import { findClaimable, idleMsOf } from './pending-entries.ts';
import {
  entriesOf,
  entryReply,
  failNoKeyOrGroup,
  parseStrictId,
  readStream,
  streamOf,
} from './stream-arguments.ts';

const STREAMS_SYNTAX = 'STREAMS key [key ...] id [id ...]';
/**
 * XREADGROUP delivers at most this many entries of a stream, since their pending entries must fit
 * into one log entry. Without a limit, a consumer that omits COUNT could never read a long backlog.
 */
const DELIVERED_MAX = 50_000;
/** A read may pause after this many streams, because each can have up to a step of entries. */
const STREAMS_PER_STEP = 4;
/** Without COUNT, XREADGROUP stops at an eighth of the largest reply. */
const PARTS_PER_REPLY_LIMIT = 8;
/**
 * No write announces that a pending entry has become idle. So a waiting XREADGROUP … CLAIM looks
 * again after a tenth of its idle time, within these limits.
 */
const CLAIM_INTERVAL_MS = { min: 50, max: 1_000 } as const;

interface ReadOptions {
  /** The index of the first key, and the number of keys. The ids follow the keys. */
  keysAt: number;
  keyCount: number;
  count: number;
  /** Undefined without BLOCK. */
  timeoutMs: number | undefined;
  member: { readonly group: Buffer; readonly consumer: Buffer } | undefined;
  isAcknowledged: boolean;
  /** Undefined without CLAIM. */
  idleMsMin: number | undefined;
}

function parseOptions(args: readonly Buffer[], hasGroup: boolean): ReadOptions {
  const options: ReadOptions = {
    keysAt: 0,
    keyCount: 0,
    count: Number.POSITIVE_INFINITY,
    timeoutMs: undefined,
    member: undefined,
    isAcknowledged: true,
    idleMsMin: undefined,
  };
  const requireGroup = (option: string) => {
    if (hasGroup) return;
    fail(`The ${option} option is only supported by XREADGROUP. You called XREAD instead.`);
  };
  for (let at = 1; options.keysAt === 0; at++) {
    const option = optionOf(args[at]);
    const left = args.length - 1 - at;
    if (option === 'block' && left > 0) options.timeoutMs = parseTimeoutMs(args[++at]);
    else if (option === 'count' && left > 0) {
      options.count = Math.max(0, parseInteger(args[++at])) || Number.POSITIVE_INFINITY;
    } else if (option === 'streams' && left > 0) {
      Object.assign(options, { keysAt: at + 1, keyCount: left / 2 });
    } else if (option === 'group' && left > 1) {
      requireGroup('GROUP');
      options.member = { group: args[++at] as Buffer, consumer: args[++at] as Buffer };
    } else if (option === 'claim' && left > 0) {
      requireGroup('CLAIM');
      options.idleMsMin = parseInteger(
        args[++at],
        'min-idle-time is not an integer or out of range',
      );
      if (options.idleMsMin < 0) fail('min-idle-time must be a positive integer');
    } else if (option === 'noack') {
      requireGroup('NOACK');
      options.isAcknowledged = false;
    } else failSyntax();
  }
  if (!Number.isInteger(options.keyCount)) {
    const [name, symbol] = hasGroup ? ['xreadgroup', '>'] : ['xread', '$'];
    const rule = `for each stream key an ID or '${symbol}' must be specified`;
    fail(`Unbalanced '${name}' list of streams: ${rule}.`);
  }
  if (hasGroup && options.member === undefined) fail('Missing GROUP option for XREADGROUP');
  return options;
}

/** Returns each key with the word that follows for it. */
function sourcesOf(args: readonly Buffer[], { keyCount, keysAt }: ReadOptions) {
  return args.slice(keysAt, keysAt + keyCount).map((key, index) => {
    return { key, word: args[keysAt + keyCount + index] as Buffer };
  });
}

function replyOf(keys: CollectionKeys, found: readonly (readonly [Buffer, Reply])[]): Reply {
  return keys.protocol === 3 ? map(found) : found;
}

function* read(call: Call, keys: CollectionKeys): Steps<Reply> {
  const options = parseOptions(call.args, false);
  const { count, keyCount, timeoutMs } = options;
  const sources = sourcesOf(call.args, options).map(({ key, word }) => {
    const stream = openForRead(call, keys, key);
    const symbol = word.length === 1 ? optionOf(word) : '';
    if (symbol === '>') {
      fail(
        'The > ID can be specified only when calling XREADGROUP using the GROUP <group> ' +
          '<consumer> option.',
      );
    }
    if (symbol !== '$' && symbol !== '+') return { key, stream, after: parseStrictId(word) };
    const isFromLast = symbol === '+' && stream !== undefined && stream.length > 0;
    const after = isFromLast ? stream.topId - 1n : (stream?.counters.lastId ?? MIN_ID);
    return { key, stream, after };
  });
  const found: [Buffer, Reply][] = [];
  for (const { after, key, stream } of sources) {
    const entries = stream && entriesOf(stream, { first: after + 1n, last: MAX_ID, count });
    if (!entries?.count) continue;
    found.push([key, yield* stepsOf(elementsReply(call, entries))]);
    if (found.length % STREAMS_PER_STEP === 0) yield;
  }
  if (found.length > 0) return replyOf(keys, found);
  if (timeoutMs === undefined) return NULL_ARRAY;
  const ids = sources.map(({ after }) => formatId(after));
  // If a key is named twice, its lowest id decides, and the leader keeps the last need of a key.
  const waited = sources.toSorted((a, b) => Number(b.after - a.after));
  return block(call, keys, {
    keys: waited.map(({ after, key }) => ({ key, need: `after ${formatId(after)}` })),
    timeoutMs,
    args: [...call.args.slice(0, -keyCount), ...ids.map((id) => Buffer.from(id))],
  });
}

function openForRead(call: Call, keys: CollectionKeys, key: Buffer): Stream | undefined {
  const isWaiting = call.transaction?.blocking === 'waiting';
  if (isWaiting && updateOrWait(call, keys, { key, type: 'stream' }) === undefined) return;
  return readStream(call, keys, key);
}

function* readGroup(call: Call, keys: CollectionKeys): Steps<Reply> {
  const options = parseOptions(call.args, true);
  const { group: name } = options.member as NonNullable<ReadOptions['member']>;
  // A key that is named twice must have one instance, which sees its own changes.
  const groups = new Map<object, ConsumerGroup | undefined>();
  const sources = sourcesOf(call.args, options).map(({ key, word }) => {
    const collection = keys.read(key, 'stream');
    if (collection !== undefined && !groups.has(collection)) {
      groups.set(collection, findGroup(streamOf(call, collection), name));
    }
    const group =
      (collection && groups.get(collection)) ??
      failNoKeyOrGroup({ key, name }, ' in XREADGROUP with GROUP option');
    return { key, group, after: parseGroupId(word) };
  });
  const found: [Buffer, Reply][] = [];
  for (const source of sources) {
    const entries = yield* deliver(keys, source, options);
    if (entries.length === 0 && source.after === undefined) continue;
    found.push([source.key, yield* stepsOf(elementsReply(call, elementsOf('array', entries)))]);
    if (found.length % STREAMS_PER_STEP === 0) yield;
  }
  if (found.length > 0) return replyOf(keys, found);
  if (options.timeoutMs === undefined) return NULL_ARRAY;
  const { idleMsMin, timeoutMs } = options;
  const kind = idleMsMin === undefined ? 'group' : `claim ${idleMsMin}`;
  const waited = sources.map(({ key }) => ({ key, need: `${kind} ${name.toString('latin1')}` }));
  if (idleMsMin === undefined) return block(call, keys, { keys: waited, timeoutMs });
  // The runs of a waiter are undone, so only the client's next call can continue a search that
  // has stopped at its limit.
  if (sources.some(({ group }) => group.mayHaveClaimable(keys.nowMs, idleMsMin))) return NULL_ARRAY;
  const { min, max } = CLAIM_INTERVAL_MS;
  const intervalMs = Math.min(Math.max(Math.ceil(idleMsMin / 10), min), max);
  return block(call, keys, { keys: waited, timeoutMs, intervalMs });
}

/** Returns undefined for `>`, which asks for new entries. */
function parseGroupId(word: Buffer): StreamId | undefined {
  const symbol = word.length === 1 ? optionOf(word) : '';
  if (symbol !== '$' && symbol !== '+') {
    const id = symbol === '>' ? MAX_ID : parseStrictId(word);
    return id === MAX_ID ? undefined : id;
  }
  return fail(
    `The ${symbol} ID is meaningless in the context of XREADGROUP: you want to read the history ` +
      'of this consumer by specifying a proper ID, or use the > ID to get new messages. ' +
      `The ${symbol} ID would just return an empty result set.`,
  );
}

/** Returns new entries for the consumer, or its pending entries that follow `after`. */
function* deliver(
  keys: CollectionKeys,
  { after, group, key }: { key: Buffer; group: ConsumerGroup; after: StreamId | undefined },
  { count, idleMsMin, isAcknowledged, keyCount, member }: ReadOptions,
): Steps<Reply[]> {
  const { nowMs } = keys;
  const owner = openConsumer(keys, { key, group }, member?.consumer as Buffer);
  let first = (after ?? MIN_ID) + 1n;
  // Without COUNT, the entries of all streams must fit into one reply. At least one is delivered.
  const bytesMax = Number.isFinite(count)
    ? Infinity
    : commandLimits().replyBytesMax / PARTS_PER_REPLY_LIMIT / keyCount;
  let bytes = 0;
  const fits = ({ words }: StreamEntry) => {
    const isFirst = bytes === 0;
    for (const { length } of words) bytes += length + 1;
    return isFirst || bytes <= bytesMax;
  };
  const averageBytes = Math.max(1, group.stream.bytes) / Math.max(1, group.stream.length);
  const stepCount = Math.min(STEP_ELEMENTS, Math.ceil(bytesMax / averageBytes));
  const most = Math.min(count, DELIVERED_MAX);
  const claims = after === undefined && idleMsMin !== undefined;
  const delivered = claims
    ? yield* claim(keys, group, { owner, count: most, idleMsMin, fits })
    : [];
  const claimedCount = delivered.length;
  for (let left = most - claimedCount; left > 0; left -= stepCount) {
    if (delivered.length > 0) yield;
    const range = { first, last: MAX_ID, count: Math.min(left, stepCount) };
    const entries =
      after === undefined
        ? group.readNew(range.count, fits)
        : group.readHistory(owner, { ...range, deliveredMs: nowMs, fits });
    for (const entry of entries) {
      const id = typeof entry === 'bigint' ? entry : entry.id;
      if (typeof entry === 'bigint') delivered.push([formatId(id), NULL_ARRAY]);
      else delivered.push(claims ? [formatId(id), entry.words, 0, 0] : entryReply(entry));
      if (after === undefined && isAcknowledged) {
        group.setPending({ id, owner, deliveredMs: nowMs, deliveries: 1n });
      }
      first = id + 1n;
    }
    if (entries.length < range.count) break;
  }
  const isActive =
    claimedCount > 0 || (after === undefined && isAcknowledged && delivered.length > 0);
  recordAttempt(group, owner, { nowMs, isActive });
  return delivered;
}

interface Claiming {
  readonly owner: Consumer;
  readonly count: number;
  readonly idleMsMin: number;
  readonly fits: (entry: StreamEntry) => boolean;
}

/** Gives idle entries to a consumer. Returns them with their idle times and earlier deliveries. */
function* claim(keys: CollectionKeys, group: ConsumerGroup, claiming: Claiming): Steps<Reply[]> {
  const { fits, owner } = claiming;
  const claimed: Reply[] = [];
  for (const pending of yield* findClaimable(group, keys, claiming)) {
    const { id, deliveries } = pending;
    const entry = group.stream.get(id) as StreamEntry;
    if (!fits(entry)) break;
    group.setPending({ id, owner, deliveredMs: keys.nowMs, deliveries: withDelivery(deliveries) });
    const count = claimed.push([formatId(id), entry.words, idleMsOf(pending, keys), deliveries]);
    if (count % STEP_ELEMENTS === 0) yield;
  }
  return claimed;
}

function hasBlockOption(args: readonly Buffer[]): boolean {
  return args.some((word) => word.length === 5 && optionOf(word) === 'block');
}

function streamKeys(searchedFrom: number): KeySpec {
  return { first: 1, last: -1, step: 1, streamsFrom: searchedFrom, access: ['RO', 'access'] };
}

export const STREAM_READS = commandGroup('stream', [
  {
    name: 'xread',
    arity: -4,
    flags: 'readonly blocking movablekeys',
    keys: streamKeys(1),
    traits: { ...BLOCKING, mayBlock: hasBlockOption },
    syntax: `[COUNT count] [BLOCK milliseconds] ${STREAMS_SYNTAX}`,
    summary: 'Returns the entries of streams that follow given ids, or waits for them.',
    since: '5.0.0',
    complexity: 'O(log N + M) for M returned entries of each stream',
    run: onLeader(read),
  },
  {
    name: 'xreadgroup',
    arity: -7,
    flags: 'write blocking movablekeys',
    keys: streamKeys(4),
    traits: {
      ...BLOCKING,
      mayBlock: hasBlockOption,
      unblocksOnDelete: true,
      waiterEffect: 'takes',
    },
    syntax:
      'GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] ' +
      STREAMS_SYNTAX,
    summary: 'Delivers new or pending entries to a consumer of a group, or waits for them.',
    since: '5.0.0',
    complexity: 'O(log N) for each returned entry',
    run: onLeader(readGroup),
  },
]);

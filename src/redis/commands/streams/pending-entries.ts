// The commands on the pending entries of a consumer group: XACK, XNACK, XPENDING, XCLAIM and
// XAUTOCLAIM, and the search of XREADGROUP … CLAIM.

import { INT64_MAX } from '../../../base/integer64.ts';
import { checkHeld } from '../../../parts/datatypes/command-memory.ts';
import {
  applyInBatches,
  forEachRange,
  type MaybeSteps,
  mapInSteps,
  STEP_ELEMENTS,
  type Steps,
  sumOverBatches,
} from '../../../parts/datatypes/steps.ts';
import {
  type Consumer,
  type ConsumerGroup,
  findGroup,
  type PendingEntry,
  withDelivery,
} from '../../../parts/datatypes/streams/consumer-groups.ts';
import { claimableAt } from '../../../parts/datatypes/streams/idle-index.ts';
import {
  formatId,
  MAX_ID,
  MIN_ID,
  parseId,
  type StreamId,
} from '../../../parts/datatypes/streams/stream-id.ts';
import type { IdRange } from '../../../parts/datatypes/streams/streams.ts';
import { NULL_ARRAY } from '../access/blocking.ts';
import { type CollectionKeys, onLeader, throwReply } from '../access/collection-keys.ts';
import {
  fail,
  failSyntax,
  optionOf,
  parseAtLeast,
  parseBigInteger,
  parseInteger,
} from '../arguments.ts';
import type { Call, Transaction } from '../call.ts';
import { commandGroup } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { errorWithBytes, type Reply } from '../replies/reply.ts';
import type { ReplySize } from '../replies/reply-size.ts';
import { ELEMENT_UPDATE, ONE_KEY_ON_LEADER } from '../trait-families.ts';
import { openConsumer, recordAttempt } from './consumer-groups.ts';
import {
  echo,
  entryReply,
  parseRangeEnd,
  parseRangeStart,
  parseStrictId,
  readStream,
  requireGroup,
} from './stream-arguments.ts';

/** XAUTOCLAIM claims this many entries by default, and examines ten entries for each. */
const CLAIMED_BY_DEFAULT = 100;
const EXAMINED_PER_CLAIM = 10;
const COUNT_MAX = INT64_MAX / 16n;
/** A higher COUNT is capped, so that the claims fit into a log entry. */
const CLAIMED_MAX = 10_000;
/** A search for idle entries reads at least this many pending entries at a time. */
const SEARCH_STEP = 128;
/** One XREADGROUP adds about this many entries to an idle index, and may remove as many. */
const INDEX_CHANGES_MAX = 10_000;

function acknowledge(call: Call, keys: CollectionKeys): MaybeSteps<Reply> {
  const [, key, name, ...words] = call.args as [Buffer, Buffer, Buffer, ...Buffer[]];
  const stream = readStream(call, keys, key);
  const group = stream && findGroup(stream, name);
  if (group === undefined) return 0;
  const ids = words.map((word) => parseStrictId(word));
  return applyInBatches(group, group.acknowledgeAll, ids);
}

/** Yields the pending entries of a range in growing steps, for a caller that may stop early. */
function* searchPending(group: ConsumerGroup, range: IdRange, owner?: Consumer) {
  for (let { first, count: wanted } = range; ; wanted = Math.max(2 * wanted, SEARCH_STEP)) {
    const count = Math.min(wanted, STEP_ELEMENTS);
    const entries = group.pending({ first, last: range.last, count }, owner);
    yield* entries;
    if (entries.length < count) return;
    first = (entries.at(-1) as PendingEntry).id + 1n;
  }
}

/** Like ConsumerGroup.pending(), in steps. */
export function* collectPending(
  group: ConsumerGroup,
  range: IdRange,
  owner?: Consumer,
): Steps<PendingEntry[]> {
  const entries: PendingEntry[] = [];
  for (const entry of searchPending(group, range, owner)) {
    checkHeld(entries.push(entry));
    if (entries.length === range.count) break;
    if (entries.length % STEP_ELEMENTS === 0) yield;
  }
  return entries;
}

function* summarizePending(group: ConsumerGroup): Steps<Reply> {
  const bounds = group.pendingBounds();
  if (bounds === undefined) return [0, null, null, NULL_ARRAY];
  const owners = yield* mapInSteps(group.consumers(), (consumer) => {
    const count = group.pendingCount(consumer);
    return count === 0 ? [] : [[consumer.name, String(count)]];
  });
  return [group.pendingCount(), ...bounds.map(formatId), owners.flat()];
}

function* listPending(call: Call, keys: CollectionKeys): Steps<Reply> {
  const { args } = call;
  if (args.length === 3) return yield* summarizePending(requireGroup(call, keys));
  if (args.length < 6 || args.length > 9) failSyntax();
  const hasIdle = optionOf(args[3]) === 'idle';
  const idleMsMin = hasIdle ? parseInteger(args[4]) : 0;
  const [start, end, word = failSyntax(), name] = args.slice(hasIdle ? 5 : 3);
  const count = parseInteger(word);
  const range = { first: parseRangeStart(start!), last: parseRangeEnd(end!), count };
  const group = requireGroup(call, keys);
  const owner = name && group.findConsumer(name);
  const found: Reply[] = [];
  if (count <= 0 || (name !== undefined && owner === undefined)) return found;
  let examined = 0;
  for (const entry of searchPending(group, range, owner)) {
    if (++examined % STEP_ELEMENTS === 0) yield;
    checkHeld(found.length);
    if (!isIdle(entry, keys, idleMsMin)) continue;
    const holder = entry.owner === undefined ? ['', -1] : [entry.owner.name, idleMsOf(entry, keys)];
    if (found.push([formatId(entry.id), ...holder, entry.deliveries]) >= count) break;
  }
  return found;
}

/** The clock of a new leader may be behind the time of the delivery. */
export function idleMsOf({ deliveredMs }: PendingEntry, keys: CollectionKeys): number {
  return Math.max(0, keys.nowMs - deliveredMs);
}

/** A released entry is idle for any minimum. */
function isIdle(entry: PendingEntry, keys: CollectionKeys, idleMsMin: number): boolean {
  return entry.owner === undefined || idleMsOf(entry, keys) >= idleMsMin;
}

/** Returns the pending entries that XREADGROUP claims, in their order (idle-index.ts). */
export function* findClaimable(
  group: ConsumerGroup,
  { nowMs }: Pick<CollectionKeys, 'nowMs'>,
  { count, idleMsMin }: { readonly count: number; readonly idleMsMin: number },
): Steps<PendingEntry[]> {
  const { idleIndex, stream } = group;
  for (let added = 0; added < INDEX_CHANGES_MAX; added += SEARCH_STEP) {
    if (group.extendIdleIndex(SEARCH_STEP)) break;
    yield;
  }
  const found: PendingEntry[] = [];
  for (let removed = 0; found.length < count && removed < INDEX_CHANGES_MAX;) {
    const wanted = Math.min(SEARCH_STEP, count - found.length + removed);
    const idle = idleIndex.slice(found.length, wanted).filter(claimableAt(nowMs, idleMsMin));
    const ids = idle.map(({ id }) => id);
    stream.prefetch(ids);
    group.prefetchPending(ids);
    for (const position of idle) {
      if (stream.has(position.id)) found.push(group.findPending(position.id) as PendingEntry);
      else {
        // A deleted entry stays pending, but is not claimed, so no later call need skip it.
        idleIndex.delete(position);
        removed += 1;
      }
    }
    if (idle.length < wanted) break;
    yield;
  }
  return found.slice(0, count);
}

/** Maps each mode of XNACK to what it makes of the number of deliveries. */
const RELEASE_MODES = new Map<string, (deliveries: bigint) => bigint>([
  ['silent', (deliveries) => (deliveries > 0n ? deliveries - 1n : 0n)],
  ['fail', (deliveries) => deliveries],
  ['fatal', () => INT64_MAX],
]);

function parseReleaseOptions(args: readonly Buffer[]) {
  let words: readonly Buffer[] | undefined;
  let deliveries: bigint | undefined;
  let isForced = false;
  for (let at = 4; at < args.length; at++) {
    const option = optionOf(args[at]);
    const left = args.length - 1 - at;
    if (option === 'force') isForced = true;
    else if (option === 'ids' && left > 0) {
      const count = parseAtLeast(args[++at], 1, 'numids must be a positive integer');
      if (count >= left) fail("number of IDs doesn't match numids");
      words = args.slice(at + 1, at + 1 + count);
      at += count;
    } else if (option === 'retrycount' && left > 0) {
      deliveries = parseBigInteger(args[++at]);
      if (deliveries < 0n) fail('Invalid RETRYCOUNT value, must be >= 0');
    } else throwReply(errorWithBytes(`ERR Unrecognized XNACK option '${echo(args[at])}'`));
  }
  if (words === undefined) fail('syntax error, expected IDS keyword');
  return { ids: words.map((word) => parseStrictId(word)), deliveries, isForced };
}

/** Takes entries from their consumers, so that any consumer can claim them at once. */
function* release(call: Call, keys: CollectionKeys): Steps<Reply> {
  const group = requireGroup(call, keys);
  const recount =
    RELEASE_MODES.get(optionOf(call.args[3])) ?? fail('mode must be SILENT, FAIL, or FATAL');
  const { ids, isForced, deliveries: given } = parseReleaseOptions(call.args);
  const releaseEntry = (id: StreamId) => {
    const pending = group.findPending(id);
    if (pending === undefined && !(isForced && group.stream.has(id))) return false;
    const deliveries = given ?? recount(pending?.deliveries ?? 0n);
    group.setPending({ id, owner: undefined, deliveredMs: 0, deliveries });
    return true;
  };
  return yield* sumOverBatches(ids, (batch) => {
    group.prefetchPending(batch);
    return batch.filter(releaseEntry).length;
  });
}

interface ClaimOptions {
  idleMsMin: number;
  deliveredMs: number;
  /** The new number of deliveries; negative to count this delivery. */
  deliveries: bigint;
  isForced: boolean;
  isIdOnly: boolean;
}

/** Gives entries to the consumer that the third argument names. */
class Claim {
  readonly options: ClaimOptions;
  readonly claimed: Reply[] = [];
  /** The ids that were pending although their entries have been deleted. */
  readonly deleted: string[] = [];
  readonly #args: readonly Buffer[];
  readonly #keys: CollectionKeys;
  readonly #replySize: ReplySize;
  #owner: Consumer | undefined;

  constructor({ args, transaction }: Call, keys: CollectionKeys, command: string) {
    const idleMsMin = parseInteger(args[4], `Invalid min-idle-time argument for ${command}`);
    const flags = { isForced: false, isIdOnly: false };
    this.options = { idleMsMin, deliveredMs: keys.nowMs, deliveries: -1n, ...flags };
    this.#args = args;
    this.#keys = keys;
    this.#replySize = (transaction as Transaction).replySize;
  }

  /** Finds or creates the consumer, once the arguments are known to be valid. */
  begin(group: ConsumerGroup): void {
    const [, key, , name] = this.#args as [Buffer, Buffer, Buffer, Buffer];
    this.#owner = openConsumer(this.#keys, { group, key }, name);
  }

  end(group: ConsumerGroup): void {
    const attempt = { nowMs: this.#keys.nowMs, isActive: this.claimed.length > 0 };
    recordAttempt(group, this.#owner as Consumer, attempt);
  }

  take(group: ConsumerGroup, id: StreamId, pending: PendingEntry | undefined): void {
    const { deliveredMs, idleMsMin, isForced, isIdOnly } = this.options;
    const entry = group.stream.get(id);
    if (entry === undefined) {
      if (group.acknowledge(id)) this.deleted.push(formatId(id));
      return;
    }
    if (pending === undefined ? !isForced : !isIdle(pending, this.#keys, idleMsMin)) return;
    const before = pending?.deliveries ?? 1n;
    const counted = isIdOnly ? before : withDelivery(before);
    const deliveries = this.options.deliveries < 0n ? counted : this.options.deliveries;
    group.setPending({ id, owner: this.#owner as Consumer, deliveredMs, deliveries });
    const reply = isIdOnly ? formatId(id) : entryReply(entry);
    this.#replySize.add(reply);
    this.claimed.push(reply);
  }
}

function* claim(call: Call, keys: CollectionKeys): Steps<Reply> {
  const { args } = call;
  const { nowMs } = keys;
  const group = requireGroup(call, keys);
  const claiming = new Claim(call, keys, 'XCLAIM');
  const { options } = claiming;
  const ids: StreamId[] = [];
  for (const word of args.slice(5)) {
    const id = parseId(word);
    if (id === undefined) break;
    ids.push(id);
  }
  let lastId = MIN_ID;
  for (let at = 5 + ids.length; at < args.length; at++) {
    const option = optionOf(args[at]);
    const hasValue = at + 1 < args.length;
    const invalid = `Invalid ${option.toUpperCase()} option argument for XCLAIM`;
    if (option === 'force') options.isForced = true;
    else if (option === 'justid') options.isIdOnly = true;
    else if (option === 'idle' && hasValue) {
      options.deliveredMs = nowMs - parseInteger(args[++at], invalid);
    } else if (option === 'time' && hasValue) {
      options.deliveredMs = parseInteger(args[++at], invalid);
    } else if (option === 'retrycount' && hasValue) {
      options.deliveries = parseBigInteger(args[++at], invalid);
    } else if (option === 'lastid' && hasValue) lastId = parseStrictId(args[++at]);
    else throwReply(errorWithBytes(`ERR Unrecognized XCLAIM option '${echo(args[at])}'`));
  }
  if (options.deliveredMs < 0 || options.deliveredMs > nowMs) options.deliveredMs = nowMs;
  if (lastId > group.position.lastId) group.moveTo({ ...group.position, lastId });
  claiming.begin(group);
  yield* forEachRange(ids.length, (start, end) => {
    const batch = ids.slice(start, end);
    group.prefetchPending(batch);
    group.stream.prefetch(batch);
    for (const id of batch) claiming.take(group, id, group.findPending(id));
  });
  claiming.end(group);
  return claiming.claimed;
}

function* claimIdle(call: Call, keys: CollectionKeys): Steps<Reply> {
  const { args } = call;
  const claiming = new Claim(call, keys, 'XAUTOCLAIM');
  const first = parseRangeStart(args[5] as Buffer);
  let count = CLAIMED_BY_DEFAULT;
  for (let at = 6; at < args.length; at++) {
    const option = optionOf(args[at]);
    if (option === 'justid') claiming.options.isIdOnly = true;
    else if (option !== 'count' || at + 1 === args.length) failSyntax();
    else count = parseClaimCount(args[++at]);
  }
  const group = requireGroup(call, keys);
  const { claimed, deleted } = claiming;
  let examined = 0;
  let cursor = MIN_ID;
  claiming.begin(group);
  for (const pending of searchPending(group, { first, last: MAX_ID, count: count + 1 })) {
    if (claimed.length + deleted.length >= count || ++examined > EXAMINED_PER_CLAIM * count) {
      cursor = pending.id;
      break;
    }
    if (examined % STEP_ELEMENTS === 0) yield;
    claiming.take(group, pending.id, pending);
  }
  claiming.end(group);
  return [formatId(cursor), claimed, deleted];
}

function parseClaimCount(word: Buffer | undefined): number {
  const message = 'COUNT must be > 0';
  const count = parseBigInteger(word, message);
  return count < 1n || count > COUNT_MAX ? fail(message) : Math.min(Number(count), CLAIMED_MAX);
}

const PER_ENTRY = 'O(log N) for each entry';

export const PENDING_COMMANDS = commandGroup('stream', [
  {
    name: 'xack',
    arity: -4,
    flags: 'write fast',
    keys: oneKey('RW update'),
    traits: { ...ELEMENT_UPDATE, waiterEffect: 'none' },
    syntax: 'key group id [id ...]',
    summary: 'Acknowledges pending entries of a consumer group.',
    since: '5.0.0',
    complexity: PER_ENTRY,
    run: onLeader(acknowledge),
  },
  {
    name: 'xnack',
    arity: -7,
    flags: 'write fast',
    keys: oneKey('RW update'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]',
    summary: 'Takes pending entries from their consumers, so that they can be claimed at once.',
    since: '8.8.0',
    complexity: PER_ENTRY,
    run: onLeader(release),
  },
  {
    name: 'xpending',
    arity: -3,
    flags: 'readonly',
    keys: oneKey('RO access'),
    traits: ONE_KEY_ON_LEADER,
    tips: 'nondeterministic_output',
    syntax: 'key group [[IDLE min-idle-time] start end count [consumer]]',
    summary: 'Summarizes or lists the pending entries of a consumer group.',
    since: '5.0.0',
    complexity: 'O(log N) for each consumer or examined entry',
    run: onLeader(listPending),
  },
  {
    name: 'xclaim',
    arity: -6,
    flags: 'write fast',
    keys: oneKey('RW update'),
    traits: ONE_KEY_ON_LEADER,
    tips: 'nondeterministic_output',
    syntax:
      'key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-milliseconds] ' +
      '[RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]',
    summary: 'Gives pending entries to another consumer.',
    since: '5.0.0',
    complexity: PER_ENTRY,
    run: onLeader(claim),
  },
  {
    name: 'xautoclaim',
    arity: -6,
    flags: 'write fast',
    keys: oneKey('RW delete'),
    traits: ONE_KEY_ON_LEADER,
    tips: 'nondeterministic_output',
    syntax: 'key group consumer min-idle-time start [COUNT count] [JUSTID]',
    summary: 'Finds idle pending entries and gives them to a consumer.',
    since: '6.2.0',
    complexity: PER_ENTRY,
    run: onLeader(claimIdle),
  },
]);

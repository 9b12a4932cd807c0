// SCAN, KEYS, RANDOMKEY, DBSIZE, FLUSHDB, FLUSHALL and SWAPDB: commands on all keys of a keyspace,
// on whichever nodes they are stored.
//
// A non-cluster client queries one node and expects the keys of the whole cluster. A Redis Cluster
// client queries every node and adds up the replies. The two cannot be told apart by their
// connections, so the setting `redirect` decides: with `redirect = "moved"` SCAN, KEYS and DBSIZE
// cover only the slots of this node, as in Redis Cluster.

import { randomInt } from 'node:crypto';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { COLLECTION_TYPES, redisNameOf, type ValueType } from '../../../base/data-types.ts';
import { hasCode } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import { parseClientGlob } from '../../../base/glob.ts';
import { TimeSlices } from '../../../base/host/time-slices.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { integer64 } from '../../../base/integer64.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { positionBefore, startOfSlot } from '../../../cluster/keyspace/listing/key-positions.ts';
import { DATABASES, databaseAt } from '../../../dynamo/protocol/keyspace.ts';
import type {
  IssuedWrite,
  KeyPage,
  KeyPosition,
  ListRequest,
  LiveValue,
  WriteOutcome,
} from '../../../dynamo/protocol/request.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import { ManyKeys } from '../../../redis/commands/access/many-keys.ts';
import { findReplicaPattern, findVisibility } from '../../../redis/commands/access/visible-keys.ts';
import { NO_KEYS } from '../../../redis/commands/command.ts';
import { parseCursor } from '../../../redis/commands/element-scan.ts';
import { onlySlotOf } from '../../../redis/commands/keys/pattern-slot.ts';
import {
  describeFailedWrite,
  isFailedWrite,
  NOT_AN_INTEGER,
  readFailedReply,
  replyOf,
  SYNTAX_ERROR,
  UNDECIDED_CAUSE,
} from '../../../redis/commands/replies/error-replies.ts';
import {
  error,
  isError,
  OK,
  type Reply,
  streamedArray,
} from '../../../redis/commands/replies/reply.ts';
import { checkReplySize } from '../../../redis/commands/replies/reply-size.ts';
import type { FailureCause } from '../../../redis/commands/replies/write-failure.ts';
import { KEYLESS, STANDALONE } from '../../../redis/commands/trait-families.ts';
import type { RowTraits } from '../../../redis/commands/traits.ts';
import {
  countInTransaction,
  flushInTransaction,
  isInTransaction,
  listInTransaction,
} from '../../../redis/routing/transaction-listings.ts';
import { type ClientCall, serverCommands } from '../../../redis/server-state/client-call.ts';
import { issueCursor, resolveCursor } from './scan-cursor.ts';

const KEY_LISTING: RowTraits = {
  ...KEYLESS,
  order: 'barrier',
  inTransaction: 'listing',
  wholeKeyspaces: 'selected',
  listsKeys: true,
  isClusterWide: true,
};
const FLUSH: RowTraits = {
  ...KEYLESS,
  order: 'barrier',
  inTransaction: 'flush',
  writesInSteps: true,
};

const PER_KEY = 'O(N) for N keys in the keyspace';
const NO_VALUES_REFUSED = error('ERR NOVALUES option can only be used in HSCAN');
const FLUSH_FIELDS = {
  arity: -1,
  flags: 'write',
  keys: NO_KEYS,
  categories: '@keyspace @write @slow @dangerous',
  tips: 'request_policy:all_shards response_policy:all_succeeded',
  syntax: '[ASYNC | SYNC]',
  since: '1.0.0',
  complexity: PER_KEY,
};

/** The types by the lower-case names that TYPE gives them. */
const TYPES: ReadonlyMap<string, ValueType> = new Map(
  (['string', ...COLLECTION_TYPES] as const).map((type) => [redisNameOf(type).toLowerCase(), type]),
);

/** Default page size, the same as in Redis. */
const COUNT_DEFAULT = 10;
/** Maximum page size; a larger COUNT is capped. Listing 10,000 keys takes a few milliseconds. */
export const COUNT_MAX = 10_000;
/** Page size for commands that page internally. */
export const PAGE_KEYS = 1000;
/** Number of keys per part of the reply to KEYS. */
const PIECE_KEYS = 10_000;

export const SCAN_COMMANDS = [
  ...serverCommands('generic', [
    {
      name: 'scan',
      arity: -2,
      flags: 'readonly',
      keys: NO_KEYS,
      traits: { ...KEY_LISTING, redirectHint: 'lists-keys' },
      tips: 'nondeterministic_output request_policy:special',
      syntax: 'cursor [MATCH pattern] [COUNT count] [TYPE type]',
      summary: 'Lists the keys of the whole cluster page by page; cursors work on every node.',
      since: '2.8.0',
      complexity: 'O(COUNT) per page, so O(N) to visit N keys',
      async run(call) {
        const cursor = parseCursor(call.args[1] as Buffer);
        if (cursor === undefined) return error('ERR invalid cursor');
        const options = parseScanOptions(call.args.slice(2));
        if ('refused' in options) return options.refused;
        const { pattern } = options;
        const type = options.type === undefined ? undefined : TYPES.get(options.type);
        if (options.type !== undefined && type === undefined) return ['0', []];
        const select = keySelector(call, pattern);
        const only = pattern && onlySlotOf(pattern);
        const position = await resolveCursor(call, cursor);
        if (position === undefined || position.slot > (only ?? SLOT_COUNT)) return ['0', []];
        const from = only !== undefined && position.slot < only ? startOfSlot(only) : position;
        const page = await pageOf(call, {
          count: options.count,
          pattern: findReplicaPattern(call, pattern),
          type,
          from,
          lastSlot: only,
        });
        if (page.kind === 'no-answer') return readFailedReply(page);
        const matching = { ...page, keys: await select(page.keys) };
        const keys = type === undefined ? matching.keys : await keysOfType(call, matching, type);
        return isError(keys) ? keys : [issueCursor(call, page.next, cursor), keys];
      },
    },
    {
      name: 'keys',
      arity: 2,
      flags: 'readonly',
      keys: NO_KEYS,
      traits: { ...KEY_LISTING, redirectHint: 'lists-keys' },
      categories: '@keyspace @read @slow @dangerous',
      tips: 'request_policy:all_shards nondeterministic_output_order',
      syntax: 'pattern',
      summary: 'Lists all keys of the cluster that match a glob.',
      since: '1.0.0',
      complexity: PER_KEY,
      async run(call) {
        const pattern = call.args[1] as Buffer;
        const select = keySelector(call, pattern);
        const only = onlySlotOf(pattern);
        // The reply starts with the number of keys, so all of them are buffered. As separate
        // objects they would take ten times the memory.
        const found = new ByteWriter(1024);
        let count = 0;
        let from: KeyPosition | undefined = startOfSlot(only ?? 0);
        while (from !== undefined) {
          const page: KeyPage = await pageOf(call, {
            from,
            lastSlot: only,
            count: PAGE_KEYS,
            pattern,
          });
          if (page.kind === 'no-answer') return readFailedReply(page);
          if (call.session.isClosed) return null;
          for (const key of await select(page.keys)) {
            found.bytes(key);
            count += 1;
          }
          checkReplySize(found.length);
          from = page.next;
        }
        const reader = new ByteReader(found.view());
        return streamedArray(count, async () => {
          const piece: Buffer[] = [];
          while (reader.left > 0 && piece.length < PIECE_KEYS) piece.push(reader.bytes());
          return piece.length === 0 ? undefined : piece;
        });
      },
    },
    {
      name: 'randomkey',
      arity: 1,
      flags: 'readonly',
      keys: NO_KEYS,
      traits: KEY_LISTING,
      tips: 'request_policy:all_shards nondeterministic_output',
      summary: 'Returns a random key.',
      since: '1.0.0',
      run: randomKey,
    },
  ]),
  ...serverCommands('server', [
    {
      name: 'dbsize',
      arity: 1,
      flags: 'readonly fast',
      keys: NO_KEYS,
      traits: KEY_LISTING,
      categories: '@keyspace @read @fast',
      tips: 'request_policy:all_shards response_policy:agg_sum',
      summary: 'Counts the keys of the keyspace in the whole cluster.',
      since: '1.0.0',
      run(call) {
        const countStored = () => countStoredKeys(call);
        return isInTransaction(call) ? countInTransaction(call, countStored) : countStored();
      },
    },
    {
      ...FLUSH_FIELDS,
      name: 'flushdb',
      traits: { ...FLUSH, wholeKeyspaces: 'selected' },
      summary: 'Deletes all keys of the keyspace in the whole cluster.',
      async run(call) {
        return checkFlushSyntax(call) ?? (await flush(call, [call.keyspace]));
      },
    },
    {
      ...FLUSH_FIELDS,
      name: 'flushall',
      traits: { ...FLUSH, wholeKeyspaces: 'all', crossesKeyspaces: true },
      summary: 'Deletes all keys of all keyspaces.',
      async run(call) {
        const everything = call.store.keyspaces.map(({ number }) => number);
        return checkFlushSyntax(call) ?? (await flush(call, everything));
      },
    },
    {
      name: 'swapdb',
      arity: 3,
      flags: 'write fast',
      keys: NO_KEYS,
      traits: { ...STANDALONE, inScript: 'unsupported', namedDatabases: (args) => args.slice(1) },
      categories: '@keyspace @write @fast @dangerous',
      syntax: 'index1 index2',
      summary: 'Swaps the keys of two databases on all nodes.',
      since: '4.0.0',
      run: swapDatabases,
    },
  ]),
];

async function swapDatabases({ args, server, session, store }: ClientCall): Promise<Reply> {
  const databases = args.slice(1).map((word) => Number(integer64(word)));
  const invalid = databases.findIndex((each) => each !== (each | 0));
  if (invalid >= 0) return error(`ERR invalid ${invalid === 0 ? 'first' : 'second'} DB index`);
  if (databases.some((each) => each < 0 || each >= DATABASES)) {
    return error('ERR DB index is out of range');
  }
  if (databases[0] === databases[1]) return OK;
  server.access.logAdminAction(session, `swap of databases ${databases.join(' and ')}`);
  await store.swapDatabases(databases);
  return OK;
}

interface ScanOptions {
  readonly count: number;
  readonly pattern: Buffer | undefined;
  readonly type: string | undefined;
}

function parseScanOptions(words: readonly Buffer[]): ScanOptions | { refused: Reply } {
  let count = COUNT_DEFAULT;
  let pattern: Buffer | undefined;
  let type: string | undefined;
  for (let at = 0; at < words.length; at += 2) {
    const option = (words[at] as Buffer).toString('latin1').toLowerCase();
    const value = words[at + 1];
    if (option === 'novalues') return { refused: NO_VALUES_REFUSED };
    if (value === undefined) return { refused: SYNTAX_ERROR };
    if (option === 'match') pattern = value;
    else if (option === 'type') type = value.toString('latin1').toLowerCase();
    else if (option === 'count') {
      const requested = integer64(value);
      if (requested === undefined) return { refused: NOT_AN_INTEGER };
      if (requested < 1n) return { refused: SYNTAX_ERROR };
      count = Math.min(Number(requested), COUNT_MAX);
    } else return { refused: SYNTAX_ERROR };
  }
  return { count, pattern, type };
}

type PageRequest = Omit<ListRequest, 'keyspace'>;

function pageOf(call: ClientCall, request: PageRequest): Promise<KeyPage> {
  const listStored = () => storedPageOf(call, request);
  return isInTransaction(call) ? listInTransaction(call, request.from, listStored) : listStored();
}

async function countStoredKeys(call: ClientCall): Promise<number> {
  const { keyspace, store, server } = call;
  if (server.redirect !== 'moved') return await store.countKeys(keyspace);
  const slots = ownSlots(call);
  await store.whenCountable(keyspace, slots);
  let count = 0;
  for (const slot of slots) count += store.countKeysInSlot(keyspace, slot);
  return count;
}

async function storedPageOf(call: ClientCall, request: PageRequest): Promise<KeyPage> {
  const { keyspace, store, server } = call;
  if (server.redirect !== 'moved') return store.listKeys({ ...request, keyspace });
  const toSlot = request.lastSlot ?? ((SLOT_COUNT - 1) as Slot);
  const keys: Buffer[] = [];
  const typedKeys = new Set<Buffer>();
  for (const span of ownSlots(call).within({ fromSlot: request.from.slot, toSlot }).spans()) {
    const from = span.fromSlot === request.from.slot ? request.from : startOfSlot(span.fromSlot);
    const count = request.count - keys.length;
    if (count <= 0) return { kind: 'page', keys, typedKeys, next: from };
    const page = await store.listKeys({ ...request, keyspace, from, count, lastSlot: span.toSlot });
    if (page.kind === 'no-answer') return page;
    keys.push(...page.keys);
    for (const key of page.typedKeys ?? []) typedKeys.add(key);
    if (page.next !== undefined) return { kind: 'page', keys, typedKeys, next: page.next };
  }
  return { kind: 'page', keys, typedKeys, next: undefined };
}

/** Returns the keys that hold a value of the type, or the error of a failed read. */
async function keysOfType(
  call: ClientCall,
  { keys, typedKeys }: Extract<KeyPage, { kind: 'page' }>,
  type: string,
): Promise<Reply> {
  const selected = new Set(typedKeys);
  const unknown = keys.filter((key) => !selected.has(key));
  let failure: Reply | undefined;
  await new ManyKeys({ ...call, isTracked: false }, 'none').inspect(unknown, (outcome, key) => {
    if (outcome.kind === 'no-answer') failure ??= readFailedReply(outcome);
    const live = outcome.kind === 'found' ? (outcome.values[0] as LiveValue) : undefined;
    if (live !== undefined && typeOfValue(live) === type) selected.add(key);
    return failure === undefined;
  });
  return failure ?? keys.filter((key) => selected.has(key));
}

/**
 * One replica picks the key, and a listing confirms that the client can see it. If that fails, the
 * reply is a random key of the next page that has keys.
 */
async function randomKey(call: ClientCall): Promise<Reply> {
  const { keyspace, server, store } = call;
  const slots = server.redirect === 'moved' ? ownSlots(call) : SlotSet.ALL;
  const picked = await store.pickKey(keyspace, slots);
  if (picked !== undefined && (findVisibility(call)?.(picked) ?? true)) {
    const from = positionBefore(picked);
    const page = await pageOf(call, { from, lastSlot: from.slot, count: 1 });
    if (page.kind === 'no-answer') return readFailedReply(page);
    if (page.keys.some((key) => key.equals(picked))) return picked;
  }
  const first = randomInt(1, SLOT_COUNT);
  const count = PAGE_KEYS;
  return (
    (await pickFromNextPage(call, { from: startOfSlot(first), count })) ??
    (await pickFromNextPage(call, { from: startOfSlot(0), lastSlot: (first - 1) as Slot, count }))
  );
}

/** Returns a random key of the first page that has keys, or null if no page has any. */
async function pickFromNextPage(call: ClientCall, request: PageRequest): Promise<Reply> {
  const select = keySelector(call);
  let from: KeyPosition | undefined = request.from;
  while (from !== undefined) {
    const page: KeyPage = await pageOf(call, { ...request, from });
    if (page.kind === 'no-answer') return readFailedReply(page);
    const keys = await select(page.keys);
    if (keys.length > 0) return keys[randomInt(keys.length)] as Buffer;
    // The whole keyspace may have to be listed for a user that has few keys.
    if (call.session.isClosed) return null;
    from = page.next;
  }
  return null;
}

/** Returns the slots for which CLUSTER SLOTS names this node. */
function ownSlots({ store, transaction }: ClientCall): SlotSet {
  const { owners, self } = store.cluster.status();
  // The client has sent a transaction to the owner of its slot, which need not be the leader.
  const slot = transaction?.slot ?? -1;
  const node = owners.find(({ from, to }) => from <= slot && slot <= to)?.owner ?? self;
  const own = owners.filter(({ owner }) => owner === node);
  return SlotSet.ofSpans(own.map(({ from, to }) => ({ fromSlot: from, toSlot: to })));
}

/**
 * Returns a function that selects the keys of a page that match the pattern and that the user may
 * see, in time slices. Throws VALUE_TOO_LARGE if the pattern exceeds a limit.
 */
export function keySelector(
  call: ClientCall,
  pattern?: Buffer,
): (keys: readonly Buffer[]) => Promise<readonly Buffer[]> {
  const isVisible = findVisibility(call);
  if (pattern === undefined && isVisible === undefined) return async (keys) => keys;
  const glob = pattern && parseClientGlob(pattern);
  const slices = new TimeSlices(call.server.clock);
  const isSelected = (key: Buffer) => (glob?.matches(key) ?? true) && (isVisible?.(key) ?? true);
  return (keys) => slices.filter(keys, isSelected);
}

/**
 * Flushes keyspaces, and drops their search indexes as Redis does. If all nodes are reachable and
 * the client has no cutoff, a keyspace is dropped as a whole. Otherwise every key that is found
 * gets a tombstone, and a key that is written meanwhile may remain. ASYNC and SYNC behave the same:
 * the reply is sent when the work is done.
 */
async function flush(call: ClientCall, all: readonly KeyspaceNumber[]): Promise<Reply> {
  if (isInTransaction(call)) return await flushInTransaction(call, all);
  const { server, session, store } = call;
  server.access.logAdminAction(
    session,
    `flush of ${all.length === 1 ? `keyspace ${session.database}` : 'all keyspaces'}`,
  );
  const databases = all.map((each) => databaseAt(store.keyspaces, each));
  await store.search?.definitions.dropAllIn(databases);
  const counts = { deleted: 0, unknown: 0 };
  const { issuer } = session;
  const areFlushed = await Promise.all(all.map((keyspace) => store.flush(keyspace, issuer)));
  for (const keyspace of all.filter((_, index) => !areFlushed[index])) {
    let from: KeyPosition | undefined = startOfSlot(0);
    while (from !== undefined) {
      const page = await store.listKeys({ keyspace, from, count: PAGE_KEYS, includesStale: true });
      if (page.kind === 'no-answer') {
        const message = page.isUndecided
          ? UNDECIDED_CAUSE
          : `R=${page.needed}, ${page.got} answered`;
        return flushStopped(counts, { code: 'NOT_ENOUGH_REPLICAS', message });
      }
      const outcomes = await fanOut(page.keys, server.limits.inFlightMax, (key) => {
        return deleteOnMajority(store, { keyspace, key, issuer }).catch(keepNewerValue);
      });
      counts.deleted += outcomes.filter(({ kind }) => kind === 'ok').length;
      counts.unknown += outcomes.filter(({ kind }) => kind === 'indeterminate').length;
      const failed = outcomes.find(isFailedWrite);
      if (failed) return flushStopped(counts, describeFailedWrite(failed));
      from = page.next;
    }
  }
  // A node that has been away learns of new indexes only from the replicas that it has flushed.
  await store.search?.definitions.dropAllIn(databases);
  return OK;
}

/**
 * Deletes a key that some replica holds. If a failed flush has removed the key from another
 * replica, the delete may find nothing and write nothing. An expired value then replaces the stale
 * copies.
 */
async function deleteOnMajority(
  store: ClientCall['store'],
  at: Pick<IssuedWrite, 'keyspace' | 'key' | 'issuer'>,
) {
  const deleted = await store.write({ ...at, change: { kind: 'delete' } });
  if (deleted.kind !== 'condition-failed') return deleted;
  const change = { kind: 'put', value: Buffer.alloc(0), expiresAt: 1 } as const;
  const replaced = await store.write({ ...at, change, condition: 'absent' });
  return isFailedWrite(replaced) ? replaced : deleted;
}

/** A value that is newer than the cutoff counts as written after the flush. */
function keepNewerValue(error: unknown): WriteOutcome {
  if (!hasCode(error, 'STALE_WRITE')) throw error;
  return { kind: 'condition-failed', previous: undefined };
}

function checkFlushSyntax({ args }: ClientCall): Reply | undefined {
  if (args.length === 1) return undefined;
  const isKnown = /^(async|sync)$/i.test((args[1] as Buffer).toString('latin1'));
  return isKnown && args.length === 2 ? undefined : SYNTAX_ERROR;
}

/**
 * Returns the reply for a flush that stopped partway. Retrying is always safe, because deleting a
 * key twice does no harm. `unknown` counts the deletes whose outcome is indeterminate. Keyspaces
 * that were dropped as a whole are not counted.
 */
function flushStopped(
  { deleted, unknown }: { readonly deleted: number; readonly unknown: number },
  { code, message }: FailureCause,
): Reply {
  const others = unknown === 0 ? '' : `, and perhaps ${unknown} more`;
  const known = `at least ${deleted} keys were deleted${others}`;
  // The error code INDETERMINATE is replaced because it would keep clients from retrying.
  const retriable = code === 'INDETERMINATE' ? 'NOT_ENOUGH_REPLICAS' : code;
  return replyOf(retriable, `(${message}; ${known}; safe to retry)`);
}

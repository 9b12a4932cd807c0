import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  mutants,
  readOrExpectedError,
  refuseLargeAllocations,
} from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { ERROR_CODES, hasCode } from '../../../base/errors.ts';
import type { KeyspaceNumber, NodeId, Slot } from '../../../base/ids.ts';
import { actorOf } from '../../causality/dot.ts';
import { readReply, readRequest, writeReply, writeRequest } from './message-codec.ts';
import type { Reply, Request } from './messages.ts';

refuseLargeAllocations(1024 * 1024);

const keyspace = 1 as KeyspaceNumber;
const slot = 12_182 as Slot;
const key = Buffer.from('foo');
const at = { keyspace, slot, key };
const group = { keyspace, members: [0, 2, 300] };
const dot = { actor: actorOf(3, 9), counter: 4 };
const context = [dot];
const ballot = { counter: 300, node: 2 ** 21 - 1 };
const version = { context, siblings: [{ dot, time: 5, expiresAt: 6, isTombstone: false }] };
const value = { value: Buffer.from('bar'), expiresAt: 7, dot, time: 5 };
const nodes = ['a'.repeat(40), 'b'.repeat(40)] as NodeId[];
const receipt = { nodes, fallbacks: nodes.slice(1), durability: 'interval', epoch: 3 } as const;
const transferRange = { keyspace, fromSlot: slot, after: key, toSlot: slot, last: undefined };

const REQUESTS: Request[] = [
  { kind: 'store-copy', ...at, object: Buffer.from('any bytes') },
  { kind: 'read-version', ...at },
  { kind: 'read-object', ...at },
  ...([undefined, 200, 'one', 'quorum', 'local-quorum', 'each-quorum', 'all'] as const).map(
    (r): Request => ({ kind: 'coordinate-get', keyspace, key, r, home: undefined, after: context }),
  ),
  {
    kind: 'coordinate-ranges',
    keyspace,
    key,
    r: 2,
    home: 'east',
    after: undefined,
    ranges: [
      { start: 0, end: -1 },
      { start: -300, end: 2 ** 29 },
    ],
  },
  { kind: 'read-string-pages', keyspace, slot, key, id: 2 ** 51, revision: 9, pages: [1, 700] },
  { kind: 'coordinate-get', keyspace, key, r: 2, home: 'east', after: undefined },
  {
    kind: 'coordinate-write',
    sentMs: 1_800_000_000_000,
    keyspace,
    key,
    condition: 'absent',
    returnPrevious: true,
    w: 3,
    home: 'east',
    before: 2 ** 52,
    context,
    change: { kind: 'put', expiresAt: 'keep', value: Buffer.from('v') },
  },
  {
    kind: 'coordinate-write',
    sentMs: 1_800_000_000_000,
    keyspace,
    key,
    condition: undefined,
    returnPrevious: false,
    w: undefined,
    home: undefined,
    before: undefined,
    context: undefined,
    change: { kind: 'expire', expiresAt: 2 ** 45 },
  },
  ...(['default', 0, 2 ** 45] as const).map(
    (expiresAt): Request => ({
      kind: 'coordinate-write',
      sentMs: 1,
      keyspace,
      key,
      condition: 'present',
      returnPrevious: false,
      w: undefined,
      home: undefined,
      before: undefined,
      context: undefined,
      change: { kind: 'put', expiresAt, value: Buffer.from('v') },
    }),
  ),
  {
    kind: 'coordinate-write',
    sentMs: 1,
    keyspace,
    key,
    condition: undefined,
    returnPrevious: false,
    w: undefined,
    home: undefined,
    before: undefined,
    context: undefined,
    change: { kind: 'edit', name: 'set-bit', words: [Buffer.from('7'), Buffer.from('1')] },
  },
  { kind: 'log-vote', ...group, term: 2 ** 27, last: 2 ** 52 },
  {
    kind: 'log-append',
    ...group,
    term: 7,
    previous: 300,
    maySkip: true,
    epoch: 4,
    committed: 301,
    settled: 300,
    entries: [{ position: 302, epoch: 4, items: key }],
    check: undefined,
  },
  {
    kind: 'log-append',
    ...group,
    term: 7,
    previous: 301,
    maySkip: false,
    epoch: 4,
    committed: 301,
    settled: 300,
    entries: [
      {
        position: 302,
        epoch: 4,
        items: key,
        omitted: [
          { slot, key, dot, time: 2 ** 52, length: 20_000, itemOffset: 1, replyOffsets: [9] },
        ],
      },
    ],
    check: { items: Buffer.from('any items'), expiresAt: 2 ** 41 },
  },
  { kind: 'log-check', ...group, term: 7, items: Buffer.from('any items') },
  { kind: 'log-execute', ...group, sentMs: 2 ** 45, hops: 1, commands: Buffer.from('any') },
  { kind: 'log-results', token: 2 ** 32 - 1 },
  { kind: 'log-nominate', ...group, term: 2 ** 27, waiterCount: 300 },
  { kind: 'log-state' },
  { kind: 'snapshot-pause', id: 2 ** 51, epoch: 7, limitMs: 200, keyspaces: [keyspace] },
  { kind: 'snapshot-take', id: 2 ** 51, members: [0, 2, 300], wallMs: 2 ** 41 },
  { kind: 'snapshot-settle', id: 2 ** 51 },
  { kind: 'snapshot-resume', id: 2 ** 51 },
  { kind: 'snapshot-lease', id: 2 ** 51, action: 'release' },
  { kind: 'snapshot-survey', id: 2 ** 51, keyspace },
  { kind: 'snapshot-scan', id: 2 ** 51, keyspace, from: { slot, after: key }, toSlot: slot },
  { kind: 'restore-many', keyspace, before: 2 ** 51, items: key },
  {
    kind: 'snapshot-changes',
    id: 1,
    keyspace,
    since: { run: 2 ** 40, sequence: 7, epoch: 3, watermark: key },
    slots: [slot],
    after: key,
  },
  { kind: 'snapshot-read', id: 2 ** 51, keyspace, slot, keys: [key, key] },
  { kind: 'log-progress', keyspace, members: [0, 2, 300] },
  { kind: 'request-lease', group, id: 2 ** 32 - 1, epoch: 300, isRenewal: true, reads: 70_000 },
  { kind: 'release-lease', group, id: 7 },
  { kind: 'revoke-lease', group },
  { kind: 'log-inspect', keyspace, members: [0, 2], key },
  {
    kind: 'feed-list',
    keyspace,
    epoch: 4,
    consumer: 3,
    since: { run: 2 ** 35, sequence: 7 },
    from: { slot, after: key },
    toSlot: slot,
    prefix: key,
    count: 9,
  },
  { kind: 'feed-read', keyspace, epoch: 4, keys: [{ slot, key }] },
  {
    kind: 'feed-list-logs',
    keyspace,
    epoch: 4,
    consumer: 3,
    since: { run: 1, sequence: 9 },
    from: { slot, after: key },
    toSlot: slot,
    prefixes: [key],
    count: 7,
    transactionsAfter: [{ keyspace, members: [0, 2], position: 2 ** 50 }],
  },
  {
    kind: 'feed-read-at-cut',
    keyspace,
    epoch: 4,
    keys: [{ slot, key, needsValue: true }],
    groups: [{ keyspace, members: [0, 2], position: 2 ** 50, included: ['t1'] }],
    floor: { run: 1, sequence: 9 },
    flushed: [],
  },
  { kind: 'feed-read-versions', keyspace, epoch: 4, keys: [{ slot, key, needsValue: false }] },
  { kind: 'feed-store', keyspace, epoch: 4, objects: [{ slot, key, object: key }] },
  {
    kind: 'feed-share',
    progress: [{ id: 3, currentMs: 2 ** 41, releasedMs: 9 }],
    acknowledged: { id: 3, atMs: 8, state: { run: 2 ** 35, sequence: 7 } },
  },
  { kind: 'transfer-survey', keyspace, slots: Buffer.alloc(2_048, 5) },
  { kind: 'transfer-plan', range: transferRange, sequence: 2 ** 40 },
  {
    kind: 'transfer-write',
    id: 7,
    range: transferRange,
    order: { number: 3, sequence: 9, bytesMax: 2 ** 27 },
    watermarks: [{ slot, watermark: context }],
  },
  { kind: 'transfer-read', id: 7, file: 'values', offset: 2 ** 33, length: 2 ** 19 },
  { kind: 'transfer-end', id: 2 ** 32 - 1 },
  {
    kind: 'feed-list-prefixes',
    keyspace,
    epoch: 4,
    consumer: 3,
    since: undefined,
    from: { slot, after: undefined },
    toSlot: slot,
    prefixes: [key, key],
    count: 1_000,
  },
  { kind: 'feed-list-removals', keyspace, epoch: 4, from: { slot, after: key }, toSlot: slot },
  { kind: 'log-fence', keyspace, term: 2 ** 27 },
  { kind: 'log-renew', sentMs: 2 ** 45, sender: 2 ** 44, numbers: [1, 300] },
  { kind: 'read-clock' },
  {
    kind: 'exchange-usage',
    accesses: Buffer.alloc(8, 7),
    probe: 2 ** 32 - 1,
  },
  { kind: 'read-backlog' },
  { kind: 'finish-writes', epoch: 300, topology: Buffer.from('{}') },
  { kind: 'reserve-stop', node: 7, generation: 2 ** 35, token: 2 ** 32 - 1, forMs: 60_000 },
  {
    kind: 'scan-keys',
    keyspace,
    from: { slot, after: key },
    toSlot: slot,
    count: 10,
    pattern: Buffer.from('user:*'),
    type: 'hash',
  },
  { kind: 'pick-key', keyspace, slots: Buffer.alloc(2_048, 0x5a) },
  {
    kind: 'save-cursor',
    cursor: 2 ** 53 - 1,
    position: { slot, after: key },
    previous: 0,
  },
  { kind: 'read-cursor', cursor: 2 ** 52 },
  { kind: 'count-keys', keyspace, slots: Buffer.alloc(2_048, 0x5a) },
  { kind: 'begin-flush', keyspace, token: 2 ** 32 - 1 },
  { kind: 'flush', keyspace, token: 1, watermark: context },
  { kind: 'open-purge', keyspace, slots: [slot], leader: 7, epoch: 300, watermark: context },
  {
    ...{ kind: 'raise-watermarks', keyspace, token: 2 ** 32 - 1, nowMs: 2 ** 45, swept: [slot] },
    slots: [{ slot, watermark: context }],
  },
  { kind: 'take-baseline', keyspace, token: 1, slots: [slot] },
  { kind: 'list-changes', keyspace, token: 1, slots: [] },
  { kind: 'digest-keys', keyspace, token: 1, keys: [{ slot, key }] },
  {
    kind: 'compare-digests',
    keyspace,
    from: 7,
    nodes: [{ node: 0, digests: Buffer.alloc(256, 0x5a) }],
  },
  {
    kind: 'compare-range-buckets',
    keyspace,
    slot,
    after: undefined,
    last: Buffer.from('z'),
    digests: Buffer.alloc(256, 0x5a),
  },
  {
    kind: 'compare-ranges',
    keyspace,
    salt: 3,
    ranges: [
      {
        slot,
        after: Buffer.alloc(0),
        last: undefined,
        buckets: 2 ** 31,
        fingerprints: Buffer.from('abcdef'),
      },
    ],
  },
  {
    kind: 'compare-changes',
    keyspace,
    salt: 3,
    ranges: [
      {
        slot,
        after: key,
        last: key,
        buckets: 1,
        fingerprints: Buffer.from('abc'),
        changedSince: 2 ** 40,
      },
    ],
  },
  { kind: 'read-sync-points', keyspace, from: 7, slots: [slot] },
  { kind: 'offer-hints', keyspace, targets: [4, 2 ** 21 - 1], hints: [{ slot, key, version }] },
  { kind: 'read-objects', keyspace, keys: [{ slot, key }] },
  { kind: 'request-turn', nodes: [1, 4], waitedMs: 70_000 },
  { kind: 'store-hint', keyspace, slot, key, target: 2 ** 21 - 1, object: Buffer.from('object') },
  { kind: 'store-many', keyspace, items: Buffer.from('any items') },
  { kind: 'compare-many', keyspace, items: Buffer.from('any items') },
  { kind: 'coordinate-many', keyspace, sentMs: 2 ** 45, items: Buffer.from('any items') },
  { kind: 'read-many', keyspace, items: Buffer.from('any items') },
  { kind: 'store-hints', keyspace, target: 2 ** 21 - 1, items: Buffer.from('any items') },
  { kind: 'prepare', epoch: 8, ballot, birth: 2 ** 32 - 1 },
  { kind: 'accept', epoch: 8, ballot, birth: 0, value: Buffer.from('any topology') },
  { kind: 'read-birth' },
  { kind: 'ask-server', call: Buffer.from('any question') },
  { kind: 'copy-slots', keyspace, from: { slot, after: undefined }, toSlot: slot },
  { kind: 'copy-slots', keyspace, from: { slot, after: Buffer.alloc(0) }, toSlot: slot },
];

const REPLIES: Reply[] = [
  { kind: 'server-says', response: Buffer.from('any answer') },
  { kind: 'clock', ms: 2 ** 45 },
  { kind: 'log-voted', term: 7, isTrusted: true, isGranted: false, leader: 0 },
  { kind: 'log-appended', term: 7, isTrusted: false, isMatched: true, applied: 2 ** 52 },
  { kind: 'log-checked', term: 7, isTrusted: true, count: 300, newer: key },
  { kind: 'log-executed', term: 7, leader: undefined, token: 2 ** 32 - 1, results: key },
  { kind: 'log-states', groups: [{ ...group, term: 7, last: 2 ** 52 }] },
  { kind: 'log-nominated' },
  { kind: 'log-fenced', term: 7 },
  {
    kind: 'snapshot-logs',
    logs: [{ keyspace, members: [0, 2], last: 2 ** 52, applied: 9, settled: 8 }],
    unheard: [2],
  },
  { kind: 'snapshot-confirmed' },
  {
    kind: 'snapshot-surveyed',
    digests: undefined,
    incomplete: Buffer.alloc(2_048, 1),
    flushed: 9,
    position: undefined,
  },
  { kind: 'snapshot-changed', items: key, next: { slot, after: key }, keyCounts: [0, 300] },
  { kind: 'snapshot-position-invalid' },
  { kind: 'restored-many', declined: [0, 300] },
  { kind: 'snapshot-objects', objects: [key, undefined] },
  { kind: 'log-applied', applied: 2 ** 52, skipped: 2 ** 40 },
  { kind: 'log-inspected', intent: { id: 'a', loggedMs: 7, home: { keyspace, members: [1] } } },
  {
    kind: 'feed-listed',
    keys: [{ slot, key }],
    next: { slot, after: key },
    state: { run: 2 ** 35, sequence: 7 },
    hasLostDisk: true,
    historyStart: { run: 2 ** 34, sequence: 3 },
    flushed: context,
    releasedMs: 9,
    rebuilding: [{ fromSlot: slot, toSlot: slot }],
  },
  {
    kind: 'feed-listed-logs',
    listed: {
      keys: [{ slot, key }],
      next: undefined,
      state: { run: 1, sequence: 9 },
      hasLostDisk: false,
      historyStart: { run: 1, sequence: 0 },
      flushed: [],
      releasedMs: 5,
      rebuilding: [],
    },
    logs: [
      {
        keyspace,
        members: [0, 2],
        position: 2 ** 50,
        transactions: [
          { id: 't1', others: [{ keyspace, members: [1] }], opened: 7, committedAfter: 8 },
        ],
        isComplete: true,
      },
    ],
  },
  { kind: 'feed-states-at-cut', states: [{ object: key, isComplete: true }], omittedSequence: 6 },
  { kind: 'feed-cut-expired' },
  { kind: 'feed-states', states: [{ object: key, isComplete: false }] },
  { kind: 'feed-stored' },
  {
    kind: 'feed-shared',
    historyStart: { run: 2 ** 34, sequence: 3 },
    progress: [{ id: 3, currentMs: 2 ** 41, releasedMs: 9 }],
  },
  { kind: 'transfer-surveyed', keys: 3, bytes: 2 ** 40, sequence: 9, isRebuilding: true },
  { kind: 'transfer-planned', range: transferRange, entries: 3, bytes: 400 },
  { kind: 'transfer-written', table: 400, values: 0, end: { slot, key } },
  { kind: 'transfer-bytes', bytes: key },
  { kind: 'transfer-pending' },
  { kind: 'transfer-ended' },
  { kind: 'feed-removals', keys: [{ slot, key }], next: undefined, flushed: context, progress: [] },
  { kind: 'log-renewed', isRenewed: true, missing: [300] },
  {
    kind: 'got',
    outcome: { kind: 'missing', context, receipt: { ...receipt, durability: 'fsync', token: 9 } },
  },
  {
    kind: 'coordinated-many',
    receipts: [receipt, { ...receipt, nodes: receipt.nodes.toReversed(), fallbacks: [] }],
    results: Buffer.from('any results'),
    corrected: [300, 2],
    corrections: [undefined, { kind: 'indeterminate', needed: 2, got: 1 }],
  },
  { kind: 'read-copies', entries: Buffer.from('any entries') },
  {
    kind: 'usage',
    registers: [{ field: 'bytes', value: Number.MAX_SAFE_INTEGER, timeMs: 2 ** 41 }],
    accesses: Buffer.alloc(0),
    usages: [{ scope: 255, slots: 16_384, bytes: 2 ** 40, volatileBytes: 5 }],
    probed: { idleMs: 70_000, frequency: 255 },
  },
  { kind: 'backlog', hints: 500, isRebuilding: true },
  { kind: 'reserved', nodes: [1, 2 ** 21 - 1] },
  { kind: 'copies', items: Buffer.from('any items'), next: undefined },
  { kind: 'copies', items: Buffer.from('any items'), next: { slot, after: key } },
  { kind: 'stored', context },
  { kind: 'stored', context, verdict: 0 },
  { kind: 'stored-many', others: [{ index: 1, context, verdict: 2 ** 52 }] },
  { kind: 'version', version: undefined, hasExpiryMark: true },
  { kind: 'version', version },
  { kind: 'version', version: undefined },
  { kind: 'version', version, isRebuilding: true },
  { kind: 'string-pages', object: key, copies: [{ page: 700, object: key }] },
  { kind: 'object', object: Buffer.from('o') },
  { kind: 'object', object: undefined },
  { kind: 'got', outcome: { kind: 'found', context, receipt, values: [value, value] } },
  {
    kind: 'got',
    outcome: {
      kind: 'found',
      context,
      receipt,
      values: [value],
      merge: { kind: 'merged', siblingsCount: 300 },
    },
  },
  {
    kind: 'got',
    outcome: {
      kind: 'found',
      context,
      receipt,
      values: [value, value],
      merge: { kind: 'unmerged', why: 'no milk' },
    },
  },
  { kind: 'got', outcome: { kind: 'missing', context, receipt } },
  { kind: 'got', outcome: { kind: 'no-answer', needed: 2, got: 1 } },
  { kind: 'got', outcome: { kind: 'no-answer', needed: 2, got: 1, dataCenter: 'west' } },
  { kind: 'got', outcome: { kind: 'no-answer', needed: 2, got: 2, isBehind: true } },
  { kind: 'got', outcome: { kind: 'no-answer', needed: 2, got: 1, isRebuilding: true } },
  { kind: 'wrote', outcome: { kind: 'ok', dot, context, previous: value, receipt } },
  { kind: 'wrote', outcome: { kind: 'condition-failed', previous: undefined } },
  { kind: 'wrote', outcome: { kind: 'indeterminate', needed: 2, got: 1 } },
  {
    kind: 'scanned-keys',
    examined: 3,
    next: { slot, after: Buffer.alloc(0) },
    entries: [{ slot, key, version, hasType: true }],
  },
  { kind: 'scanned-keys', examined: 3, next: undefined, entries: [], isRebuilding: true },
  { kind: 'picked-key', key },
  { kind: 'cursor', position: { slot, after: key } },
  {
    ...{ kind: 'purge-opened', token: 7, last: dot, erasableMs: 2 ** 45, unindexed: [slot] },
    position: 2 ** 50,
    slots: [{ slot, watermark: [] }],
    outsiders: [{ slot, watermark: context }],
  },
  { kind: 'digest-list', digests: Buffer.alloc(16, 0x5a) },
  { kind: 'changed-keys', keys: [{ slot, key }] },
  { kind: 'raised' },
  { kind: 'position', token: 2 ** 32 - 1, last: dot },
  { kind: 'flushed' },
  { kind: 'lease-decided', isGranted: true },
  { kind: 'lease-ended' },
  { kind: 'count', count: 123_456_789_012 },
  { kind: 'digests', nodes: [{ node: 289, digests: Buffer.alloc(64, 0x5a) }] },
  {
    kind: 'ranges',
    ranges: [
      { stoppedAt: Buffer.from('k'), digest: { high: -1, low: 2 }, unmatched: [0, 5], keys: [] },
    ],
    isRebuilding: true,
  },
  { kind: 'sync-points', points: [undefined, { own: 2 ** 40, peer: 1 }] },
  { kind: 'hint-verdicts', verdicts: ['wanted', 'taken', 'deferred'] },
  { kind: 'objects', objects: [undefined, Buffer.from('object')] },
  { kind: 'link-use', isBusy: true, waitsSinceMs: 1_800_000_000_000 },
  { kind: 'link-use', isBusy: false, waitsSinceMs: undefined },
  { kind: 'buckets', differing: 0x8000_0001 },
  { kind: 'stored-many', others: [] },
  { kind: 'stored-many', others: [{ index: 300, context }] },
  { kind: 'compared-many', differing: [0, 300] },
  { kind: 'promised', accepted: undefined },
  { kind: 'promised', accepted: { ballot, value: Buffer.from('any topology') } },
  { kind: 'accepted' },
  { kind: 'outvoted', ballot },
  { kind: 'decided', epoch: 8, value: Buffer.from('any topology') },
  { kind: 'birth', birth: 2 ** 32 - 1 },
  { kind: 'refused', code: 'DISK_FULL', why: 'full', fix: 'Free it.' },
];

for (const request of REQUESTS) {
  test(`a ${request.kind} request round-trips`, () => {
    assert.deepEqual(roundTrip(writeRequest, readRequest, request), request);
  });
}

for (const reply of REPLIES) {
  test(`a ${reply.kind} response round-trips`, () => {
    assert.deepEqual(roundTrip(writeReply, readReply, reply), reply);
  });
}

/** The error codes in the order in which commit 6e9e787 numbers them. */
const FIRST_CODES =
  'BAD_BYTES BAD_CONTEXT BAD_MERGE BAD_OPTION CLOSED CORRUPTION DIRECTORY_LOCKED DISK_FULL ' +
  'FOREIGN_DIRECTORY HINTS_FULL INDETERMINATE IO_ERROR JOB_FAILED KEY_TOO_LONG ' +
  'LEVEL_IMPOSSIBLE LOG_POISONED MERGE_FAILED NEWER_FORMAT NOT_ENOUGH_REPLICAS NO_ANSWER ' +
  'NO_SUCH_KEYSPACE OLDER_FORMAT OVERLOADED PLACEMENT_IMPOSSIBLE PORT_IN_USE ' +
  'TOO_MANY_SIBLINGS UNLAWFUL_MERGE UNREACHABLE VALUE_TOO_LARGE';

test('error codes keep their wire numbers across releases', () => {
  const first = FIRST_CODES.split(' ');
  assert.deepEqual(ERROR_CODES.slice(0, first.length), first);
});

test('arbitrary bytes decode to a message or throw BAD_BYTES', async () => {
  const bytes = fc.uint8Array({ maxLength: 60 });
  await fc.assert(
    fc.property(bytes, (raw) => {
      for (const read of [readRequest, readReply]) {
        try {
          read(new ByteReader(Buffer.from(raw)));
        } catch (error) {
          assert.ok(hasCode(error, 'BAD_BYTES'), String(error));
        }
      }
    }),
    { numRuns: 5_000 },
  );
});

test('a mutated message decodes to a message or throws BAD_BYTES', async () => {
  const requests = REQUESTS.map((request) => encoded(writeRequest, request));
  const replies = REPLIES.map((reply) => encoded(writeReply, reply));
  const readers = [
    ['request', requests, readRequest],
    ['reply', replies, readReply],
  ] as const;
  for (const [what, samples, read] of readers) {
    await fc.assert(
      fc.property(mutants(samples), (bytes) => {
        const message = readOrExpectedError(() => read(new ByteReader(bytes)), ['BAD_BYTES']);
        assert.ok(message === undefined || typeof message.kind === 'string', what);
      }),
      casesOf(5_000),
    );
  }
});

test('a request truncated at any length throws BAD_BYTES', () => {
  for (const request of REQUESTS) {
    const bytes = encoded(writeRequest, request);
    for (let length = 0; length < bytes.length; length++) {
      assert.throws(
        () => readRequest(new ByteReader(bytes.subarray(0, length))),
        (error) => hasCode(error, 'BAD_BYTES'),
      );
    }
  }
});

function roundTrip<T>(
  write: (w: ByteWriter, message: T) => void,
  read: (r: ByteReader) => T,
  message: T,
): T {
  const r = new ByteReader(encoded(write, message));
  const arrived = read(r);
  r.end();
  return arrived;
}

function encoded<T>(write: (w: ByteWriter, message: T) => void, message: T): Buffer {
  const w = new ByteWriter();
  write(w, message);
  return w.copy();
}

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { counterAfter } from '../causality/counter.ts';
import { actorOf } from '../causality/dot.ts';
import { EMPTY_OBJECT, mergeObjects, writeSibling } from '../causality/siblings.ts';
import type { StoredObject } from '../causality/stored-object.ts';
import { DEFAULT_KEYSPACE } from '../protocol/keyspace.ts';
import type { Change, PutExpiry, WriteRequest } from '../protocol/request.ts';
import { checkObjectGrowth, decide, defaultExpiry, needsRead, type ObjectSize } from './change.ts';

const NOW = 1_000;
const usual: Change = { kind: 'put', value: Buffer.from('new'), expiresAt: 'default' };
const put = (text: string): Change => ({ kind: 'put', value: Buffer.from(text), expiresAt: 0 });

function request(change: Change, more: Partial<WriteRequest> = {}): WriteRequest {
  return { keyspace: 0 as KeyspaceNumber, key: Buffer.from('k'), change, ...more };
}

function objectWith(text: string | undefined, expiresAt = 0): StoredObject {
  return writeSibling(EMPTY_OBJECT, [], {
    dot: { actor: actorOf(1, 1), counter: 1 },
    time: 1,
    expiresAt,
    isTombstone: text === undefined,
    value: Buffer.from(text ?? ''),
  });
}

const states = {
  none: EMPTY_OBJECT,
  value: objectWith('old'),
  tombstone: objectWith(undefined),
  expired: objectWith('old', NOW),
};

const table: [string, WriteRequest, Record<keyof typeof states, 'write' | 'condition-failed'>][] = [
  ['SET', request(put('new')), every('write')],
  ['SET NX', request(put('new'), { condition: 'absent' }), onlyValue('condition-failed', 'write')],
  ['SET XX', request(put('new'), { condition: 'present' }), onlyValue('write', 'condition-failed')],
  ['DEL', request({ kind: 'delete' }), onlyValue('write', 'condition-failed')],
  ['EXPIRE', request({ kind: 'expire', expiresAt: 5 }), onlyValue('write', 'condition-failed')],
];

function every(kind: 'write') {
  return { none: kind, value: kind, tombstone: kind, expired: kind } as const;
}

function onlyValue<A, B>(value: A, others: B) {
  return { none: others, value, tombstone: others, expired: others };
}

for (const [name, writeRequest, expected] of table) {
  for (const [state, outcome] of Object.entries(expected)) {
    test(`${name} on ${state}: ${outcome}`, () => {
      assert.equal(
        decide(DEFAULT_KEYSPACE, states[state as keyof typeof states], writeRequest, NOW).kind,
        outcome,
      );
    });
  }
}

test('"unchanged" fails if the counter includes another node\'s increment', () => {
  const counted = (node: number, time: number, effect: bigint) => {
    const write = { dot: { actor: actorOf(node, 1), counter: 1 }, time, expiresAt: 0 };
    const plain = { ...write, isTombstone: false, value: Buffer.from(String(effect)) };
    const sibling = { ...plain, counter: counterAfter(undefined, plain, effect) };
    return writeSibling(EMPTY_OBJECT, [], sibling);
  };
  const seen = counted(1, 9, 5n);
  const both = mergeObjects(seen, counted(2, 3, 2n));
  assert.equal(String(both.siblings[0]?.value), '7');
  for (const [{ context }, outcome] of [
    [seen, 'condition-failed'],
    [both, 'write'],
  ] as const) {
    const writeRequest = request(put('6'), { condition: 'unchanged', context });
    assert.equal(decide(DEFAULT_KEYSPACE, both, writeRequest, NOW).kind, outcome);
  }
});

test('"unchanged" holds if the context covers all siblings, tombstones included', () => {
  const seen = (context: WriteRequest['context']) =>
    request(put('new'), { condition: 'unchanged', context });
  const covering = states.value.context;
  for (const [state, object] of Object.entries(states)) {
    assert.equal(decide(DEFAULT_KEYSPACE, object, seen(covering), NOW).kind, 'write', state);
    const blind = object === EMPTY_OBJECT ? 'write' : 'condition-failed';
    assert.equal(decide(DEFAULT_KEYSPACE, object, seen([]), NOW).kind, blind, state);
    assert.equal(decide(DEFAULT_KEYSPACE, object, seen(undefined), NOW).kind, blind, state);
  }
});

test('"before" holds only if the key has no newer value or tombstone', () => {
  for (const [state, object] of Object.entries(states)) {
    const at = (before: number) =>
      decide(DEFAULT_KEYSPACE, object, request(put('new'), { before }), NOW).kind;
    const siblingTime = object?.siblings[0]?.time ?? 0;
    assert.equal(at(siblingTime), 'write', state);
    if (siblingTime > 0) assert.equal(at(siblingTime - 0.5), 'condition-failed', state);
  }
});

test('KEEPTTL keeps the expiry of a live value but not of an expired value', () => {
  const keep = request({ kind: 'put', value: Buffer.from('new'), expiresAt: 'keep' });
  assert.equal(expiryOf(decide(DEFAULT_KEYSPACE, objectWith('old', 5_000), keep, NOW)), 5_000);
  assert.equal(expiryOf(decide(DEFAULT_KEYSPACE, states.expired, keep, NOW)), 0);
});

test('a write without an expiry gets the default of the keyspace', () => {
  const hourly = { ...DEFAULT_KEYSPACE, ttlMs: 3_600_000 };
  const putting = (expiresAt: PutExpiry, before = states.value) =>
    expiryOf(decide(hourly, before, request({ ...put('new'), expiresAt } as Change), NOW));
  assert.equal(putting('default'), NOW + 3_600_000);
  assert.equal(putting(0), 0);
  assert.equal(putting(2_000), 2_000);
  assert.equal(putting('keep'), 0);
  assert.equal(putting('keep', states.tombstone), NOW + 3_600_000);
  assert.equal(expiryOf(decide(DEFAULT_KEYSPACE, EMPTY_OBJECT, request(usual), NOW)), 0);
  const endless = { ...DEFAULT_KEYSPACE, ttlMs: Number.MAX_SAFE_INTEGER };
  assert.equal(defaultExpiry(endless, NOW), Number.MAX_SAFE_INTEGER);
});

test('a read-modify-write computes the new value and keeps the expiry', () => {
  const append = (text: string) =>
    request({ kind: 'edit', name: 'append', words: [Buffer.from(text)] });
  const written = decide(DEFAULT_KEYSPACE, objectWith('old', 5_000), append('er'), NOW);
  assert.equal(written.kind === 'write' && written.value.toString(), 'older');
  assert.equal(expiryOf(written), 5_000);
  const hourly = { ...DEFAULT_KEYSPACE, ttlMs: 3_600_000 };
  for (const state of [states.none, states.tombstone, states.expired]) {
    const begun = decide(hourly, state, append('new'), NOW);
    assert.equal(begun.kind === 'write' && begun.value.toString(), 'new');
    assert.equal(expiryOf(begun), NOW + 3_600_000);
  }
  const small = { ...DEFAULT_KEYSPACE, limits: { ...DEFAULT_KEYSPACE.limits, objectBytesMax: 5 } };
  const refused = (error: unknown) => hasCode(error, 'VALUE_TOO_LARGE');
  assert.throws(() => decide(small, states.value, append('est'), NOW), refused);
});

test('a read-modify-write that writes nothing returns the current value', () => {
  const add = request({ kind: 'edit', name: 'add', words: [Buffer.from('1')] });
  const decision = decide(DEFAULT_KEYSPACE, states.value, add, NOW);
  assert.equal(decision.kind, 'condition-failed');
  assert.equal(decision.previous?.value.toString(), 'old');
});

test('a write replaces all known siblings, or only the siblings its context covers', () => {
  const known = states.value;
  assert.deepEqual(
    seenBy(decide(DEFAULT_KEYSPACE, known, request(put('new')), NOW)),
    known.context,
  );
  assert.deepEqual(
    seenBy(decide(DEFAULT_KEYSPACE, known, request(put('new'), { context: [] }), NOW)),
    [],
  );
});

test('only writes that depend on the old value need a read first', () => {
  assert.equal(needsRead(request(put('new'))), false);
  assert.equal(needsRead(request(put('new'), { returnPrevious: true })), true);
  assert.equal(needsRead(request({ kind: 'delete' })), true);
});

function expiryOf(decision: ReturnType<typeof decide>): number | undefined {
  return decision.kind === 'write' ? decision.expiresAt : undefined;
}

function seenBy(decision: ReturnType<typeof decide>) {
  return decision.kind === 'write' ? decision.seen : undefined;
}

const limits = { siblingsWarned: 2, siblingsMax: 3, objectBytesMax: 100 };
const LIMITED = { ...DEFAULT_KEYSPACE, limits };

const GROWTHS: readonly (readonly [
  what: string,
  before: ObjectSize,
  after: ObjectSize,
  code?: 'TOO_MANY_SIBLINGS' | 'VALUE_TOO_LARGE',
])[] = [
  ['up to the limit', { siblings: 2, bytes: 90 }, { siblings: 3, bytes: 100 }],
  [
    'one sibling over the limit',
    { siblings: 3, bytes: 9 },
    { siblings: 4, bytes: 12 },
    'TOO_MANY_SIBLINGS',
  ],
  [
    'one byte over the limit',
    { siblings: 1, bytes: 100 },
    { siblings: 1, bytes: 101 },
    'VALUE_TOO_LARGE',
  ],
  [
    'over the limit after merges: growing',
    { siblings: 9, bytes: 900 },
    { siblings: 10, bytes: 990 },
    'TOO_MANY_SIBLINGS',
  ],
  [
    'over the limit after merges: same size',
    { siblings: 9, bytes: 900 },
    { siblings: 9, bytes: 900 },
  ],
  [
    'over the limit after merges: partly resolved',
    { siblings: 9, bytes: 900 },
    { siblings: 5, bytes: 500 },
  ],
];

for (const [what, before, after, code] of GROWTHS) {
  test(`${what}: ${code ?? 'taken'}`, () => {
    const attempt = () => checkObjectGrowth(LIMITED, before, after);
    if (code === undefined) assert.doesNotThrow(attempt);
    else assert.throws(attempt, (error) => hasCode(error, code));
  });
}

test('a key that was deleted and purged since the read has changed', () => {
  const read = objectWith('old').context;
  const watermark = [{ actor: actorOf(1, 1), counter: 2, isClosed: true } as const];
  const purged: StoredObject = { context: watermark, siblings: [] };
  const outcomeWith = (context: WriteRequest['context']) => {
    const writeRequest = request(put('new'), { condition: 'unchanged', context });
    return decide(DEFAULT_KEYSPACE, purged, writeRequest, NOW).kind;
  };
  assert.equal(outcomeWith(read), 'condition-failed');
  assert.equal(outcomeWith(watermark), 'write');
  assert.equal(outcomeWith([]), 'condition-failed');
  assert.equal(outcomeWith(undefined), 'write');
});

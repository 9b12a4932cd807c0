import assert from 'node:assert/strict';
import { test } from 'node:test';
import { actorOf } from '../causality/dot.ts';
import { EMPTY_OBJECT, type ObjectVersion, writeSibling } from '../causality/siblings.ts';
import { COPIES_MAX } from '../protocol/keyspace.ts';
import {
  fromAny,
  type MemberLocations,
  mayCountRebuilding,
} from '../protocol/quorum-requirement.ts';
import { ReadQuorum } from './quorum/read-quorum.ts';
import { WriteQuorum } from './quorum/write-quorum.ts';

const HERE: MemberLocations = { dataCenterOf: () => 'here' };

// Each character is the response for one primary: `+` the primary has a durable copy, `s` a
// fallback has a durable copy, `-` neither does. The list gives the state of the quorum after each
// response.
const WRITES: [w: number, asked: number, answers: string, states: string[]][] = [
  [2, 3, '++', ['waiting', 'reached']],
  [2, 3, '-++', ['waiting', 'waiting', 'reached']],
  [2, 3, '--', ['waiting', 'impossible']],
  [1, 3, '+--', ['reached', 'reached', 'reached']],
  [3, 3, '-', ['impossible']],
  [1, 1, '+', ['reached']],
  [2, 3, '+s', ['waiting', 'reached']],
  [2, 3, 'ss+', ['waiting', 'waiting', 'reached']],
  [1, 3, 's-+', ['waiting', 'waiting', 'reached']],
  [2, 3, 'ss-', ['waiting', 'waiting', 'impossible']],
];

for (const [w, asked, answers, states] of WRITES) {
  test(`W=${w} of ${asked}, responses ${answers}: ${states.join(', ')}`, () => {
    const primaries = Array.from({ length: asked }, (_, member) => member + 5);
    const quorum = new WriteQuorum(fromAny(w), primaries, HERE, true);
    for (const [index, response] of [...answers].entries()) {
      if (response === '+') quorum.addAck(index + 5);
      else if (response === 's') quorum.addFallback(index + 5, index + 50);
      else quorum.addFailure(index + 5);
      assert.equal(quorum.state(), states[index]);
    }
    assert.equal(quorum.isComplete(), answers.length === asked);
    assert.equal(quorum.isEverywhere(), answers === '+'.repeat(asked));
  });
}

test('a write of a migrating slot counts every replica, with the greatest N', () => {
  for (const movedCount of [1, 2, COPIES_MAX]) {
    const replicas = Array.from({ length: COPIES_MAX + movedCount }, (_, member) => member);
    const sides = [replicas.slice(0, COPIES_MAX), replicas.slice(movedCount)];
    const need = sides.map((among) => ({ needed: COPIES_MAX, among }));
    const quorum = new WriteQuorum(need, replicas, HERE, true);
    for (const member of replicas) {
      assert.equal(quorum.state(), 'waiting');
      quorum.addAck(member);
    }
    assert.equal(quorum.state(), 'reached');
    assert.ok(quorum.isComplete() && quorum.isEverywhere());
  }
});

test('acknowledging fallbacks are listed after acknowledging primaries', () => {
  const quorum = new WriteQuorum(fromAny(2), [5, 6, 7], HERE, true);
  quorum.addFallback(6, 9);
  quorum.addAck(7);
  assert.deepEqual(quorum.acked, [7, 9]);
  assert.deepEqual(quorum.fallbacks, [9]);
});

test('a write of a fallback coordinator needs no copy on a primary', () => {
  const quorum = new WriteQuorum(fromAny(2), [5, 6, 7], HERE, false);
  assert.ok(quorum.waitsOnlyFor(5) === false);
  quorum.addFallback(5, 9);
  assert.equal(quorum.state(), 'waiting');
  quorum.addFailure(7);
  assert.ok(quorum.waitsOnlyFor(6) && !quorum.waitsOnlyFor(5));
  quorum.addFallback(6, 10);
  assert.equal(quorum.state(), 'reached');
  assert.deepEqual(quorum.acked, [9, 10]);
});

/** A version in which node 1 wrote `counter` times, each write knowing the one before. */
function written(counter: number): ObjectVersion {
  const sibling = { time: counter, expiresAt: 0, isTombstone: false, value: Buffer.alloc(0) };
  const dot = { actor: actorOf(1, 1), counter };
  return counter === 0 ? EMPTY_OBJECT : writeSibling(EMPTY_OBJECT, [], { ...sibling, dot });
}

test('a read is decided at R responses and names the source of the missing value', () => {
  const quorum = new ReadQuorum(fromAny(2), HERE);
  quorum.addVersion(0, written(1));
  assert.equal(quorum.isDecided(), false);
  quorum.addVersion(1, written(3));
  assert.equal(quorum.isDecided(), true);
  assert.deepEqual(quorum.sources(written(1)), [1]);
  assert.deepEqual(quorum.sources(written(3)), []);
});

test('members behind the merged version are stale, even if they have no copy', () => {
  const quorum = new ReadQuorum(fromAny(3), HERE);
  quorum.addVersion(0, written(2));
  quorum.addVersion(1, undefined);
  quorum.addVersion(2, written(1));
  assert.deepEqual(quorum.stale(quorum.merged()), [1, 2]);
});

test('an unknown key has neither sources nor stale members', () => {
  const quorum = new ReadQuorum(fromAny(2), HERE);
  quorum.addVersion(0, undefined);
  quorum.addVersion(1, undefined);
  assert.deepEqual(quorum.sources(EMPTY_OBJECT), []);
  assert.deepEqual(quorum.stale(quorum.merged()), []);
});

test('a member that fails after responding no longer counts', () => {
  const quorum = new ReadQuorum(fromAny(2), HERE);
  quorum.addVersion(0, written(1));
  quorum.addVersion(1, written(2));
  quorum.addFailure(1);
  assert.equal(quorum.isDecided(), false);
  quorum.addVersion(2, written(1));
  assert.equal(quorum.isDecided(), true);
  assert.deepEqual(quorum.sources(written(1)), []);
});

test('a rebuilding member supplies values but counts only as a last resort', () => {
  const quorum = new ReadQuorum(fromAny(2), HERE);
  quorum.addRebuilding(0, written(3));
  quorum.addVersion(1, written(1));
  assert.deepEqual([quorum.isDecided(), quorum.isFull(), quorum.rebuilding], [false, false, 1]);
  const none = { kind: 'no-answer', needed: 2, got: 1, isRebuilding: true };
  assert.deepEqual(quorum.noResponse(), none);
  assert.deepEqual(quorum.sources(written(1)), [0]);
  quorum.countRebuilding();
  assert.equal(quorum.isDecided(), true);
});

test("a rebuilding member stops counting if another member's value is lost", () => {
  const quorum = new ReadQuorum(fromAny(2), HERE);
  quorum.addRebuilding(0, undefined);
  quorum.addVersion(1, undefined);
  quorum.addRebuilding(2, written(1));
  quorum.countRebuilding();
  assert.equal(quorum.isDecided(), true);
  quorum.addFailure(2);
  assert.deepEqual([quorum.isDecided(), quorum.rebuilding], [false, 1]);
});

test('the failure of a rebuilding member does not affect the other members', () => {
  const quorum = new ReadQuorum(fromAny(1), HERE);
  quorum.addRebuilding(0, undefined);
  quorum.addVersion(1, undefined);
  quorum.addFailure(0);
  assert.deepEqual([quorum.isDecided(), quorum.rebuilding], [true, 0]);
});

// N, W, the number of responses (all from rebuilding replicas), and whether these responses count.
const REBUILDING_CASES: [n: number, w: number, rebuilding: number, areBelieved: boolean][] = [
  [3, 2, 1, false],
  [3, 2, 2, true],
  [3, 1, 1, false],
  [3, 3, 2, false],
  [5, 2, 2, false],
  [5, 3, 3, true],
  [2, 1, 1, false],
];

for (const [n, w, rebuilding, areBelieved] of REBUILDING_CASES) {
  test(`${rebuilding} rebuilding, N=${n}, W=${w}: ${areBelieved ? '' : 'not '}trusted`, () => {
    assert.equal(mayCountRebuilding(rebuilding, { n, w }), areBelieved);
  });
}

test('the purge watermark of a fallback does not count as a copy', () => {
  const quorum = new ReadQuorum(fromAny(2), HERE);
  const watermark = { context: [{ actor: actorOf(1, 1), counter: 7 }], siblings: [] };
  quorum.addVersion(0, undefined);
  quorum.addFallback(3, watermark, { n: 3, reachesPrimaries: false });
  assert.equal(quorum.isDecided(), false);
});

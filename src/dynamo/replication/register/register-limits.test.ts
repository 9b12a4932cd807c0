// The rules for settings and faults that sim/models/register/ does not have.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { actorOf } from '../../causality/dot.ts';
import { fromMillis } from '../../causality/hybrid-clock.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import { nextObject, replacement } from '../../objects/next-object.ts';
import { DEFAULT_KEYSPACE, mergeCopies, SIBLINGS_KEYSPACE } from '../../protocol/keyspace.ts';
import { fromAny } from '../../protocol/quorum-requirement.ts';
import { combineVerdicts, decidePut, isSettledByOnePeer, judgePut } from './put-rules.ts';
import { isMajorityRead, mayVouch } from './read-rules.ts';

const NOW_MS = 1_800_000_000_000;

/** Returns the first write of a node, without an origin. */
function write({ node, effect }: { readonly node: number; readonly effect?: number }) {
  const put = replacement(EMPTY_OBJECT, { value: Buffer.from('1'), expiresAt: 0 });
  const author = {
    nextDot: () => ({ actor: actorOf(node, 1), counter: 1 }),
    nextTime: () => fromMillis(NOW_MS + node),
  };
  const options = { author, order: undefined, mayCount: true, purgedTime: 0, nowMs: NOW_MS };
  return nextObject(DEFAULT_KEYSPACE, EMPTY_OBJECT, { ...put, effect }, options).object;
}

test('one peer settles a put only if two copies are a majority and a quorum', () => {
  equal(isSettledByOnePeer(DEFAULT_KEYSPACE, fromAny(2)), true);
  equal(isSettledByOnePeer(DEFAULT_KEYSPACE, fromAny(3)), false);
  equal(isSettledByOnePeer({ ...DEFAULT_KEYSPACE, n: 4 }, fromAny(2)), false);
  equal(isSettledByOnePeer(SIBLINGS_KEYSPACE, fromAny(2)), false);
});

test('a put fetches the increments without an origin that it has missed', () => {
  const put = write({ node: 2 });
  const copy = mergeCopies(DEFAULT_KEYSPACE, put, write({ node: 1, effect: 1 }));
  const verdict = combineVerdicts(fromMillis(NOW_MS), judgePut(put, copy));
  const progress = { isSettledByOnePeer: true, isAccepted: false, awaitsVerdict: false, verdict };
  equal(decidePut(progress), 'read-missed');
});

test('a read relies on neither a single copy of three nor an untrusted disk', () => {
  equal(isMajorityRead(DEFAULT_KEYSPACE, fromAny(2)), true);
  equal(isMajorityRead(DEFAULT_KEYSPACE, fromAny(1)), false);
  equal(mayVouch({ isTrusted: false, isMarked: false, isExpiryUndecided: false }), false);
});

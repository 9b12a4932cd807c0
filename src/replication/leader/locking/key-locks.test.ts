// Tests who keeps a lock that two transactions want.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { KeyLocks } from './key-locks.ts';

function openTwo() {
  const locks = new KeyLocks();
  const older = locks.open();
  const younger = locks.open();
  ok(locks.acquire(older, 'a') && locks.acquire(younger, 'b') && locks.acquire(younger, 'c'));
  const holders = () => ['a', 'b', 'c'].map((name) => locks.holderOf(name));
  return { locks, older, younger, holders };
}

test('a younger transaction that meets a lock loses all its locks, and gets no other', () => {
  const { locks, older, younger, holders } = openTwo();
  equal(locks.acquire(younger, 'a'), false);
  equal(locks.acquire(younger, 'b'), false);
  deepEqual(holders(), [older, undefined, undefined]);
});

test('an older transaction takes a lock, and keeps it when the loser is released', () => {
  const { locks, older, younger, holders } = openTwo();
  ok(locks.acquire(older, 'b'));
  equal(younger.state, 'lost');
  locks.release(younger);
  deepEqual(holders(), [older, older, undefined]);
  equal(locks.holderCount, 1);
});

test('a release frees only the locks of its holder, however often it has taken them', () => {
  const { locks, older, younger, holders } = openTwo();
  ok(locks.acquire(younger, 'b'));
  locks.release(younger);
  deepEqual(holders(), [older, undefined, undefined]);
  locks.release(older);
  equal(locks.isLocked('a'), false);
});

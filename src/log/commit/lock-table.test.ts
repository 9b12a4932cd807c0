import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { LockTable } from './lock-table.ts';

function createTable() {
  const released: string[] = [];
  const locks = new LockTable(({ id }) => released.push(id));
  const older = locks.open({ sinceMs: 1, id: 'z' });
  const younger = locks.open({ sinceMs: 2, id: 'a' });
  return { locks, older, released, younger };
}

test('a younger transaction waits, and keeps its other locks', () => {
  const { locks, older, released, younger } = createTable();
  equal(locks.acquire(older, 'x'), undefined);
  equal(locks.acquire(younger, 'y'), undefined);
  equal(locks.acquire(younger, 'x'), older);
  equal(locks.holderOf('y'), younger);
  deepEqual(released, []);
  locks.release(older);
  equal(locks.acquire(younger, 'x'), undefined);
});

test('a wounded transaction loses all its locks, and can neither lock nor prepare', () => {
  const { locks, older, released, younger } = createTable();
  for (const name of ['x', 'y']) locks.acquire(younger, name);
  equal(locks.acquire(older, 'x'), undefined);
  equal(locks.holderOf('y'), undefined);
  throws(() => locks.acquire(younger, 'y'));
  throws(() => locks.prepare(younger));
  locks.release(younger);
  equal(locks.holderOf('x'), older, 'a second release leaves the lock of the winner');
  deepEqual(released, [younger.id]);
});

test('a prepared transaction is not wounded, and takes no further lock', () => {
  const { locks, older, younger } = createTable();
  locks.acquire(younger, 'x');
  locks.prepare(younger);
  equal(locks.acquire(older, 'x'), younger);
  throws(() => locks.acquire(younger, 'y'));
});

test('of two transactions of the same age, the same transaction wins in either order', () => {
  for (const ids of ['ab', 'ba']) {
    const { locks } = createTable();
    for (const id of ids) locks.acquire(locks.open({ sinceMs: 1, id }), 'x');
    equal(locks.holderOf('x')?.id, 'a');
  }
});

test('a lock that is taken twice is listed once, and a release empties the table', () => {
  const { locks, older } = createTable();
  for (const name of ['x', 'x']) equal(locks.acquire(older, name), undefined);
  deepEqual(older.names, ['x']);
  ok(!locks.isEmpty);
  locks.release(older);
  ok(locks.isEmpty);
});

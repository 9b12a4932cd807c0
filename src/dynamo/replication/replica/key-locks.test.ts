import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import { KeyLocks } from './key-locks.ts';

const [A, B] = ['a', 'b'].map((key) => {
  return { keyspace: 0 as KeyspaceNumber, slot: 0 as Slot, key: Buffer.from(key) };
}) as [KeyAt, KeyAt];

test('an operation that needs no disk read runs immediately', () => {
  assert.equal(
    new KeyLocks().take(A, () => 7),
    7,
  );
});

test('operations on one key run in order and do not block other keys', async () => {
  const locks = new KeyLocks();
  const log: string[] = [];
  let read: () => void = () => {};
  const disk = new Promise<void>((resolve) => {
    read = resolve;
  });
  const first = locks.take(A, () => disk.then(() => log.push('a1')));
  const second = locks.take(A, () => log.push('a2'));
  locks.take(B, () => log.push('b'));
  assert.deepEqual(log, ['b']);
  read();
  await Promise.all([first, second]);
  assert.deepEqual(log, ['b', 'a1', 'a2']);
});

test('a failed operation does not block the operations queued behind it', async () => {
  const locks = new KeyLocks();
  const failed = locks.take(A, () => Promise.reject(new Error('disk')));
  const next = locks.take(A, () => 'done');
  await assert.rejects(async () => failed, /disk/);
  assert.equal(await next, 'done');
});

test('a key stays locked when another key of its slot is released', async () => {
  const locks = new KeyLocks();
  const areFree = () => [A, B].map((at) => locks.isFree(new KeySpan().of(at)));
  const disk = Promise.withResolvers<void>();
  const slow = locks.take(A, () => disk.promise);
  const quick = locks.take(B, () => Promise.resolve());
  assert.deepEqual(areFree(), [false, false]);
  await quick;
  assert.deepEqual(areFree(), [false, true]);
  disk.resolve();
  await slow;
  assert.deepEqual(areFree(), [true, true]);
});

import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { crc32 } from '../../../base/checksum.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { actorOf } from '../../causality/dot.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import { digestOf } from '../../protocol/key-digest.ts';
import type { KeyVersion } from '../../protocol/messages/messages.ts';
import {
  type DigestedKey,
  findDifferences,
  fingerprintsOf,
  respondToFingerprints,
} from './key-fingerprints.ts';

const AT = { keyspace: 0 as KeyspaceNumber, slot: 0 as Slot };

function digest({ key, version }: KeyVersion) {
  return digestOf(7, { ...AT, key }, version.context);
}

/** Returns a key whose version covers `counter` writes, or no key if `counter` is 0. */
function keyWithWrites(n: number, counter: number): DigestedKey[] {
  if (counter === 0) return [];
  const key = Buffer.from(`key-${n}`);
  const dot = { actor: actorOf(1, 1), counter };
  const facts = { dot, time: 0 as never, expiresAt: 0, isTombstone: false };
  const version = { context: [dot], siblings: [facts] };
  return [{ key, version, hash: crc32(key), digest: digest({ key, version }) }];
}

function compareKeys(ours: readonly DigestedKey[], theirs: readonly DigestedKey[], salt: number) {
  const response = respondToFingerprints(fingerprintsOf(ours, salt), salt, theirs);
  return findDifferences({ ours, response, digestOf: digest, absent: EMPTY_OBJECT });
}

test('all differences are found, including which side is missing the write', async () => {
  const copies = fc.array(fc.tuple(fc.nat(2), fc.nat(2)), { maxLength: 80 });
  const check = fc.property(copies, fc.nat(2 ** 32 - 1), (copies, salt) => {
    const ours = copies.flatMap(([one], n) => keyWithWrites(n, one));
    const theirs = copies.flatMap(([, two], n) => keyWithWrites(n, two));
    const expected = copies.flatMap(([one, two], n) => {
      return one === two ? [] : [`key-${n} ${one < two} ${two < one}`];
    });
    const { found, isComplete } = compareKeys(ours, theirs, salt);
    const texts = found.map(
      ({ key, missingLocally, missingRemotely }) => `${key} ${missingLocally} ${missingRemotely}`,
    );
    deepEqual(texts.sort(), expected.sort());
    equal(isComplete, true);
  });
  await fc.assert(check);
});

test('a fingerprint collision is detected, and resolved with another salt', () => {
  const byPrint = new Map<string, DigestedKey>();
  let pair: [DigestedKey, DigestedKey] | undefined;
  for (let n = 0; pair === undefined; n++) {
    const [key] = keyWithWrites(n, 1) as [DigestedKey];
    const print = fingerprintsOf([key], 1).toString('hex');
    const twin = byPrint.get(print);
    if (twin !== undefined) pair = [twin, key];
    byPrint.set(print, key);
  }
  const [mine, theirs] = pair;
  const counts = (...scenario: Parameters<typeof compareKeys>) => {
    const { found, isComplete } = compareKeys(...scenario);
    return [found.length, isComplete];
  };
  deepEqual(counts([mine], [theirs], 1), [0, false]);
  deepEqual(counts([mine], [theirs], 2), [2, true]);
  // All other differences are still found.
  deepEqual(counts([mine, ...keyWithWrites(-1, 1)], [theirs], 1), [1, false]);
  // If one of the colliding keys has changed, the fingerprint of the other matches its old version.
  const [later] = keyWithWrites(Number(mine.key.toString().slice(4)), 2) as [DigestedKey];
  deepEqual(counts([mine, theirs], [later, theirs], 1), [1, true]);
});

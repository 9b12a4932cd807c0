import { deepEqual, notDeepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { actorOf } from '../causality/dot.ts';
import { encodeObject } from '../causality/object-format.ts';
import { isSameNode, type VectorEntry, type VersionVector } from '../causality/version-vector.ts';
import { DigestSum, digestChange, digestOf } from './key-digest.ts';

const keys = fc.record({
  keyspace: fc.constantFrom(0, 1).map((number) => number as KeyspaceNumber),
  slot: fc.constant(0 as Slot),
  key: fc.uint8Array({ maxLength: 20 }).map((bytes) => Buffer.from(bytes)),
});
const counters = fc.oneof(
  fc.integer({ min: 1, max: 4 }),
  fc.constantFrom(300, 2 ** 31, 2 ** 53 - 1),
);
const contexts: fc.Arbitrary<VersionVector> = fc
  .uniqueArray(fc.tuple(fc.nat(3), fc.constantFrom(0, 1, 2 ** 32 - 2)), {
    selector: String,
    maxLength: 4,
  })
  .chain((actors) => {
    const sorted = actors
      .map(([node, incarnation]) => actorOf(node + 1, incarnation + 1))
      .sort(order);
    return fc.tuple(
      ...sorted.map((actor) => fc.record({ actor: fc.constant(actor), counter: counters })),
    );
  })
  .chain((entries) => {
    // The first entry of a node can be closed.
    return fc.constantFrom(entries, entries.map(withClosed));
  });

function withClosed(entry: VectorEntry, i: number, entries: VersionVector): VectorEntry {
  const before = entries[i - 1];
  const isFirst = before === undefined || !isSameNode(before, entry);
  return isFirst ? { ...entry, isClosed: true } : entry;
}

function order(a: number, b: number): number {
  return a - b;
}

test('successive changes of a key add up to the digest of its last context', async () => {
  const check = fc.property(fc.nat(2 ** 32 - 1), keys, fc.array(contexts), (seed, at, steps) => {
    let [high, low] = [0, 0];
    let known: VersionVector = [];
    for (const next of steps) {
      const change = digestChange(seed, at, known, next);
      [high, low] = [high ^ change.high, low ^ change.low];
      known = next;
    }
    deepEqual({ high, low }, digestOf(seed, at, known));
  });
  await fc.assert(check);
});

test('a different key, keyspace, context or cluster gives a different digest', async () => {
  const copies = fc.tuple(fc.nat(3), keys, contexts);
  const check = fc.property(copies, copies, (a, b) => {
    fc.pre(a[2].length > 0 && JSON.stringify(a) !== JSON.stringify(b));
    notDeepEqual(digestOf(...a), digestOf(...b));
  });
  await fc.assert(check, { numRuns: 2_000 });
});

test('an empty context has the digest 0', () => {
  const at = { keyspace: 0 as KeyspaceNumber, slot: 0 as Slot, key: Buffer.from('k') };
  deepEqual(digestOf(7, at, []), { high: 0, low: 0 });
});

test('digests of encoded copies equal the digests of the decoded copies', async () => {
  const sum = new DigestSum();
  const span = new ByteSpan();
  const sides = fc.tuple(contexts, contexts);
  const check = fc.property(fc.nat(2 ** 32 - 1), keys, sides, (seed, at, [before, after]) => {
    span.pointAt(Buffer.concat([Buffer.from('<'), at.key, Buffer.from('>')]), 1, at.key.length);
    sum.begin(seed, at.keyspace, span);
    for (const context of [before, after]) {
      const object = encodeObject({ context, siblings: [] });
      sum.add(Buffer.concat([Buffer.from('...'), object]), 3);
    }
    const { high, low } = sum;
    deepEqual({ high, low }, digestChange(seed, at, before, after));
  });
  await fc.assert(check, { numRuns: 1_000 });
});

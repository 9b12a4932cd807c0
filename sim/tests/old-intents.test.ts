// Tests that the log finishes the transactions that release 967a4e78 left unfinished
// (replication/leader/execution/old-intents.ts). Such a transaction is stored as one value, its
// intent.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteWriter } from '../../src/base/bytes.ts';
import { fromMillis } from '../../src/causality/hybrid-clock.ts';
import { type VersionVector, writeVector } from '../../src/causality/version-vector.ts';
import { intentKeyOf } from '../../src/replication/leader/execution/old-intents.ts';
import { slotOf } from '../../src/ring/slot.ts';
import { LATEST } from '../cluster/cluster.ts';
import { started } from '../cluster/led-slot.ts';
import { transact } from '../cluster/test-transactions.ts';

interface Leftover {
  /** Whether the old leader wrote the first key before it died. */
  readonly hasWritten?: boolean;
  /** Whether a later leader marked the intent as begun. */
  readonly isMarked?: boolean;
  /** Whether a client has set the first key since. */
  readonly isOverwritten?: boolean;
}

const CASES: readonly (readonly [Leftover, expected: readonly string[]])[] = [
  [{}, ['new', 'new']],
  [{ hasWritten: true }, ['new', 'new']],
  [{ hasWritten: true, isOverwritten: true }, ['newer', 'new']],
  [{ isMarked: true, isOverwritten: true }, ['newer', 'new']],
  [{ isOverwritten: true }, ['newer', 'old']],
];

/** Encodes an intent that sets each key to `new`. */
function encodeIntent(time: number, reads: ReadonlyMap<string, VersionVector>, mark?: Buffer) {
  const w = new ByteWriter();
  w.u8(1);
  w.varint(time);
  w.varint(reads.size + (mark ? 1 : 0));
  for (const [key, context] of reads) {
    w.bytes(Buffer.from(key));
    writeVector(w, context);
    w.u8(1);
    w.varint(0);
    w.bytes(Buffer.from('new'));
  }
  if (mark) {
    w.bytes(mark);
    writeVector(w, []);
    w.u8(0);
  }
  return w.copy();
}

function keysOf(index: number) {
  return [`{${index}}a`, `{${index}}b`] as const;
}

/** Starts a cluster in which each leftover has a slot of its own, with the keys of keysOf(). */
async function startWith(leftovers: readonly Leftover[]) {
  // Purging would remove the intents.
  const { cluster, node, world } = await started({ purgePauseMs: 3_600_000 });
  const put = async (key: string | Buffer, value: string | Buffer, expiresAt = 0) => {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt } as const;
    const request = { keyspace: LATEST, key: Buffer.from(key), change };
    const outcome = await world.settle(node('n1').write(request));
    ok(outcome.kind === 'ok');
    return outcome.context;
  };
  for (const [index, { hasWritten, isMarked }] of leftovers.entries()) {
    const keys = keysOf(index);
    const reads = new Map<string, VersionVector>();
    for (const key of keys) reads.set(key, await put(key, 'old'));
    const intentKey = intentKeyOf(slotOf(Buffer.from(keys[0])));
    // No earlier write has the time of the transaction.
    await world.runFor(2);
    const time = fromMillis(node('n1').wallMs());
    await put(intentKey, encodeIntent(time, reads, isMarked ? intentKey : undefined), 1);
    if (hasWritten) await put(keys[0], 'new');
  }
  // The author of an intent never wrote again under the same actor.
  cluster.crash('n1');
  await world.settle(cluster.start('n1'));
  await world.runFor(3_000);
  return { cluster, node, world, put };
}

test('an unfinished transaction of 967a4e78 is applied whole or not at all', async () => {
  const { cluster, node, world, put } = await startWith(CASES.map(([leftover]) => leftover));
  for (const [index, [leftover, expected]] of CASES.entries()) {
    const keys = keysOf(index);
    if (leftover.isOverwritten) await put(keys[0], 'newer');
    const { seen } = await world.settle(
      transact(
        node('n2'),
        LATEST,
        keys.map((key) => [key]),
      ),
    );
    deepEqual(seen, expected, JSON.stringify(leftover));
  }
  equal(await world.settle(node('n3').countKeys(LATEST)), 2 * CASES.length, 'no intent is a key');
  await world.settle(cluster.closeAll());
});

test('no command sees half of such a transaction while a large transaction has locks', async () => {
  const { node, world } = await startWith([{ hasWritten: true }]);
  const large = transact(node('n2'), LATEST, [['{0}other'], 1_000]);
  await world.runFor(500);
  const reads = [1, 2, 3].map(() => transact(node('n2'), LATEST, [['{0}a'], ['{0}b']]));
  for (const { seen } of await world.settle(Promise.all(reads))) deepEqual(seen, ['new', 'new']);
  equal((await world.settle(large)).kind, 'executed');
});

test('a command waits if a large transaction has locked only a key of an intent', async () => {
  const { node, world } = await startWith([{ hasWritten: true }]);
  // The large transaction begins in another slot, and so has not looked for the intent.
  const large = transact(node('n2'), LATEST, [['{1}other'], '{0}b', 1_000]);
  await world.runFor(500);
  deepEqual((await world.settle(transact(node('n2'), LATEST, [['{0}a']]))).seen, ['new']);
  equal((await world.settle(large)).kind, 'executed');
});

// Tests that hints are delivered, and a rolling restart can go on, while clients keep a node busy.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Admission } from '../../../../../src/dynamo/admission/admission.ts';
import { actorOf, type Dot } from '../../../../../src/dynamo/causality/dot.ts';
import { encodeObject } from '../../../../../src/dynamo/causality/object-format.ts';
import type { StoredObject } from '../../../../../src/dynamo/causality/stored-object.ts';
import { EMPTY_VECTOR } from '../../../../../src/dynamo/causality/version-vector.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { Side } from '../../../../../test/support/replication/test-sides.ts';
import { TestServer } from '../../../../../test/support/storage/test-engine.ts';
import { LATEST as keyspace } from '../../../../cluster/cluster.ts';
import { started } from '../../../../cluster/led-slot.ts';

/** Restarts n3, which misses a write of each key. n1 keeps the hints. */
async function restartMissing(keys: readonly string[], delayMsMin: number) {
  const options = { keyspaces: [DEFAULT_KEYSPACE], antiEntropyMs: 3_600_000 };
  const { cluster, node, world } = await started(options);
  const put = async (key: string, text = 'v') => {
    const change = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
    return await node('n1').write({ keyspace, key: Buffer.from(key), change });
  };
  await world.settle(cluster.stop('n3'));
  await world.runUntil(() => !cluster.wouldSendTo('n1', 'n3'));
  await world.settle(Promise.all(keys.map((key) => put(key))));
  await world.runFor(100);
  const hints = () => node('n1').metrics().hintsPending.size;
  equal(hints(), 1);
  world.network.setLink('n3', 'n1', { delayMsMin });
  await world.settle(cluster.start('n3'));
  /** Calls `load` every few milliseconds, until n2 may stop. */
  const waitUntilSafe = async (load: () => unknown, withinMs: number) => {
    const advice = () => node('n1').members.adviceToStop('n2');
    for (const endMs = world.nowMs + withinMs; world.nowMs < endMs; await world.runFor(10)) {
      load();
      if (advice().isSafe) break;
    }
    equal(advice().why, undefined);
    equal(hints(), 0);
  };
  return { node, put, waitUntilSafe };
}

test('the hint for a key that is written all the time is delivered', async () => {
  const { put, waitUntilSafe } = await restartMissing(['hot'], 30);
  await waitUntilSafe(() => put('hot'), 6_000);
});

test('hints are delivered to a target that responds slowly', async () => {
  const keys = Array.from({ length: 400 }, (_, index) => `key ${index}`);
  const { waitUntilSafe } = await restartMissing(keys, 100);
  await waitUntilSafe(() => undefined, 8_000);
});

test('a node that stays overloaded delivers its hints', async () => {
  const { node, waitUntilSafe } = await restartMissing(['key'], 0);
  const admission = node('n1').gate as Admission;
  while (!admission.isFull('write')) admission.enter('write', 0);
  await waitUntilSafe(() => ok(admission.refusal('write')), 12_000);
});

test('a hint stays if a further write relies on it during its delivery', async () => {
  const server = new TestServer();
  const { replica } = new Side(0, await server.restart(), server.world.node('other').boot().clock);
  const key = Buffer.from('key');
  const at = { keyspace, slot: slotOf(key), key };
  const hint = { target: 7, at, sinceMs: 1 };
  const context = [{ actor: actorOf(2, 1), counter: 1 }];
  const sibling = { dot: context[0] as Dot, time: 1, expiresAt: 0, isTombstone: false, value: key };
  const object = encodeObject({ context, siblings: [sibling] } as StoredObject);
  /** The target confirms an earlier copy. Returns whether that removes the hint. */
  const deliver = async (isReliedOn: boolean) => {
    await replica.hinted.beginHintDelivery(hint);
    if (isReliedOn) await replica.hinted.addHints(hint.target, [at]);
    return await replica.hinted.removeDeliveredHint(hint, [EMPTY_VECTOR], undefined);
  };
  await server.settle(Promise.resolve(replica.mergeFor(hint.target, DEFAULT_KEYSPACE, at, object)));
  equal(await server.settle(deliver(true)), false);
  equal(await server.settle(deliver(false)), true);
});

test('a stop is refused for hints that no heartbeat has reported yet', async () => {
  const options = { keyspaces: [DEFAULT_KEYSPACE], antiEntropyMs: 3_600_000 };
  const { node, world } = await started(options);
  await world.runUntil(() => node('n2').members.adviceToStop('n2').isSafe);
  // Each write reaches n3 too late for its coordinator, which keeps a hint.
  world.node('n3').directory.setPace({ syncMs: 60_000 });
  const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
  await world.settle(
    Promise.resolve(node('n1').write({ keyspace, key: Buffer.from('k'), change })),
  );
  await world.runUntil(() => node('n1').metrics().hintsPending.size > 0);
  equal(node('n2').members.adviceToStop('n2').why, undefined, 'the heartbeats show no hints');
  const { why } = await world.settle(node('n2').members.reserveStop('n2'));
  equal(why, 'hints are still being delivered by n1');
});

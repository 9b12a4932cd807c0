import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../../sim/world/sim-host.ts';
import { Side } from '../../../../test/support/replication/test-sides.ts';
import { OWNER } from '../../../../test/support/storage/test-engine.ts';
import { ByteReader } from '../../../base/bytes.ts';
import { actorOf } from '../../../dynamo/causality/dot.ts';
import { encodeObject } from '../../../dynamo/causality/object-format.ts';
import { DEFAULT_KEYSPACE } from '../../../dynamo/protocol/keyspace.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { CopyPosition } from '../../../dynamo/protocol/messages/messages.ts';
import type { SendRequest } from '../../../dynamo/protocol/peers.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { openEngine } from '../../../parts/storage/open-engine.ts';
import { createLiveSource } from './copy-source.ts';
import { QuorumCopies } from './quorum-copies.ts';
import { readPart } from './slot-part.ts';

const { number: keyspace } = DEFAULT_KEYSPACE;
const slot = slotOf(Buffer.from('a'));

test('a stale replica with megabytes of purged keys does not resurrect them', async () => {
  const world = new SimWorld(1);
  const sides: Side[] = [];
  for (const self of [0, 1]) {
    const host = world.node(`n${self}`).boot();
    sides.push(new Side(self, await world.settle(openEngine(host, OWNER)), host.clock));
  }
  const [clean, stale] = sides as [Side, Side];
  clean.meet(stale);
  stale.meet(clean);
  const put = (side: Side, name: string, counter: number, bytes: number) => {
    const key = Buffer.from(`{a}${name}`);
    const dot = { actor: actorOf(9, 1), counter };
    const sibling = { dot, time: 1, expiresAt: 0, isTombstone: false, value: Buffer.alloc(bytes) };
    const object = encodeObject({ context: [dot], siblings: [sibling] });
    return side.replica.merge(DEFAULT_KEYSPACE, { keyspace, slot, key }, object, {
      source: 'other-nodes',
    });
  };
  for (let n = 10; n < 60; n++) await put(stale, `erased-${n}`, n, 100_000);
  for (const side of sides) {
    await put(side, 'begin', 100, 1);
    await put(side, 'kept', 101, 1);
  }
  clean.context.watermarks.load({ keyspace, slot }, [{ actor: actorOf(9, 1), counter: 60 }]);

  // Each request is routed through the opposite side.
  let requestCount = 0;
  const sendRequest: SendRequest = (member, request) => {
    requestCount += 1;
    ok(requestCount < 1_000, 'paging must terminate');
    const sender = member === 0 ? stale : clean;
    return new Promise((onResponse) => {
      const call = { request, onResponse: (_: number, response: never) => onResponse(response) };
      void sender.context.peers.sendRequest([member], call as never);
    });
  };
  const { digestSeed, view } = clean.context;
  const copies = new QuorumCopies(createLiveSource(view, sendRequest), digestSeed);
  const found: string[] = [];
  const ends: boolean[] = [];
  let from: CopyPosition | undefined;
  do {
    const portion = await world.settle(
      copies.readPortion({ keyspace, slots: [slot], from }),
      60_000,
    );
    for (const reader = new ByteReader(portion.parts); reader.left > 0;) {
      const { isLast, items } = readPart(reader);
      ends.push(isLast);
      const keys = new ItemReader(keyspace, items);
      while (keys.next()) found.push(String(keys.key.view()));
    }
    from = portion.next;
  } while (from !== undefined);
  deepEqual(found, ['{a}begin', '{a}kept']);
  equal(ends.at(-1), true);
});

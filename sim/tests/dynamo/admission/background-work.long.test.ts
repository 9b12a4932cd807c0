// Tests that nodes tell their budget for background work about their clients, and that a move ends
// whatever the load is. background-budget.test.ts counts the shares of each kind of work.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Admission } from '../../../../src/dynamo/admission/admission.ts';
import { DEFAULT_KEYSPACE } from '../../../../src/dynamo/protocol/keyspace.ts';
import { LATEST as keyspace } from '../../../cluster/cluster.ts';
import { started } from '../../../cluster/led-slot.ts';

const FOUNDERS = ['n1', 'n2', 'n3'];
const KEYS = 2_000;

type Fixture = Awaited<ReturnType<typeof started>>;

/** Adds a fourth node, and calls `load` every 10 ms. Returns the highest restraint of n1. */
async function grow(load: (fixture: Fixture) => void): Promise<number> {
  const fixture = await started({ keyspaces: [DEFAULT_KEYSPACE] });
  const { cluster, node, world } = fixture;
  const change = { kind: 'put', value: Buffer.alloc(100), expiresAt: 0 } as const;
  for (let from = 0; from < KEYS; from += 200) {
    const keys = Array.from({ length: 200 }, (_, at) => Buffer.from(`key ${from + at}`));
    await world.settle(Promise.all(keys.map((key) => node('n1').write({ keyspace, key, change }))));
  }
  ok(await world.settle(cluster.join('n4')));
  const hasMoved = () => {
    return cluster.topology.placement.moving === undefined && node('n4').metrics().slotsHeld > 0;
  };
  let restraint = 0;
  for (const endMs = world.nowMs + 20_000; !hasMoved(); await world.runFor(10)) {
    ok(world.nowMs < endMs, 'the move ends');
    load(fixture);
    restraint = Math.max(restraint, node('n1').metrics().background.restraint);
  }
  return restraint;
}

function read({ node }: Fixture, count: number): void {
  for (let n = 0; n < count; n++) void node('n2').get({ keyspace, key: Buffer.from(`key ${n}`) });
}

test('a move beside 100 requests a second does not give way', async () => {
  equal(await grow((fixture) => read(fixture, 1)), 0);
});

test('a move gives way on a saturated node, also to the clients of another node', async () => {
  const restraint = await grow((fixture) => {
    fixture.world.node('n1').quartz.setBusy(1);
    read(fixture, 5);
  });
  ok(restraint > 0);
});

test('a move ends although all its senders keep rejecting requests', async () => {
  const restraint = await grow(({ node }) => {
    for (const name of FOUNDERS) {
      const admission = node(name).gate as Admission;
      while (!admission.isFull('write')) admission.enter('write', 0);
      ok(admission.refusal('write'));
    }
  });
  ok(restraint > 0);
});

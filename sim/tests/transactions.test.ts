// Tests that transactions go on through planned changes: a restart of their leader, and a change of
// their primaries.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { withChangedMember } from '../../src/topology/steps.ts';
import type { AgreedTopology } from '../../src/topology/topology.ts';
import { LATEST } from '../cluster/cluster.ts';
import { findRoles, started } from '../cluster/led-slot.ts';
import { type Item, transact } from '../cluster/test-programs.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';

/** Far below the time that the failure detector takes. */
const WAIT_MS_MAX = 500;

const pairIn = (tag: number): Item[] => ['a', 'b'].map((name) => [`{${tag}}${name}`, 'text']);

test('transactions continue while their leader restarts gracefully', async () => {
  const setting = await started();
  const { cluster, node, world } = setting;
  const { leader, next } = await findRoles(setting);
  const transactFor = async (ms: number) => {
    for (const endMs = world.nowMs + ms; world.nowMs < endMs; await world.runFor(20)) {
      const beganMs = world.nowMs;
      equal((await world.settle(transact(node(next), LINEAR.number, pairIn(1)))).kind, 'executed');
      ok(world.nowMs - beganMs < WAIT_MS_MAX, `a transaction took ${world.nowMs - beganMs} ms`);
    }
  };
  const stopped = cluster.stop(leader);
  await transactFor(2_000);
  await stopped;
  const restarted = cluster.start(leader);
  await transactFor(2_000);
  await restarted;
  await world.settle(cluster.closeAll());
});

test('transactions complete while the cluster shrinks to one node', async () => {
  const { world, cluster } = await started({}, 2);
  world.network.setQuality({ delayMsMin: 20 });
  const change = { membership: 'leaving' } as const;
  const leave = (known: AgreedTopology) => withChangedMember(known, cluster.idOf('n2'), change);
  await world.settle(cluster.change(leave));
  const isMoving = () => cluster.topology.placement.moving !== undefined;
  await world.runUntil(isMoving, 60_000);
  const outcomes: Promise<{ readonly kind: string }>[] = [];
  while (isMoving()) {
    for (const node of cluster.running()) {
      outcomes.push(transact(node, LATEST, pairIn(outcomes.length % 30)));
    }
    await world.runFor(20);
  }
  ok(outcomes.length > 100);
  const all = await world.settle(Promise.all(outcomes), 10_000);
  deepEqual([...new Set(all.map(({ kind }) => kind))], ['executed']);
  await world.settle(cluster.closeAll());
});

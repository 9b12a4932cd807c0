// Tests on-demand repairs. They find differences without waiting for the next anti-entropy pass,
// repeat interrupted comparisons, and report their progress and the nodes that they could not
// reach.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Slot } from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { withChangedMember, withNextEpoch } from '../../../../../src/cluster/topology/steps.ts';
import type {
  NamedRepair,
  RepairRequest,
} from '../../../../../src/dynamo/replication/repair/repair-scheduler.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { hideRollbacks } from '../../../../cluster/led-group.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const KEYS = Array.from({ length: 20 }, (_, i) => Buffer.from(`key-${i}`));
const HOUR_MS = 3_600_000;

class Scenario {
  readonly world = new SimWorld(1);
  readonly cluster = new SimCluster(this.world, 3, { antiEntropyMs: HOUR_MS });

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async start(name: string): Promise<void> {
    await this.world.settle(this.cluster.start(name));
    await this.world.runFor(2_000);
  }

  /** Writes the keys, and then silently restores the disk of n3 to its state before the writes. */
  async startWithStaleReplica(): Promise<this> {
    hideRollbacks(this.world);
    for (const name of this.cluster.names) await this.start(name);
    await this.world.settle(this.cluster.stop('n3'));
    const backup = this.world.node('n3').directory.backup();
    await this.start('n3');
    for (const key of KEYS) {
      const change = { kind: 'put', value: Buffer.from('v'), expiresAt: 0 } as const;
      const request = { keyspace: LATEST, key, change, w: 3 };
      const outcome = await this.world.settle(this.node('n1').write(request), 5_000);
      assert.equal(outcome.kind, 'ok');
    }
    await this.world.settle(this.cluster.stop('n3'));
    this.world.node('n3').directory.restore(backup);
    await this.start('n3');
    return this;
  }

  /** Runs a repair on n3. `disturb` is called between the two checks of its first comparison. */
  async runRepair(request: RepairRequest, disturb?: () => Promise<void>): Promise<NamedRepair> {
    const { repairScheduler } = this.node('n3');
    const { id } = repairScheduler.beginRepair(request);
    if (disturb !== undefined) await this.world.runFor(100);
    assert.ok(repairScheduler.findRepair(id)?.isRunning);
    await disturb?.();
    await this.world.runUntil(() => repairScheduler.findRepair(id)?.isRunning === false, 60_000);
    return repairScheduler.findRepair(id) as NamedRepair;
  }

  async found(): Promise<number> {
    let found = 0;
    for (const key of KEYS) {
      const request = { keyspace: LATEST, key, r: 1 };
      const { kind } = await this.world.settle(this.node('n3').get(request), 5_000);
      if (kind === 'found') found += 1;
    }
    return found;
  }
}

test('a repair makes replicas equal, and reports what it did', async () => {
  const scenario = await new Scenario().startWithStaleReplica();
  assert.equal(await scenario.found(), 0);
  const sinceMs = scenario.node('n3').wallMs();
  const { slotsTotal, slotsDone, keys, bytes, missed, leftMs } = await scenario.runRepair({});
  // The total covers the slots of two keyspaces, each compared with two other nodes.
  assert.deepEqual([slotsTotal, slotsDone], [4 * 16_384, 4 * 16_384]);
  assert.deepEqual([keys, missed, leftMs], [KEYS.length, [], undefined]);
  assert.ok(bytes > KEYS.length);
  assert.equal(await scenario.found(), KEYS.length);
  const synced = scenario.node('n3').repairScheduler.syncedSlots(LATEST);
  assert.equal(
    synced.reduce((sum, { fromSlot, toSlot }) => sum + toSlot - fromSlot + 1, 0),
    16_384,
  );
  assert.ok(synced.every(({ inSyncMs }) => inSyncMs >= sinceMs - 1_000));
});

test('a repair of some slots of a keyspace repairs only those', async () => {
  const scenario = await new Scenario().startWithStaleReplica();
  const slot = slotOf(KEYS[0] as Buffer);
  const repair = await scenario.runRepair({ keyspace: LATEST, fromSlot: slot, toSlot: slot });
  assert.deepEqual([repair.slotsTotal, repair.keys, repair.missed], [2, 1, []]);
  assert.equal(await scenario.found(), 1);
  const synced = scenario.node('n3').repairScheduler.syncedSlots(LATEST);
  assert.ok(synced.some(({ fromSlot, toSlot }) => fromSlot === slot && toSlot === slot));
});

test('nodes that cannot be compared are reported', async () => {
  const scenario = await new Scenario().startWithStaleReplica();
  await scenario.world.settle(scenario.cluster.stop('n2'));
  await scenario.world.runFor(3_000);
  const repair = await scenario.runRepair({ toSlot: 16_383 as Slot });
  assert.deepEqual([repair.missed, repair.slotsDone], [['n2'], 2 * 16_384]);
  assert.equal(await scenario.found(), KEYS.length);
});

test('a comparison that a change of the topology interrupts is repeated', async () => {
  const scenario = await new Scenario().startWithStaleReplica();
  const repair = await scenario.runRepair({}, async () => {
    const outcome = await scenario.world.settle(scenario.cluster.change(withNextEpoch));
    assert.equal(outcome.kind, 'decided');
    await scenario.world.runFor(1_000);
    // Between the attempts, the node is not reported, and its slots do not count as compared.
    const waiting = scenario.node('n3').repairScheduler.findRepair(1) as NamedRepair;
    assert.deepEqual([waiting.isRunning, waiting.missed], [true, []]);
    assert.equal(waiting.slotsDone, 3 * 16_384);
  });
  assert.deepEqual([repair.missed, repair.keys], [[], KEYS.length]);
  assert.deepEqual([repair.slotsTotal, repair.slotsDone], [4 * 16_384, 4 * 16_384]);
  assert.equal(await scenario.found(), KEYS.length);
});

test('a comparison that a short loss of messages interrupts is repeated', async () => {
  const scenario = await new Scenario().startWithStaleReplica();
  const { world } = scenario;
  const repair = await scenario.runRepair({}, async () => {
    world.network.isolate('n3');
    await world.runFor(2_000);
    world.network.rejoin('n3');
  });
  assert.deepEqual([repair.missed, repair.slotsDone], [[], 4 * 16_384]);
  assert.equal(await scenario.found(), KEYS.length);
});

test('a repair follows the slots from a lost node to its replacement', async () => {
  const scenario = await new Scenario().startWithStaleReplica();
  const { cluster, world } = scenario;
  const id = cluster.idOf('n2');
  const repair = await scenario.runRepair({}, async () => {
    cluster.crash('n2');
    await world.settle(
      cluster.change((known) => withChangedMember(known, id, { membership: 'lost' })),
    );
    assert.ok(await world.settle(cluster.join('n4')));
  });
  // The total covers the slots of two keyspaces, each compared with n1 and n4.
  assert.deepEqual([repair.slotsTotal, repair.slotsDone], [4 * 16_384, 4 * 16_384]);
  assert.deepEqual(repair.missed, []);
  assert.equal(await scenario.found(), KEYS.length);
});

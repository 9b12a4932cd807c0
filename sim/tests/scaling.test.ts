// A node that is cut off from the cluster considers itself the controller. It must not scale the
// machines, because it would stop the machines of members that it does not know.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Machines, MachineTarget } from '../../src/node/control/machines.ts';
import { SimCluster } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';

/**
 * A fake machine provider that records each scaling request, and whether the requesting node had
 * the latest topology.
 */
class RecordingMachines implements Machines {
  readonly problem = undefined;
  requests: { readonly target: MachineTarget; readonly isLatest: boolean }[] = [];

  chooseLeaver(members: readonly string[]): string | undefined {
    return members.at(-1);
  }

  reconcile(target: MachineTarget | undefined, isLatest: () => Promise<boolean>): void {
    if (target === undefined) return;
    isLatest().then((isSure) => this.requests.push({ target, isLatest: isSure }));
  }

  async close(): Promise<void> {}
}

test('an isolated node cannot confirm which machines should exist', async () => {
  const world = new SimWorld(1);
  const machines = new RecordingMachines();
  const rules = { min: 3, max: 9, upAfterMs: 60_000, downAfterMs: 600_000 };
  const cluster = new SimCluster(world, 3, { scaling: { rules, machines } });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => machines.requests.some(({ isLatest }) => isLatest), 60_000);
  world.network.isolate('n3');
  await world.runFor(20_000);
  await world.settle(cluster.join('n4'));
  machines.requests = [];
  await world.runFor(30_000);
  const orders = (isSure: boolean) => {
    const some = machines.requests.filter(({ isLatest }) => isLatest === isSure);
    return [...new Set(some.map(({ target }) => target.present.toSorted().join(' ')))];
  };
  deepEqual(orders(true), ['n1 n2 n3 n4']);
  deepEqual(orders(false), ['n1 n2 n3'], 'n3 considers itself the controller');
  world.network.rejoin('n3');
  machines.requests = [];
  await world.runFor(30_000);
  ok(machines.requests.length > 0);
  deepEqual(orders(false), []);
  await world.settle(cluster.closeAll());
});

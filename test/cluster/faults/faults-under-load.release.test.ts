// Injects a sequence of faults into real processes under load: a lossy and slow network, a one-way
// link, a frozen node, a killed node, a partition, and a full disk. Requests may be rejected during
// a fault, but no read may return a wrong value. At the end, every acknowledged write is read
// through every node.

import { deepEqual, ok } from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { Ledger } from '../../support/clients/ledger.ts';
import { findWrongReads, Load } from '../../support/clients/load.ts';
import {
  type NodeSite,
  type RunningCluster,
  type RunningNode,
  startCluster,
} from '../../support/cluster-fixture.ts';
import { PERFECT_LINKS } from '../../support/network/frame-relay.ts';
import { type NetworkLab, networkLab } from '../../support/network/network-lab.ts';
import { metricsOf } from '../../support/node-metrics.ts';
import { fillDisk, smallDisk } from '../../support/small-disk.ts';
import { requires } from '../../support/tools.ts';
import { until } from '../../support/until.ts';

const ALL = [0, 1, 2];
const DISK_MIB = 160;
const RESERVE_MIB = 30;
/** Free space at which the node rejects writes, although the disk still has room for them. */
const FULL_MIB = 25;
/**
 * Number of acknowledged writes during each fault before its effect is checked, and again
 * afterwards.
 */
const WRITES = 300;
const FRAMES_LOST = 100;

const PREREQUISITES = requires('network namespaces with VXLAN', 'the right to mount a tmpfs');

test('no fault loses an acknowledged write', PREREQUISITES, async (t) => {
  const lab = await networkLab(t, 3);
  const disk = await smallDisk(t, DISK_MIB);
  const flags = ['--memory', '6mb', '--disk-reserve', `${RESERVE_MIB}mb`];
  const [site, ...others] = lab.sites as [NodeSite, NodeSite, NodeSite];
  const sites = [{ ...site, directory: join(disk, 'n1') }, ...others];
  const cluster = await startCluster({ nodes: 3, sites, owner: t, flags });
  const ledger = new Ledger();
  const load = new Load({ cluster, ledger, writers: [[0], [1], [2], ALL, [2, 1]], readers: ALL });
  await load.waitForMoreWrites(WRITES);
  for (const { name, begin, hasEffect, end } of faults(lab, cluster, disk)) {
    await t.test(name, async () => {
      await begin();
      await load.waitForMoreWrites(WRITES);
      await until('the fault has an effect', hasEffect);
      await load.waitForMoreWrites(WRITES);
      await end();
      await waitUntilAllAlive(cluster);
    });
  }
  await load.stop();
  await t.test('after all faults, every node has every acknowledged write', async () => {
    await waitForHintDelivery(cluster);
    for (const node of ALL) deepEqual(await findWrongReads(cluster, node, ledger), []);
    deepEqual(load.wrongReads, []);
    ok(load.reads > 0);
  });
  t.diagnostic(
    `${JSON.stringify(ledger.counts)}, ${load.reads} reads, ${lab.framesLost} frames lost`,
  );
  t.diagnostic(`rejected or indeterminate: ${load.complaints.length}`);
});

interface Fault {
  readonly name: string;
  begin(): Promise<void> | void;
  hasEffect(): Promise<boolean> | boolean;
  end(): Promise<void> | void;
}

function faults(lab: NetworkLab, cluster: RunningCluster, disk: string): Fault[] {
  const [n1, n2] = cluster.nodes as [RunningNode, RunningNode];
  const seesAlive = (node: RunningNode, count: number) => async () => {
    return (await metricsOf(node))('kvorum_members_alive') === count;
  };
  let makeRoom = async () => {};
  return [
    {
      name: '5% of frames are lost, and the rest take 5 to 25 ms',
      begin: () => lab.setLinks({ lossRate: 0.05, delayMs: 5, jitterMs: 20 }),
      hasEffect: () => lab.framesLost > FRAMES_LOST,
      end: () => lab.setLinks(PERFECT_LINKS),
    },
    {
      name: 'the link from n1 to n2 is blocked in one direction',
      begin: () => lab.blockLink(0, 1),
      hasEffect: seesAlive(n2, 2),
      end: () => lab.unblockLink(0, 1),
    },
    {
      name: 'n2 freezes',
      begin: () => void process.kill(n2.pid as number, 'SIGSTOP'),
      hasEffect: seesAlive(n1, 2),
      end: () => void process.kill(n2.pid as number, 'SIGCONT'),
    },
    {
      name: 'n3 is killed and restarts',
      begin: () => cluster.kill(2),
      hasEffect: seesAlive(n1, 2),
      end: () => cluster.restart(2),
    },
    {
      name: 'n1 is cut off',
      begin: () => lab.cut([[0], [1, 2]]),
      hasEffect: seesAlive(n1, 1),
      end: () => lab.cut([ALL]),
    },
    {
      name: 'the disk of n1 is full',
      begin: async () => {
        makeRoom = await fillDisk(disk, FULL_MIB);
      },
      hasEffect: async () => (await metricsOf(n1))('kvorum_engine_state{state="disk-full"}') === 1,
      end: () => makeRoom(),
    },
  ];
}

async function waitUntilAllAlive({ nodes }: RunningCluster): Promise<void> {
  await until('every node sees all nodes as alive', async () => {
    const metrics = await Promise.all(nodes.map((node) => metricsOf(node)));
    return metrics.every((of) => of('kvorum_members_alive') === nodes.length);
  });
}

async function waitForHintDelivery({ nodes }: RunningCluster): Promise<void> {
  await until('no hints are left', async () => {
    const metrics = await Promise.all(nodes.map((node) => metricsOf(node)));
    return metrics.every((of) => {
      return nodes.every(({ name }) => of(`kvorum_hints_pending{node="${name}"}`, 0) === 0);
    });
  });
}

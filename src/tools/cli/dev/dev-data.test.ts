import { deepEqual, equal, rejects } from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { openNodeDisk } from '../../../base/host/disk/node-disk.ts';
import { asClusterId, SLOT_COUNT } from '../../../base/ids.ts';
import type { ClusterMember } from '../../../cluster/topology/topology.ts';
import { decodeTopology, encodeTopology } from '../../../cluster/topology/topology-codec.ts';
import { readIdentity, writeIdentity } from '../../../parts/storage/open-engine.ts';
import { nodeIdOf } from '../../config/member-list.ts';
import { checkClusterId, findNodes, updateAddresses, withDeletedNodes } from './dev-data.ts';
import { type DevNode, devLayout, makeDirectories } from './dev-layout.ts';

async function scratch(t: TestContext) {
  const data = await mkdtemp(join(tmpdir(), 'kvorum-dev-'));
  t.after(() => rm(data, { recursive: true }));
  const layoutFrom = (port: string) => (count: number) => {
    return devLayout({ port, data, nodes: String(count) });
  };
  return { data, layoutFrom };
}

test('without joins the directories are the cluster, whichever of its nodes started', async (t) => {
  const { data, layoutFrom } = await scratch(t);
  deepEqual(await findNodes(data, layoutFrom('7001')), { nodes: [], haveTopology: false });
  const layout = layoutFrom('7001')(3);
  makeDirectories(data, layout.nodes);
  const { nodes, haveTopology } = await findNodes(data, layoutFrom('7001'));
  deepEqual(nodes, layout.nodes);
  equal(haveTopology, false);
});

test('a new cluster may have several data centers', async (t) => {
  const { data } = await scratch(t);
  const layoutFor = (count: number) => {
    return devLayout({ port: '7001', data, nodes: String(count), dcs: 'east,west' });
  };
  deepEqual(await findNodes(data, layoutFor), { nodes: [], haveTopology: false });
});

test('a cluster that began otherwise is refused before its nodes start', async (t) => {
  const { data, layoutFrom } = await scratch(t);
  const { nodes } = layoutFrom('7001')(2);
  makeDirectories(data, nodes);
  const [first] = nodes as readonly [DevNode];
  const clusterId = asClusterId('c0ffee'.padEnd(32, '0'));
  const identity = { clusterId, nodeId: nodeIdOf('dev', first.name), incarnation: 1 };
  const disk = await openNodeDisk(first.directory);
  await writeIdentity(disk, { ...identity, closedAt: undefined, topology: undefined });
  await checkClusterId(nodes, clusterId);
  const other = asClusterId('beef'.padEnd(32, '0'));
  await rejects(checkClusterId(nodes, other), { code: 'BAD_OPTION', fix: /another --data/ });
});

test('a last node whose directory was deleted stays in the list', async (t) => {
  const { data, layoutFrom } = await scratch(t);
  const layoutFor = layoutFrom('7001');
  const clusterIdOf = async ({ length }: readonly DevNode[]) => {
    return asClusterId(String(length).padStart(32, '0'));
  };
  const { nodes } = layoutFor(3);
  const clusterId = await clusterIdOf(nodes);
  for (const { directory, name } of nodes.slice(0, 2)) {
    const identity = { clusterId, nodeId: nodeIdOf('dev', name), incarnation: 1 };
    await writeIdentity(await openNodeDisk(directory), { ...identity, closedAt: undefined });
  }
  const found = await withDeletedNodes(await findNodes(data, layoutFor), layoutFor, clusterIdOf);
  deepEqual(found, { nodes, haveTopology: false });
});

test('the latest topology lists the nodes, and their ports are updated in it', async (t) => {
  const { data, layoutFrom } = await scratch(t);
  const before = layoutFrom('7001')(4).nodes;
  makeDirectories(data, before);
  const clusterId = asClusterId('c0ffee'.padEnd(32, '0'));
  for (const [index, { name, directory }] of before.entries()) {
    const members = before.slice(0, index + 1).map(memberAt);
    // Later directories know more members, and n2 has left.
    if (members[1] !== undefined) members[1] = { ...members[1], membership: 'gone' };
    const placement = { owners: new Uint16Array(SLOT_COUNT) };
    const voters = [{ member: 0, birth: 1 }];
    const topology = encodeTopology({
      ...{ clusterId, epoch: index + 1 },
      ...{ members, placement, voters },
    });
    await writeIdentity(await openNodeDisk(directory), {
      ...{ clusterId, nodeId: nodeIdOf('dev', name) },
      ...{ incarnation: 1, closedAt: undefined, topology },
    });
  }
  const { nodes, haveTopology } = await findNodes(data, layoutFrom('7501'));
  equal(haveTopology, true);
  deepEqual(
    nodes.map(({ name, clientAddress }) => `${name} ${clientAddress}`),
    ['n1 127.0.0.1:7501', 'n3 127.0.0.1:7503', 'n4 127.0.0.1:7504'],
  );
  await updateAddresses({ nodes, haveTopology }, layoutFrom('7501')(3));
  const identity = await readIdentity(await openNodeDisk((before[2] as DevNode).directory));
  const { members } = decodeTopology(identity?.topology as Buffer);
  deepEqual(
    members.map(({ peerAddress }) => peerAddress),
    ['127.0.0.1:9501', '127.0.0.1:9002', '127.0.0.1:9503'],
  );
});

function memberAt({ name, clientAddress, httpAddress, peerAddress }: DevNode): ClusterMember {
  const place = { host: name, rack: 'rack1', dataCenter: 'dc1', capacity: 1 };
  return { id: nodeIdOf('dev', name), name, clientAddress, httpAddress, peerAddress, ...place };
}

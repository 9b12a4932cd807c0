// Finds the nodes of an earlier `kvorum dev` in the data directory, so that the same cluster starts
// again.
//
//   no node has joined or left   the cluster consists of the nodes that have directories
//   otherwise                    the latest topology in any directory lists the nodes
//
// The ports may differ from the previous run. A node with a new address normally notifies its
// cluster, but here all addresses change at once and the nodes would not find each other. So the
// addresses are replaced in the directories before the nodes start.

import { existsSync } from 'node:fs';
import { badOption, hasCode } from '../../../base/errors.ts';
import { openNodeDisk } from '../../../base/host/disk/node-disk.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import type { ClusterId } from '../../../base/ids.ts';
import {
  type AgreedTopology,
  type ClusterMember,
  isPresent,
} from '../../../cluster/topology/topology.ts';
import { decodeTopology, encodeTopology } from '../../../cluster/topology/topology-codec.ts';
import {
  readAddressRecord,
  readIdentity,
  writeAddressRecord,
  writeIdentity,
} from '../../../parts/storage/open-engine.ts';
import { DEFAULT_DATA_CENTER } from './dev-data-centers.ts';
import {
  type DevLayout,
  type DevNode,
  listNodeNumbers,
  NODES_MAX,
  numberOfNode,
} from './dev-layout.ts';

export interface FoundNodes {
  readonly nodes: readonly DevNode[];
  /** Whether the nodes know each other from their directories, and need no list of members. */
  readonly haveTopology: boolean;
}

/**
 * Finds the nodes that have data, and changes nothing. Rejects with the errors of a corrupt
 * directory. `layoutFor` returns the layout for a given number of nodes.
 */
export async function findNodes(
  directory: string,
  layoutFor: (count: number) => DevLayout,
): Promise<FoundNodes> {
  const numbers = listNodeNumbers(directory);
  if (numbers.length === 0) return { nodes: [], haveTopology: false };
  const { nodes, nodeNumbered } = layoutFor(Math.max(...numbers));
  const found = await Promise.all(
    numbers.map((number) => readTopology(nodeNumbered(number).directory)),
  );
  const latest = found.reduce((a, b) => ((b?.epoch ?? 0) > (a?.epoch ?? 0) ? b : a));
  if (latest === undefined) return { nodes, haveTopology: false };
  const members = latest.members.filter(isPresent);
  const isOneDataCenter = members.every(({ dataCenter }) => dataCenter === DEFAULT_DATA_CENTER);
  const present = members.map(({ name, dataCenter }) => {
    return {
      ...nodeNumbered(numberOfNode(name)),
      dataCenter: isOneDataCenter ? undefined : dataCenter,
    };
  });
  return { nodes: present, haveTopology: true };
}

/** Stores the addresses of this run. Rejects with DIRECTORY_LOCKED if a node is running. */
export async function updateAddresses({ nodes }: FoundNodes, layout: DevLayout): Promise<void> {
  for (const { directory } of nodes) await replaceAddresses(layout.nodeNumbered, directory);
}

/**
 * Adds the last nodes of a list whose directories were deleted, so that they are rebuilt. The
 * cluster id in the other directories tells how many nodes the list had; `clusterIdOf` computes it
 * for a list of nodes.
 */
export async function withDeletedNodes(
  found: FoundNodes,
  layoutFor: (count: number) => DevLayout,
  clusterIdOf: (nodes: readonly DevNode[]) => Promise<ClusterId>,
): Promise<FoundNodes> {
  const last = found.nodes.at(-1);
  if (found.haveTopology || last === undefined) return found;
  const identity = await readIdentity(await openNodeDisk(last.directory));
  for (let count = found.nodes.length; identity !== undefined && count <= NODES_MAX; count++) {
    try {
      const { nodes } = layoutFor(count);
      if ((await clusterIdOf(nodes)) === identity.clusterId) return { ...found, nodes };
    } catch (error) {
      // The ports or the settings do not allow this number of nodes.
      if (!hasCode(error, 'BAD_OPTION')) throw error;
    }
  }
  return found;
}

/**
 * Checks that the directories belong to the cluster with this id, which follows from the member
 * list. Rejects with BAD_OPTION before any node starts.
 */
export async function checkClusterId(
  nodes: readonly DevNode[],
  clusterId: ClusterId,
): Promise<void> {
  for (const { directory } of nodes) {
    if (!existsSync(directory)) continue;
    const identity = await readIdentity(await openNodeDisk(directory));
    if (identity === undefined || identity.clusterId === clusterId) continue;
    const why = `${directory} belongs to a cluster that was created with another --dcs or --config`;
    throw badOption(why, 'Start it with its original --dcs and --config, or use another --data.');
  }
}

async function readTopology(directory: string): Promise<AgreedTopology | undefined> {
  const identity = await readIdentity(await openNodeDisk(directory));
  return identity?.topology && decodeTopology(identity.topology);
}

/** Replaces the addresses of all members in the topology that one directory stores. */
async function replaceAddresses(
  placeOf: DevLayout['nodeNumbered'],
  directory: string,
): Promise<void> {
  const disk = await openNodeDisk(directory);
  await using _lock = await disk.lock();
  const identity = await readIdentity(disk);
  if (identity?.topology === undefined) return;
  const topology = decodeTopology(identity.topology);
  const members = topology.members.map((member): ClusterMember => {
    if (!isPresent(member)) return member;
    const { clientAddress, httpAddress, peerAddress } = placeOf(numberOfNode(member.name));
    return { ...member, clientAddress, httpAddress, peerAddress };
  });
  const moved = encodeTopology({ ...topology, members });
  if (!moved.equals(identity.topology)) await writeIdentity(disk, { ...identity, topology: moved });
  // The node knows no address of another cluster, so it need not prove that it is no copy.
  const record = await readAddressRecord({ disk, log: silentLog });
  const own = members.find(({ id }) => id === identity.nodeId);
  if (record !== undefined && own !== undefined && record.peerAddress !== own.peerAddress) {
    const { peerAddress } = own;
    await writeAddressRecord(disk, {
      ...record,
      peerAddress,
      configured: [],
      refusal: undefined,
    });
  }
}

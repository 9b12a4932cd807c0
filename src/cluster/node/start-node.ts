// Opens the data directory of a node, loads its state, and starts the node.

import type { Host } from '../../base/host/host.ts';
import { BackgroundBudget } from '../../dynamo/admission/background-budget.ts';
import { GOSSIP_PRESETS } from '../../dynamo/membership/gossip-preset.ts';
import { outlastGrants } from '../../dynamo/replication/replica/replica-state.ts';
import { openEngine } from '../../parts/storage/open-engine.ts';
import { ClusterMap, notAMember } from './cluster-map.ts';
import { retentionAtStart } from './feed/retention.ts';
import { ClusterIdentity } from './identity/cluster-identity.ts';
import { hasLastRunFirstRelease } from './identity/earlier-release.ts';
import { LastAddress } from './identity/last-address.ts';
import { Node } from './node.ts';
import type { NodeOptions } from './node-options.ts';
import { ServerLink } from './server-link.ts';
import { baseContext, loadContext, loadSettings, loadTopology } from './stored-state.ts';

const REQUEST_TIMEOUT_MS = 3_000;

/** Starts a node. Rejects with the errors of Engine, Network.open and ClusterMap. */
export async function startNode(host: Host, options: NodeOptions): Promise<Node> {
  const { topology: configured, self, release, holdsUpgrade } = options;
  const preset = GOSSIP_PRESETS[options.gossip ?? 'lan'];
  const owner = { clusterId: configured.clusterId, nodeId: self };
  if (!configured.members.some(({ id }) => id === self)) throw notAMember(self);
  const paced = { ...host, budget: new BackgroundBudget(host.clock, options.moveBytesPerSecond) };
  const storage = { ...options.storage, retentionAtStart };
  const engine = await openEngine(paced, owner, storage);
  const openedMs = host.clock.monotonicMs();
  try {
    const directory = { hasLastRunFirstRelease: () => hasLastRunFirstRelease(engine) };
    if (options.onDirectoryOpen !== undefined) await options.onDirectoryOpen(directory);
    const known = { directory: engine.identity, joined: options.clusterUuid };
    const topology = await loadTopology(engine, configured);
    const { clock, random } = host;
    const map = new ClusterMap({ topology, self, clock, random, preset, holdsUpgrade, release });
    map.time.recordStoredTime(engine.newestTime());
    const requestMs = options.requestMs ?? REQUEST_TIMEOUT_MS;
    const context = baseContext(paced, map, engine, requestMs);
    const loaded = await loadContext(context, options);
    const identity = await ClusterIdentity.load(host, map, known);
    const lastAddress = await LastAddress.load(host, { ...known, map, identity }, options);
    const servers = options.servers ?? new ServerLink();
    await loadSettings(host, servers.settings);
    if (engine.identity.incarnationBefore > 0) await outlastGrants(host, map, openedMs);
    const node = new Node(host, options, { map, identity, lastAddress, loaded, servers, engine });
    await node.open(options.peerBind);
    return node;
  } catch (error) {
    await engine.close();
    throw error;
  }
}

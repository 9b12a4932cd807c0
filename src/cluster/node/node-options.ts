// The options with which a node starts.

import type { KvorumError } from '../../base/errors.ts';
import type { Address, ClusterUuid, NodeId } from '../../base/ids.ts';
import type { GossipPresetName } from '../../dynamo/membership/gossip-preset.ts';
import type { SizeLimit } from '../../dynamo/protocol/size-limit.ts';
import type { ReplicaStateOptions } from '../../dynamo/replication/replica/replica-state.ts';
import type { ReplicationOptions } from '../../dynamo/replication/replication.ts';
import type { UserRecord } from '../../parts/access/user.ts';
import type { EngineOptions } from '../../parts/storage/open-engine.ts';
import type { PlacedTopology } from '../topology/placed-topology.ts';
import type { Addresses } from '../topology/topology.ts';
import type { OwnCondition } from './conditions/reported-conditions.ts';
import type { ScalingOptions } from './control/scaling/machines.ts';
import type { ResolveHost } from './identity/host-names.ts';
import type { Contacts } from './identity/own-move.ts';
import type { Rejoin } from './identity/rejoin.ts';
import type { SearchOptions } from './search/search-indexes.ts';
import type { ServerLink } from './server-link.ts';

export interface NodeOptions extends ReplicationOptions, ReplicaStateOptions {
  readonly topology: PlacedTopology;
  readonly self: NodeId;
  /** The release that the node announces. The simulator lets a node pass for an earlier release. */
  readonly release?: number | undefined;
  /** Whether only an operator may finish an upgrade (control/decisions/release-recorder.ts). */
  readonly holdsUpgrade?: boolean | undefined;
  /** The cluster UUID that a joining node has received from the cluster. */
  readonly clusterUuid?: ClusterUuid | undefined;
  /** Called if the node must be closed, to rejoin its cluster with an empty directory. */
  readonly onRejoin?: ((rejoin: Rejoin) => void) | undefined;
  /** Called if the node must be closed, because its directory is a copy of a member's. */
  readonly onRefused?: ((error: KvorumError) => void) | undefined;
  /** The other nodes that the configuration names. */
  readonly contacts?: Contacts | undefined;
  /** The wall time at which the directory was created or copied, if the file system records it. */
  readonly directoryCreatedMs?: number | undefined;
  /** Lets a node at a new address recognize the hosts of its cluster under other names. */
  readonly resolveHost?: ResolveHost | undefined;
  /** Address to listen on for other nodes, if it differs from the peer address in the topology. */
  readonly peerBind?: Address | undefined;
  /** The node's current addresses, if they may differ from those in the topology. */
  readonly addresses?: Addresses | undefined;
  /** The server on which the node runs, if it may differ from the host in the topology. */
  readonly hostName?: string | undefined;
  /** Milliseconds after which the outcome of a request is decided without the missing replicas. */
  readonly requestMs?: number;
  readonly storage?: EngineOptions;
  /**
   * Grace period in milliseconds before an expired value's bytes are removed
   * (expiry/expiry-horizon.ts).
   */
  readonly expiryGraceMs?: number;
  /** Rate limit for copying whole slots from other nodes; by default there is none. */
  readonly moveBytesPerSecond?: number | undefined;
  /** The size up to which the cluster keeps a keyspace together; see GATHER_BYTES_MAX. */
  readonly gatherBytesMax?: number | undefined;
  /** The gossip preset, which must be the same on every node. The default is `lan`. */
  readonly gossip?: GossipPresetName;
  /**
   * How long the node must be busier than the others before it sheds slots; Infinity disables this.
   */
  readonly relieveAfterMs?: number | undefined;
  /** See LeaderOptions. */
  readonly balancesLeaders?: boolean | undefined;
  /** Enables autoscaling of the number of nodes. */
  readonly scaling?: ScalingOptions | undefined;
  /** The configured `maxmemory` with its policy; by default there is no limit. */
  readonly sizeLimit?: SizeLimit | undefined;
  readonly search?: SearchOptions | undefined;
  /** The link through which this node's Redis server sends requests to those of other nodes. */
  readonly servers?: ServerLink;
  /** Returns the conditions of the process around the node, such as those of its certificate. */
  readonly listProcessConditions?: () => readonly OwnCondition[];
  /** Called when the data directory is open, before the node writes to it or contacts others. */
  readonly onDirectoryOpen?: (directory: OpenedDirectory) => Promise<void>;
  /** Called with the users that the cluster has agreed on, at startup and after each change. */
  readonly onUsers?: ((users: readonly UserRecord[]) => void) | undefined;
}

export interface OpenedDirectory {
  /** Whether the directory has last run release 0.1.0; see identity/earlier-release.ts. */
  hasLastRunFirstRelease(): Promise<boolean>;
}

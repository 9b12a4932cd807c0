// A cluster of real nodes in a simulated world. `SimCluster` starts, stops and crashes the nodes
// and reads their disks. A saboteur may wrap a node's host, which lets canaries break a node
// without a switch in the product.

import { createHash } from 'node:crypto';
import { assert } from '../../src/base/assert.ts';
import { messageOf } from '../../src/base/errors.ts';
import type { Host } from '../../src/base/host/host.ts';
import type { Address, ClusterId, NodeId } from '../../src/base/ids.ts';
import { OWN_RELEASE } from '../../src/base/release.ts';
import type { OwnCondition } from '../../src/cluster/node/conditions/reported-conditions.ts';
import type { Outcome } from '../../src/cluster/node/control/decisions/controller.ts';
import type { ScalingOptions } from '../../src/cluster/node/control/scaling/machines.ts';
import { beginRejoin, finishRejoin, type Rejoin } from '../../src/cluster/node/identity/rejoin.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { NodeOptions } from '../../src/cluster/node/node-options.ts';
import { startNode } from '../../src/cluster/node/start-node.ts';
import { withAdmittedMember } from '../../src/cluster/topology/data-centers/standby-members.ts';
import { PlacedTopology } from '../../src/cluster/topology/placed-topology.ts';
import { withReplacedMember } from '../../src/cluster/topology/steps.ts';
import {
  type Addresses,
  type AgreedTopology,
  type ClusterMember,
  isPresent,
  nodeNumberOf as numberOf,
} from '../../src/cluster/topology/topology.ts';
import { type Dot, nodeNumberOf } from '../../src/dynamo/causality/dot.ts';
import { LOG } from '../../src/dynamo/causality/position.ts';
import {
  DEFAULT_KEYSPACE,
  type Keyspace,
  SIBLINGS_KEYSPACE,
} from '../../src/dynamo/protocol/keyspace.ts';
import type { HintLimits } from '../../src/dynamo/replication/replica/hint-store.ts';
import type { UserRecord } from '../../src/parts/access/user.ts';
import type { EngineOptions } from '../../src/parts/storage/open-engine.ts';
import { readSetsOf, replicasOf, TopologyHistory } from '../oracles/topology-history.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimMachine } from '../world/sim-machine.ts';
import { type DiskImage, type DiskOwner, readImage } from './disk-image.ts';

export const LATEST = DEFAULT_KEYSPACE.number;
export const SIBLINGS = SIBLINGS_KEYSPACE.number;

export const KEYSPACES: readonly Keyspace[] = [DEFAULT_KEYSPACE, SIBLINGS_KEYSPACE];

const CLUSTER_ID = 'c0ffee'.padEnd(32, '0') as ClusterId;
export const REQUEST_MS = 1_000;
/**
 * Idle time before a slot is purged. It is short enough that slots are purged while clients write
 * to them.
 */
/** An index with so few documents is saved, so that restarts load it. */
const SAVED_CHANGES_MIN = 10;
const PURGE_PAUSE_MS = 200;
/**
 * The expiry grace period is shorter than `PURGE_PAUSE_MS`, so that expired values are stripped
 * before they are purged.
 */
const EXPIRY_GRACE_MS = 50;
const ANTI_ENTROPY_MS = 700;
/** Storage limits small enough that a few hundred writes cause constant flushes and compactions. */
export const TINY_STORAGE: EngineOptions = {
  memtableBytesMax: 1_024,
  segmentBytesMax: 4_096,
  blockCacheBytes: 4_096,
  tableBytesTarget: 2_048,
  // About a third of the clients' values reach this large-value threshold.
  largeValueBytes: 30,
  verifies: 'all',
  reserve: { kind: 'bytes', bytes: 100 },
  scrubPeriodMs: 2_000,
  // The delay is long enough for crashes and returning slots to occur before the flush.
  releasedWaitMs: 1_500,
};

/** Marks the names of machines that run no node and are used only to read a copy of a disk. */
export const COPY_MARK = '#';

export type Saboteur = (host: Host, name: string) => Host;

export interface ClusterOptions {
  /** The release of the first topology and of the nodes; this release by default. */
  readonly release?: number;
  readonly saboteur?: Saboteur;
  readonly storage?: EngineOptions;
  /** The request timeout in milliseconds; 1,000 by default. */
  readonly requestMs?: number;
  /** Interval between anti-entropy passes in milliseconds; 700 by default. */
  readonly antiEntropyMs?: number;
  /** Rate limit for copying whole slots; by default there is none. */
  readonly moveBytesPerSecond?: number;
  /** The fewest keys that move as a table; 1 by default. */
  readonly transferEntriesMin?: number;
  /** Idle time in milliseconds before a slot is purged; 200 by default. */
  readonly purgePauseMs?: number;
  /** Time in milliseconds for which an expired value keeps its bytes; 50 by default. */
  readonly expiryGraceMs?: number;
  /** Keyspaces to use instead of the two default keyspaces. */
  readonly keyspaces?: readonly Keyspace[];
  /**
   * Maps a node name to its keyspaces, for nodes whose configuration differs from the rest of the
   * cluster.
   */
  readonly strayKeyspaces?: Readonly<Record<string, readonly Keyspace[]>>;
  /** Data center of each node, in the order of names; by default all nodes are in one. */
  readonly dataCenters?: readonly string[];
  readonly hintLimits?: HintLimits;
  readonly gossip?: NodeOptions['gossip'];
  /** Returns the conditions of the process around a node; none by default. */
  readonly listProcessConditions?: (name: string) => readonly OwnCondition[];
  /** Enables autoscaling of the number of nodes with the traffic. */
  readonly scaling?: ScalingOptions;
  /**
   * Whether leaders are placed as on real nodes, which all random runs ask for. By default the
   * member with the first command leads and stays, so that a directed test can assign the roles.
   */
  readonly balancesLeaders?: boolean;
  readonly relieveAfterMs?: number;
  readonly gatherBytesMax?: number;
  /** Maps a node name to addresses that override the addresses in the topology. */
  readonly addresses?: Readonly<Record<string, Addresses>>;
  /** Called for each node after it has started and before it receives any client request. */
  readonly onStart?: (node: Node, name: string, host: Host) => Promise<void>;
  /** Called whenever a node learns the list of users that the cluster has decided. */
  readonly onUsers?: (users: readonly UserRecord[], name: string) => void;
  /** Called for a node that may not run. Its real process would end. */
  readonly onRefused?: (name: string) => void;
  /** Called for each node that stops or crashes. */
  readonly onEnd?: (node: Node, name: string) => void;
}

export class SimCluster {
  /** Names of the current members, whether up or down. */
  readonly names: string[];
  /** The release that a node announces from its next start on. A test raises it for an upgrade. */
  release: number;
  /** Whether a node holds the upgrade open from its next start on. */
  holdsUpgrade = false;
  readonly topologyHistory: TopologyHistory;
  readonly #world: SimWorld;
  readonly #topology: PlacedTopology;
  /** Names of all current and former members. */
  readonly #allMembers: Set<string>;
  readonly #saboteur: Saboteur;
  readonly #storage: EngineOptions;
  readonly #antiEntropyMs: number;
  readonly #options: ClusterOptions;
  readonly #nodes = new Map<string, Node>();
  /** Maps the name of each node that joined later to its initial topology. */
  readonly #joined = new Map<string, PlacedTopology>();
  #copies = 0;

  constructor(world: SimWorld, size: number, options: ClusterOptions = {}) {
    this.#world = world;
    this.#options = options;
    this.#saboteur = options.saboteur ?? ((host) => host);
    this.#storage = options.storage ?? TINY_STORAGE;
    this.#antiEntropyMs = options.antiEntropyMs ?? ANTI_ENTROPY_MS;
    this.names = Array.from({ length: size }, (_, index) => `n${index + 1}`);
    const members = this.names.map((name, index) => member(name, options.dataCenters?.[index]));
    for (const { name, dataCenter } of members) world.network.geography.place(name, dataCenter);
    const keyspaces = options.keyspaces ?? KEYSPACES;
    this.release = options.release ?? OWN_RELEASE;
    const stated = { clusterId: CLUSTER_ID, epoch: 1, members, keyspaces, release: this.release };
    this.#topology = new PlacedTopology(stated);
    this.#allMembers = new Set(this.names);
    this.topologyHistory = new TopologyHistory(this.#topology);
  }

  /** Records the topology that each running node has currently adopted. */
  recordTopologies(): void {
    for (const [name, { topology }] of this.#nodes) {
      this.topologyHistory.note(name, topology, this.#world.nowMs);
    }
    for (const { name } of this.topologyHistory.latest.members) this.#allMembers.add(name);
  }

  /** The latest topology that any node has adopted. */
  get topology(): PlacedTopology {
    this.recordTopologies();
    return this.topologyHistory.latest;
  }

  /**
   * Returns the names of the nodes that must receive the writes of `keyspace/key`. For a stable
   * slot these are its primaries.
   */
  holders(name: string): string[] {
    return replicasOf(this.topology, name);
  }

  /**
   * Returns the replica sets from which a read quorum may come. There is only one set unless the
   * slot is migrating.
   */
  readers(name: string): string[][] {
    return readSetsOf(this.topology, name);
  }

  /** Whether the node serves reads for at least one slot. */
  servesReads(name: string): boolean {
    const { members, slotCounts, layouts } = this.topology;
    const index = members.findIndex((each) => each.name === name);
    return layouts.length === 1 || (slotCounts[index] ?? 0) > 0;
  }

  /** Whether a keyspace in use has a slot of which all the named nodes are primaries. */
  shareSlots(...names: readonly string[]): boolean {
    const { members, layouts } = this.topology;
    const indices = names.map((name) => members.findIndex((each) => each.name === name));
    const isShared = (primaries: readonly number[]) =>
      indices.every((each) => primaries.includes(each));
    return layouts.some((layout) => {
      return layout.keyspaces.some((keyspace) => {
        if (keyspace.isDropped) return false;
        return layout.listsOf(keyspace).some(({ primaries }) => isShared(primaries));
      });
    });
  }

  nameOf(id: NodeId): string {
    return this.allMembers().find((name) => nodeId(name) === id) as string;
  }

  /** Returns the names of all members, including members that have left or are lost. */
  allMembers(): string[] {
    return [...this.#allMembers];
  }

  idOf(name: string): NodeId {
    return nodeId(name);
  }

  /** Name of the node that created the dot, which must not be that of a logged write. */
  writerOf({ actor }: Dot): string {
    assert(actor !== LOG, 'all leaders write under the same actor');
    const number = nodeNumberOf(actor);
    return this.allMembers().find((name) => numberOf(nodeId(name)) === number) as string;
  }

  /** Returns the running node with this name, or undefined while it is down or starting. */
  node(name: string): Node | undefined {
    return this.#nodes.get(name);
  }

  /** Returns the machine that has the node's disk. */
  machineOf(name: string): SimMachine {
    return this.#world.node(name);
  }

  /** The nodes that are up. */
  running(): Node[] {
    return this.names.flatMap((name) => this.#nodes.get(name) ?? []);
  }

  /** Proposes a topology change through a running node and returns the outcome. */
  async change(
    change: (topology: AgreedTopology) => AgreedTopology,
    viaNode = this.running()[0],
  ): Promise<Outcome> {
    assert(viaNode !== undefined, 'a node is up');
    return await viaNode.changeTopology(change);
  }

  /**
   * Adds a member through a running node and starts it. The new member may replace an existing
   * member, which then leaves.
   */
  async join(
    name: string,
    { dataCenter, replaces }: { readonly dataCenter?: string; readonly replaces?: string } = {},
    viaNode = this.running()[0],
  ): Promise<boolean> {
    const newcomer = member(name, dataCenter);
    this.#world.network.geography.place(name, newcomer.dataCenter);
    const outcome = await this.change((known) => {
      const rules = { topology: viaNode?.topology ?? this.#topology };
      const old = known.members.find((each) => each.name === replaces);
      const isLeft = old === undefined || !isPresent(old);
      return isLeft
        ? withAdmittedMember(known, newcomer, rules)
        : withReplacedMember(known, newcomer, { id: old.id, to: 'leaving' });
    }, viaNode);
    // An earlier join request for the same member may also have been decided and may have started
    // the node already.
    if (outcome.kind !== 'decided' || this.machineOf(name).isUp) return false;
    const { configured: keyspaces } = this.#topology;
    this.#joined.set(name, new PlacedTopology({ ...outcome.topology, keyspaces }));
    if (!this.names.includes(name)) this.names.push(name);
    return await this.start(name);
  }

  /** Removes a member that has left or is lost from the run. Its machine keeps running. */
  dismiss(name: string): void {
    this.#detach(name);
    this.names.splice(this.names.indexOf(name), 1);
  }

  /**
   * Boots the machine and starts its node. Returns whether the node started, because a node may
   * reject its disk.
   */
  async start(name: string): Promise<boolean> {
    const machine = this.machineOf(name);
    const host = this.#saboteur(machine.boot(), name);
    const keyspaces = this.#options.strayKeyspaces?.[name];
    const options = {
      topology: keyspaces
        ? this.#placedWith(keyspaces)
        : (this.#joined.get(name) ?? this.#topology),
      // The successor of a lost member has its name, but another id.
      self: this.#joined.get(name)?.members.find((each) => each.name === name)?.id ?? nodeId(name),
      release: this.release,
      holdsUpgrade: this.holdsUpgrade,
      requestMs: this.#options.requestMs ?? REQUEST_MS,
      antiEntropyMs: this.#antiEntropyMs,
      moveBytesPerSecond: this.#options.moveBytesPerSecond,
      storage: this.#storage,
      transferEntriesMin: this.#options.transferEntriesMin ?? 1,
      search: { savedChangesMin: SAVED_CHANGES_MIN },
      purgePauseMs: this.#options.purgePauseMs ?? PURGE_PAUSE_MS,
      expiryGraceMs: this.#options.expiryGraceMs ?? EXPIRY_GRACE_MS,
      hintLimits: this.#options.hintLimits,
      gossip: this.#options.gossip,
      scaling: this.#options.scaling,
      balancesLeaders: this.#options.balancesLeaders ?? false,
      relieveAfterMs: this.#options.relieveAfterMs,
      gatherBytesMax: this.#options.gatherBytesMax,
      addresses: this.#options.addresses?.[name],
      listProcessConditions: () => this.#options.listProcessConditions?.(name) ?? [],
      onUsers: (users: readonly UserRecord[]) => this.#options.onUsers?.(users, name),
      onRefused: () => this.#options.onRefused?.(name),
      onRejoin: (rejoin: Rejoin) => void this.#rejoin(name, host, rejoin),
    };
    try {
      // A simulated disk has no subdirectories, so the files that are set aside are removed.
      await finishRejoin(host, options.self, async (names) => {
        for (const file of names) await host.disk.remove(file);
      });
      this.#nodes.set(name, await this.openNode(name, host, options));
      this.recordTopologies();
      return true;
    } catch (error) {
      host.log.error('start failed', { why: messageOf(error) });
      machine.crash();
      return false;
    }
  }

  /** Starts the node on its booted machine. It receives no client request before this resolves. */
  protected async openNode(name: string, host: Host, options: NodeOptions): Promise<Node> {
    const node = await startNode(host, options);
    if (this.#options.onStart !== undefined) await this.#options.onStart(node, name, host);
    return node;
  }

  /** Restarts a node with an empty directory, as `kvorum start` does. */
  async #rejoin(name: string, host: Host, rejoin: Rejoin): Promise<void> {
    await this.#detach(name)?.close();
    await beginRejoin(host, rejoin, 'set-aside');
    this.machineOf(name).crash();
    await this.start(name);
  }

  #placedWith(keyspaces: readonly Keyspace[]): PlacedTopology {
    const { clusterId, epoch, members, release } = this.#topology;
    return new PlacedTopology({ clusterId, epoch, members, keyspaces, release });
  }

  crash(name: string): void {
    this.#detach(name);
    this.machineOf(name).crash();
  }

  /** Closes the node. Returns whether it closed without an error of the disk. */
  async stop(name: string, node = this.#detach(name)): Promise<boolean> {
    try {
      await node?.close();
      return true;
    } catch {
      return false;
    } finally {
      this.machineOf(name).crash();
    }
  }

  /** Removes the node from the set of nodes that clients can reach, and returns it. */
  #detach(name: string): Node | undefined {
    const node = this.#nodes.get(name);
    this.#nodes.delete(name);
    if (node !== undefined) this.#options.onEnd?.(node, name);
    return node;
  }

  /** Whether the running node `name` considers `other` reachable and would send requests to it. */
  wouldSendTo(name: string, other: string): boolean {
    const state = this.#nodes.get(name)?.healthOf(other)?.state;
    return state === 'alive' || state === 'suspect';
  }

  /** Number of slots that the node is rebuilding; undefined while it is down. */
  slotsRebuilding(name: string): number | undefined {
    return this.#nodes.get(name)?.slotsRebuilding;
  }

  /** Whether no node that is up is rebuilding slots. A new cluster begins with rebuilding. */
  isRebuilt(): boolean {
    return this.running().every((node) => node.slotsRebuilding === 0);
  }

  /** Whether a failed sync has poisoned the log, so that the node must be restarted. */
  isPoisoned(name: string): boolean {
    return this.#nodes.get(name)?.metrics().engine.state === 'poisoned';
  }

  async closeAll(): Promise<void> {
    for (const name of [...this.#nodes.keys()]) await this.stop(name);
  }

  /** Reads the disk of a node that is down. */
  async contents(name: string): Promise<DiskImage> {
    const machine = this.machineOf(name);
    const image = await readImage(machine.boot(), this.#ownerOf(name));
    machine.crash();
    return image;
  }

  /**
   * Reads what a power cut at this moment would leave on the disk of a node, if it loses everything
   * that is not synced.
   */
  async durableContents(name: string): Promise<DiskImage> {
    const backup = this.machineOf(name).directory.backup();
    this.#copies += 1;
    const machine = this.#world.node(`${name}${COPY_MARK}${this.#copies}`);
    machine.directory.restore(backup);
    const image = await readImage(machine.boot(), this.#ownerOf(name));
    machine.crash();
    return image;
  }

  #ownerOf(name: string): DiskOwner {
    const isFirst = this.#topology.members.some((each) => each.name === name);
    const first = isFirst
      ? this.#topology
      : (this.#joined.get(name) ?? this.topologyHistory.latest);
    const topologyOf = (encoded: Buffer | undefined) => {
      return encoded === undefined ? first : this.topologyHistory.placed(encoded);
    };
    const storage = this.#storage;
    return { clusterId: CLUSTER_ID, nodeId: nodeId(name), topologyOf, storage };
  }
}

function nodeId(name: string): NodeId {
  return createHash('sha1').update(name).digest('hex') as NodeId;
}

export function member(name: string, dataCenter = 'dc1'): ClusterMember {
  return {
    id: nodeId(name),
    name,
    host: name,
    rack: 'r1',
    dataCenter,
    capacity: 1,
    clientAddress: `${name}:7000` as Address,
    httpAddress: `${name}:8000` as Address,
    peerAddress: `${name}:9000` as Address,
  };
}

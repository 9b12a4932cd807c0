// A simulated cluster whose nodes start as `kvorum start` starts them: the Redis server listens
// first, and the node is ready when the daemon's rules say so. The first nodes have a member list,
// and later nodes have those nodes as their seeds. A node may move to another machine or port.

import { messageOf } from '../../src/base/errors.ts';
import { type Host, sleep } from '../../src/base/host/host.ts';
import type { Address } from '../../src/base/ids.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { NodeOptions } from '../../src/cluster/node/node-options.ts';
import { startNode } from '../../src/cluster/node/start-node.ts';
import { PlacedTopology } from '../../src/cluster/topology/placed-topology.ts';
import type { Addresses } from '../../src/cluster/topology/topology.ts';
import type { RespServerInfo } from '../../src/redis/server-state/server-state.ts';
import type { Stage } from '../../src/server/reports/process-view.ts';
import { readinessOf } from '../../src/server/reports/readiness.ts';
import { type Seed, type SeedStatus, searchMembers } from '../../src/tools/daemon/member-search.ts';
import { waitForStart } from '../../src/tools/daemon/start-wait.ts';
import { StartingStore } from '../../src/tools/daemon/starting-store.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimMachine } from '../world/sim-machine.ts';
import { member } from './cluster.ts';
import { RedisCluster, type RedisClusterOptions } from './redis-cluster.ts';

/** Where a node listens. Its ports are 7000, 8000 and 9000, plus the offset. */
export interface Location {
  readonly machine: string;
  readonly portOffset: number;
  /** The wall time at which the files were copied here, unless the disk itself has moved. */
  readonly copiedMs?: number | undefined;
}

export class DaemonCluster extends RedisCluster {
  /** The names in the member list. */
  readonly founders: readonly string[];
  /** The errors with which nodes have ended, because they took their disks for copies. */
  readonly refusals: string[] = [];
  /** Called for each node that has opened its data, before it is ready. */
  onOpen: ((node: Node, server: RespServerInfo) => void) | undefined;
  /** The locations in the configuration, which each node reads at its next start. */
  readonly #configured = new Map<string, Location>();
  /** The locations of the disks, which are those of the running nodes. */
  readonly #actual = new Map<string, Location>();
  /** What the time server adds to the time of the world. A machine sets its clock at each boot. */
  #clockOffsetMs = 0;
  readonly #started = new WeakSet<Node>();

  constructor(world: SimWorld, size: number, options: RedisClusterOptions) {
    super(world, size, options);
    this.founders = [...this.names];
  }

  /** Whether `/readyz` asks for clients. */
  isReady(name: string): boolean {
    return readinessOf({ stage: () => this.#stageOf(name), running: () => this.node(name) })
      .isReady;
  }

  #stageOf(name: string): Stage {
    const node = this.node(name);
    if (node?.foreignClusters.isSuspended) return 'suspended';
    return node !== undefined && this.#started.has(node) ? 'serving' : 'starting';
  }

  locationOf(name: string): Location {
    return this.#actual.get(name) ?? { machine: name, portOffset: 0 };
  }

  override machineOf(name: string): SimMachine {
    return this.world.node(this.locationOf(name).machine);
  }

  /** Changes the configuration of all nodes. The node and its disk move at its next start. */
  relocate(name: string, location: Location): void {
    this.#configured.set(name, location);
  }

  /** Corrects the time server, and with it the clocks of all machines. */
  stepAllClocks(byMs: number): void {
    this.#clockOffsetMs += byMs;
    for (const name of this.names) this.machineOf(name).quartz.jump(byMs);
  }

  override start(name: string): Promise<boolean> {
    const previous = this.machineOf(name);
    this.#actual.set(name, this.#configured.get(name) ?? this.locationOf(name));
    const machine = this.machineOf(name);
    if (machine !== previous) {
      machine.directory.restore(previous.directory.backup());
      previous.wipeDisk();
    }
    machine.quartz.jump(this.#clockOffsetMs - machine.quartz.errorMs);
    return super.start(name);
  }

  protected override async openNode(name: string, host: Host, given: NodeOptions): Promise<Node> {
    const options = this.#configure(name, given);
    const store = new StartingStore(options.topology, member(name), () => host.clock.wallMs());
    const { info } = await this.startServer(name, host, {
      store,
      isReady: () => this.#stageOf(name) !== 'starting',
    });
    const node = await startNode(host, { ...options, servers: store.servers });
    store.node = node;
    this.onOpen?.(node, info);
    node.firstDecision.start();
    node.partitionPolicy.start();
    if (this.founders.includes(name) && node.topology.epoch === 2 && !node.addressGuard.hasMoved) {
      node.members.learnAddresses(options.topology);
    }
    void searchMembers(node, {
      listSeeds: async () => this.#listSeeds(node),
      sleep: (ms) => sleep(host.clock, ms),
      isClosed: () => this.node(name) !== node,
    });
    void this.#finishStart(node, info, host);
    return node;
  }

  #configure(name: string, options: NodeOptions): NodeOptions {
    const addressesOf = (each: string) => {
      return addressesAt(this.#configured.get(each) ?? this.locationOf(each));
    };
    const onRefused = (error: unknown) => this.refusals.push(`${name}: ${messageOf(error)}`);
    const directoryCreatedMs = this.locationOf(name).copiedMs;
    const common = { ...options, addresses: addressesOf(name), directoryCreatedMs, onRefused };
    if (!this.founders.includes(name)) {
      const seeds = this.founders.map((each) => addressesOf(each).httpAddress);
      const clusterUuid = this.running()[0]?.cluster.status().clusterUuid;
      const isNew = this.machineOf(name).directory.names().length === 0;
      return { ...common, contacts: { listed: [], seeds }, ...(isNew && { clusterUuid }) };
    }
    const { clusterId, configured: keyspaces, epoch, release } = options.topology;
    const members = this.founders.map((each) => {
      const { dataCenter } = options.topology.members.find((known) => known.name === each) ?? {};
      return { ...member(each, dataCenter), ...addressesOf(each) };
    });
    const topology = new PlacedTopology({ clusterId, epoch, members, keyspaces, release });
    const listed = members.filter((each) => each.name !== name);
    return { ...common, topology, contacts: { listed, seeds: [] } };
  }

  /** Returns the running founders, as a node reaches them over HTTP. */
  #listSeeds(asking: Node): Seed[] {
    return this.founders.flatMap((name) => {
      const node = this.node(name);
      if (node === undefined || node === asking) return [];
      const readStatus = async (): Promise<SeedStatus> => {
        return { ...node.cluster.status(), self: { stage: this.#stageOf(name) } };
      };
      return { readStatus, readTopology: async () => node.members.report() };
    });
  }

  async #finishStart(node: Node, server: RespServerInfo, host: Host): Promise<void> {
    const isStopping = () => false;
    if (!(await waitForStart({ ...host, node, server, isStopping, onWait() {} }))) return;
    this.#started.add(node);
    node.announceConditions();
  }
}

function addressesAt({ machine, portOffset }: Location): Addresses {
  const at = (port: number) => `${machine}:${port + portOffset}` as Address;
  return { clientAddress: at(7_000), httpAddress: at(8_000), peerAddress: at(9_000) };
}

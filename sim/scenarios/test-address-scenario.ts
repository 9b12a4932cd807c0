// Nodes that run on any machine, for tests of copied disks and changed addresses. Production has
// n1, n2 and n3 on the machines a, b and c. A list such as `x y z` gives the machines of n1, n2 and
// n3 in a node's configuration.

import { deepEqual, equal } from 'node:assert/strict';
import { messageOf } from '../../src/base/errors.ts';
import type { Network } from '../../src/base/host/host.ts';
import type { Address, ClusterId } from '../../src/base/ids.ts';
import { formatCondition } from '../../src/cluster/node/conditions/condition.ts';
import { planClone } from '../../src/cluster/node/identity/clone.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { NodeOptions } from '../../src/cluster/node/node-options.ts';
import { startNode } from '../../src/cluster/node/start-node.ts';
import { PlacedTopology } from '../../src/cluster/topology/placed-topology.ts';
import { withJoinedMember } from '../../src/cluster/topology/steps.ts';
import type { ClusterMember } from '../../src/cluster/topology/topology.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { member } from '../cluster/cluster.ts';
import { WALL_MS_AT_START } from '../world/sim-clock.ts';
import { SimWorld } from '../world/sim-host.ts';

const CLUSTER_ID = 'c0ffee'.padEnd(32, '0') as ClusterId;
const KEYSPACE = DEFAULT_KEYSPACE.number;
const KEYS = Array.from({ length: 10 }, (_, index) => Buffer.from(`order:${index}`));
const WAIT_MS = 60_000;

export function memberOn(name: string, machine: string): ClusterMember {
  return {
    ...member(name),
    clientAddress: `${machine}:7000` as Address,
    httpAddress: `${machine}:8000` as Address,
    peerAddress: `${machine}:9000` as Address,
  };
}

function parseList(list: string): ClusterMember[] {
  return list.split(' ').map((machine, index) => memberOn(`n${index + 1}`, machine));
}

export class AddressScenario {
  readonly world: SimWorld;
  /** Maps each machine whose node has ended as a copy to the message. */
  readonly refusals = new Map<string, string>();
  readonly #nodes = new Map<string, Node>();
  readonly #advertised = new Map<string, Address>();
  /** The wall time at which each machine has got a copied directory. */
  readonly #copiedMs = new Map<string, number | undefined>();
  /** The host that each further name stands for. */
  readonly #aliases = new Map<string, string>();

  constructor(seed: number) {
    this.world = new SimWorld(seed);
  }

  /** Starts production on the listed machines, and writes its keys. */
  static async begin(seed = 1, list = 'a b c'): Promise<AddressScenario> {
    const scenario = new AddressScenario(seed);
    await scenario.startAll(list);
    await scenario.waitUntilWhole(list);
    await scenario.write('a', 'paid');
    return scenario;
  }

  node(machine: string): Node {
    const node = this.#nodes.get(machine);
    if (node === undefined) throw new Error(`${machine} is down: ${this.refusals.get(machine)}`);
    return node;
  }

  /** Starts the node that the list has on this machine. */
  start(machine: string, list: string, options: Partial<NodeOptions> = {}): Promise<void> {
    const members = parseList(list);
    const own = members[list.split(' ').indexOf(machine)] as ClusterMember;
    return this.startAs(machine, own, { topology: this.#place(members), ...options });
  }

  async startAll(list: string, machines = list): Promise<void> {
    for (const machine of machines.split(' ')) await this.start(machine, list);
  }

  /** Starts a node that advertises the addresses of `own`, and listens on its machine. */
  async startAs(machine: string, own: ClusterMember, options: Partial<NodeOptions>): Promise<void> {
    const { topology = this.#place(parseList('a b c')) } = options;
    const { clientAddress, httpAddress, peerAddress } = own;
    const listed = topology.members.filter(({ name }) => name !== own.name);
    const refuse = (error: unknown) => {
      this.refusals.set(machine, messageOf(error));
      this.world.after(10, 'a copy exits', () => this.crash(machine));
    };
    this.refusals.delete(machine);
    const host = this.world.node(machine).boot();
    this.#advertised.set(machine, peerAddress);
    const network = this.#withAdvertisedAddresses(host.network, machine);
    const starting = startNode(
      { ...host, network },
      {
        topology,
        self: own.id,
        addresses: { clientAddress, httpAddress, peerAddress },
        contacts: { listed, seeds: [] },
        directoryCreatedMs: this.#copiedMs.get(machine),
        resolveHost: async (name) => [this.#aliases.get(name) ?? name],
        requestMs: 1_000,
        antiEntropyMs: 700,
        onRefused: refuse,
        onRejoin: () => refuse('it gives up its data'),
        ...options,
      },
    );
    const node = await this.world.settle(starting.catch(refuse));
    if (node === undefined) return await this.world.runFor(20);
    this.#nodes.set(machine, node);
    node.firstDecision.start();
  }

  /** Adds a node to the cluster of `seed`. */
  async join(name: string, machine: string, seed: string): Promise<void> {
    const own = memberOn(name, machine);
    const node = this.node(seed);
    await this.world.settle(node.changeTopology((known) => withJoinedMember(known, own)));
    const topology = new PlacedTopology({ ...node.topology, keyspaces: [DEFAULT_KEYSPACE] });
    await this.startAs(machine, own, { topology, clusterUuid: node.cluster.status().clusterUuid });
  }

  /** Lets each node read the topologies of the others, as the daemon does with a member list. */
  searchMembers(machines: readonly string[]): void {
    const nodes = machines.map((machine) => this.node(machine));
    for (const { members } of nodes) {
      for (const other of nodes) members.learnAddresses(other.members.report());
    }
  }

  crash(...machines: string[]): void {
    for (const machine of machines) {
      this.#nodes.delete(machine);
      this.world.node(machine).crash();
    }
  }

  /** Copies the disks of some machines to others, in the same order. */
  copy(from: string, to: string): void {
    const disks = from.split(' ').map((machine) => this.world.node(machine).directory.backup());
    for (const [index, machine] of to.split(' ').entries()) {
      this.world.node(machine).directory.restore(disks[index] as (typeof disks)[number]);
      this.#copiedMs.set(machine, WALL_MS_AT_START + this.world.nowMs);
    }
  }

  /** Kills nodes, and copies their files to other machines. */
  move(from: string, to: string): void {
    this.crash(...from.split(' '));
    this.copy(from, to);
  }

  /** Registers further names for some machines, in the same order. */
  addAliases(machines: string, aliases: string): void {
    const hosts = machines.split(' ');
    for (const [index, alias] of aliases.split(' ').entries()) {
      this.#aliases.set(alias, hosts[index] as string);
    }
  }

  /**
   * Kills a node, and lets another machine have its directory with the birth times of its files, as
   * a volume snapshot or a new name of the machine does.
   */
  moveVolume(from: string, to: string): void {
    const copiedMs = this.#copiedMs.get(from);
    this.move(from, to);
    this.#copiedMs.set(to, copiedMs);
  }

  /** Waits until each of these machines has a quorum, and serves clients. */
  async waitUntilServing(machines: string, limitMs = 15_000): Promise<void> {
    const serves = (machine: string) => {
      const node = this.node(machine);
      return !node.foreignClusters.isSuspended && node.served().hasQuorum;
    };
    await this.world.pollUntil(() => machines.split(' ').every(serves), limitMs);
  }

  /** Does what `kvorum clone` does on one machine. */
  async clone(machine: string, list: string): Promise<void> {
    const options = { machines: parseList(list), locateProcess: () => undefined, isForced: false };
    const planning = planClone(this.world.node(machine).boot(), options);
    try {
      await this.world.settle(planning.then((plan) => plan?.apply()));
    } finally {
      this.crash(machine);
    }
  }

  async write(machine: string, value: string): Promise<void> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    for (const key of KEYS) {
      const writing = this.node(machine).write({ keyspace: KEYSPACE, key, change });
      equal((await this.world.settle(writing)).kind, 'ok');
    }
    await this.world.runFor(1_000);
  }

  /** Flushes through each of these machines whose node would serve a client. */
  async flush(machines: string): Promise<void> {
    for (const machine of machines.split(' ')) {
      const node = this.#nodes.get(machine);
      if (node === undefined || node.foreignClusters.isSuspended) continue;
      if (await this.world.settle(node.flush(KEYSPACE).catch(() => false))) continue;
      const change = { kind: 'delete' } as const;
      await this.world.settle(
        Promise.all(KEYS.map(async (key) => node.write({ keyspace: KEYSPACE, key, change }))),
      );
    }
  }

  /** Waits until the nodes on these machines are all the members of one cluster, and serve. */
  async waitUntilWhole(list: string): Promise<void> {
    const machines = list.split(' ');
    const isWhole = (machine: string) => {
      const node = this.node(machine);
      const { epoch, members, placement } = node.topology;
      const present = members.filter(({ membership = 'in' }) => membership === 'in');
      present.sort((one, other) => one.name.localeCompare(other.name));
      const addresses = present.map(({ peerAddress }) => peerAddress).join(' ');
      const isIdle = epoch > 1 && placement.moving === undefined && node.slotsRebuilding === 0;
      const isConnected = node.membersAlive === machines.length;
      return isIdle && isConnected && addresses === machines.map((on) => `${on}:9000`).join(' ');
    };
    await this.world.pollUntil(() => machines.every(isWhole), WAIT_MS);
  }

  /** Asserts that these machines form one cluster, which has this many of the keys. */
  async expectCluster(list: string, count = KEYS.length): Promise<void> {
    await this.waitUntilWhole(list);
    await this.world.runFor(3_000);
    await this.waitUntilWhole(list);
    const machines = list.split(' ');
    const counts = machines.map((machine) => this.node(machine).countKeys(KEYSPACE));
    deepEqual(
      await this.world.settle(Promise.all(counts)),
      machines.map(() => count),
    );
  }

  /** Like expectCluster(), and asserts that no node was refused or warns of another. */
  async expectNoSuspicion(list: string): Promise<void> {
    await this.expectCluster(list);
    deepEqual([...this.refusals], []);
    for (const machine of list.split(' ')) equal(this.warningsOf(machine), '');
  }

  uuidOf(machine: string): string | undefined {
    return this.node(machine).cluster.status().clusterUuid;
  }

  /** Returns the node's warnings about copies and other clusters, as one text. */
  warningsOf(machine: string): string {
    const conditions = this.node(machine).foreignClusters.listConditions();
    return conditions.map((each) => `${each.kind}: ${formatCondition(each)}`).join('\n');
  }

  /** Lets a node advertise the address of another machine, as the real network does. */
  #withAdvertisedAddresses(network: Network, machine: string): Network {
    return {
      open: (_advertised, receiver) => {
        return network.open(`${machine}:9000` as Address, {
          onLost: (peer, fault) => receiver.onLost(peer, fault),
          onFrame: (frame, from) => {
            const address = this.#advertised.get(from.machine) as Address;
            receiver.onFrame(frame, { ...from, address });
          },
        });
      },
    };
  }

  #place(members: readonly ClusterMember[]): PlacedTopology {
    const keyspaces = [DEFAULT_KEYSPACE];
    return new PlacedTopology({ clusterId: CLUSTER_ID, epoch: 1, members, keyspaces });
  }
}

// The processes of a development cluster and the network between them, for `kvorum dev` and
// `kvorum/testing`. A new node joins as it would on another machine. If a node exits by itself, the
// other nodes continue.

import { existsSync } from 'node:fs';
import type { Writable } from 'node:stream';
import { badOption, KvorumError } from '../../../base/errors.ts';
import type { FoundNodes } from './dev-data.ts';
import { eraseNodes } from './dev-directory.ts';
import {
  type DevLayout,
  type DevNode,
  listNodeNumbers,
  makeDirectories,
  numberOfNode,
} from './dev-layout.ts';
import type { NodeObservation } from './dev-node.ts';
import { NetworkFaults } from './network-faults.ts';
import { type ChildExit, NodeChild } from './node-child.ts';
import { type DevOptions, joinFlags, membershipFlags, startFlags } from './node-flags.ts';

export interface DevClusterOptions extends DevOptions {
  /** The variables from which a flush takes its login. */
  readonly loginEnvironment: NodeJS.ProcessEnv;
  /** The delay between data centers in each direction. */
  readonly distanceMs?: number | undefined;
  /** The URL of the control server, which the nodes pass on to the console. */
  readonly controlUrl?: string;
  /** A pipe that every node keeps open, so that its reader can wait for their end. */
  readonly inheritedPipe?: Writable | undefined;
  onLine?(name: string, line: string): void;
  /** Called when a node has ended without a request. */
  onExit?(child: NodeChild, end: ChildExit): void;
}

export class DevCluster {
  /** A node applies a change of the faults at its next update(). */
  readonly network: NetworkFaults;
  readonly #layout: DevLayout;
  readonly #options: DevClusterOptions;
  /** Maps node names to their latest processes, including processes that have ended. */
  readonly #children = new Map<string, NodeChild>();
  #isStopping = false;

  constructor(layout: DevLayout, options: DevClusterOptions) {
    this.network = new NetworkFaults(options.distanceMs);
    this.#layout = layout;
    this.#options = options;
  }

  get isStopping(): boolean {
    return this.#isStopping;
  }

  /** The names of the nodes, in the order of their numbers. */
  get names(): string[] {
    return [...this.#children.keys()].sort((a, b) => numberOfNode(a) - numberOfNode(b));
  }

  get children(): NodeChild[] {
    return this.names.map((name) => this.childOf(name));
  }

  /** The nodes that are not lost. */
  get nodes(): DevNode[] {
    return this.children.filter(({ state }) => state !== 'lost').map(({ node }) => node);
  }

  /** `name` must be one of `names`. */
  childOf(name: string): NodeChild {
    return this.#children.get(name) as NodeChild;
  }

  /** Starts the initial nodes. */
  start(found: FoundNodes): NodeChild[] {
    return found.nodes.map((node) => {
      return this.#spawn(node, startFlags(node, membershipFlags(found, node), this.#options));
    });
  }

  /**
   * Starts another node. Resolves with its name as soon as it serves requests; its slots migrate
   * afterwards. Rejects with BAD_OPTION if there are no ports for the node, and with UNREACHABLE if
   * it exits.
   */
  async add(dataCenter?: string): Promise<string> {
    // A directory without a child belongs to a node that the user has started by hand.
    const stored = listNodeNumbers(this.#layout.directory);
    let number = 1;
    while (this.#children.has(`n${number}`) || stored.includes(number)) number += 1;
    const planned = this.#layout.nodeNumbered(number);
    const others = this.nodes;
    // A node begins a data center only on request.
    const neighbor = others.find((each) => each.dataCenter === planned.dataCenter) ?? others[0];
    const node = { ...planned, dataCenter: dataCenter ?? neighbor?.dataCenter };
    makeDirectories(this.#layout.directory, [node]);
    await this.#spawn(node, startFlags(node, joinFlags(node, others), this.#options)).untilReady();
    return node.name;
  }

  /** Kills a node if it runs, and starts it again. Rejects with UNREACHABLE if it exits. */
  async restart(name: string): Promise<void> {
    const child = this.childOf(name);
    await child.kill();
    if (child.state === 'lost') throw badOption(`${name} is lost`, 'Add a node in its place.');
    // A concurrent restart may have replaced the process already.
    if (this.#children.get(name) === child) this.#spawn(child.node, child.flags);
    await this.#children.get(name)?.untilReady();
  }

  /** Kills a node and erases its data. Its name stays taken, because it is still a member. */
  async lose(name: string): Promise<void> {
    const child = this.childOf(name);
    await child.lose();
    await eraseNodes([child.node.directory].filter(existsSync));
  }

  /** Stops a node that has left the cluster. */
  async remove(name: string): Promise<void> {
    await this.childOf(name).kill('SIGTERM');
    this.#children.delete(name);
  }

  /** Sends a node the faults of its links. Resolves with its view, if it has opened its data. */
  update(name: string): Promise<NodeObservation | undefined> {
    const faults: Record<string, 'cut' | number> = {};
    const child = this.childOf(name);
    for (const { node } of this.children) {
      const fault = this.network.faultBetween(child.node, node);
      if (fault !== undefined) faults[node.peerAddress] = fault;
    }
    return child.update({ faults, controlUrl: this.#options.controlUrl });
  }

  /** Deletes all keys through the node `name`. */
  async flush(name: string): Promise<void> {
    const { node } = this.childOf(name);
    const { flushCluster } = await import('./flush-cluster.ts');
    await flushCluster(node.clientAddress, this.#options.loginEnvironment);
  }

  /** Resolves when all nodes have ended. No node can be started afterwards. */
  async stop(signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.children.map((child) => child.kill(signal)));
  }

  #spawn(node: DevNode, flags: readonly string[]): NodeChild {
    if (this.#isStopping) {
      throw new KvorumError('CLOSED', 'the cluster is stopping', 'Start another cluster.');
    }
    const { password, inheritedPipe } = this.#options;
    const onLine = (line: string) => this.#options.onLine?.(node.name, line);
    const child = new NodeChild({ node, flags, password, inheritedPipe, onLine });
    this.#children.set(node.name, child);
    // The other nodes need the faults of their links to a new node.
    for (const name of this.names) void this.update(name);
    child.ended.then((end) => {
      if (child.state === 'exited') this.#options.onExit?.(child, end);
    });
    return child;
  }
}

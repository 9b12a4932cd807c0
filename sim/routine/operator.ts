// The steps of an operator who follows the manual: asking `safe-to-stop`, waiting for readiness,
// and so on. The operator never repairs anything, so each step must end by itself.

import { formatCondition, judgeHealth } from '../../src/cluster/node/conditions/condition.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { needsPlan } from '../../src/cluster/topology/partitions.ts';
import type { DaemonCluster } from '../cluster/daemon-cluster.ts';
import type { Clients } from './clients.ts';
import type { Subscribers } from './subscribers.ts';

/** Ends the run, because the operator cannot go on. */
export class EndlessStep extends Error {}

export const STEP_MS_MAX = 60_000;
/** A file is rewritten only if enough of it is in released slots. */
const DROPPED_SHARE_MAX = 0.1;
const POLL_MS = 100;

export class Operator {
  readonly #cluster: DaemonCluster;
  readonly #clients: Clients;
  readonly #subscribers: Subscribers;

  constructor(cluster: DaemonCluster, clients: Clients, subscribers: Subscribers) {
    this.#cluster = cluster;
    this.#clients = clients;
    this.#subscribers = subscribers;
  }

  /** Rejects with EndlessStep if the condition does not hold in time. */
  async waitUntil(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    const { world } = this.#cluster;
    const endMs = world.nowMs + STEP_MS_MAX;
    while (!(await holds())) {
      if (world.nowMs >= endMs) throw new EndlessStep(`waiting until ${what}; ${this.#describe()}`);
      await world.sleep(POLL_MS);
    }
  }

  async stopWhenSafe(name: string): Promise<void> {
    await this.waitUntil(`${name} is safe to stop`, async () => {
      return (await this.#askOtherThan(name).members.reserveStop(name)).isSafe;
    });
    await this.stop(name);
  }

  /** Stops the nodes at the same time, while their clients are still connected. */
  async stop(...names: readonly string[]): Promise<void> {
    for (const name of names) {
      this.#clients.withdraw(name);
      void this.#cluster.stop(name);
    }
    const isDown = (name: string) => !this.#cluster.machineOf(name).isUp;
    await this.waitUntil(`${names} has stopped`, () => names.every(isDown));
  }

  /** Starts the nodes at the same time, and gives them clients when they are ready. */
  async start(...names: readonly string[]): Promise<void> {
    for (const name of names) {
      this.#clients.withdraw(name);
      void this.#cluster.start(name);
    }
    await this.#admitWhenReady(...names);
  }

  async restart(name: string): Promise<void> {
    await this.stopWhenSafe(name);
    await this.start(name);
  }

  /** Adds a node, and returns its name when it is ready. Its slots may still be moving. */
  async join(replaces?: string): Promise<string> {
    const name = `n${this.#cluster.allMembers().length + 1}`;
    this.#clients.withdraw(name);
    await this.waitUntil(`${name} has joined`, () => this.#cluster.join(name, { replaces }));
    await this.#admitWhenReady(name);
    return name;
  }

  async requestLeave(name: string): Promise<void> {
    await this.waitUntil(`${name} may leave`, async () => {
      const outcome = await this.#askOtherThan(name).members.leave(name, { isLost: false });
      return outcome.kind === 'decided';
    });
  }

  async cancelMove(): Promise<void> {
    await this.waitUntil('the move is cancelled', async () => {
      return (await this.#askOtherThan().members.cancelPlan()).kind === 'decided';
    });
  }

  async stopWhenGone(name: string): Promise<void> {
    await this.waitUntil(`${name} has left`, () => {
      const { members } = this.#askOtherThan(name).topology;
      return members.find((each) => each.name === name)?.membership === 'gone';
    });
    await this.stop(name);
    this.#cluster.dismiss(name);
  }

  /** Waits until the nodes have freed the slots that they have given away. */
  async waitUntilFreed(): Promise<void> {
    await this.waitUntil('the released slots are freed', () => {
      return this.#cluster.running().every((node) => {
        const { droppedBytes, tableBytes, valueFileBytes } = node.metrics().engine;
        return droppedBytes <= DROPPED_SHARE_MAX * (tableBytes + valueFileBytes);
      });
    });
  }

  /** Waits until no slot moves, and every node says `Healthy`. */
  async waitUntilHealthy(): Promise<void> {
    const cluster = this.#cluster;
    await this.waitUntil('the cluster is healthy', () => {
      return (
        cluster.names.every((name) => cluster.isReady(name)) && cluster.running().every(isAtRest)
      );
    });
  }

  /** Several nodes start together only after an outage, which lasts until they see each other. */
  async #admitWhenReady(...names: readonly string[]): Promise<void> {
    const cluster = this.#cluster;
    const isBack = (name: string) => {
      const others = names.filter((other) => other !== name);
      return cluster.isReady(name) && others.every((other) => cluster.wouldSendTo(name, other));
    };
    await this.waitUntil(`${names} is ready`, () => names.every(isBack));
    for (const name of names) {
      this.#clients.admit(name);
      this.#subscribers.subscribeOn(name);
    }
  }

  #askOtherThan(name?: string): Node {
    const { world } = this.#cluster;
    const other = world.random.pick(this.#clients.nodes.filter((each) => each !== name));
    return this.#cluster.node(other) as Node;
  }

  #describe(): string {
    const conditions = this.#cluster.running().flatMap((node) => node.conditions());
    return [...new Set(conditions.map(formatCondition)), ...this.#cluster.refusals].join('; ');
  }
}

function isAtRest(node: Node): boolean {
  const { topology } = node;
  if (topology.placement.moving !== undefined) return false;
  if (needsPlan(topology, topology.configured)) return false;
  return judgeHealth(node.conditions(), node.served()) === 'healthy';
}

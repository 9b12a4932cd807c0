// A simulated cluster for directed tests of keyspace commands.

import { equal } from 'node:assert/strict';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { SlotSet } from '../../src/base/slot-set.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { Keyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { parseKeyspaces } from '../../src/tools/config/keyspace-list.ts';
import {
  createKeyspaceFormat,
  type KeyspaceOptions,
} from '../../src/tools/config/keyspace-options.ts';
import type { Value, Word } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { RedisScenario } from './test-scenario.ts';

const FORMAT = createKeyspaceFormat([]);
const WAIT_MS = 120_000;
/** The built-in keyspaces, with only one unnamed database to save time. */
export const BUILT_IN = parseKeyspaces([], { path: '', at: () => '' }).slice(0, 3);

type CreateOptions = KeyspaceOptions & { number?: number | undefined };

export class KeyspaceScenario extends RedisScenario {
  static async start(size: number, options: RedisClusterOptions = {}): Promise<KeyspaceScenario> {
    const all = { storage: {}, keyspaces: BUILT_IN, ...options };
    const cluster = await RedisCluster.started(new SimWorld(1), size, all);
    for (const node of cluster.running()) node.firstDecision.start();
    const scenario = new KeyspaceScenario(cluster);
    await scenario.until(() => cluster.running().every(({ topology }) => topology.epoch > 1));
    await scenario.untilAtRest();
    return scenario;
  }

  node(name = 'n1'): Node {
    return this.cluster.node(name) as Node;
  }

  requestCreate(node: string, name: string, { number, ...options }: CreateOptions) {
    const define = (number: KeyspaceNumber, first: Keyspace) =>
      FORMAT.create({ name, number }, options, first);
    return this.node(node).keyspaceChanges.create({ name, number, define });
  }

  async create(name: string, options: CreateOptions = {}) {
    const change = await this.world.settle(this.requestCreate('n1', name, options));
    equal(change.outcome?.kind, 'decided');
    return change;
  }

  async alter(name: string, options: KeyspaceOptions & { name?: string }, isConfirmed = false) {
    const define = (current: Keyspace) => FORMAT.alter(current, options);
    const altering = this.node().keyspaceChanges.alter(name, define, { isConfirmed });
    const change = await this.world.settle(altering);
    equal(change.outcome?.kind, 'decided');
    return change;
  }

  async drop(name: string): Promise<void> {
    equal((await this.world.settle(this.node().keyspaceChanges.drop(name))).kind, 'decided');
  }

  /** Sends a command in a keyspace. Returns the error of SELECT if that fails. */
  async sendIn(keyspace: string, node: string, ...words: readonly Word[]): Promise<Value> {
    const client = this.cluster.connect(node);
    const selected = await this.send(client, 'SELECT', keyspace);
    const reply = selected === 'OK' ? await this.send(client, ...words) : selected;
    client.close();
    return reply;
  }

  /** Kills a node, and waits until the others have noticed. */
  async kill(name: string): Promise<void> {
    this.cluster.crash(name);
    await this.until(() => this.cluster.names.every((by) => !this.cluster.wouldSendTo(by, name)));
  }

  async revive(name: string): Promise<void> {
    const { epoch } = this.cluster.topology;
    await this.world.settle(this.cluster.start(name));
    await this.until(() => {
      const { topology } = this.node(name);
      return topology.epoch >= epoch && this.node(name).served().reads === 'all';
    });
  }

  /** Waits until all running nodes agree that no keyspace is changing or being erased. */
  async untilAtRest(): Promise<void> {
    await this.until(() => {
      return this.cluster.running().every(({ keyspaceChanges, topology }) => {
        const isMoving = topology.placement.moving ?? topology.placement.quorums;
        return !isMoving && keyspaceChanges.reportDropped().length === 0;
      });
    });
  }

  /** Returns the number of keys that each running node stores. */
  copiesOf(keyspace: number): number[] {
    return this.cluster.running().map((node) => {
      let keys = 0;
      for (const slot of SlotSet.ALL)
        keys += node.countKeysInSlot(keyspace as KeyspaceNumber, slot);
      return keys;
    });
  }

  until(condition: () => boolean): Promise<unknown> {
    return this.world.runUntil(condition, WAIT_MS);
  }
}

// A simulated cluster that gains and loses data centers, for directed tests.

import { equal, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import type { NewDataCenter } from '../../src/cluster/node/control/keyspaces/data-center-changes.ts';
import type { ChangeOptions } from '../../src/cluster/node/control/keyspaces/keyspace-plan.ts';
import { findKeyspace } from '../../src/dynamo/protocol/keyspace.ts';
import { createKeyspaceFormat } from '../../src/tools/config/keyspace-options.ts';
import { type DataCenterOptions, RedisDataCenters } from '../cluster/data-centers.ts';

export const FORMAT = createKeyspaceFormat([]);
const WAIT_MS = 120_000;

export class DataCenterScenario extends RedisDataCenters {
  static async begin(options: DataCenterOptions): Promise<DataCenterScenario> {
    const link = { delayMs: 10, bytesPerSecond: 5e6 };
    const scenario = new DataCenterScenario(1, { link, storage: {}, ...options });
    await scenario.start();
    const nodes = scenario.cluster.running();
    for (const node of nodes) node.firstDecision.start();
    await scenario.world.runUntil(() => nodes.every((node) => !node.firstDecision.isDue));
    await scenario.untilAtRest();
    return scenario;
  }

  async join(dataCenter: string, ...names: readonly string[]): Promise<void> {
    for (const name of names) ok(await this.world.settle(this.cluster.join(name, { dataCenter })));
    await this.untilAtRest();
  }

  add(wanted: NewDataCenter, options?: ChangeOptions) {
    const { dataCenters } = this.node('n1').keyspaceChanges;
    return this.world.settle(dataCenters.add(wanted, FORMAT.alter, options));
  }

  remove(name: string, options?: ChangeOptions) {
    return this.world.settle(this.node('n1').keyspaceChanges.dataCenters.remove(name, options));
  }

  /** Whether all members know of no slot that has to move, and of no member that is leaving. */
  get isAtRest(): boolean {
    return this.cluster.running().every(({ members, topology }) => {
      const { moving, quorums } = topology.placement;
      if (moving !== undefined || quorums !== undefined) return false;
      return members.report().members.every(({ slots, state }) => {
        return state === 'lost' ? slots === 0 : state !== 'joining' && state !== 'leaving';
      });
    });
  }

  async untilAtRest(): Promise<void> {
    await this.world.pollUntil(() => this.isAtRest, WAIT_MS);
  }

  /** Returns for each slot the sorted names of its primaries, or of those in one data center. */
  listReplicas(name: string, dataCenter?: string): string[] {
    const { topology } = this.node('n1');
    const keyspace = findKeyspace(topology.keyspaces, name);
    return [...topology.slotsWhere(() => true)].map((slot) => {
      const primaries = topology.primaries(keyspace, slot).map((at) => topology.members[at]!);
      const there = primaries.filter((each) => (dataCenter ?? each.dataCenter) === each.dataCenter);
      return String(there.map((each) => each.name).sort());
    });
  }

  /** Writes the keys `k0`, `k1` … with the values of createNoise(). */
  async fill(count: number, bytes: number): Promise<void> {
    const client = this.cluster.connect('n1');
    const replies = Array.from({ length: count }, (_, at) => {
      return client.send('SET', `k${at}`, createNoise(at, bytes));
    });
    for (const reply of await this.world.settle(Promise.all(replies))) equal(reply, 'OK');
    client.close();
  }
}

/** Returns a text of this length that LZ4 cannot compress. */
export function createNoise(seed: number, bytes: number): string {
  const hash = createHash('shake128', { outputLength: bytes }).update(String(seed));
  return hash.digest('base64').slice(0, bytes);
}

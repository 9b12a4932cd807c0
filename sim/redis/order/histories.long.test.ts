// One order explains all that concurrent clients of a healthy cluster see (test/support/histories).

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { generatePlan, MIX_NAMES } from '../../../test/support/histories/generated-pipelines.ts';
import type { Reply } from '../../../test/support/histories/history.ts';
import { findViolation } from '../../../test/support/histories/history-checker.ts';
import {
  type HistoryTarget,
  recordHistory,
} from '../../../test/support/histories/history-recorder.ts';
import { listExcuses } from '../../../test/support/histories/order-rules.ts';
import { isThorough, seedsFrom } from '../../../test/support/inputs/test-repeats.ts';
import { KEYSPACES } from '../../cluster/cluster.ts';
import { LINEAR } from '../../workloads/linearizable-clients.ts';
import { SimWorld } from '../../world/sim-host.ts';
import { decideFirstTopology } from '../cluster/spread-keyspaces.ts';
import { type RedisClient, ReplyError, type Value } from '../redis-client.ts';
import { RedisCluster } from '../redis-cluster.ts';
import { countReplicaReads } from '../scenarios/test-replica-read-scenario.ts';

/** A blocking command reaches its leaders in this time, even if they have yet to be elected. */
const BLOCKING_MS = 200;
const LINK_DELAYS_MS = [0.1, 0.1, 1, 4];
const DEFAULT_KEYSPACE_SEEDS = isThorough ? 6 : 3;

/** Each history has other nodes for its connections, and other delays between the nodes. */
class SimulatedTarget implements HistoryTarget {
  readonly #cluster: RedisCluster;
  readonly #database: number;
  readonly #clients = new Map<number, RedisClient>();

  constructor(cluster: RedisCluster, database: number) {
    this.#cluster = cluster;
    this.#database = database;
    const { names, world } = cluster;
    for (const from of names) {
      for (const to of names.filter((name) => name !== from)) {
        world.network.setLink(from, to, { delayMsMin: world.random.pick(LINK_DELAYS_MS) });
      }
    }
  }

  async send(connection: number, commands: readonly (readonly string[])[]): Promise<Reply[]> {
    const { names, world } = this.#cluster;
    let client = this.#clients.get(connection);
    if (client === undefined) {
      client = this.#cluster.connect(world.random.pick(names));
      this.#clients.set(connection, client);
      await client.send('SELECT', this.#database);
    }
    return (await client.sendTogether(commands)).map(decodeReply);
  }

  untilBlocked(): Promise<void> {
    return new Promise((resolve) => this.#cluster.world.after(BLOCKING_MS, 'blocked', resolve));
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }
}

function decodeReply(value: Value): Reply {
  if (Array.isArray(value)) return value.map(decodeReply);
  return value instanceof ReplyError ? `-${value.text}` : (value as Reply);
}

async function startCluster(size: number): Promise<RedisCluster> {
  const options = { storage: {}, keyspaces: [...KEYSPACES, LINEAR] };
  const cluster = await RedisCluster.started(new SimWorld(1), size, options);
  await decideFirstTopology(cluster);
  return cluster;
}

for (const size of [3, 6]) {
  let cluster: RedisCluster | undefined;
  for (const isLinearizable of [false, true]) {
    const excuses = listExcuses({ isLinearizable, isSpread: size > 3 });
    const shape = `${size} nodes, ${isLinearizable ? 'linearizable' : 'default'}`;
    for (const mix of MIX_NAMES) {
      test(`one order explains each history: ${shape}, ${mix}`, async () => {
        cluster ??= await startCluster(size);
        const seeds = seedsFrom(1, isLinearizable ? 2 : DEFAULT_KEYSPACE_SEEDS);
        const violations: string[] = [];
        const before = countReplicaReads(cluster).confirmed;
        for (const seed of seeds) {
          const target = new SimulatedTarget(cluster, isLinearizable ? LINEAR.number : 0);
          const history = await cluster.world.settle(
            recordHistory(target, generatePlan(mix, seed)),
          );
          target.close();
          const violation = findViolation(history, excuses);
          if (violation !== undefined) violations.push(violation);
        }
        equal(violations.length, 0, `${violations.length} of ${seeds.length}: ${violations[0]}`);
        if (mix !== 'replica reads' || isLinearizable) return;
        const confirmed = countReplicaReads(cluster).confirmed - before;
        ok(confirmed >= seeds.length, `only ${confirmed} reads did without the leader`);
      });
    }
  }
}

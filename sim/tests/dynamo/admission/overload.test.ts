// Tests an overloaded coordinator: which requests it rejects first, which it still serves, and that
// it recovers afterwards.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../../src/base/errors.ts';
import { judgeHealth } from '../../../../src/cluster/node/conditions/condition.ts';
import type { Node } from '../../../../src/cluster/node/node.ts';
import { longTest } from '../../../../test/support/inputs/test-repeats.ts';
import { LATEST, SimCluster } from '../../../cluster/cluster.ts';
import { SimWorld } from '../../../world/sim-host.ts';

const START = { slot: 0 } as Parameters<Node['listKeys']>[0]['from'];

async function started() {
  const world = new SimWorld(3);
  const cluster = new SimCluster(world, 3, { storage: {} });
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  // Until the rebuild of a new cluster is complete, writes read first, and so take twice as long.
  await world.runUntil(() => cluster.isRebuilt(), 60_000);
  /** Sets the minimum delay of responses from the other nodes. */
  const setResponseDelay = (delayMsMin: number) => {
    for (const from of ['n2', 'n3']) world.network.setLink(from, 'n1', { delayMsMin });
  };
  return { world, cluster, answerAfter: setResponseDelay, node: cluster.node('n1') as Node };
}

class Client {
  readonly #node: Node;
  #count = 0;
  readonly inFlight: Promise<unknown>[] = [];

  constructor(node: Node) {
    this.#node = node;
  }

  async write(): Promise<unknown> {
    const value = Buffer.from('v');
    const key = Buffer.from(`k${this.#count++}`);
    const change = { kind: 'put', value, expiresAt: 0 } as const;
    return this.#node.write({ keyspace: LATEST, key, change });
  }

  async read(): Promise<unknown> {
    return this.#node.get({ keyspace: LATEST, key: Buffer.from('k0') });
  }

  async scan(): Promise<unknown> {
    return this.#node.listKeys({ keyspace: LATEST, from: START, count: 10 });
  }

  /** Begins `count` writes without waiting for them. */
  begin(count: number): void {
    for (let i = 0; i < count; i++) this.inFlight.push(outcomeOf(this.write()));
  }
}

/**
 * Resolves with the kind of the outcome, or with `refused` for an overload error. Rejections arrive
 * immediately, while admitted requests stay in flight.
 */
async function outcomeOf(request: Promise<unknown>): Promise<string> {
  try {
    return ((await request) as { kind: string }).kind;
  } catch (error) {
    ok(hasCode(error, 'OVERLOADED'), String(error));
    return 'refused';
  }
}

async function isRefused(world: SimWorld, request: Promise<unknown>): Promise<boolean> {
  let outcome = '';
  outcomeOf(request).then((found) => {
    outcome = found;
  });
  await world.runFor(1);
  return outcome === 'refused';
}

test('excess writes reject scans and then writes, but reads and gossip continue', async () => {
  const { world, cluster, answerAfter: setResponseDelay, node } = await started();
  setResponseDelay(600);
  const client = new Client(node);
  const refused = async () => [
    await isRefused(world, client.scan()),
    await isRefused(world, client.read()),
    await isRefused(world, client.write()),
  ];
  const steps: readonly (readonly [writes: number, refused: readonly boolean[]])[] = [
    [500, [false, false, false]],
    [200, [true, false, false]],
    [200, [true, false, false]],
    [200, [true, false, true]],
  ];
  for (const [writes, expected] of steps) {
    client.begin(writes);
    equal(String(await refused()), String(expected), `${node.metrics().admission.inFlight}`);
  }
  const outcomes = await world.settle(Promise.all(client.inFlight), 10_000);
  const done = outcomes.filter((outcome) => outcome === 'ok').length;
  const admitted = outcomes.filter((outcome) => outcome !== 'refused').length;
  ok(admitted >= 1_000, `${admitted} of ${outcomes.length} writes were admitted`);
  equal(done, admitted, 'every write that was admitted succeeds');
  await world.runFor(2_000);
  equal(node.metrics().admission.inFlight, 0, 'every permit is released');
  for (const each of cluster.running()) equal(each.metrics().memberDowns, 0);
  equal(await isRefused(world, client.scan()), false);
  await world.settle(cluster.closeAll());
});

test('no node is healthy while one rejects requests, and all are soon afterwards', async () => {
  const { world, cluster, answerAfter: setResponseDelay, node } = await started();
  const healthOf = (each: Node) => {
    const conditions = each.conditions();
    const listed = conditions.map(({ kind, name }) => `${kind} ${name}`);
    return [judgeHealth(conditions, each.served()), ...listed].join(': ');
  };
  setResponseDelay(100);
  new Client(node).begin(1_100);
  await world.runFor(2_000);
  deepEqual(cluster.running().map(healthOf), Array(3).fill('degraded: overloaded n1'));
  await world.runFor(6_000);
  deepEqual(cluster.running().map(healthOf), Array(3).fill('healthy'));
  await world.settle(cluster.closeAll());
});

longTest('the concurrency limit grows as needed when all requests are slow', async () => {
  const { world, cluster, answerAfter: setResponseDelay, node } = await started();
  const client = new Client(node);
  /**
   * Starts `writes` requests every 50 ms for `rounds` rounds, and returns the admission metrics.
   */
  const applyLoad = async (writes: number, rounds: number) => {
    for (let i = 0; i < rounds; i++) {
      client.begin(writes);
      await world.runFor(50);
    }
    await world.settle(Promise.all(client.inFlight), 10_000);
    return node.metrics().admission;
  };
  setResponseDelay(10);
  const { limit } = await applyLoad(200, 30);
  equal(node.metrics().admission.refused.write, 0);
  setResponseDelay(300);
  const far = await applyLoad(150, 300);
  ok(far.limit > 1.5 * limit, `the limit went from ${limit} to ${far.limit}`);
  const refusedSince = async (writes: number, rounds: number) => {
    const before = node.metrics().admission.refused.write;
    return (await applyLoad(writes, rounds)).refused.write - before;
  };
  equal(await refusedSince(150, 40), 0, 'the limit has grown enough to admit all writes');
  const refused = await refusedSince(2_000, 10);
  ok(refused > 1_000, `${refused} writes were refused`);
  equal(await refusedSince(50, 20), 0, 'no write is rejected any more');
  await world.settle(cluster.closeAll());
});

longTest('updates that create large values are queued instead of rejected', async () => {
  const { world, node } = await started();
  const client = new Client(node);
  // Together, these updates count as 80 MB, which exceeds the admission limit for write bytes in
  // flight.
  const words = [Buffer.from('8000000'), Buffer.from('1')];
  const change = { kind: 'edit', name: 'set-bit', words } as const;
  const setBit = async () => node.write({ keyspace: LATEST, key: Buffer.from('filter'), change });
  const edits = Array.from({ length: 80 }, () => outcomeOf(setBit()));
  const outcomes = await world.settle(Promise.all([...edits, outcomeOf(client.write())]));
  equal([...new Set(outcomes)].join(), 'ok');
});

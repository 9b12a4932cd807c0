// A node that lost its disk has lost writes that it had acknowledged. Until the node is rebuilt, a
// miss on it does not count towards a read quorum, and its values do not prove that no newer
// version exists (replication/rebuild).

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../../src/cluster/node/node.ts';
import type { WriteRequest } from '../../../../../../src/dynamo/protocol/request.ts';
import { LATEST, type Saboteur, SIBLINGS, SimCluster } from '../../../../../cluster/cluster.ts';
import { hidingRebuild } from '../../../../../oracles/canaries.ts';
import { PlainPipeline } from '../../../../../workloads/plain-pipeline.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

/** The anti-entropy interval, which is so long that comparisons run only for rebuilds. */
const HOUR_MS = 3_600_000;

class Scenario {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;

  constructor(saboteur: Saboteur = (host) => host) {
    const options = { saboteur, antiEntropyMs: HOUR_MS, storage: {} };
    this.cluster = new SimCluster(this.world, 3, options);
  }

  async begin(): Promise<this> {
    for (const name of this.cluster.names) await this.start(name);
    await this.waitForRebuild();
    return this;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async start(name: string): Promise<void> {
    await this.world.settle(this.cluster.start(name));
    await this.world.runFor(1_000);
  }

  async waitForRebuild(): Promise<void> {
    await this.world.runUntil(() => this.cluster.isRebuilt(), 60_000);
  }

  /** Partitions the network so that these two nodes reach only each other. */
  async connectOnly(one: string, other: string): Promise<void> {
    this.world.network.healAll();
    const rest = this.cluster.names.filter((name) => name !== one && name !== other);
    this.world.network.partition([one, other], rest);
    await this.world.runFor(3_000);
  }

  async wipe(name: string): Promise<void> {
    this.cluster.crash(name);
    this.world.node(name).wipeDisk();
    await this.start(name);
  }

  async put(name: string, value: string, more: Partial<WriteRequest> = {}): Promise<string> {
    const change = { kind: 'put', value: Buffer.from(value), expiresAt: 0 } as const;
    const request = { keyspace: LATEST, key: Buffer.from('k'), change, ...more };
    return (await this.world.settle(this.node(name).write(request), 5_000)).kind;
  }

  /** Reads the key and returns its value or, if there is none, the kind of the outcome. */
  async read(name: string, r: number, key = 'k'): Promise<string> {
    const request = { keyspace: LATEST, key: Buffer.from(key), r };
    const read = await this.world.settle(this.node(name).get(request), 5_000);
    return read.kind === 'found' ? `${read.values[0]?.value}` : read.kind;
  }
}

/**
 * Reads `k` on the fast path and returns its value or, if there is none, the kind of the outcome.
 */
async function readPlain(scenario: Scenario, name: string): Promise<string> {
  const pipeline = new PlainPipeline(scenario.node(name));
  assert.ok(pipeline.get(LATEST, 'k'), 'the read is batched');
  await scenario.world.settle(pipeline.done(), 5_000);
  const [response] = pipeline.replies;
  if (response?.kind === 'value') return response.value ?? 'missing';
  return response?.kind === 'corrected' ? response.outcome.kind : 'no answer';
}

/**
 * Writes `before` to all nodes and `new` only to n1 and n2. Then wipes the disk of n2 while n1 is
 * unreachable.
 */
async function setUpDiskLoss(before: string | undefined, saboteur?: Saboteur): Promise<Scenario> {
  const scenario = await new Scenario(saboteur).begin();
  if (before !== undefined) assert.equal(await scenario.put('n3', before, { w: 3 }), 'ok');
  await scenario.connectOnly('n1', 'n2');
  assert.equal(await scenario.put('n1', 'new'), 'ok');
  await scenario.connectOnly('n2', 'n3');
  await scenario.wipe('n2');
  return scenario;
}

for (const before of [undefined, 'old']) {
  const stale = before ?? 'missing';
  test(`no quorum returns ${stale} after a disk with an acknowledged write is lost`, async () => {
    const scenario = await setUpDiskLoss(before);
    for (const name of ['n2', 'n3']) assert.equal(await scenario.read(name, 2), 'no-answer');
    assert.equal(await readPlain(scenario, 'n3'), 'no-answer');
    assert.equal(
      await scenario.read('n2', 1),
      stale,
      'an R = 1 read may return the stale copy of n3',
    );
    scenario.world.network.healAll();
    await scenario.waitForRebuild();
    await scenario.connectOnly('n2', 'n3');
    for (const name of ['n2', 'n3']) assert.equal(await scenario.read(name, 2), 'new');
    // Canary: a node that hides that it is being rebuilt causes a stale read.
    const broken = await setUpDiskLoss(before, hidingRebuild);
    assert.equal(await broken.read('n3', 2), stale);
  });
}

test('conditional writes are rejected without a read quorum; blind writes work', async () => {
  const scenario = await setUpDiskLoss(undefined);
  assert.equal(await scenario.put('n3', 'first', { condition: 'absent' }), 'not-applied');
  assert.equal(await scenario.put('n2', 'newer', { w: 2 }), 'ok');
  scenario.world.network.healAll();
  await scenario.world.runFor(3_000);
  assert.equal(await scenario.read('n1', 2), 'newer');
});

/** With W = 2 both puts are exclusive, so the later put hides the earlier put. */
const VALUES_AFTER_PUT = [
  { effect: 'becomes a sibling of', w: 1, expected: ['first', 'second'] },
  { effect: 'with a majority hides', w: 2, expected: ['second'] },
];

for (const { effect, expected, w } of VALUES_AFTER_PUT) {
  test(`a put ${effect} a value that only an unreachable node has`, async () => {
    const scenario = await new Scenario().begin();
    const siblings = { keyspace: SIBLINGS } as const;
    const values = async () => {
      const request = { ...siblings, key: Buffer.from('k'), r: 3 };
      const read = await scenario.world.settle(scenario.node('n3').get(request), 5_000);
      return read.kind === 'found'
        ? read.values.map(({ value }) => String(value)).sort()
        : read.kind;
    };
    await scenario.connectOnly('n1', 'n2');
    assert.equal(await scenario.put('n1', 'first', siblings), 'ok');
    await scenario.connectOnly('n2', 'n3');
    await scenario.wipe('n2');
    assert.equal(await scenario.put('n3', 'second', { ...siblings, w }), 'ok');
    scenario.world.network.healAll();
    await scenario.waitForRebuild();
    assert.deepEqual(await values(), expected);
    assert.equal(await scenario.put('n3', 'third', siblings), 'ok');
    assert.deepEqual(await values(), ['third']);
  });
}

test('the next write replaces values that only the lost disk had seen', async () => {
  const scenario = await new Scenario().begin();
  const { network } = scenario.world;
  scenario.world.node('n1').quartz.setSkew(3_600_000);
  await scenario.connectOnly('n1', 'n2');
  assert.equal(await scenario.put('n1', 'new'), 'ok');
  await scenario.connectOnly('n2', 'n3');
  await scenario.wipe('n2');
  network.healAll();
  await scenario.world.runUntil(() => scenario.node('n2').membersAlive === 3);
  await scenario.world.runUntil(() => scenario.node('n3').membersAlive === 3);
  assert.ok(scenario.node('n2').metrics().slotsRebuilding > 0, 'n2 is still being rebuilt');
  network.setLink('n1', 'n3', { delayMsMin: 100 });
  assert.equal(await scenario.put('n3', 'newer'), 'ok');
  await scenario.waitForRebuild();
  await scenario.world.runUntil(() => scenario.node('n1').membersAlive === 3);
  for (const name of ['n1', 'n2', 'n3']) assert.equal(await scenario.read(name, 3), 'newer');
});

test('a node that was killed or restarted needs no rebuild', async () => {
  const scenario = await new Scenario().begin();
  await scenario.put('n1', 'v', { w: 3 });
  await scenario.connectOnly('n2', 'n3');
  scenario.cluster.crash('n2');
  await scenario.start('n2');
  await scenario.world.settle(scenario.cluster.stop('n3'));
  await scenario.start('n3');
  assert.equal(await scenario.read('n2', 2), 'v');
  assert.equal(await scenario.read('n2', 2, 'other'), 'missing');
});

test('a rebuild resumes after a crash', async () => {
  const scenario = await setUpDiskLoss(undefined);
  scenario.cluster.crash('n2');
  await scenario.start('n2');
  assert.equal(await scenario.read('n3', 2), 'no-answer');
});

test('a new cluster serves at once, even before its last node starts', async () => {
  const scenario = new Scenario();
  for (const name of ['n1', 'n2']) await scenario.world.settle(scenario.cluster.start(name));
  // The nodes see each other, but have not compared anything yet.
  await scenario.world.runFor(100);
  assert.equal(await scenario.read('n1', 2), 'missing');
  assert.equal(await scenario.put('n1', 'v', { condition: 'absent' }), 'ok');
  assert.equal(await scenario.read('n2', 2), 'v');
  await scenario.world.settle(scenario.cluster.start('n3'));
  await scenario.world.runFor(100);
  assert.equal(await scenario.read('n3', 2, 'other'), 'missing');
  assert.equal(await scenario.read('n3', 3), 'v');
  await scenario.waitForRebuild();
});

test('a node counts for no read quorum once its disk rollback is detected', async () => {
  const scenario = await new Scenario().begin();
  await scenario.world.settle(scenario.cluster.stop('n3'));
  const backup = scenario.world.node('n3').directory.backup();
  await scenario.start('n3');
  await scenario.connectOnly('n1', 'n3');
  for (const key of ['a', 'b']) {
    assert.equal(await scenario.put('n3', 'v', { key: Buffer.from(key) }), 'ok');
  }
  await scenario.world.settle(scenario.cluster.stop('n3'));
  scenario.world.node('n3').directory.restore(backup);
  await scenario.world.settle(scenario.cluster.start('n3'));
  // n1 has seen a later state of the disk than n3 has.
  await scenario.world.runUntil(() => scenario.node('n3').metrics().rollbacks > 0);
  await scenario.connectOnly('n2', 'n3');
  assert.equal(await scenario.read('n2', 2, 'a'), 'no-answer');
  scenario.world.network.healAll();
  await scenario.waitForRebuild();
  await scenario.connectOnly('n2', 'n3');
  assert.equal(await scenario.read('n2', 2, 'a'), 'v');
});

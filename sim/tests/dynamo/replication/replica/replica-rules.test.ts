// Directed tests of rules that every replica follows: when it confirms a copy, how long it keeps
// hints, and what it counts and remembers.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { descends } from '../../../../../src/dynamo/causality/version-vector.ts';
import type {
  Change,
  GetRequest,
  WriteRequest,
} from '../../../../../src/dynamo/protocol/request.ts';
import { SIBLINGS, SimCluster } from '../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const NAME = `${SIBLINGS}/k`;
const HUNG_MS = 1e9;

class Scenario {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;

  constructor(size: number) {
    this.cluster = new SimCluster(this.world, size);
  }

  static async started(size: number): Promise<Scenario> {
    const scenario = new Scenario(size);
    const { world, cluster } = scenario;
    await scenario.start(...cluster.names);
    await world.runUntil(() => cluster.isRebuilt());
    return scenario;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  async start(...names: string[]): Promise<void> {
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
    await this.#waitForMembership();
  }

  async crash(...names: string[]): Promise<void> {
    for (const name of names) this.cluster.crash(name);
    await this.#waitForMembership();
  }

  async #waitForMembership(): Promise<void> {
    const running = this.cluster.running();
    const seesAll = (node: Node) => node.membersAlive === running.length;
    await this.world.runUntil(() => running.every(seesAll));
  }

  write(name: string, change: Change, options: Partial<WriteRequest> = {}) {
    const request = { keyspace: SIBLINGS, key: Buffer.from('k'), change, ...options };
    return this.world.settle(this.node(name).write(request));
  }

  /** Writes a value, and returns the context of the acknowledged write. */
  async put(name: string, value: string, options?: Partial<WriteRequest>) {
    const outcome = await this.write(name, putOf(value), options);
    ok(outcome.kind === 'ok', outcome.kind);
    return outcome.context;
  }

  /** Returns the values of the key, or the kind of the outcome if it has no values. */
  async read(name: string, options: Partial<GetRequest> = {}): Promise<string> {
    const request = { keyspace: SIBLINGS, key: Buffer.from('k'), ...options };
    const read = await this.world.settle(this.node(name).get(request));
    return read.kind === 'found' ? read.values.map(({ value }) => value).join() : read.kind;
  }

  /** Returns the nodes for which a running node has hints. */
  hintTargets(): string[] {
    const targets = this.cluster
      .running()
      .flatMap((node) => [...node.metrics().hintsPending.keys()]);
    return [...new Set(targets)].sort();
  }

  async stopAndReadDisk(name: string) {
    await this.world.settle(this.cluster.stop(name));
    return await this.world.settle(this.cluster.contents(name));
  }
}

function putOf(value: string): Change {
  return { kind: 'put', value: Buffer.from(value), expiresAt: 0 };
}

test('a replica confirms a copy only when it is durable', async () => {
  const scenario = await Scenario.started(3);
  for (const name of ['n2', 'n3']) scenario.world.node(name).directory.setPace({ syncMs: HUNG_MS });
  // A large object is sent in a request of its own, and a small object in a batch.
  for (const value of ['v'.repeat(17_000), 'v']) {
    equal((await scenario.write('n1', putOf(value))).kind, 'indeterminate');
  }
});

test('a read with a session does not return less than the session has seen', async () => {
  const scenario = await Scenario.started(3);
  await scenario.put('n3', 'old', { w: 3 });
  scenario.world.network.isolate('n3');
  const after = await scenario.put('n1', 'new');
  equal(await scenario.read('n3', { r: 1 }), 'old');
  equal(await scenario.read('n3', { r: 1, after }), 'no-answer');
});

test('a write whose disk read outlasts its deadline is never applied', async () => {
  const scenario = await Scenario.started(1);
  const { world, cluster } = scenario;
  const old = 'a value that is large enough to be stored in a value file';
  await scenario.put('n1', old);
  // These keys move the first key from the memtable to a table, and the restart empties the cache.
  for (let n = 0; n < 50; n++) await scenario.put('n1', 'filler', { key: Buffer.from(`key-${n}`) });
  await world.settle(cluster.stop('n1'));
  await scenario.start('n1');
  const machine = world.node('n1');
  machine.directory.setPace({ memoryShare: 0 });
  const request = { keyspace: SIBLINGS, key: Buffer.from('k'), change: putOf('late') };
  const writing = scenario.node('n1').write(request);
  machine.pause();
  await world.runFor(10_000);
  machine.resume();
  equal((await world.settle(writing)).kind, 'not-applied');
  // The deadline ends the request while its disk read is still under way.
  await world.runFor(1_000);
  equal(await scenario.read('n1'), old);
});

test('a hint names the node that missed the write, and stays until it confirms', async () => {
  const scenario = await Scenario.started(3);
  const { world, cluster } = scenario;
  await scenario.crash('n2');
  await scenario.put('n1', 'v');
  deepEqual(scenario.hintTargets(), ['n2']);
  await world.settle(cluster.start('n2'));
  world.node('n2').directory.setPace({ syncMs: HUNG_MS });
  await world.runFor(10_000);
  deepEqual(scenario.hintTargets(), ['n2']);
});

test('a fallback keeps its copy until the last of its hints is delivered', async () => {
  const scenario = await Scenario.started(4);
  const { world, cluster } = scenario;
  const primaries = cluster.holders(NAME).toSorted();
  const fallback = cluster.names.find((name) => !primaries.includes(name)) as string;
  await scenario.crash(...primaries);
  await scenario.put(fallback, 'v', { w: 1 });
  deepEqual(scenario.hintTargets(), primaries);
  await scenario.start(primaries[0] as string);
  await world.runUntil(() => scenario.hintTargets().length < primaries.length);
  ok((await scenario.stopAndReadDisk(fallback)).objects.has(NAME));
});

test('an overwritten key counts once, and a flushed key does not count', async () => {
  const scenario = await Scenario.started(1);
  const [{ world }, node] = [scenario, scenario.node('n1')];
  for (const value of ['first', 'second']) await scenario.put('n1', value);
  equal(await world.settle(node.countKeys(SIBLINGS)), 1);
  ok(await world.settle(node.flush(SIBLINGS)));
  deepEqual([...(await scenario.stopAndReadDisk('n1')).counts], []);
});

test('a flush erases the older keys of a slot that is written to meanwhile', async () => {
  const scenario = await Scenario.started(1);
  const { world } = scenario;
  await scenario.put('n1', 'old');
  world.node('n1').directory.setPace({ syncMs: 200 });
  let isFlushing = true;
  const flushed = scenario.node('n1').flush(SIBLINGS);
  void flushed.then(() => (isFlushing = false));
  await world.runFor(0.1);
  ok(isFlushing, 'the flush waits for its watermark to become durable');
  await scenario.put('n1', 'new', { key: Buffer.from('{k}later') });
  ok(await world.settle(flushed));
  deepEqual([...(await scenario.stopAndReadDisk('n1')).objects.keys()], [`${SIBLINGS}/{k}later`]);
});

test('the watermark of a purged key survives a restart', async () => {
  const scenario = await Scenario.started(3);
  const context = await scenario.put('n1', 'v');
  equal((await scenario.write('n1', { kind: 'delete' })).kind, 'ok');
  await scenario.world.runUntil(() => scenario.node('n2').metrics().purging.erased === 1);
  const { objects, absent } = await scenario.stopAndReadDisk('n2');
  ok(!objects.has(NAME) && descends(absent(NAME).context, context));
});

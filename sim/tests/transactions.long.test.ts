// A bank test in which all accounts share a slot. Many clients transfer money between accounts
// through all nodes during crashes, partitions and cluster-wide power cuts. Every observer must see
// a constant sum, and no acknowledged transfer may be lost. In a linearizable keyspace, no rejected
// transfer may be applied.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../src/base/errors.ts';
import { seedsFrom } from '../../src/base/test-repeats.ts';
import type { Node } from '../../src/node/node.ts';
import type { TransactionItem, WriteOutcome } from '../../src/node/store.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../src/protocol/keyspace.ts';
import { LATEST, SimCluster } from '../cluster/cluster.ts';
import { LINEAR } from '../workloads/linearizable-clients.ts';
import { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';

const ACCOUNTS = Array.from({ length: 6 }, (_, n) => Buffer.from(`{bank}${n}`));
const CLIENTS = 5;
const OPENING_BALANCE = 100;
const SUM = OPENING_BALANCE * ACCOUNTS.length;
const RESPONSE_MS_MAX = 3_000;
const FAULTS_MS = 9_000;

type Fault = 'crash' | 'restart' | 'power cut' | 'partition' | 'full disk';

interface Found {
  readonly key: Buffer;
  readonly context: TransactionItem['context'];
  readonly amount: number;
}

class Bank {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly random: SimRandom;
  /** Number of acknowledged transfers of each client. */
  readonly done: number[] = new Array(CLIENTS).fill(0);
  /** Number of transfers of each client whose outcome is unknown. */
  readonly unknown: number[] = new Array(CLIENTS).fill(0);
  readonly outcomes: Record<string, number> = {};
  readonly #keyspace: Keyspace['number'];
  audits = 0;
  isOpen = true;

  constructor(seed: number, keyspace: Keyspace['number']) {
    this.world = new SimWorld(seed);
    this.cluster = new SimCluster(this.world, 3, { keyspaces: [DEFAULT_KEYSPACE, LINEAR] });
    this.#keyspace = keyspace;
    this.random = this.world.random.fork('bank');
  }

  async open(): Promise<void> {
    const { cluster, world } = this;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
    await world.runUntil(() => cluster.isRebuilt());
    await world.runFor(1_000);
    const [first] = cluster.running() as [Node];
    const items = ACCOUNTS.map((key) => ({ key, context: [], change: put(OPENING_BALANCE) }));
    const opened = await world.settle(first.transact({ keyspace: this.#keyspace, items }, false));
    assert.equal(opened.kind, 'ok');
  }

  /** Reads the accounts. Returns undefined if the node crashed or an account could not be read. */
  async read(node: Node, keys: readonly Buffer[]): Promise<readonly Found[] | undefined> {
    const reads = keys.map(async (key): Promise<Found | undefined> => {
      const read = await node.get({ keyspace: this.#keyspace, key });
      if (read.kind === 'no-answer') return undefined;
      const value = read.kind === 'found' ? Number(read.values[0]?.value) : 0;
      return { key, context: read.context, amount: value };
    });
    const found = await this.#withTimeout(Promise.all(reads));
    const all = found?.filter((each) => each !== undefined);
    return all?.length === keys.length ? all : undefined;
  }

  async transact(node: Node, items: readonly TransactionItem[]): Promise<WriteOutcome['kind']> {
    const outcome = await this.#withTimeout(
      node.transact({ keyspace: this.#keyspace, items }, false),
    );
    const kind = outcome?.kind ?? 'indeterminate';
    this.outcomes[kind] = (this.outcomes[kind] ?? 0) + 1;
    return kind;
  }

  #withTimeout<T>(promise: Promise<T>): Promise<T | undefined> {
    const response = promise.catch((error: unknown) => {
      // A full disk also prevents memtable flushes, until the node rejects all writes as
      // overloaded.
      if (!hasCode(error, 'DISK_FULL') && !hasCode(error, 'OVERLOADED')) throw error;
      return undefined;
    });
    return Promise.race([response, this.world.sleep(RESPONSE_MS_MAX).then(() => undefined)]);
  }

  async moveMoney(client: number): Promise<void> {
    while (this.isOpen) {
      await this.world.sleep(this.random.between(20, 150));
      const node = this.#pickNode();
      if (node === undefined) continue;
      const [from, to] = this.random.shuffle(ACCOUNTS) as [Buffer, Buffer];
      const found = await this.read(node, [from, to, countOf(client)]);
      if (found === undefined) continue;
      const amount = this.random.between(1, 30);
      const changes = [-amount, amount, 1];
      const items = found.map(({ key, context, amount: before }, index) => {
        return { key, context, change: put(before + (changes[index] as number)) };
      });
      const kind = await this.transact(node, items);
      const count = { ok: this.done, indeterminate: this.unknown }[kind as string];
      if (count !== undefined) count[client] = (count[client] as number) + 1;
    }
  }

  /** Repeatedly reads all accounts in a transaction, which must see a consistent snapshot. */
  async audit(): Promise<void> {
    while (this.isOpen) {
      await this.world.sleep(100);
      const node = this.#pickNode();
      const found = node && (await this.read(node, ACCOUNTS));
      if (found === undefined) continue;
      const items = found.map(({ key, context }) => ({ key, context, change: undefined }));
      if ((await this.transact(node as Node, items)) !== 'ok') continue;
      assert.equal(sumOf(found), SUM, `seed ${this.world.seed}, ${this.world.nowMs} ms`);
      this.audits += 1;
    }
  }

  #pickNode(): Node | undefined {
    const nodes = this.cluster.running();
    return nodes.length === 0 ? undefined : this.random.pick(nodes);
  }

  async break(faults: readonly Fault[]): Promise<void> {
    const { cluster, random, world } = this;
    const endMs = world.nowMs + FAULTS_MS;
    while (world.nowMs < endMs) {
      await world.sleep(random.between(1_200, 3_500));
      const fault = random.pick(faults);
      const name = random.pick(cluster.names);
      if (fault === 'full disk') {
        const { directory } = world.node(name);
        directory.setCapacity(directory.usedBytes() + random.between(0, 200));
        await world.sleep(random.between(100, 1_500));
        directory.setCapacity(undefined);
        continue;
      }
      if (fault === 'partition') {
        world.network.isolate(name);
        await world.sleep(random.between(100, 3_000));
        world.network.rejoin(name);
        continue;
      }
      const names = fault === 'power cut' ? cluster.names : [name];
      if (fault === 'restart') await cluster.stop(name);
      else for (const each of names) cluster.crash(each);
      await world.sleep(random.between(10, 1_500));
      for (const each of names) assert.ok(await cluster.start(each));
    }
  }

  /**
   * Restarts all nodes and checks that each node reports the correct sum and that the transfer
   * counts are right.
   */
  async close(): Promise<void> {
    const { cluster, world } = this;
    this.isOpen = false;
    await world.runFor(4_000);
    for (const name of cluster.names) cluster.crash(name);
    for (const name of cluster.names) assert.ok(await world.settle(cluster.start(name)));
    await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
    await world.runFor(4_000);
    const where = `seed ${world.seed}, ${JSON.stringify(this.outcomes)}`;
    for (const node of cluster.running()) {
      const found = await world.settle(this.read(node, ACCOUNTS));
      assert.equal(found && sumOf(found), SUM, where);
    }
    const counts = this.done.map((_, client) => countOf(client));
    const counted = await world.settle(this.read(cluster.running()[0] as Node, counts));
    for (const [client, { amount }] of (counted as readonly Found[]).entries()) {
      const done = this.done[client] as number;
      assert.ok(amount >= done, `${where}: client ${client} has ${done}, and counted ${amount}`);
      if (this.#keyspace !== LINEAR.number) continue;
      const most = done + (this.unknown[client] as number);
      assert.ok(amount <= most, `${where}: client ${client} has ${most}, and counted ${amount}`);
    }
    await world.settle(cluster.closeAll());
  }
}

function countOf(client: number): Buffer {
  return Buffer.from(`{bank}transfers of ${client}`);
}

function put(amount: number) {
  return { kind: 'put', value: Buffer.from(`${amount}`), expiresAt: 0 } as const;
}

function sumOf(found: readonly Found[]): number {
  return found.reduce((sum, { amount }) => sum + amount, 0);
}

const CASES: readonly (readonly Fault[])[] = [
  ['crash'],
  ['power cut'],
  ['partition'],
  ['restart'],
  ['restart', 'partition'],
  ['crash', 'power cut', 'partition'],
];

function transfers(keyspace: Keyspace['number'], faults: readonly Fault[]): void {
  const where = keyspace === LINEAR.number ? 'linearizable, ' : '';
  test(`transfers: the sum never changes (${where}${faults.join(', ')})`, async (t) => {
    for (const seed of seedsFrom(1, 1)) {
      const bank = new Bank(seed, keyspace);
      await bank.open();
      const clients = bank.done.map((_, client) => bank.moveMoney(client));
      const audits = bank.audit();
      await bank.world.settle(bank.break(faults));
      bank.isOpen = false;
      await bank.world.settle(Promise.all([...clients, audits]));
      await bank.close();
      const done = bank.done.reduce((sum, each) => sum + each, 0);
      t.diagnostic(
        `seed ${seed}: ${done} transfers, ${bank.audits} audits, ${JSON.stringify(bank.outcomes)}`,
      );
      assert.ok(done > 20 && bank.audits > 3);
    }
  });
}

for (const faults of CASES) transfers(LATEST, faults);
transfers(LINEAR.number, ['full disk']);
transfers(LINEAR.number, ['crash', 'power cut', 'partition', 'full disk']);

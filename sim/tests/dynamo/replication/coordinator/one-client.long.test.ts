// One client sends requests to random nodes and waits for each response. The results must equal
// those of a single node, despite clock skew, message delays and one node being down.

import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Change, WriteRequest } from '../../../../../src/dynamo/protocol/request.ts';
import { isThorough, seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { LATEST, SimCluster } from '../../../../cluster/cluster.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const STEPS = 200;
const KEYS = 5;
const NODES_CHANGE_EVERY = 25;
const TTL_MS = 20_000;

/** A write that the client sends, and its expected effect on the previous value. */
interface Step {
  readonly what: string;
  readonly change: Change;
  readonly terms?: Partial<WriteRequest>;
  readonly next: (before: string | undefined) => string | undefined;
}

function stepsFor(number: number, expiresAt: number): readonly Step[] {
  const text = String(number);
  const put = { kind: 'put', value: Buffer.from(text), expiresAt: 0 } as const;
  const add = (by: number): Step => ({
    what: `add ${by}`,
    change: { kind: 'edit', name: 'add', words: [Buffer.from(String(by))] },
    next: (before = '0') => String(Number(before) + by),
  });
  const onlyIf = (condition: 'absent' | 'present') => ({ terms: { condition } });
  return [
    { what: 'set', change: put, next: () => text },
    { what: 'set for a while', change: { ...put, expiresAt }, next: () => text },
    { what: 'set if absent', change: put, ...onlyIf('absent'), next: (before) => before ?? text },
    { what: 'set if present', change: put, ...onlyIf('present'), next: (before) => before && text },
    { what: 'swap', change: put, terms: { returnPrevious: true }, next: () => text },
    add(number),
    add(-number),
    { what: 'delete', change: { kind: 'delete' }, next: () => undefined },
    { what: 'expire', change: { kind: 'expire', expiresAt }, next: (before) => before },
    { what: 'persist', change: { kind: 'expire', expiresAt: 0 }, next: (before) => before },
  ];
}

class Client {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly #values = new Map<number, string | undefined>();
  readonly #expiringKeys = new Set<number>();
  readonly #trace: string[] = [];
  #downNode: string | undefined;

  constructor(seed: number) {
    this.world = new SimWorld(seed);
    this.cluster = new SimCluster(this.world, 3);
  }

  async open(): Promise<void> {
    const { cluster, world } = this;
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.isRebuilt(), 60_000);
    for (const name of cluster.names) {
      world.node(name).quartz.setSkew(world.random.pick([-40, 0, 40]));
      for (const other of cluster.names) {
        if (other !== name)
          world.network.setLink(name, other, { delayMsMin: world.random.between(0, 20) });
      }
    }
  }

  /** Stops or crashes one node or, if a node is already down, restarts it. */
  async changeNodes(): Promise<void> {
    const { cluster, world } = this;
    const back = this.#downNode;
    this.#downNode = back === undefined ? world.random.pick(cluster.names) : undefined;
    if (back !== undefined) await world.settle(cluster.start(back), 10_000);
    else if (world.random.chance(0.5)) cluster.crash(this.#downNode as string);
    else await world.settle(cluster.stop(this.#downNode as string), 10_000);
    const nodes = cluster.running();
    await world.runUntil(() => nodes.every((node) => node.membersAlive === nodes.length), 60_000);
  }

  async letExpire(): Promise<void> {
    await this.world.runFor(TTL_MS + 1_000);
    for (const keyIndex of this.#expiringKeys) this.#values.delete(keyIndex);
    this.#expiringKeys.clear();
  }

  async write(number: number): Promise<void> {
    const { cluster, world } = this;
    const { random } = world;
    const keyIndex = random.between(1, KEYS);
    const at = { keyspace: LATEST, key: Buffer.from(`k${keyIndex}`) };
    const [node, reader] = [random.pick(cluster.running()), random.pick(cluster.running())];
    const expiresAt = node.wallMs() + TTL_MS;
    const { what, change, terms, next } = random.pick(stepsFor(number, expiresAt));
    const writing = (async () => node.write({ ...at, change, ...terms }))();
    const { kind } = await world.settle(writing, 5_000);
    const before = this.#values.get(keyIndex);
    const after = next(before);
    this.#values.set(keyIndex, after);
    const setsTtl = 'expiresAt' in change && change.expiresAt === expiresAt;
    if (after === undefined || (kind === 'ok' && change.kind !== 'edit' && !setsTtl)) {
      this.#expiringKeys.delete(keyIndex);
    } else if (setsTtl) this.#expiringKeys.add(keyIndex);
    const found = await world.settle((async () => reader.get(at))(), 5_000);
    const value = found.kind === 'found' ? String(found.values[0]?.value) : undefined;
    this.#trace.push(`${at.key}: ${before}, ${what} ${number}: ${kind}, ${value}`);
    const keyTrace = this.#trace.filter((line) => line.startsWith(`${at.key}:`));
    equal(value, after, keyTrace.slice(-8).join('\n'));
  }
}

for (const seed of seedsFrom(1, isThorough ? 3 : 1)) {
  test(`each request sees all previously completed requests, seed ${seed}`, async () => {
    const client = new Client(seed);
    await client.open();
    for (let number = 1; number <= STEPS; number++) {
      if (number % NODES_CHANGE_EVERY === 0) await client.changeNodes();
      if (client.world.random.chance(0.03)) await client.letExpire();
      await client.write(number);
    }
    await client.world.settle(client.cluster.closeAll());
  });
}

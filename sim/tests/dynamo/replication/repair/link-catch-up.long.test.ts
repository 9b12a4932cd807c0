// Counts the bytes that cross the link between data centers while they catch up after a cut.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { HINT_LIMITS } from '../../../../../src/dynamo/replication/replica/hint-store.ts';
import {
  type DataCenterOptions,
  NEVER_MS,
  RedisDataCenters,
} from '../../../../cluster/data-centers.ts';
import type { Word } from '../../../../cluster/redis-client.ts';

const LINK = { delayMs: 40, bytesPerSecond: 2_000_000 };
const KEYS = 600;
const VALUE_BYTES = 2_000;
const DATA_BYTES = KEYS * VALUE_BYTES;
const PIPELINE_LENGTH = 50;
const CROSSINGS_MAX = 1.3;
const NO_HINTS = { hintLimits: { ...HINT_LIMITS, bytesMax: 1 } };
const FEW_HINTS = { hintLimits: { ...HINT_LIMITS, bytesMax: 6_000 } };
const SPARE_NODES = {
  sites: { east: 3, west: 4 },
  keyspace: { n: 5, copies: { east: 2, west: 3 } },
};

/** Returns bytes that cannot be compressed. */
function noiseOf(name: string): Buffer {
  return createHash('shake128', { outputLength: VALUE_BYTES }).update(name).digest();
}

function setField(index: number): Word[] {
  return ['HSET', `hash:${index % 3}`, `${index}`, noiseOf(`${index}`)];
}

class CatchUp {
  readonly sim: RedisDataCenters;
  readonly #sites: readonly string[];
  #idleBytesPerMs = 0;
  #probeBytes = 0;

  constructor(options: DataCenterOptions = {}) {
    const cluster = { requestMs: 3_000, purgePauseMs: 5_000, ...options.cluster };
    const usual = { link: LINK, gossip: 'wan', antiEntropyMs: 10_000, storage: {} } as const;
    this.sim = new RedisDataCenters(1, { ...usual, ...options, cluster });
    this.#sites = Object.keys(options.sites ?? { east: 3, west: 3 });
    this.sim.world.network.onLinkProbe = (from, to, { length }) => {
      const isCrossing = this.sim.siteOf(from) !== this.sim.siteOf(to);
      if (isCrossing && !this.sim.world.network.isCut(from, to)) this.#probeBytes += length;
    };
  }

  async start(): Promise<this> {
    await this.sim.start();
    equal(await this.sim.send('n1', 'SET', 'before', 'the cut'), 'OK');
    await this.sim.world.runFor(10_000);
    const before = this.#bytesCrossed;
    await this.sim.world.runFor(10_000);
    this.#idleBytesPerMs = (this.#bytesCrossed - before) / 10_000;
    return this;
  }

  /** Leaves out the probes of the links, whose size does not depend on the data. */
  get #bytesCrossed(): number {
    const links = this.#sites.flatMap((from) => {
      return this.#sites.filter((to) => to !== from).map((to) => this.sim.link(from, to));
    });
    return links.reduce((sum, { bytesCrossed }) => sum + bytesCrossed, 0) - this.#probeBytes;
  }

  /** Returns the number of keys on the node's own disk. */
  countKeys(name: string): number {
    const { keyspaces } = this.sim.node(name).keyFigures();
    return keyspaces.reduce((sum, { storedKeys }) => sum + storedKeys, 0);
  }

  cut(): Promise<void> {
    return this.sim.cutOff(this.sim.in('west'), 'cut');
  }

  async write(node: string, commandAt: (index: number) => Word[], count = KEYS): Promise<void> {
    const client = this.sim.cluster.connect(node);
    for (let from = 0; from < count; from += PIPELINE_LENGTH) {
      const commands = Array.from({ length: PIPELINE_LENGTH }, (_, at) => commandAt(from + at));
      const replies = await this.sim.world.settle(client.sendTogether(commands));
      deepEqual(
        replies.filter((reply) => reply !== 'OK' && typeof reply !== 'number'),
        [],
      );
    }
    client.close();
  }

  set(node: string, prefix = 'key', count = KEYS): Promise<void> {
    return this.write(node, (at) => ['SET', `${prefix}:${at}`, noiseOf(`${node} ${at}`)], count);
  }

  /** Returns how often the data crosses during `work`, beyond the traffic of an idle cluster. */
  async countCrossings(work: () => Promise<unknown>): Promise<number> {
    const { world } = this.sim;
    const before = this.#bytesCrossed;
    const fromMs = world.nowMs;
    this.sim.crossings.clear();
    await work();
    const idleBytes = this.#idleBytesPerMs * (world.nowMs - fromMs);
    return (this.#bytesCrossed - before - idleBytes) / DATA_BYTES;
  }

  async heal(): Promise<void> {
    this.sim.world.network.healAll();
    await this.converge();
  }

  /** Waits until no hints are left, and each node has found itself equal to all others since. */
  async converge(): Promise<void> {
    const { cluster, world } = this.sim;
    const sinceMs = this.sim.node('n1').wallMs();
    const isDone = (node: Node) => {
      const { hintsPending, sync } = node.metrics();
      return hintsPending.size === 0 && sync.values().every(({ inSyncMs }) => inSyncMs >= sinceMs);
    };
    await world.pollUntil(() => cluster.running().every(isDone), 90_000);
  }

  /** Expects that the data crosses once during `work`, and that all replicas are equal then. */
  async expectOneCrossing(work = () => this.heal(), crossingsMax = CROSSINGS_MAX): Promise<void> {
    const crossings = await this.countCrossings(work);
    ok(crossings > 0.95 && crossings <= crossingsMax, `the data crossed ${crossings} times`);
    await this.expectEqualReplicas();
  }

  async expectEqualReplicas(): Promise<void> {
    const { cluster, world } = this.sim;
    await world.settle(cluster.closeAll());
    const copies = new Map<string, string[]>();
    for (const name of cluster.names) {
      const { objects, pages, hinted } = await world.settle(cluster.contents(name));
      equal(hinted.size, 0);
      for (const [key, { siblings }] of [...objects, ...pages]) {
        if (siblings.every(({ isTombstone }) => isTombstone)) continue;
        const dots = siblings.map(({ dot }) => `${dot.actor}/${dot.counter}`).join();
        copies.set(key, [...(copies.get(key) ?? []), dots]);
      }
    }
    const { n } = cluster.topology.keyspaces[0] as { n: number };
    const unequal = [...copies].filter(([, all]) => all.length !== n || new Set(all).size > 1);
    deepEqual(unequal, []);
  }
}

const LAYOUTS: Readonly<Record<string, DataCenterOptions>> = {
  'with hints': {},
  'with too few hints': FEW_HINTS,
  'with spare nodes and without hints': { ...SPARE_NODES, ...NO_HINTS },
};

for (const [name, options] of Object.entries(LAYOUTS)) {
  test(`the writes of both sides of a cut cross once, ${name}`, async () => {
    const catchUp = await new CatchUp(options).start();
    await catchUp.cut();
    await catchUp.set('n1', 'east', KEYS / 2);
    await catchUp.set('n5', 'west', KEYS / 2);
    await catchUp.expectOneCrossing();
  });
}

test('a key that three nodes have written crosses once', async () => {
  const catchUp = await new CatchUp().start();
  await catchUp.cut();
  for (const node of catchUp.sim.in('east')) await catchUp.set(node);
  await catchUp.expectOneCrossing();
});

for (const [name, options] of Object.entries({ 'with hints': {}, 'without hints': NO_HINTS })) {
  test(`nodes that were down catch up from their neighbours, ${name}`, async () => {
    const catchUp = await new CatchUp(options).start();
    const { cluster, world } = catchUp.sim;
    await catchUp.cut();
    cluster.crash('n3');
    cluster.crash('n4');
    await catchUp.set('n1');
    await catchUp.expectOneCrossing(async () => {
      world.network.healAll();
      await world.runFor(25_000);
      equal(catchUp.countKeys('n6'), KEYS + 1);
      await catchUp.sim.bringBack(['n3', 'n4'], 'crash');
      await catchUp.converge();
    });
  });
}

test('a follower that has skipped entries gets the pages of collections once', async () => {
  // Only the skip can start a comparison.
  const sites = { east: 3, west: 2 };
  const catchUp = await new CatchUp({ sites, antiEntropyMs: NEVER_MS }).start();
  await catchUp.cut();
  await catchUp.write('n1', setField);
  // The leader retains entries only in memory.
  catchUp.sim.cluster.crash('n1');
  await catchUp.sim.world.settle(catchUp.sim.cluster.start('n1'));
  await catchUp.expectOneCrossing(async () => {
    catchUp.sim.world.network.healAll();
    await catchUp.sim.world.runFor(10_000);
  });
});

test('two followers get retained entries once, and no repair sends them too', async () => {
  const link = { ...LINK, bytesPerSecond: 100_000 };
  const catchUp = await new CatchUp({ sites: { east: 3, west: 2 }, link }).start();
  await catchUp.cut();
  await catchUp.write('n1', setField);
  await catchUp.sim.world.runFor(1_000);
  await catchUp.expectOneCrossing();
});

test('followers that stopped at different positions share the rest of the log', async () => {
  const catchUp = await new CatchUp({ sites: { east: 3, west: 2 } }).start();
  const { sim } = catchUp;
  for (const name of ['n5', 'n4']) {
    equal(await sim.send('n1', 'HSET', 'earlier', name, 1), 1);
    await sim.world.runFor(1_000);
    await sim.world.settle(sim.cluster.stop(name));
  }
  await catchUp.write('n1', setField);
  await sim.world.runFor(1_000);
  await catchUp.expectOneCrossing(async () => {
    await sim.bringBack(['n4', 'n5'], 'crash');
    await sim.world.runFor(10_000);
  });
});

test('purges do not repeat the repairs of slots with tombstones', async () => {
  const catchUp = await new CatchUp({ ...NO_HINTS, cluster: { purgePauseMs: 200 } }).start();
  await catchUp.cut();
  await catchUp.write('n1', (at) => ['SET', `{${at % 8}}:${at}`, noiseOf(`${at}`)]);
  await catchUp.write('n1', (at) => ['SET', `{${at % 8}}:dead:${at}`, 'v', 'PX', 1], 50);
  await catchUp.expectOneCrossing(async () => {
    await catchUp.heal();
    const isPurged = (node: Node) => node.metrics().purging.erased >= 50;
    await catchUp.sim.world.pollUntil(() => catchUp.sim.cluster.running().every(isPurged), 60_000);
  });
});

test('another pair completes the repair if the first pair fails', async () => {
  const link = { ...LINK, bytesPerSecond: 200_000 };
  const catchUp = await new CatchUp({ ...NO_HINTS, link }).start();
  const { cluster, world } = catchUp.sim;
  await catchUp.cut();
  await catchUp.set('n1');
  const isHalfDone = () => catchUp.countKeys('n5') > KEYS / 2;
  const countKeys = (name: string) => {
    const { keysFetched, keysSent } = catchUp.sim.node(name).metrics().antiEntropy;
    return keysFetched + keysSent;
  };
  await catchUp.expectOneCrossing(async () => {
    world.network.healAll();
    await world.pollUntil(isHalfDone, 60_000);
    const repairing = cluster.names.filter((name) => countKeys(name) > PIPELINE_LENGTH);
    equal(repairing.length, 1);
    world.node(repairing[0] as string).pause();
    const west = catchUp.sim.in('west').filter((name) => !repairing.includes(name));
    await world.pollUntil(() => west.every((name) => catchUp.countKeys(name) === KEYS + 1), 60_000);
    world.node(repairing[0] as string).resume();
    await catchUp.converge();
  }, 2);
});

for (const [name, options] of Object.entries({ hints: {}, repairs: NO_HINTS })) {
  test(`${name} do not wait a round trip for each small batch`, async () => {
    const link = { delayMs: 150, bytesPerSecond: 100_000_000 };
    const catchUp = await new CatchUp({ ...options, link }).start();
    const { world } = catchUp.sim;
    await catchUp.sim.cutOff(catchUp.sim.in('west'), 'crash');
    await catchUp.write('n1', (at) => ['SET', `key:${at}`, 'value'], 2_000);
    await catchUp.sim.bringBack(catchUp.sim.in('west'), 'crash');
    await world.pollUntil(() => catchUp.countKeys('n4') > 10, 60_000);
    const fromMs = world.nowMs;
    await world.pollUntil(() => catchUp.countKeys('n4') === 2_001, 60_000);
    const roundTrips = (world.nowMs - fromMs) / (2 * link.delayMs);
    ok(roundTrips < 12, `${roundTrips} round trips`);
    await world.settle(catchUp.sim.cluster.closeAll());
  });
}

test('writes cross once while a far node is down, and its neighbours keep the hints', async () => {
  const catchUp = await new CatchUp(SPARE_NODES).start();
  const { sim } = catchUp;
  await sim.cutOff(['n4'], 'crash');
  await catchUp.expectOneCrossing(async () => {
    await catchUp.set('n1');
    await sim.world.runFor(3_000);
    const countHints = (name: string) =>
      sim.node(name).metrics().hintsPending.get('n4')?.count ?? 0;
    deepEqual(sim.in('east').map(countHints), [0, 0, 0]);
    const missed = Array.from({ length: KEYS }, (_, at) => sim.cluster.holders(`0/key:${at}`));
    const kept = countHints('n5') + countHints('n6') + countHints('n7');
    equal(kept, missed.filter((holders) => holders.includes('n4')).length);
    await sim.bringBack(['n4'], 'crash');
    await catchUp.converge();
  });
});

test('a fallback keeps its hint until the far replica itself has the copy', async () => {
  const catchUp = await new CatchUp({ keyspace: { n: 3, copies: undefined, r: 2, w: 3 } }).start();
  const { sim } = catchUp;
  await sim.cutOff(['n4'], 'crash');
  await catchUp.set('n5', 'key', 2 * PIPELINE_LENGTH);
  await sim.world.runFor(10_000);
  const holders = Array.from({ length: 100 }, (_, at) => sim.cluster.holders(`0/key:${at}`));
  const missed = holders.filter((names) => names.includes('n4')).length;
  const countHints = (name: string) => sim.node(name).metrics().hintsPending.get('n4')?.count ?? 0;
  const sumOf = (counts: number[]) => counts.reduce((sum, count) => sum + count);
  ok(sumOf(sim.in('east').map(countHints)) > 0);
  // Each missed write has a copy on a fallback, beside the copies of the two other replicas.
  const running = sim.cluster.names.filter((name) => name !== 'n4');
  equal(sumOf(running.map(countHints)), missed);
  equal(sumOf(running.map((name) => sim.node(name).metrics().hints.delivered)), 0);
  await sim.bringBack(['n4'], 'crash');
  await catchUp.converge();
  await catchUp.expectEqualReplicas();
});

test('a read repair crosses once, and reaches all replicas there', async () => {
  const catchUp = await new CatchUp({ ...NO_HINTS, antiEntropyMs: NEVER_MS }).start();
  const { sim } = catchUp;
  await catchUp.cut();
  await catchUp.set('n1', 'key', PIPELINE_LENGTH);
  await sim.bringBack([], 'cut');
  await sim.world.runFor(3_000);
  const before = catchUp.countKeys('n4');
  sim.crossings.clear();
  ok(await sim.value('n1', 'key:30', 'quorum'));
  await sim.world.runFor(1_000);
  deepEqual(
    sim.in('west').map((name) => catchUp.countKeys(name) - before),
    [1, 1, 1],
  );
  deepEqual(
    [sim.crossings.get('east>west relay'), sim.crossings.get('east>west store-copy')],
    [1, undefined],
  );
  await sim.world.settle(sim.cluster.closeAll());
});

// Tests the cost of purges, and that they draw no unsafe conclusions from digests
// (replication/tombstone-gc).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import { encodeObject } from '../../../../../src/dynamo/causality/object-format.ts';
import { EMPTY_OBJECT } from '../../../../../src/dynamo/causality/siblings.ts';
import type {
  Request,
  StoreRequest,
} from '../../../../../src/dynamo/protocol/messages/messages.ts';
import type { Change, WriteRequest } from '../../../../../src/dynamo/protocol/request.ts';
import type { Message } from '../../../../../src/dynamo/protocol/wire/wire.ts';
import { type ClusterOptions, SIBLINGS, SimCluster } from '../../../../cluster/cluster.ts';
import { tampering } from '../../../../oracles/canaries.ts';
import { SimWorld } from '../../../../world/sim-host.ts';

const DELETE: Change = { kind: 'delete' };
const NO_ANTI_ENTROPY = { antiEntropyMs: 3_600_000 };

/** The requests for which a replica lists keys of a slot. */
const LISTINGS = ['compare-ranges', 'compare-changes'] as const;

class Scenario {
  readonly world = new SimWorld(1);
  readonly cluster: SimCluster;
  /** The kinds of all requests that have arrived at any node. */
  requests: Request['kind'][] = [];
  /** Hook that may replace a request when it arrives at the node `name`. */
  intercept: (request: Request, name: string) => Request | undefined = () => undefined;

  constructor(nodes: number, options: ClusterOptions) {
    this.cluster = new SimCluster(this.world, nodes, {
      storage: {},
      ...options,
      saboteur: (host, name) =>
        tampering(host, { hear: (message) => this.#handleMessage(message, name) }),
    });
  }

  #handleMessage(message: Message, name: string): Message {
    if (message.kind !== 'request') return message;
    this.requests.push(message.request.kind);
    return { ...message, request: this.intercept(message.request, name) ?? message.request };
  }

  static async begin(options: ClusterOptions = {}, nodes = 3): Promise<Scenario> {
    const scenario = new Scenario(nodes, options);
    await scenario.start(scenario.cluster.names);
    return scenario;
  }

  async start(names: readonly string[]): Promise<void> {
    await this.world.settle(Promise.all(names.map((name) => this.cluster.start(name))));
    await this.untilAll(({ membersAlive, slotsRebuilding }) => {
      return membersAlive === this.cluster.running().length && slotsRebuilding === 0;
    });
  }

  async untilAll(isDone: (metrics: ReturnType<Node['metrics']>) => boolean): Promise<void> {
    for (let ms = 0; !this.cluster.running().every((node) => isDone(node.metrics())); ms += 50) {
      ok(ms < 30_000, `not reached: ${isDone}`);
      await this.world.runFor(50);
    }
  }

  untilPurged(): Promise<void> {
    return this.untilAll(({ purging }) => purging.slots === 0);
  }

  send(name: string, key: string, change: Change, options: Partial<WriteRequest> = {}) {
    const request = { keyspace: SIBLINGS, key: Buffer.from(key), change, ...options };
    return Promise.resolve((this.cluster.node(name) as Node).write(request));
  }

  async write(name: string, keys: readonly string[], change: Change): Promise<void> {
    const writes = Promise.all(keys.map((key) => this.send(name, key, change)));
    for (const { kind } of await this.world.settle(writes)) equal(kind, 'ok');
  }

  /** The values that a read of all three primaries returns. */
  async values(key: string): Promise<string[]> {
    const request = { keyspace: SIBLINGS, key: Buffer.from(key), r: 3 };
    const read = await this.world.settle((this.cluster.node('n1') as Node).get(request));
    ok(read.kind !== 'no-answer');
    return read.kind === 'found' ? read.values.map(({ value }) => `${value}`).sort() : [];
  }

  count(...kinds: Request['kind'][]): number {
    return this.requests.filter((kind) => kinds.includes(kind)).length;
  }

  counters(name: 'erased' | 'keysRead'): number[] {
    return this.cluster.running().map((node) => node.metrics().purging[name]);
  }
}

function put(value: string, expiresAt = 0): Change {
  return { kind: 'put', value: Buffer.from(value), expiresAt };
}

function keysOf(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${prefix}${i}`);
}

function carries(request: Request, key: string): boolean {
  if (request.kind === 'store-many') return request.items.includes(key);
  return request.kind === 'store-copy' && `${request.key}` === key;
}

/**
 * If the request carries a copy of the key, returns a replacement that is acknowledged but stores
 * nothing.
 */
function dropCopy(request: Request, key: string): Request | undefined {
  if (!carries(request, key)) return undefined;
  if (request.kind === 'store-many') return { ...request, items: Buffer.alloc(0) };
  return { ...(request as StoreRequest), object: encodeObject(EMPTY_OBJECT) };
}

test('dead keys of many slots need only a few purges, then purging is idle', async () => {
  const scenario = await Scenario.begin(NO_ANTI_ENTROPY);
  const keys = keysOf('key', 150);
  await scenario.write('n1', keys, put('v'));
  await scenario.write('n1', keys, DELETE);
  await scenario.untilPurged();
  deepEqual(scenario.counters('erased'), [150, 150, 150]);
  // Each of the three leaders sends requests to two other nodes, for one or two sets of due slots.
  ok(scenario.count('open-purge') <= 12, `${scenario.count('open-purge')} openings`);
  // Wait for the slots' purge markers, which are removed later.
  await scenario.world.runFor(3_000);
  const written = () =>
    scenario.cluster.running().map((node) => node.metrics().engine.logBytesWritten);
  const before = written();
  scenario.requests = [];
  await scenario.world.runFor(3_000);
  deepEqual([written(), scenario.count('open-purge', 'take-baseline')], [before, 0]);
});

test('a constantly written slot is purged and compared without a scan', async () => {
  const scenario = await Scenario.begin();
  await scenario.write('n1', keysOf('{k}', 100), put('v'));
  scenario.world.network.setQuality({ delayMsMin: 15, delayMsMean: 10 });
  scenario.requests = [];
  let isWriting = true;
  const writers = [...scenario.cluster.names, ...scenario.cluster.names].map(
    async (name, writer) => {
      // Every second write goes to a key that all writers share.
      for (let i = 0; isWriting; i++) {
        await scenario.send(name, i % 2 === 0 ? '{k}hot' : `{k}new-${writer}-${i}`, put('v'));
      }
    },
  );
  await scenario.write('n1', keysOf('{k}', 10), DELETE);
  await scenario.untilAll(({ purging }) => purging.erased === 10);
  // Wait until anti-entropy has compared the slot twice.
  await scenario.world.runFor(1_200);
  isWriting = false;
  await scenario.world.settle(Promise.all(writers));
  ok(scenario.count('digest-keys') > 0, 'writes were in flight');
  deepEqual(scenario.counters('keysRead'), [10, 10, 10]);
  equal(scenario.count(...LISTINGS, 'compare-range-buckets', 'scan-keys'), 0);
});

test('a watermark does not cover a write that a primary is missing', async () => {
  const scenario = await Scenario.begin(NO_ANTI_ENTROPY);
  scenario.intercept = (request, name) =>
    name === 'n3' ? dropCopy(request, '{k}kept') : undefined;
  for (const key of ['{k}kept', '{k}dead']) await scenario.write('n1', [key], put('v'));
  await scenario.write('n1', ['{k}dead'], DELETE);
  scenario.intercept = () => undefined;
  await scenario.untilPurged();
  deepEqual(await scenario.values('{k}kept'), ['v']);
  ok(scenario.count(...LISTINGS) > 0, 'the purge has repaired the slot');
});

test('a key that changes during a purge is exchanged before the watermark covers it', async () => {
  const scenario = await Scenario.begin(NO_ANTI_ENTROPY);
  let isDropping = true;
  // n2 leads the slot's purges and has already taken its baseline when its request reaches
  // n3.
  scenario.intercept = (request, name) => {
    if (name !== 'n3' || !isDropping) return undefined;
    if (request.kind === 'take-baseline') {
      void scenario.send('n2', '{k}kept', put('second'), { context: [] });
    }
    if (request.kind === 'digest-keys') isDropping = false;
    return dropCopy(request, '{k}kept');
  };
  for (const key of ['{k}kept', '{k}dead']) await scenario.write('n1', [key], put('first'));
  await scenario.write('n1', ['{k}dead'], DELETE);
  await scenario.untilPurged();
  deepEqual([isDropping, scenario.count(...LISTINGS)], [false, 0]);
  deepEqual(await scenario.values('{k}kept'), ['first', 'second']);
});

test('a write in flight at the end of a purge does not make the next purge scan', async () => {
  const scenario = await Scenario.begin(NO_ANTI_ENTROPY);
  await scenario.write('n1', ['{k}first', '{k}second'], put('v'));
  let late: Request | undefined;
  // The copy is written before the watermark is raised, and arrives at n3 afterwards.
  scenario.intercept = (request, name) => {
    if (name === 'n1' && request.kind === 'raise-watermarks' && late === undefined) {
      void scenario.send('n1', '{k}late', put('v'), { w: 1 });
    }
    if (name !== 'n3') return undefined;
    if (carries(request, '{k}carrier')) return late;
    if (!carries(request, '{k}late') || late !== undefined) return undefined;
    // Copy the items, because the buffer of a batch frame is reused.
    late =
      request.kind === 'store-many' ? { ...request, items: Buffer.from(request.items) } : request;
    return dropCopy(request, '{k}late');
  };
  await scenario.write('n1', ['{k}first'], DELETE);
  await scenario.untilPurged();
  await scenario.write('n1', ['{k}carrier'], put('v'));
  await scenario.world.runFor(20);
  scenario.intercept = () => undefined;
  await scenario.write('n1', ['{k}carrier', '{k}second'], DELETE);
  await scenario.untilPurged();
  ok(scenario.count('digest-keys') > 0, 'the copies differed');
  equal(scenario.count(...LISTINGS), 0);
});

test('sweeps find dead keys that overflowed the index or were lost in a restart', async () => {
  // The index gets a sixteenth of the configured memory.
  const scenario = await Scenario.begin({
    ...NO_ANTI_ENTROPY,
    storage: { memoryBytes: 16 * 1024 },
  });
  const expiresAt = (scenario.cluster.node('n1') as Node).wallMs() + 500;
  await scenario.write('n1', [...keysOf('{a}', 60), ...keysOf('{b}', 60)], put('v', expiresAt));
  await scenario.untilPurged();
  deepEqual(scenario.counters('erased'), [120, 120, 120]);
  await scenario.write('n1', ['{c}live', '{c}dead'], put('v'));
  await scenario.write('n1', ['{c}dead'], DELETE);
  await scenario.world.settle(scenario.cluster.closeAll());
  await scenario.start(scenario.cluster.names);
  await scenario.untilPurged();
  deepEqual([scenario.counters('erased'), await scenario.values('{c}live')], [[1, 1, 1], ['v']]);
});

test('a watermark does not cover a fallback coordinator that still has hints', async () => {
  const scenario = await Scenario.begin(NO_ANTI_ENTROPY, 5);
  const primaries = scenario.cluster.holders(`${SIBLINGS}/k`);
  const fallback = scenario.cluster.names.find((name) => !primaries.includes(name)) as string;
  for (const name of primaries) scenario.cluster.crash(name);
  await scenario.untilAll(({ membersAlive }) => membersAlive === 2);
  await scenario.write(fallback, ['{k}dead'], put('v'));
  // Only the coordinator gets this write, so the survey of the fallbacks lets the purge go on.
  scenario.intercept = (request) => {
    const isHint = request.kind === 'store-hint' && `${request.key}` === '{k}kept';
    return isHint || carries(request, '{k}kept') ? { kind: 'read-clock' } : undefined;
  };
  const kept = scenario.send(fallback, '{k}kept', put('v'), { w: 1 });
  equal((await scenario.world.settle(kept)).kind, 'ok');
  await scenario.start(primaries);
  while ((await scenario.values('{k}dead')).length === 0) await scenario.world.runFor(200);
  await scenario.write(primaries[0] as string, ['{k}dead'], DELETE);
  await scenario.world.runFor(1_500);
  deepEqual(scenario.counters('erased'), [0, 0, 0, 0, 0]);
  scenario.intercept = () => undefined;
  await scenario.untilPurged();
  deepEqual(await scenario.values('{k}kept'), ['v']);
});

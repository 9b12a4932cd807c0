// Tests the cost of purge rounds, and that they draw no unsafe conclusions from digests
// (replication/tombstone-gc).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { encodeObject } from '../../src/causality/object-format.ts';
import { EMPTY_OBJECT } from '../../src/causality/siblings.ts';
import type { Node } from '../../src/node/node.ts';
import type { Request, StoreRequest } from '../../src/protocol/messages.ts';
import type { Change, WriteRequest } from '../../src/protocol/request.ts';
import type { Message } from '../../src/protocol/wire.ts';
import { type ClusterOptions, SIBLINGS, SimCluster } from '../cluster/cluster.ts';
import { tampering } from '../oracles/canaries.ts';
import { SimWorld } from '../world/sim-host.ts';

const DELETE: Change = { kind: 'delete' };
const NO_ANTI_ENTROPY = { antiEntropyMs: 3_600_000 };

class Story {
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
      saboteur: (host, name) => tampering(host, { hear: (message) => this.#hear(message, name) }),
    });
  }

  #hear(message: Message, name: string): Message {
    if (message.kind !== 'request') return message;
    this.requests.push(message.request.kind);
    return { ...message, request: this.intercept(message.request, name) ?? message.request };
  }

  static async begin(options: ClusterOptions = {}, nodes = 3): Promise<Story> {
    const story = new Story(nodes, options);
    await story.start(story.cluster.names);
    return story;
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
function losing(request: Request, key: string): Request | undefined {
  if (!carries(request, key)) return undefined;
  if (request.kind === 'store-many') return { ...request, items: Buffer.alloc(0) };
  return { ...(request as StoreRequest), object: encodeObject(EMPTY_OBJECT) };
}

test('dead keys of many slots are purged in a few rounds, then purging is idle', async () => {
  const story = await Story.begin(NO_ANTI_ENTROPY);
  const keys = keysOf('key', 150);
  await story.write('n1', keys, put('v'));
  await story.write('n1', keys, DELETE);
  await story.untilPurged();
  deepEqual(story.counters('erased'), [150, 150, 150]);
  // Each of the three leaders sends requests to two other nodes, for one or two sets of due slots.
  ok(story.count('open-purge') <= 12, `${story.count('open-purge')} openings`);
  // Wait for the slots' purge markers, which are removed later.
  await story.world.runFor(3_000);
  const written = () =>
    story.cluster.running().map((node) => node.metrics().engine.logBytesWritten);
  const before = written();
  story.requests = [];
  await story.world.runFor(3_000);
  deepEqual([written(), story.count('open-purge', 'snapshot-digests')], [before, 0]);
});

test('a constantly written slot is purged and compared without a scan', async () => {
  const story = await Story.begin();
  await story.write('n1', keysOf('{k}', 100), put('v'));
  story.world.network.setQuality({ delayMsMin: 15, delayMsMean: 10 });
  story.requests = [];
  let isWriting = true;
  const writers = [...story.cluster.names, ...story.cluster.names].map(async (name, writer) => {
    // Every second write goes to a key that all writers share.
    for (let i = 0; isWriting; i++) {
      await story.send(name, i % 2 === 0 ? '{k}hot' : `{k}new-${writer}-${i}`, put('v'));
    }
  });
  await story.write('n1', keysOf('{k}', 10), DELETE);
  await story.untilAll(({ purging }) => purging.erased === 10);
  // Anti-entropy has compared the slot twice by then.
  await story.world.runFor(1_200);
  isWriting = false;
  await story.world.settle(Promise.all(writers));
  ok(story.count('digest-keys') > 0, 'writes were in flight');
  deepEqual(story.counters('keysRead'), [10, 10, 10]);
  equal(story.count('compare-keys', 'compare-buckets', 'list-slots'), 0);
});

test('a watermark does not cover a write that a primary is missing', async () => {
  const story = await Story.begin(NO_ANTI_ENTROPY);
  story.intercept = (request, name) => (name === 'n3' ? losing(request, '{k}kept') : undefined);
  for (const key of ['{k}kept', '{k}dead']) await story.write('n1', [key], put('v'));
  await story.write('n1', ['{k}dead'], DELETE);
  story.intercept = () => undefined;
  await story.untilPurged();
  deepEqual(await story.values('{k}kept'), ['v']);
  ok(story.count('compare-keys') > 0, 'the round has repaired the slot');
});

test('a key that changes during a round is exchanged before the watermark covers it', async () => {
  const story = await Story.begin(NO_ANTI_ENTROPY);
  let isLosing = true;
  // n2 leads the slot's purge rounds and has already taken its snapshot when its request reaches
  // n3.
  story.intercept = (request, name) => {
    if (name !== 'n3' || !isLosing) return undefined;
    if (request.kind === 'snapshot-digests') {
      void story.send('n2', '{k}kept', put('second'), { context: [] });
    }
    if (request.kind === 'digest-keys') isLosing = false;
    return losing(request, '{k}kept');
  };
  for (const key of ['{k}kept', '{k}dead']) await story.write('n1', [key], put('first'));
  await story.write('n1', ['{k}dead'], DELETE);
  await story.untilPurged();
  deepEqual([isLosing, story.count('compare-keys')], [false, 0]);
  deepEqual(await story.values('{k}kept'), ['first', 'second']);
});

test('a write in flight at the end of a round does not make the next round scan', async () => {
  const story = await Story.begin(NO_ANTI_ENTROPY);
  await story.write('n1', ['{k}first', '{k}second'], put('v'));
  let late: Request | undefined;
  // The copy is written before the watermark is raised, and arrives at n3 afterwards.
  story.intercept = (request, name) => {
    if (name === 'n1' && request.kind === 'raise-watermarks' && late === undefined) {
      void story.send('n1', '{k}late', put('v'), { w: 1 });
    }
    if (name !== 'n3') return undefined;
    if (carries(request, '{k}carrier')) return late;
    if (!carries(request, '{k}late') || late !== undefined) return undefined;
    // Copy the items, because the buffer of a batch frame is reused.
    late =
      request.kind === 'store-many' ? { ...request, items: Buffer.from(request.items) } : request;
    return losing(request, '{k}late');
  };
  await story.write('n1', ['{k}first'], DELETE);
  await story.untilPurged();
  await story.write('n1', ['{k}carrier'], put('v'));
  await story.world.runFor(20);
  story.intercept = () => undefined;
  await story.write('n1', ['{k}carrier', '{k}second'], DELETE);
  await story.untilPurged();
  ok(story.count('digest-keys') > 0, 'the copies differed');
  equal(story.count('compare-keys'), 0);
});

test('sweeps find dead keys that overflowed the index or were lost in a restart', async () => {
  // The index gets a sixteenth of the memory.
  const story = await Story.begin({ ...NO_ANTI_ENTROPY, storage: { memoryBytes: 16 * 1024 } });
  const expiresAt = (story.cluster.node('n1') as Node).wallMs() + 500;
  await story.write('n1', [...keysOf('{a}', 60), ...keysOf('{b}', 60)], put('v', expiresAt));
  await story.untilPurged();
  deepEqual(story.counters('erased'), [120, 120, 120]);
  await story.write('n1', ['{c}live', '{c}dead'], put('v'));
  await story.write('n1', ['{c}dead'], DELETE);
  await story.world.settle(story.cluster.closeAll());
  await story.start(story.cluster.names);
  await story.untilPurged();
  deepEqual([story.counters('erased'), await story.values('{c}live')], [[1, 1, 1], ['v']]);
});

test('a watermark does not cover a fallback coordinator that still has hints', async () => {
  const story = await Story.begin(NO_ANTI_ENTROPY, 5);
  const primaries = story.cluster.holders(`${SIBLINGS}/k`);
  const fallback = story.cluster.names.find((name) => !primaries.includes(name)) as string;
  for (const name of primaries) story.cluster.crash(name);
  await story.untilAll(({ membersAlive }) => membersAlive === 2);
  await story.write(fallback, ['{k}dead', '{k}kept'], put('v'));
  story.intercept = (request) => {
    return carries(request, '{k}kept') ? { kind: 'read-clock' } : undefined;
  };
  await story.start(primaries);
  while ((await story.values('{k}dead')).length === 0) await story.world.runFor(200);
  await story.write(primaries[0] as string, ['{k}dead'], DELETE);
  await story.world.runFor(1_500);
  deepEqual(story.counters('erased'), [0, 0, 0, 0, 0]);
  story.intercept = () => undefined;
  await story.untilPurged();
  deepEqual(await story.values('{k}kept'), ['v']);
});

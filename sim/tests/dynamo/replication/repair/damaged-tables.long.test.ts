// The repair of a damaged file costs about that file, however much other data the node holds, and
// lets no older version or purged key show through (replication/repair/corruption-repair.ts).

import { deepEqual, equal, ok } from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import {
  ALL_SLOTS,
  type KeyspaceNumber,
  SLOT_COUNT,
  type Slot,
} from '../../../../../src/base/ids.ts';
import type { Node } from '../../../../../src/cluster/node/node.ts';
import type { Engine, ScanPortion, ScanRange } from '../../../../../src/parts/storage/engine.ts';
import { LogStructuredEngine } from '../../../../../src/parts/storage/log-structured-engine.ts';
import {
  decodeFooter,
  FOOTER_BYTES,
} from '../../../../../src/parts/storage/sstable/sstable-format.ts';
import { member } from '../../../../cluster/cluster.ts';
import type { Word } from '../../../../cluster/redis-client.ts';
import { CacheScenario } from '../../../../scenarios/test-cache-scenario.ts';
import type { SimDirectory } from '../../../../world/sim-directory.ts';

const KEYSPACE = 0 as KeyspaceNumber;
const NEW = 'n'.repeat(200);
const LARGE = 'l'.repeat(600);
/** Of the newest table: this many keys are overwritten, as many are deleted, and as many added. */
const CHANGED = 20;
const STORAGE = { scrubPeriodMs: 4_000, largeValueBytes: 500 };

function keyOf(n: number): string {
  return `{${n % 8}}:${n}`;
}

/** Returns a value that compression cannot shorten. */
function oldValueOf(n: number): string {
  return `old ${createHash('shake256', { outputLength: 240 }).update(String(n)).digest('base64')}`;
}

class Scenario {
  readonly redis: CacheScenario;
  readonly #engines: () => Engine[];
  /** The files of the last flush of n1. */
  newest: string[] = [];

  constructor(redis: CacheScenario, engines: () => Engine[]) {
    this.redis = redis;
    this.#engines = engines;
  }

  /** Gives n1 old tables with `keys` keys, and a small new table. Purged keys leave removals. */
  static async begin(t: TestContext, keys: number, value = NEW, nodes = 3): Promise<Scenario> {
    const { mock } = t.mock.method(LogStructuredEngine.prototype, 'setExpiryHorizon');
    const redis = await CacheScenario.begin({ storage: STORAGE, purgePauseMs: 500 }, nodes);
    const scenario = new Scenario(redis, () => mock.calls.map((call) => call.this as Engine));
    // Two tables are merged into the last level, above which a small table stays.
    for (const first of [0, keys / 2]) {
      await scenario.send(keys / 2, (n) => ['SET', keyOf(first + n), oldValueOf(first + n)]);
      await scenario.flush();
    }
    await scenario.send(CHANGED, (n) => ['SET', keyOf(n), value]);
    await scenario.send(CHANGED, (n) => ['DEL', keyOf(CHANGED + n)]);
    await scenario.send(CHANGED, (n) => ['SET', keyOf(keys + n), value]);
    await redis.world.runFor(15_000);
    equal((await scenario.contentOf('n1')).entries.length, keys);
    const before = scenario.directory.names();
    await scenario.flush();
    scenario.newest = scenario.directory.names().filter((name) => !before.includes(name));
    return scenario;
  }

  get directory(): SimDirectory {
    return this.redis.world.node('n1').directory;
  }

  get metrics() {
    return (this.redis.cluster.node('n1') as Node).metrics();
  }

  engineOf(name: string): Engine {
    return this.#engines().findLast(
      ({ identity }) => identity.nodeId === member(name).id,
    ) as Engine;
  }

  newestFile(prefix: string): string {
    const [name, ...others] = this.newest.filter((each) => each.startsWith(prefix));
    ok(name !== undefined && others.length === 0, `one new file among ${this.newest}`);
    return name;
  }

  async send(count: number, commandOf: (n: number) => Word[]): Promise<void> {
    for (let first = 0; first < count; first += 200) {
      const length = Math.min(200, count - first);
      const commands = Array.from({ length }, (_, n) => commandOf(first + n));
      for (const reply of await this.redis.pipeline(this.redis.cluster.names.at(-1)!, commands)) {
        ok(reply === 'OK' || reply === 1, String(reply));
      }
    }
  }

  async flush(): Promise<void> {
    this.engineOf('n1').snapshot().release();
    await this.redis.world.runFor(300);
  }

  async restart(whileDown: () => void = () => undefined): Promise<void> {
    const { cluster, world } = this.redis;
    cluster.crash('n1');
    whileDown();
    await world.settle(cluster.start('n1'));
  }

  async waitForRepair(file: string): Promise<void> {
    const { cluster, world } = this.redis;
    await world.runUntil(() => !this.directory.names().includes(file), 60_000);
    await world.runUntil(() => !this.engineOf('n1').condition().isDamaged, 60_000);
    await world.runUntil(() => cluster.isRebuilt(), 60_000);
  }

  /** Returns what the node's own engine holds. */
  async contentOf(name: string) {
    const engine = this.engineOf(name);
    const entries: string[] = [];
    let rest: ScanRange | undefined = { keyspace: KEYSPACE, ...ALL_SLOTS };
    while (rest !== undefined) {
      const scan = async (range: ScanRange) =>
        engine.scan(range, { entriesMax: 1e4, bytesMax: 1e7 });
      const portion: ScanPortion = await this.redis.world.settle(scan(rest));
      entries.push(...portion.entries.map(({ key, value }) => `${key} ${value.subarray(-8)}`));
      rest = portion.next;
    }
    const slots = Array.from({ length: SLOT_COUNT }, (_, slot) => slot as Slot);
    const counts = slots.map((slot) => engine.countOf(KEYSPACE, slot)).join();
    return { entries, counts, digests: engine.digests(KEYSPACE)?.words.join() };
  }

  async assertEqualCopies(): Promise<void> {
    deepEqual(await this.contentOf('n1'), await this.contentOf('n2'));
  }
}

type Damage = (directory: SimDirectory, file: string) => void;

function flipAt(offsetOf: (size: number) => number): Damage {
  return (directory, file) => directory.flipBit(file, offsetOf(directory.sizeOf(file)));
}

const flipMiddle = flipAt((size) => size >> 1);
const flipFooter = flipAt((size) => size - 5);
const remove: Damage = (directory, name) => directory.change({ kind: 'remove', name });

const DAMAGES: [what: string, prefix: string, damage: Damage][] = [
  ['a bad block', 'table-', flipMiddle],
  ['a bad footer', 'table-', flipFooter],
  ['a missing table', 'table-', remove],
  ['a bad value file', 'values-', flipMiddle],
];

for (const [what, prefix, damage] of DAMAGES) {
  test(`${what} costs the same with ten times the data, and nothing old returns`, async (t) => {
    const written: number[] = [];
    for (const keys of [400, 4_000]) {
      const scenario = await Scenario.begin(t, keys, prefix === 'values-' ? LARGE : NEW);
      const file = scenario.newestFile(prefix);
      ok(scenario.directory.sizeOf(file) < 4 * CHANGED * LARGE.length);
      const expected = await scenario.contentOf('n1');
      await scenario.restart(() => damage(scenario.directory, file));
      await scenario.waitForRepair(file);
      const { antiEntropy, engine } = scenario.metrics;
      t.diagnostic(
        `${antiEntropy.keysFetched} keys fetched, ${engine.logBytesWritten} bytes logged`,
      );
      ok(antiEntropy.keysFetched > 0 && antiEntropy.keysFetched <= 2 * CHANGED);
      written.push(engine.logBytesWritten);
      deepEqual(await scenario.contentOf('n1'), expected);
      await scenario.restart();
      deepEqual(await scenario.contentOf('n1'), expected);
      await scenario.assertEqualCopies();
      equal(scenario.metrics.engine.damaged.length, 0);
    }
    ok((written[1] as number) < 1.5 * (written[0] as number), String(written));
  });
}

test('a bad footer is reported as damage, even in the table with the history', async (t) => {
  const scenario = await Scenario.begin(t, 400);
  await scenario.restart();
  await scenario.redis.world.runFor(3_000);
  const before = scenario.directory.names();
  await scenario.flush();
  scenario.newest = scenario.directory.names().filter((name) => !before.includes(name));
  const file = scenario.newestFile('table-');
  await scenario.restart(() => flipFooter(scenario.directory, file));
  await scenario.waitForRepair(file);
  const events = scenario.redis.world.logLines().map(({ event }) => event);
  ok(events.includes('damage-found'));
  ok(!events.includes('data directory rolled back'));
  ok(events.includes('all slots are compared with other replicas'));
  equal(scenario.metrics.rollbacks, 0);
  await scenario.assertEqualCopies();
});

for (const piece of ['index', 'filter', 'directory'] as const) {
  test(`a table with a bad ${piece} is replaced, and nothing old returns`, async (t) => {
    const scenario = await Scenario.begin(t, 400);
    const file = scenario.newestFile('table-');
    const expected = await scenario.contentOf('n1');
    const bytes = scenario.directory.bytesOf(file) as Buffer;
    const number = Number.parseInt(file.slice('table-'.length), 10);
    const layout = decodeFooter(bytes.subarray(-FOOTER_BYTES), number, bytes.length);
    const offset =
      layout.blocksBytes + { index: -1, filter: 0, directory: layout.filterBytes }[piece];
    await scenario.restart(() => scenario.directory.flipBit(file, offset));
    await scenario.waitForRepair(file);
    // The entries can be copied without the filter.
    const { keysFetched } = scenario.metrics.antiEntropy;
    ok(keysFetched <= (piece === 'filter' ? 0 : 2 * CHANGED), `${keysFetched} keys fetched`);
    await scenario.restart();
    deepEqual(await scenario.contentOf('n1'), expected);
    await scenario.assertEqualCopies();
  });
}

for (const [what, first, second] of [
  ['ends with the right keys, counts and digests', flipMiddle, undefined],
  ['ends right although the table has become readable', flipFooter, flipFooter],
] as const) {
  test(`a repair that a crash interrupts ${what}`, async (t) => {
    const scenario = await Scenario.begin(t, 600);
    const file = scenario.newestFile('table-');
    const expected = await scenario.contentOf('n1');
    await scenario.restart(() => first(scenario.directory, file));
    await scenario.redis.world.runUntil(() => scenario.metrics.damagedSlotsDropped > 0, 60_000);
    await scenario.redis.world.runFor(20);
    await scenario.restart(() => second?.(scenario.directory, file));
    ok(scenario.directory.names().includes(file));
    await scenario.waitForRepair(file);
    deepEqual(await scenario.contentOf('n1'), expected);
  });
}

test('slots that are written during the repair keep their other keys', async (t) => {
  const scenario = await Scenario.begin(t, 1_000);
  const file = scenario.newestFile('table-');
  await scenario.restart(() => flipMiddle(scenario.directory, file));
  let rounds = 0;
  for (; scenario.directory.names().includes(file); rounds++) {
    await scenario.send(20, (n) => ['SET', keyOf(100 + n + 20 * (rounds % 5)), String(rounds)]);
    await scenario.redis.world.runFor(20);
    ok(rounds < 1_000);
  }
  await scenario.waitForRepair(file);
  await scenario.redis.world.runFor(10_000);
  await scenario.assertEqualCopies();
  ok(scenario.metrics.antiEntropy.keysFetched < 200);
});

test('a single node replaces a table whose entries are all readable', async (t) => {
  const scenario = await Scenario.begin(t, 600, NEW, 1);
  const file = scenario.newestFile('table-');
  const expected = await scenario.contentOf('n1');
  flipFooter(scenario.directory, file);
  await scenario.waitForRepair(file);
  await scenario.restart();
  deepEqual(await scenario.contentOf('n1'), expected);
});

test('a single node keeps a table with a bad block, and serves no older version', async (t) => {
  const scenario = await Scenario.begin(t, 600, NEW, 1);
  const file = scenario.newestFile('table-');
  await scenario.restart(() => flipMiddle(scenario.directory, file));
  await scenario.redis.world.runFor(15_000);
  const keys = Array.from({ length: 2 * CHANGED }, (_, n) => keyOf(n));
  const replies = await scenario.redis.read('n1', keys);
  ok(replies.every((reply) => !String(reply).startsWith('old')));
  ok(replies.some((reply) => String(reply) === NEW));
  ok(scenario.directory.names().includes(file));
});

test('a single node replaces a readable table once its full disk has room again', async (t) => {
  const scenario = await Scenario.begin(t, 600, NEW, 1);
  const { directory, redis } = scenario;
  const file = scenario.newestFile('table-');
  const expected = await scenario.contentOf('n1');
  directory.setCapacity(Math.ceil(1.02 * directory.usedBytes()));
  await redis.world.runUntil(() => scenario.engineOf('n1').condition().state === 'disk-full');
  flipFooter(directory, file);
  await redis.world.runFor(15_000);
  ok(scenario.engineOf('n1').condition().isDamaged && directory.names().includes(file));
  directory.setCapacity(undefined);
  await scenario.waitForRepair(file);
  deepEqual(await scenario.contentOf('n1'), expected);
});

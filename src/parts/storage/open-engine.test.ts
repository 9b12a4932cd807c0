import { deepEqual, equal, match, ok, rejects, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../../test/support/inputs/test-repeats.ts';
import {
  EVERYTHING,
  OWNER,
  put,
  removal,
  scanAll,
  TestServer,
  textAt,
} from '../../../test/support/storage/test-engine.ts';
import { hasCode, type KvorumError } from '../../base/errors.ts';
import type { ClusterId, NodeId, Slot } from '../../base/ids.ts';
import type { Engine } from './engine.ts';
import { segmentName } from './log/log-format.ts';
import { type EngineOptions, openEngine } from './open-engine.ts';

/** The simulated time begins at 2026-01-01, the epoch of incarnations. */
const HOUR_MS = 3_600_000;

const isFull = (error: unknown) => hasCode(error, 'DISK_FULL');

function identityOf({ identity }: Engine) {
  const { clusterId, nodeId, incarnation } = identity;
  return { clusterId, nodeId, incarnation };
}

test('a new directory uses the seconds since 2026 as its incarnation', async () => {
  const server = new TestServer();
  await server.world.runFor(HOUR_MS);
  const engine = await server.restart();
  deepEqual(identityOf(engine), { ...OWNER, incarnation: 3600 });
});

test('every start creates a new actor, even after a clean shutdown', async () => {
  const server = new TestServer();
  await server.world.runFor(HOUR_MS);
  const first = await server.restart();
  server.machine.quartz.jump(-2 * HOUR_MS);
  const second = await server.restart();
  equal(
    second.identity.incarnation,
    first.identity.incarnation + 1,
    'even though the clock went back',
  );
  await server.settle(second.close());
  const third = await server.restart();
  deepEqual(identityOf(third), { ...OWNER, incarnation: second.identity.incarnation + 1 });
});

test('a wiped directory does not repeat an incarnation', async () => {
  const server = new TestServer();
  const first = await server.restart();
  await server.world.runFor(10_000);
  server.machine.crash();
  server.machine.wipeDisk();
  const second = await server.restart();
  ok(second.identity.incarnation > first.identity.incarnation);
});

test('a renewal is durable and shared by concurrent callers', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const before = engine.identity.incarnation;
  const renewals = [engine.renewIncarnation(0), engine.renewIncarnation(0)];
  const [one, other] = await server.settle(Promise.all(renewals));
  equal(one, other);
  equal(engine.identity, one);
  equal(engine.identity.incarnation, before + 1);
  await server.settle(engine.close());
  const again = await server.restart();
  equal(again.identity.incarnation, before + 2);
});

test('a directory of another cluster or node is rejected with both ids in the error', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  const { incarnation } = engine.identity;
  await server.settle(engine.close());
  const otherCluster = { ...OWNER, clusterId: 'dd'.repeat(16) as ClusterId };
  const otherNode = { ...OWNER, nodeId: 'ee'.repeat(20) as NodeId };
  for (const owner of [otherCluster, otherNode]) {
    const error = await server.restart({}, owner).catch((error) => error);
    ok(hasCode(error, 'FOREIGN_DIRECTORY'));
    match(error.message, owner === otherCluster ? /c1c1.*dddd/ : /a0a0.*eeee/);
  }
  deepEqual(identityOf(await server.restart()), { ...OWNER, incarnation: incarnation + 1 });
});

test('a directory in use is rejected, and unlocked after a close or a failed open', async () => {
  const server = new TestServer();
  const host = server.machine.boot();
  const engine = await server.settle(openEngine(host, OWNER));
  const locked = (error: unknown) => hasCode(error, 'DIRECTORY_LOCKED');
  await rejects(server.settle(openEngine(host, OWNER)), locked);
  await server.settle(engine.close());
  const otherOwner = { ...OWNER, nodeId: 'ee'.repeat(20) as NodeId };
  await rejects(server.settle(openEngine(host, otherOwner)), /belongs to/);
  await server.settle(openEngine(host, OWNER));
});

/** A client's view of the engine at the time of a power cut. */
class Trace {
  readonly acknowledged: number[] = [];
  readonly incarnations: number[] = [];
  /**
   * The numbers of the writes that were started. Each write stores its values under its own keys.
   */
  readonly written: number[] = [];

  /**
   * A short run with single and concurrent writes, a new log segment, and a renewed incarnation.
   */
  async run(server: TestServer): Promise<void> {
    const host = server.machine.boot();
    const engine = await openEngine(host, OWNER, { segmentBytesMax: 300, batchBytesTarget: 200 });
    this.incarnations.push(engine.identity.incarnation);
    await this.#write(engine, 1);
    await Promise.all([2, 3, 4, 5].map((n) => this.#write(engine, n)));
    this.incarnations.push((await engine.renewIncarnation(0)).incarnation);
    await Promise.all([6, 7, 8].map((n) => this.#write(engine, n)));
    await engine.close();
  }

  async #write(engine: Engine, n: number): Promise<void> {
    const puts = [put(`${n}/x`, `x${n}`, n), put(`${n}/y`, `y${n}`.repeat(10), n + 100)];
    this.written.push(n);
    await engine.write(puts).durable;
    this.acknowledged.push(n);
  }
}

async function checkAfterCrash(server: TestServer, trace: Trace, where: string): Promise<void> {
  const engine = await server.restart();
  const whole: number[] = [];
  for (const n of trace.written) {
    const x = await textAt(engine, `${n}/x`, n);
    const y = await textAt(engine, `${n}/y`, n + 100);
    equal(x === undefined, y === undefined, `write ${n} is atomic, ${where}`);
    if (x === undefined) continue;
    equal(x, `x${n}`);
    whole.push(n);
  }
  for (const n of trace.acknowledged) ok(whole.includes(n), `acknowledged write ${n}, ${where}`);
  equal((await scanAll(engine)).length, whole.length * 2);
  equal(engine.durableSequence(), whole.length, where);
  const { incarnation } = engine.identity;
  ok(
    trace.incarnations.every((before) => before < incarnation),
    where,
  );
  // The engine accepts writes again, and survives another power cut.
  await server.fill(engine, ['later']);
  const again = await server.restart();
  equal(await textAt(again, 'later'), 'value of later', where);
  equal(again.stats().entries, whole.length * 2 + 1, where);
}

test('a power cut at any event of a run loses no acknowledged write', async () => {
  let cuts = 0;
  const seeds = seedsFrom(1, 3);
  for (const seed of seeds) {
    let isDone = false;
    for (let events = 1; !isDone; events++) {
      const server = new TestServer(seed);
      const trace = new Trace();
      trace.run(server).then(() => {
        isDone = true;
      });
      await server.world.runUntil(() => isDone || server.world.eventCount() >= events);
      await checkAfterCrash(server, trace, `seed ${seed}, cut after event ${events}`);
      cuts += 1;
    }
  }
  ok(cuts > 33 * seeds.length, `${cuts} cuts`);
});

test('on a full disk the engine opens for reads and records its incarnation later', async () => {
  const server = new TestServer();
  const engine = await server.restart();
  await server.fill(engine, ['a', 'b']);
  const { incarnation } = engine.identity;
  await server.settle(engine.close());
  const { directory } = server.machine;
  directory.setCapacity(directory.usedBytes());
  for (let start = 0; start < 2; start++) {
    const full = await server.restart();
    equal(await server.settle(textAt(full, 'a')), 'value of a');
    equal(full.identity.isProvisional, true);
    equal(full.stats().state, 'disk-full');
    throws(() => full.write([put('c', 'x')], 0, 'upkeep'), isFull);
    throws(() => full.drop(EVERYTHING), isFull);
    await rejects(server.settle(full.renewIncarnation(0)), isFull);
    // The clean shutdown that the directory records is still valid.
    if (start === 0) await server.settle(full.close());
  }
  const last = await server.restart();
  directory.setCapacity(undefined);
  await server.world.runUntil(() => last.stats().state === 'open', 5_000);
  equal(last.identity.isProvisional, false);
  ok(last.identity.incarnation > incarnation);
  await server.fill(last, ['c']);
  equal((await server.settle(scanAll(await server.restart()))).length, 3);
});

/** With these options all writes of this file stay in memory. */
const LARGE: EngineOptions = { segmentBytesMax: 1_000, batchBytesTarget: 200 };
/**
 * Options with up to three sealed memtables of about five writes each, plus the active memtable.
 */
const SMALL: EngineOptions = { ...LARGE, memtableBytesMax: 600, sealedMax: 3, verifies: 'all' };
const WRITES = 120;
const KEYS = 50;
const SLOT = 7 as Slot;

/**
 * Write n removes an existing key, or writes one that is missing or was written WRITES - n writes
 * ago.
 */
async function writeAll(server: TestServer, engine: Engine): Promise<void> {
  for (let n = 0; n < WRITES; n++) {
    const key = `k${n % KEYS}`;
    const isNew = n < KEYS || isRemoved(n - KEYS);
    const change = isRemoved(n)
      ? removal(key, SLOT, isNew ? 0 : -1)
      : put(key, `${n}`.padEnd(80, '.'), SLOT, isNew ? 1 : 0);
    await server.settle(engine.write([change]).durable);
  }
}

function isRemoved(n: number): boolean {
  return n % 7 === 3;
}

/** Returns a crashed server whose log would fill about 20 memtables. */
async function longLog(): Promise<TestServer> {
  const server = new TestServer();
  await writeAll(server, await server.restart(LARGE));
  server.machine.crash();
  return server;
}

async function checkAll(server: TestServer, engine: Engine, where = ''): Promise<void> {
  const entries = await server.settle(scanAll(engine));
  const found = new Map(
    entries.map(({ key, value }) => [String(key), Number.parseInt(String(value), 10)]),
  );
  let run = 0;
  for (let n = WRITES - KEYS; n < WRITES; n++) {
    equal(found.get(`k${n % KEYS}`), isRemoved(n) ? undefined : n, `k${n % KEYS} ${where}`);
    if (!isRemoved(n)) run += 1;
  }
  equal(entries.length, run, where);
  equal(engine.countOf(EVERYTHING.keyspace, SLOT), run, where);
}

test('a log longer than memory is replayed into tables', async () => {
  const server = await longLog();
  const engine = await server.restart(SMALL);
  const { sealedMemtables, tablesPerLevel, logSegments } = engine.stats();
  ok(sealedMemtables <= 3, `${sealedMemtables} memtables await a flush`);
  ok((tablesPerLevel[0] ?? 0) > 5, `${tablesPerLevel} tables`);
  ok(logSegments > 10, `${logSegments} segments; none is deleted before replay ends`);
  await checkAll(server, engine);
  await server.world.runUntil(() => engine.stats().sealedMemtables === 0);
  await server.world.runFor(500);
  ok(engine.stats().logSegments < 6, 'the flushed segments are deleted');
  await checkAll(server, await server.restart(SMALL));
});

test('replaying a log that fits in memory creates no table', async () => {
  const server = await longLog();
  equal((await server.restart(LARGE)).stats().tablesPerLevel.length, 0);
});

test('a power cut at any event while a long log is replayed loses nothing', async () => {
  let cuts = 0;
  let isDone = false;
  for (let events = 1; !isDone; events += 17) {
    const server = await longLog();
    const last = server.world.eventCount() + events;
    openEngine(server.machine.boot(), OWNER, SMALL).then(() => {
      isDone = true;
    });
    await server.world.runUntil(() => isDone || server.world.eventCount() >= last);
    await checkAll(server, await server.restart(SMALL), `after event ${events}`);
    cuts += 1;
  }
  ok(cuts > 20, `${cuts} cuts`);
});

test('corruption late in a long log fails every start, and no other data is lost', async () => {
  const server = await longLog();
  const name = segmentName(12);
  const intact = server.bytesOf(name);
  const corrupted = Buffer.from(intact);
  corrupted[200] = (corrupted[200] as number) ^ 1;
  await server.replace(name, corrupted);
  for (let start = 1; start <= 3; start++) {
    const refused: KvorumError = await server.restart(SMALL).catch((error) => error);
    ok(hasCode(refused, 'CORRUPTION'), String(refused));
    match(refused.message, /log-0000000012.kvlog/);
  }
  ok(server.machine.directory.names().some((each) => each.endsWith('.kvtable')));
  await server.replace(name, intact);
  await checkAll(server, await server.restart(SMALL));
});

test('startup fails until the disk has space for the tables from log replay', async () => {
  const server = await longLog();
  const { directory } = server.machine;
  directory.setCapacity(directory.usedBytes() + 300);
  const refused = await server.restart(SMALL).catch((error) => error);
  ok(hasCode(refused, 'DISK_FULL'), String(refused));
  directory.setCapacity(undefined);
  await checkAll(server, await server.restart(SMALL));
});

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { testContext } from '../../../../test/support/replication/test-context.ts';
import { OWNER, put, TestServer } from '../../../../test/support/storage/test-engine.ts';
import { ALL_SLOTS, type KeyspaceNumber, type Slot } from '../../../base/ids.ts';
import { LOG_SLOT, LogStore } from '../../../log/leader/log/log-store.ts';
import { EMPTY_LOG } from '../../../log/raft/log-state.ts';
import { type Engine, type Entry, isCorruption } from '../../../parts/storage/engine.ts';
import { openEngine } from '../../../parts/storage/open-engine.ts';
import { PauseDetector } from '../../admission/pause-detector.ts';
import { actorOf } from '../../causality/dot.ts';
import { DEFAULT_KEYSPACE, PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import { loadPurgeState } from '../replica/purge-state.ts';
import { Replica } from '../replica/replica.ts';
import type { PurgeMember } from '../tombstone-gc/purge-member.ts';
import { CorruptionRepairer, dropSlots } from './corruption-repair.ts';

const AT = { keyspace: 0 as KeyspaceNumber, slot: 5 as Slot };

const GROUP = { keyspace: AT.keyspace, members: [0, 1, 2] };

const SMALL = { memtableBytesMax: 600 };

/** Returns the node's metadata records from disk. */
async function recordsOf(engine: Engine): Promise<readonly Entry[]> {
  const limits = { entriesMax: 100, bytesMax: 1e6 };
  return (await engine.scan({ keyspace: PURGE_KEYSPACE, ...ALL_SLOTS }, limits)).entries;
}

/**
 * Creates a data directory with a term promise in an SSTable, and returns the promise's record too.
 */
async function withPromise(): Promise<{ server: TestServer; record: Entry; tables: string[] }> {
  const server = new TestServer();
  const engine = await server.restart(SMALL);
  const logs = new LogStore(engine);
  logs.save(logs.logOf(GROUP), { ...EMPTY_LOG, term: 9 }, 'drop');
  for (let n = 0; n < 10; n++) {
    await server.settle(engine.write([put(`k${n}`, 'v'.repeat(80))]).durable);
  }
  await server.world.runFor(5_000);
  const [record] = await server.settle(recordsOf(engine));
  server.machine.crash();
  const names = server.machine.directory.names();
  const tables = names.filter((name) => name.endsWith('.kvtable'));
  return { server, record: record as Entry, tables };
}

test('a node with a nearly full disk keeps its term promises during a repair', async () => {
  const { server, record, tables } = await withPromise();
  const { directory } = server.machine;
  for (const name of tables) directory.flipBit(name, directory.sizeOf(name) - 5);
  // With such a large reserve, only writes that free space are allowed.
  const host = server.machine.boot();
  const reserve = { kind: 'bytes', bytes: 1e15 } as const;
  const engine = await server.settle(openEngine(host, OWNER, { ...SMALL, reserve }));
  // A node reads its records when it starts.
  await rejects(server.settle(recordsOf(engine)), isCorruption);
  await server.world.runUntil(() => engine.damagedSlots(PURGE_KEYSPACE).has(LOG_SLOT));
  const logs = new LogStore(engine);
  logs.load(record);
  const none = { records: () => [] };
  const context = testContext({
    ...{ clock: host.clock, engine, logs, view: { keyspaces: [] } },
    ...{ watermarks: none, dead: none, fieldExpirer: none, rebuild: none, rollback: none },
    syncPoints: none,
    hints: { pending: new Map(), forget: () => undefined },
  });
  const healer = new CorruptionRepairer(context, {} as PurgeMember);
  healer.start();
  await server.world.runUntil(() => engine.damagedSlots(PURGE_KEYSPACE).size === 0);
  await server.world.runFor(5_000);
  healer.close();
  const healed = await server.settle(recordsOf(await server.restart(SMALL)));
  deepEqual(healed.find(({ key }) => key.equals(record.key))?.value, record.value);
});

test('startup detects unreadable term promises before the corruption is listed', async () => {
  const { server, tables } = await withPromise();
  for (const name of tables) server.machine.directory.flipBit(name, 30);
  const engine = await server.restart(SMALL);
  const context = testContext({ engine, view: { keyspaces: [], wallMs: () => 0 } });
  const logs = new LogStore(engine);
  const { unreadable } = await server.settle(loadPurgeState(context, logs));
  equal(engine.damagedSlots(PURGE_KEYSPACE).size, 0);
  equal(logs.logOf(GROUP).state.term, 0);
  deepEqual([...unreadable], [LOG_SLOT]);
});

test('a dropped slot loses its watermark, even if that is unreadable until a restart', async () => {
  const server = new TestServer();
  const start = async () => {
    const engine = await server.restart(SMALL);
    const context = testContext({ engine, view: { keyspaces: [], wallMs: () => 0 } });
    return { engine, ...(await server.settle(loadPurgeState(context, new LogStore(engine)))) };
  };
  const first = await start();
  await server.settle(
    first.watermarks.raise(
      AT.keyspace,
      [{ ...AT, watermark: [{ actor: actorOf(1, 1), counter: 7 }] }],
      0,
    ),
  );
  for (let n = 0; n < 10; n++) {
    await server.settle(first.engine.write([put(`k${n}`, 'v'.repeat(80))]).durable);
  }
  await server.world.runFor(5_000);
  server.machine.crash();
  const { directory } = server.machine;
  const tables = directory.names().filter((name) => name.endsWith('.kvtable'));
  const flip = () => {
    for (const name of tables) directory.flipBit(name, directory.sizeOf(name) - 5);
  };
  flip();
  const { engine, unreadable, watermarks } = await start();
  ok(unreadable.has(AT.slot));
  watermarks.lower(AT);
  await server.settle(Promise.resolve(engine.whenDurable(engine.lastSequence())));
  server.machine.crash();
  flip();
  const last = await start();
  deepEqual([last.unreadable.size, last.watermarks.watermarkOf(AT)], [0, []]);
});

for (const [hasKey, how, isKept] of [
  [false, 'damage', true],
  [true, 'damage', false],
  [false, 'release', false],
] as const) {
  const slot = hasKey ? 'a slot with a key' : 'an empty slot';
  test(`${how}: ${slot} ${isKept ? 'keeps' : 'loses'} its watermark`, async () => {
    const server = new TestServer();
    const engine = await server.restart(SMALL);
    const base = testContext({ engine, view: { keyspaces: [], wallMs: () => 0 } });
    const { dead, syncPoints, watermarks } = await server.settle(
      loadPurgeState(base, new LogStore(engine)),
    );
    const watermark = [{ actor: actorOf(1, 1), counter: 7 }];
    await server.settle(watermarks.raise(AT.keyspace, [{ ...AT, watermark }], 0));
    if (hasKey) engine.write([{ ...put('k', 'v'), ...AT, digest: { high: 1, low: 2 } }]);
    const expiring = { recount: () => {} };
    const loaded = testContext({ dead, engine, expiring, rebuild: {}, syncPoints, watermarks });
    const replica = new Replica(loaded, { engine, pauses: new PauseDetector(loaded.clock) });
    const context = { ...loaded, replica };
    const purges = { leave: () => {} } as unknown as PurgeMember;
    dropSlots(context, purges, DEFAULT_KEYSPACE, [AT.slot], how);
    deepEqual(watermarks.watermarkOf(AT), isKept ? watermark : []);
  });
}

// Loads as tables (src/cluster/keyspace/bulk-load/): what they store, and who notices it.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import {
  BATCH_KEYS_MAX,
  BatchWriter,
} from '../../../../../src/cluster/keyspace/bulk-load/load-batch.ts';
import { PayloadMemory } from '../../../../../src/cluster/keyspace/bulk-load/payload-memory.ts';
import { DEFAULT_KEYSPACE } from '../../../../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../../../../src/dynamo/ring/slot.ts';
import { BackupChain, registerConsumer } from '../../../../cluster/backup-chain.ts';
import { KEYSPACES, LATEST, SIBLINGS } from '../../../../cluster/cluster.ts';
import {
  createFields,
  encodeBatch,
  encodeChunkBatches,
  type SourceKey,
  sortBySlot,
} from '../../../../cluster/load-batches.ts';
import { beginFeed, WITHOUT_REPAIR } from '../../../../scenarios/test-feed-scenario.ts';
import {
  createStrings,
  LoadScenario,
  TableGate,
} from '../../../../scenarios/test-load-scenario.ts';
import { LINEAR } from '../../../../workloads/linearizable-clients.ts';

const LARGE: SourceKey = { key: 'large', fields: createFields(100) };
const KEYS: readonly SourceKey[] = [
  ...createStrings(20),
  { key: '', strings: [''] },
  { key: 'long', strings: ['x'.repeat(700_000)] },
  { key: 'small', fields: [['a', '1']] },
  { key: 'list', elements: ['a', 'b'] },
  LARGE,
];

for (const { name, number: keyspace } of [...KEYSPACES, LINEAR]) {
  test(`the replicas of "${name}" get equal tables, whose keys change as usual`, async () => {
    const keyspaces = [...KEYSPACES, LINEAR];
    const s = await LoadScenario.start({ keyspace, keyspaces, ...WITHOUT_REPAIR });
    deepEqual(await s.load(KEYS), {});
    equal(s.countLogLines('table loaded'), 6);
    const disk = await s.readDisk('n1');
    equal(disk.objects.size, KEYS.length);
    // deepEqual() would take ten seconds to describe the difference that a canary causes.
    for (const other of ['n2', 'n3']) {
      ok(isDeepStrictEqual(await s.readDisk(other), disk), `the disks of ${other} and n1 differ`);
    }
    await s.end();
    equal(await s.send('n2', 'DBSIZE'), KEYS.length);
    await s.expect(KEYS, 'n3');
    equal(await s.send('n2', 'HSET', 'large', 'f7', 'new'), 0);
    equal(await s.send('n3', 'HGET', 'large', 'f7'), 'new');
    equal(await s.send('n2', 'APPEND', 'k1', '+'), 3);
    equal(await s.send('n3', 'GET', 'k1'), 'v1+');
    for (const { key } of KEYS) equal(await s.send('n2', 'DEL', key), 1);
    await s.world.runFor(5_000);
    const { objects, pages } = await s.readDisk('n3');
    deepEqual({ objects: [...objects.keys()], pages: pages.size }, { objects: [], pages: 0 });
  });
}

test('on six nodes, each key reaches its three primaries from any node', async () => {
  const s = await LoadScenario.start({ size: 6, ...WITHOUT_REPAIR });
  const keys = [...createStrings(60), LARGE, { key: 'gone', strings: ['v'], expiresAt: 1 }];
  deepEqual(await s.load(keys, 'n4'), { gone: 'expired' });
  const copies = new Map<string, string[]>();
  for (const name of s.cluster.names) {
    for (const key of (await s.readDisk(name)).objects.keys()) {
      copies.set(key, [...(copies.get(key) ?? []), name]);
    }
  }
  equal(copies.size, keys.length - 1);
  for (const [key, names] of copies) deepEqual(names, s.cluster.holders(key).toSorted(), key);
  await s.expect(keys.slice(0, -1), 'n2');
});

test('more tables than there are levels may overlap', async () => {
  const s = await LoadScenario.start({ size: 1 });
  for (let batch = 0; batch < 20; batch++) {
    deepEqual(await s.load(createStrings(20, `${batch}:`)), {});
  }
  equal(await s.send('n1', 'DBSIZE'), 400);
  await s.expect([0, 19].flatMap((batch) => createStrings(2, `${batch}:`)));
});

test('keys and fields expire, and only strings get the default expiry', async () => {
  const s = await LoadScenario.start({ keyspaces: [{ ...DEFAULT_KEYSPACE, ttlMs: 90_000 }] });
  const expiresAt = Math.floor(s.node().wallMs()) + 2_000;
  const exceptions = await s.load([
    { key: 'brief', strings: ['v'], expiresAt },
    { ...LARGE, expiresAt },
    { key: 'plain', strings: ['v'] },
    {
      key: 'hash',
      fields: [
        ['stays', 'v'],
        ['goes', 'v', expiresAt],
        ['gone', 'v', 1],
      ],
    },
    { key: 'ends', fields: [['goes', 'v', expiresAt]] },
    { key: 'ended', fields: [['gone', 'v', 1]] },
  ]);
  deepEqual(exceptions, { ended: 'expired' });
  await s.end();
  equal(await s.send('n2', 'TTL', 'plain'), 90);
  equal(await s.send('n2', 'TTL', 'hash'), -1);
  equal(await s.send('n2', 'DBSIZE'), 5);
  await s.world.runFor(15_000);
  equal(await s.send('n2', 'DBSIZE'), 2);
  deepEqual([...(await s.readDisk('n3')).objects.keys()].sort(), ['0/hash', '0/plain']);
  deepEqual(await s.send('n2', 'HKEYS', 'hash'), ['stays']);
});

test('siblings and the limits of a keyspace apply as for commands', async () => {
  const limits = { siblingsWarned: 2, siblingsMax: 2, objectBytesMax: 1_000 };
  const keyspaces = KEYSPACES.map((keyspace) => ({ ...keyspace, limits }));
  const keys = [
    { key: 'two', strings: ['new', 'old'] },
    { key: 'three', strings: ['a', 'b', 'c'] },
    { key: 'long', strings: ['x'.repeat(1_000)] },
  ];
  const s = await LoadScenario.start({ keyspaces, keyspace: SIBLINGS });
  deepEqual(await s.load(keys), { three: 'too-many-siblings', long: 'too-large' });
  const { siblings = [] } = (await s.readDisk('n2')).objects.get('1/two') ?? {};
  equal(siblings.map(({ value }) => value).join(), 'old,new');
  equal(await s.send('n3', 'GET', 'two'), 'new');
  const latest = new LoadScenario(s.pages);
  await latest.begin();
  const dropped = 'siblings-dropped';
  deepEqual(await latest.load(keys), { two: dropped, three: dropped, long: 'too-large' });
  equal(await latest.send('n3', 'GET', 'three'), 'a');
});

test('a size limit counts and evicts loaded keys', async () => {
  const s = await LoadScenario.start();
  await s.send('n1', 'CONFIG', 'SET', 'maxmemory', 20_000, 'maxmemory-policy', 'allkeys-random');
  await s.world.runFor(1_000);
  equal((await s.begin()).sizeLimitBytes, 20_000);
  await s.load(createStrings(100).map(({ key }) => ({ key, strings: ['x'.repeat(1_000)] })));
  await s.world.runFor(10_000);
  const keys = Number(await s.send('n2', 'DBSIZE'));
  ok(keys > 5 && keys <= 20, `${keys} keys are left`);
});

test('a load wakes blocked clients, and invalidates the caches of clients', async () => {
  const s = await LoadScenario.start();
  const caching = s.cluster.connect('n2');
  for (const command of ['HELLO 3', 'CLIENT TRACKING ON', 'GET k0']) {
    await s.world.settle(caching.send(...command.split(' ')));
  }
  // A leader also checks its blocking keys in turn, which takes longer with these keys.
  const others = createStrings(20, 'other').map(({ key }) => key);
  const popping = s.cluster.connect('n3').send('BLPOP', ...others, 'list', 60);
  await s.world.runFor(2_000);
  caching.pushes.length = 0;
  await s.load(createStrings(1));
  await s.world.runFor(100);
  equal(caching.pushes[0]?.[0], 'invalidate');
  await s.load([{ key: 'list', elements: ['job'] }]);
  const loadedMs = s.world.nowMs;
  deepEqual(await s.world.settle(popping), ['list', 'job']);
  ok(s.world.nowMs - loadedMs < 1_500, `${s.world.nowMs - loadedMs} ms`);
});

test('the feed has the keys of a table that was on its way during a pass', async () => {
  const gate = new TableGate();
  const { scenario, expectCopy } = await beginFeed(3, { saboteur: gate.saboteur });
  const s = new LoadScenario(scenario);
  await s.begin();
  const loading = s.startBatch(encodeBatch(createStrings(1)));
  await s.world.runUntil(() => gate.waiting === 3);
  await expectCopy('n2', { kept: 'old', gone: 'old' });
  gate.open();
  await s.world.settle(loading);
  for (const name of s.cluster.names) {
    await scenario.crash(name);
    await scenario.start(name);
  }
  await expectCopy('n2', { kept: 'old', gone: 'old', k0: 'v0' });
});

test('an incremental backup has the keys of a table that was on its way before', async () => {
  const gate = new TableGate();
  const s = await LoadScenario.start({ saboteur: gate.saboteur });
  await s.world.settle(registerConsumer(s.cluster));
  const chain = new BackupChain();
  const backUp = async () => {
    const taken = await s.node().snapshots.take(DEFAULT_KEYSPACE.name);
    return await chain.extend(taken, (request) => request(s.node()));
  };
  await s.send('n1', 'SET', '{tag}first', 'v');
  const loading = s.startBatch(encodeBatch(createStrings(5, '{tag}')));
  await s.world.runUntil(() => gate.waiting === 3);
  const first = await s.world.settle(backUp());
  equal(first.objects.length, 1);
  gate.open();
  await s.world.settle(loading);
  const second = await s.world.settle(backUp());
  equal(second.objects.length, 6);
});

test('the pages of an abandoned collection are freed, and its end is refused', async () => {
  const s = await LoadScenario.start();
  const [first, last] = encodeChunkBatches(LARGE, 2) as [Buffer, Buffer];
  await s.world.settle(s.startBatch(first));
  ok((await s.pages.pagesOn('n2')).all > 5);
  await s.world.runFor(160_000);
  equal((await s.pages.pagesOn('n2')).all, 0);
  await rejects(s.world.settle(s.startBatch(last)), /the restore paused/);
  equal(await s.send('n2', 'EXISTS', 'large'), 0);
});

test('a node refuses malformed batches, and stores nothing of them', async () => {
  const s = await LoadScenario.start();
  const key = Buffer.from('k');
  const strings = [{ value: key, expiresAt: 0 }];
  const write = (add: (writer: BatchWriter) => void) => {
    const writer = new BatchWriter();
    add(writer);
    return writer.take();
  };
  const whole = encodeChunkBatches(LARGE, 1)[0] as Buffer;
  const batches = {
    'is truncated': encodeBatch([LARGE]).subarray(0, -1),
    'has descending slots': encodeBatch(sortBySlot(createStrings(2)).reverse()),
    'repeats a key': encodeBatch([...createStrings(1), ...createStrings(1)]),
    'repeats a field': encodeBatch([
      {
        key: 'h',
        fields: [
          ['a', '1'],
          ['a', '2'],
        ],
      },
    ]),
    'has a key in another slot': write((w) => w.addStrings(key, strings, slotOf(Buffer.of(1)))),
    'has a long key': write((w) => w.addStrings(Buffer.alloc(20_000), strings)),
    'has no payload': write((w) =>
      w.addDumpPayload(key, { expiresAt: 0, version: 10, payload: key }),
    ),
    'has no object': write((w) => w.addSavedItems(slotOf(key), Buffer.alloc(20, 1))),
    'has too many values': write((w) => w.addStrings(key, new Array(100_001).fill(strings[0]))),
    'has too many keys': write((w) => {
      const expired = [{ value: key, expiresAt: 1 }];
      for (let count = 0; count <= BATCH_KEYS_MAX; count++) w.addStrings(key, expired);
    }),
    'lacks pages': Buffer.concat(encodeChunkBatches(LARGE, 3).toSpliced(1, 1)),
    'repeats a collection': Buffer.concat([whole, whole]),
  };
  for (const [what, batch] of Object.entries(batches)) {
    await rejects(s.world.settle(s.startBatch(batch)), { code: 'BAD_BYTES' }, what);
  }
  s.time += 2 ** 32;
  await rejects(s.load(createStrings(1)), { code: 'BAD_OPTION' });
  equal(s.countLogLines('table loaded'), 0);
});

test('a load checks for room, and a replica without room refuses its table', async () => {
  const s = await LoadScenario.start({ storage: { reserve: { kind: 'bytes', bytes: 100_000 } } });
  for (const name of ['n2', 'n3']) {
    const { directory } = s.cluster.machineOf(name);
    directory.setCapacity(directory.usedBytes() + 1_000_000);
  }
  await s.world.runFor(15_000);
  const { loads } = s.node();
  await s.world.settle(loads.checkRoom(LATEST, 500_000));
  await rejects(s.world.settle(loads.checkRoom(LATEST, 2_000_000)), /n2 lacks .*the load needs/);
  await rejects(s.load([{ key: 'k', strings: ['x'.repeat(950_000)] }]), { code: 'DISK_FULL' });
  equal(await s.send('n2', 'SET', 'client', 'v'), 'OK');
});

test('the batches of a load reuse their memory, also after a refused batch', async (t) => {
  const take = t.mock.method(PayloadMemory.prototype, 'take');
  const countBuffers = () => new Set(take.mock.calls.map(({ result }) => result?.buffer)).size;
  const s = await LoadScenario.start();
  const batches = ['a', 'b', 'c', 'd'].map((name): SourceKey[] => {
    return [
      { key: `{tag}string-${name}`, strings: [name.repeat(1_000)] },
      { key: `{tag}hash-${name}`, fields: createFields(100, name) },
    ];
  });
  const repeatedKey = encodeBatch([...batches[0]!, ...batches[0]!]);
  const loadAfterRefusal = async (keys: readonly SourceKey[]) => {
    await rejects(s.world.settle(s.startBatch(repeatedKey)), { code: 'BAD_BYTES' });
    deepEqual(await s.load(keys), {});
    await s.world.runFor(100);
  };
  await loadAfterRefusal(batches[0]!);
  const buffers = countBuffers();
  for (const keys of batches.slice(1)) await loadAfterRefusal(keys);
  equal(countBuffers(), buffers);
  await s.expect(batches.flat(), 'n2');
});

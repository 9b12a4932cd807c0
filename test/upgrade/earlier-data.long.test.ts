// Opens the data directories and the backup that earlier releases wrote (test/releases/), and reads
// every key back. The directories hold tables, value files and unflushed logs.

import { deepEqual, equal, ok, rejects } from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { splitAddress } from '../../src/base/ids.ts';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { HTTP_OFFSET } from '../../src/tools/config/member-list.ts';
import { REPLICA_OFFSET, SENTINEL_OFFSET } from '../../src/tools/config/sentinel-config.ts';
import { LONG_TIMEOUT } from '../support/clients/load.ts';
import { addressOf, PROGRAM, runKvorum } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';

/** Keys and their values, with one character for each byte. */
type Entries = readonly (readonly [key: string, value: string])[];

interface Contents {
  /**
   * Maps a keyspace name to its entries. For a key with siblings, the value is the latest sibling,
   * which GET returns.
   */
  readonly keyspaces: Readonly<Record<string, Entries>>;
  /** The keys of the default keyspace that expire at EXPIRES_AT. */
  readonly expiring: readonly string[];
  /** The keys of the default keyspace that hold collections. */
  readonly collections?: readonly string[];
}

const EXPIRES_AT = 4_102_444_800;
const range = (count: number) => Array.from({ length: count }, (_, i) => i);

/** Every tenth of 2,000 keys was deleted. The keys `gone:…` have expired. */
const PLAIN: Entries = range(2_000)
  .filter((i) => i % 10 !== 0)
  .map((i) => [`k:${i}`, `value-${i}`]);
/** Numbers of the keys that received two concurrent writes. */
const CONFLICTS = [1, 2, 3];
const SIBLINGS: Entries = CONFLICTS.map((i) => [`sib:${i}`, `["two${i}"]`]);
const MERGED: Entries = CONFLICTS.map((i) => [`sib:${i}`, `["one${i}","two${i}"]`]);

/** Keys that were overwritten 120 times. */
const overwritten = (padding: string) => {
  return range(500).map((i) => [`hot:${i}`, `round-119-${padding}`] as const);
};

const CONTENTS_6E9E787: Contents = {
  keyspaces: {
    default: [
      ...PLAIN,
      ...overwritten('x'.repeat(80)),
      ...range(5).map((i) => [`big:${i}`, `v${i}|`.repeat(10_000)] as const),
      ['\x00\xff\n\r', '\x01\x02\x00\xff'],
    ],
    siblings: [...SIBLINGS, ...range(50).map((i) => [`cart:${i}`, `a${i}`] as const)],
    carts: [...MERGED, ...range(50).map((i) => [`s:${i}`, `["m${i}"]`] as const)],
  },
  expiring: range(20).map((i) => `k:${100 * i + 1}`),
};

const CONTENTS_967A4E78: Contents = {
  keyspaces: {
    default: [
      ...PLAIN,
      ...overwritten('p'.repeat(200)),
      ...range(100).map((i) => [`count:${i}`, String(1_001 + i)] as const),
      ['big:3', 'b'.repeat(30_000)],
      ['{acct}a', '70'],
      ['{acct}b', '30'],
    ],
    siblings: SIBLINGS,
    carts: MERGED,
    exact: [
      ...range(100).map((i) => [`lock:${i}`, `owner-${i}`] as const),
      ['seq', '100'],
      ['{acct}a', '7'],
      ['{acct}b', '3'],
    ],
  },
  expiring: ['k:101'],
};

/** Release 13e39e46 opened the data of 967a4e78, and added to it. */
const CONTENTS_13E39E46: Contents = {
  keyspaces: {
    ...CONTENTS_967A4E78.keyspaces,
    default: [
      ...(CONTENTS_967A4E78.keyspaces.default as Entries),
      ['replaced:list', 'text'],
      ['new:count', '42'],
      ['new:text', 'abcdef'],
      ['bank:ann', '70'],
      ['bank:bob', '30'],
    ],
    pages: [['page', 'ann']],
  },
  expiring: ['k:101'],
  collections: [
    ...['hash', 'list', 'set', 'zset', 'stream', 'hll'].flatMap((type) => {
      return [`small:${type}`, `large:${type}`];
    }),
    ...['small:ints', 'small:bytes', 'logged:hash', 'cut:zset', 'wide:list', 'places', 'bank:log'],
  ],
};

/** Release 0a0594dd opened the data of 13e39e46, and added to it. */
const CONTENTS_0A0594DD: Contents = {
  keyspaces: {
    ...CONTENTS_13E39E46.keyspaces,
    default: [...(CONTENTS_13E39E46.keyspaces.default as Entries), ['reset:count', '11']],
  },
  expiring: ['k:101'],
  collections: [...(CONTENTS_13E39E46.collections ?? []), 'timed:small', 'timed:large', 'orders'],
};

const between = (first: number, last: number) => range(last + 1 - first).map((i) => first + i);
/** Every tenth element of the large collections was removed. */
const remaining = (first: number, last: number) => between(first, last).filter((i) => i % 10 !== 0);

/** Commands with their flattened replies, in order or in any order. */
type Reads = readonly (readonly [string, readonly unknown[], 'unordered'?])[];

const READS_13E39E46: Reads = [
  ['HGETALL small:hash', ['name', 'Ann', 'city', 'Oslo', 'visits', 42]],
  ['HGETALL small:bytes', ['\x00\xff', '\xfe\r\n']],
  ['HKEYS large:hash', ['f1', ...remaining(3, 4_999).map((i) => `f${i}`)], 'unordered'],
  ['HVALS large:hash', ['changed', ...remaining(3, 4_999).map((i) => `v${i}`)], 'unordered'],
  ['EXPIRETIME large:hash', [EXPIRES_AT + 2]],
  ['HVALS logged:hash', range(1_000).map((i) => `v${i}`), 'unordered'],
  ['LRANGE small:list 0 -1', ['a', 'b', 'c']],
  [
    'LRANGE large:list 0 -1',
    ['changed', ...between(1_001, 4_999).flatMap((i) => (i === 2_500 ? [] : `e${i}`))],
  ],
  ['LRANGE wide:list 0 -1', ['first', 'w'.repeat(40_000), 'last']],
  ['LRANGE bank:log 0 -1', ['ann to bob']],
  ['SMEMBERS small:set', ['red', 'green', 'blue'], 'unordered'],
  ['SMEMBERS small:ints', [-7, 3, 100_000]],
  ['SMEMBERS large:set', remaining(2, 4_999).map((i) => `m${i}`), 'unordered'],
  ['ZRANGE small:zset 0 1 WITHSCORES', ['low', '-inf', 'mid', 1.5]],
  [
    'ZRANGE large:zset 0 -1 REV WITHSCORES',
    ['z4999', 10_000.5, ...remaining(0, 4_998).flatMap((i) => [`z${i}`, (5_000 - i) / 2])],
  ],
  ['ZRANGE cut:zset 0 -1', between(5_000, 9_999).map((i) => `c${i}`)],
  ['XRANGE small:stream - +', ['1-1', 'to', 'ann', '2-0', 'to', 'bob', 'cc', 'eve']],
  [
    'XRANGE large:stream - +',
    between(11, 5_001).flatMap((i) => (i % 100 === 0 ? [] : [`${i}-0`, 'n', i])),
  ],
  ['XPENDING large:stream workers', [249, '51-0', '302-0', 'ann', 246, 'bob', 3]],
  ['PFCOUNT small:hll', [10]],
  ['PFCOUNT large:hll', [4_971]],
  ['GEOSEARCH places FROMMEMBER Oslo BYRADIUS 500 km ASC', ['Oslo', 'Stockholm', 'Copenhagen']],
  ['FCALL depth 1 small:list', [3]],
];

const READS_0A0594DD: Reads = [
  ...READS_13E39E46,
  ['HGETALL timed:small', ['timed', 'b', 'kept', 'a']],
  ['HEXPIRETIME timed:small FIELDS 3 kept timed gone', [-1, EXPIRES_AT, -2]],
  ['HVALS timed:large', range(2_000).map((i) => `v${i}`), 'unordered'],
  ['HEXPIRETIME timed:large FIELDS 3 f0 f1001 f1998', [EXPIRES_AT, -1, EXPIRES_AT]],
  ['XRANGE orders - +', ['4102444800000-1', 'n', 1]],
  ['XPENDING orders packers', [1, '4102444800000-1', '4102444800000-1', 'ann', 1]],
];

test('the data of 6e9e787', async (t) => {
  const release = await openRelease(t, '6e9e787');
  await expectContents(release, CONTENTS_6E9E787);
  await expectOnlyRedisPorts(release);
});

test('the data of 967a4e78, after a node has joined and left', async (t) => {
  const release = await openRelease(t, '967a4e78');
  const [first, second] = release.connections as [RespConnection, RespConnection];
  await t.test('every key is there', () => expectContents(release, CONTENTS_967A4E78));

  await t.test('counters keep counting, and the user and the function exist', async () => {
    equal(await first.send('INCR', 'count:0'), 1_002);
    equal(String(await second.send('FCALL', 'peek', 1, 'k:2')), 'value-2');
    const login = { user: 'shop', password: 'shop-secret' };
    const shop = await RespConnection.open(second.address, { ...LONG_TIMEOUT, login });
    const replies = [await shop.send('GET', 'k:1'), await shop.send('GET', 'hot:1')];
    await shop.close();
    equal(String(replies[0]), 'value-1');
    equal(replies[1] instanceof ReplyError && replies[1].word, 'NOPERM');
  });

  await t.test('its backup restores every key into the emptied cluster', async () => {
    await restoreIntoEmptied(release);
    await expectContents(release, CONTENTS_967A4E78);
  });
});

test('the data of 13e39e46, with collections and keyspaces that commands created', async (t) => {
  const release = await openRelease(t, '13e39e46');
  const [first, second] = release.connections as [RespConnection, RespConnection];
  const expectAll = async () => {
    await expectContents(release, CONTENTS_13E39E46);
    await expectReads(first, READS_13E39E46);
  };
  await t.test('every key is there', expectAll);

  await t.test('the collections and the queue accept writes', async () => {
    equal(await second.send('HSET', 'large:hash', 'f4711', 'new'), 0);
    equal(text(await first.send('HGET', 'large:hash', 'f4711')), 'new');
    equal(await second.send('SELECT', 'jobs'), 'OK');
    equal(text(await second.send('LPOP', 'todo')), 'job-1');
    equal(await second.send('LLEN', 'todo'), 999);
  });

  await t.test('its backup restores every key into the emptied cluster', async () => {
    await restoreIntoEmptied(release);
    await expectAll();
  });
});

test('the data of 0a0594dd, with expiring fields and a stream with a producer', async (t) => {
  const release = await openRelease(t, '0a0594dd');
  const expectAll = async () => {
    await expectContents(release, CONTENTS_0A0594DD);
    await expectReads(release.connections[0] as RespConnection, READS_0A0594DD);
  };
  await t.test('every key is there', expectAll);
  await t.test('Sentinel clients keep using the Redis ports', () => expectOnlyRedisPorts(release));

  await t.test('its backup restores every key into the emptied cluster', async () => {
    await restoreIntoEmptied(release);
    await expectAll();
  });
});

test('the data of 2855d45d, whose large strings get pages when they are edited', async (t) => {
  const { connections, directory, httpUrls } = await openRelease(t, '2855d45d');
  const [first, second] = connections as [RespConnection, RespConnection];
  const url = httpUrls[0] as string;
  const log = `${'line;'.repeat(20_000)}old;new;`;
  const run = async (...words: string[]) => {
    const { code, stderr, stdout } = await runKvorum([...words, '--url', url]);
    equal(code, 0, stderr);
    return stdout;
  };
  const reads: Reads = [
    ['GET log', [log]],
    ['EXPIRETIME log', [EXPIRES_AT]],
    ['BITCOUNT bitmap', [3]],
    ['BITFIELD_RO bitmap GET u1 7 GET u1 1000000 GET u1 2399999', [1, 1, 1]],
  ];
  equal(await first.send('APPEND', 'log', 'new;'), log.length);
  equal(await first.send('SETBIT', 'bitmap', 1_000_000, 1), 0);
  await expectReads(second, reads);

  await t.test('HTTP, the change feed and an export have the whole string', async () => {
    const keyspace = `${url}/v1/keyspaces/default`;
    ok((await (await fetch(`${keyspace}/keys/log`)).text()).includes(log));
    const headers = { 'Content-Type': 'application/json' };
    let feed = '';
    for (let page = { cursor: undefined, caughtUp: false }; page.caughtUp === false;) {
      const body = JSON.stringify({ consumer: 'test', cursor: page.cursor });
      feed += await (await fetch(`${keyspace}/changes`, { method: 'POST', headers, body })).text();
      page = JSON.parse(feed.trimEnd().split('\n').at(-1) as string);
    }
    ok(feed.includes(log), feed.slice(0, 300));
    const file = join(directory, 'export.jsonl');
    await run('export', file);
    ok((await readFile(file, 'utf8')).includes(log));
    await run('explain', 'log');
  });

  await t.test('a backup restores the strings, which can be edited again', async () => {
    await run('backup', join(directory, 'backup'));
    await restoreIntoEmptied({ connections, directory, httpUrls });
    await expectReads(second, reads);
    equal(await first.send('SETBIT', 'bitmap', 7, 0), 1);
    equal(await second.send('BITCOUNT', 'bitmap'), 2);
  });
});

test('the data of ab6cbc09, without the file `address`, moves to other ports', async (t) => {
  const { connections } = await openRelease(t, 'ab6cbc09');
  for (const connection of connections) {
    await expectReads(connection, [
      ['GET greeting', ['hello']],
      ['HGETALL order', ['state', 'paid']],
      ['ACL USERS', ['ann', 'default'], 'unordered'],
      ['SELECT mail', ['OK']],
    ]);
  }
});

test('the data of d85715b5, with tables of format 6 and exclusive writes', async (t) => {
  const release = await openRelease(t, 'd85715b5');
  const [first, second] = release.connections as [RespConnection, RespConnection];
  const backedUp: Reads = [
    ...range(200).map((i) => [`GET k:${i}`, [`value-${i}`]] as const),
    ['HGETALL order', ['state', 'paid']],
    ['EXISTS removed', [0]],
    ['EXPIRETIME timed', [EXPIRES_AT]],
    ['SELECT siblings', ['OK']],
    ['GET exclusive', ['second']],
    ['SELECT default', ['OK']],
  ];
  await expectReads(first, [
    ...backedUp,
    ['GET logged', ['yes']],
    ['CONFIG GET maxmemory', ['maxmemory', 1e9]],
  ]);
  await restoreIntoEmptied(release);
  await expectReads(second, backedUp);
});

const DOCUMENT_READS: Reads = [
  ...range(200).map((i) => [`GET k:${i}`, [`value-${i}`]] as const),
  ['HGETALL order', ['state', 'paid']],
  ['EXISTS removed', [0]],
  ['JSON.GET doc:1', ['{"tag":"new"}']],
  ['FT.SEARCH docs @tag:{new} NOCONTENT', [1, 'doc:1']],
];
const LATER_RELEASES: Record<string, { readonly has: string; readonly reads: Reads }> = {
  d26b14e3: { has: 'manifests of format 6, documents and an index', reads: DOCUMENT_READS },
  f78c1f6b: {
    has: 'tables of format 7, an alias and an active-active keyspace',
    reads: [
      ...DOCUMENT_READS,
      ['FT.SEARCH shop @tag:{new} NOCONTENT', [1, 'doc:1']],
      ['SELECT carts', ['OK']],
      ['HGETALL cart', ['tea', 5]],
      ['SELECT default', ['OK']],
    ],
  },
};

for (const [commit, { has, reads }] of Object.entries(LATER_RELEASES)) {
  test(`the data of ${commit}, with ${has}`, async (t) => {
    const release = await openRelease(t, commit);
    const [first, second] = release.connections as [RespConnection, RespConnection];
    await expectReads(first, [...reads, ['GET logged', ['yes']]]);
    await restoreIntoEmptied(release);
    await expectReads(second, reads);
  });
}

async function expectOnlyRedisPorts({ connections }: OpenRelease): Promise<void> {
  const ports = connections.map(({ address }) => splitAddress(address).port);
  for (const port of ports.flatMap((each) => [each + SENTINEL_OFFSET, each + REPLICA_OFFSET])) {
    await rejects(RespConnection.open(addressOf(port)), { code: 'UNREACHABLE' });
  }
  for (const subcommand of ['REPLICAS', 'SENTINELS']) {
    const entries = (await connections[0]?.send('SENTINEL', subcommand, 'mymaster')) as Buffer[][];
    const listed = entries.map((fields) => Number(fields[5]));
    deepEqual(listed, ports.slice(1), subcommand);
  }
}

async function expectReads(connection: RespConnection, reads: Reads): Promise<void> {
  for (const [command, expected, order] of reads) {
    const reply = [await connection.send(...command.split(' '))].flat(4);
    const got = reply.map((each) => String(text(each)));
    const wanted = expected.map(String);
    deepEqual(order ? got.sort() : got, order ? wanted.sort() : wanted, command);
  }
}

async function restoreIntoEmptied({ connections, directory, httpUrls }: OpenRelease) {
  equal(await connections[0]?.send('FLUSHALL'), 'OK');
  equal(await connections[2]?.send('EXISTS', 'k:1', 'count:0'), 0);
  const words = ['restore', join(directory, 'backup'), '--replace', '--url', httpUrls[0] as string];
  const { code, stderr } = await runKvorum(words);
  equal(code, 0, stderr);
}

function text(reply: unknown): unknown {
  return Buffer.isBuffer(reply) ? reply.toString('latin1') : reply;
}

async function expectContents(release: OpenRelease, contents: Contents): Promise<void> {
  for (const [node, connection] of release.connections.entries()) {
    for (const [keyspace, allEntries] of Object.entries(contents.keyspaces)) {
      // The nodes share the reads. In the release suite, every node reads every key.
      const entries = allEntries.filter(
        (_, i) => isThorough || i % release.connections.length === node,
      );
      equal(await connection.send('SELECT', keyspace), 'OK');
      const keys = entries.map(([key]) => key);
      const reads = keys.map((key) => connection.send('GET', Buffer.from(key, 'latin1')));
      const values = await Promise.all(reads);
      deepEqual(
        keys.map((key, i) => [key, text(values[i])]),
        entries,
      );
      // KEYS covers all nodes, so one listing is enough to show that no deleted or expired key has
      // reappeared.
      if (node !== 0) continue;
      const listed = (await connection.send('KEYS', '*')) as Buffer[];
      const collections = keyspace === 'default' ? (contents.collections ?? []) : [];
      deepEqual(
        listed.map(text).sort(),
        [...allEntries.map(([key]) => key), ...collections].sort(),
      );
    }
    await connection.send('SELECT', 'default');
    equal(await connection.send('EXPIRETIME', 'k:2'), -1);
    for (const key of contents.expiring) {
      equal(await connection.send('EXPIRETIME', key), EXPIRES_AT, key);
    }
  }
  for (const [node, i] of CONFLICTS.entries()) {
    const response = await fetch(`${release.httpUrls[node]}/v1/keyspaces/siblings/keys/sib:${i}`);
    const { siblings } = (await response.json()) as { siblings: { value: string }[] };
    deepEqual(siblings.map(({ value }) => value).sort(), [`["one${i}"]`, `["two${i}"]`]);
  }
}

interface OpenRelease {
  /** Directory that contains the unpacked archive. */
  readonly directory: string;
  /** One connection per node. */
  readonly connections: readonly RespConnection[];
  readonly httpUrls: readonly string[];
}

/** Unpacks the archive of a release, and runs the current `kvorum dev` on its data directories. */
async function openRelease(t: TestContext, commit: string): Promise<OpenRelease> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-earlier-data-'));
  const archive = join(import.meta.dirname, `../releases/${commit}.tar.xz`);
  execFileSync('tar', ['-xJf', archive, '-C', directory]);
  const port = await freePorts(3);
  const flags = ['--port', String(port), '--data', 'data', '--config', 'keyspaces.toml'];
  const dev = spawn(process.execPath, [PROGRAM, 'dev', ...flags], {
    cwd: directory,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(dev, 'close');
  const connections: RespConnection[] = [];
  t.after(async () => {
    await Promise.all(connections.map((connection) => connection.close()));
    dev.kill('SIGTERM');
    await ended;
    await rm(directory, { recursive: true });
  });
  let isReady = false;
  for await (const line of createInterface({ input: dev.stdout })) {
    isReady = line === 'ready';
    if (isReady) break;
  }
  ok(isReady, `the nodes did not start on the data of ${commit}`);
  const ports = [port, port + 1, port + 2];
  for (const each of ports)
    connections.push(await RespConnection.open(addressOf(each), LONG_TIMEOUT));
  const httpUrls = ports.map((each) => `http://${addressOf(each + HTTP_OFFSET)}`);
  return { directory, connections, httpUrls };
}

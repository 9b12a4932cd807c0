// Opens the data directories and the backup that earlier releases wrote (test/releases/), and reads
// every key back through every node. The directories hold tables, value files and unflushed logs.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { type TestContext, test } from 'node:test';
import { ReplyError } from '../../src/client/reply-parser.ts';
import { RespConnection } from '../../src/client/resp-connection.ts';
import { HTTP_OFFSET } from '../../src/config/member-list.ts';
import { addressOf, PROGRAM, runKvorum } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { LONG_TIMEOUT } from '../support/load.ts';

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

test('the data of 6e9e787', async (t) => {
  await expectContents(await openRelease(t, '6e9e787'), CONTENTS_6E9E787);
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
    equal(await first.send('FLUSHALL'), 'OK');
    equal(await second.send('EXISTS', 'k:1', 'count:0'), 0);
    const url = ['--url', release.httpUrls[0] as string];
    const backup = join(release.directory, 'backup');
    const { code, stderr } = await runKvorum(['restore', backup, '--replace', ...url]);
    equal(code, 0, stderr);
    await expectContents(release, CONTENTS_967A4E78);
  });
});

async function expectContents(release: OpenRelease, contents: Contents): Promise<void> {
  const text = (reply: unknown) => (Buffer.isBuffer(reply) ? reply.toString('latin1') : reply);
  for (const connection of release.connections) {
    for (const [keyspace, entries] of Object.entries(contents.keyspaces)) {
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
      if (connection !== release.connections[0]) continue;
      const listed = (await connection.send('KEYS', '*')) as Buffer[];
      deepEqual(listed.map(text).sort(), keys.sort());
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

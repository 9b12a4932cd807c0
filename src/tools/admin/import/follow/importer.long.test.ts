// Follows a real server into a real node. The importer runs in this process, so that the tests can
// delay its requests and lose their replies. test/cli/follow.release.test.ts has the real faults.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import {
  addressOf,
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../../../../../test/support/cluster-fixture.ts';
import { freePorts } from '../../../../../test/support/free-ports.ts';
import { isThorough, seedsFrom, timesOf } from '../../../../../test/support/inputs/test-repeats.ts';
import { requires, toolPath } from '../../../../../test/support/tools.ts';
import { PROMPT_SOURCE } from '../../../../../test/support/transfer/test-importer.ts';
import {
  LIBRARY,
  SOURCE_TOOLS,
  type SourceTool,
  TestSource,
} from '../../../../../test/support/transfer/test-source-server.ts';
import {
  assertEqualData,
  EXPIRY_MARGIN_MS,
  GeneratedWrites,
  untilApplied,
} from '../../../../../test/support/transfer/test-writes.ts';
import { until } from '../../../../../test/support/until.ts';
import { KvorumError } from '../../../../base/errors.ts';
import type { ClusterRequest } from '../../../client/cluster.ts';
import { ReplyError, type RespValue } from '../../../client/reply-parser.ts';
import { RespConnection } from '../../../client/resp-connection.ts';
import { ClusterCopies } from '../../backup/cluster-copies.ts';
import { KEY_BYTES_MAX } from '../../entries/entry.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { fetchJson } from '../../http-request.ts';
import { checkImport } from '../check/check-run.ts';
import { type NamedKey, readLiveSource } from '../live/redis-source.ts';
import { parseSourceUrl } from '../live/source-url.ts';
import { ImportPlan } from '../target/import-plan.ts';
import { ImportTarget } from '../target/import-target.ts';
import { requestCutover } from './cutover-request.ts';
import { POSTPONEMENT_MS } from './expiry-schedule.ts';
import { FENCE_KEY, FencedTarget, readFence } from './fenced-target.ts';
import { follow } from './importer.ts';

const timeoutMs = 60_000;
const VALKEY = requires('valkey9');

let cluster: RunningCluster | undefined;
after(() => cluster?.stop());

class FaultyTarget extends ImportTarget {
  beforeRequest: () => Promise<unknown> | undefined = () => undefined;
  losesReplies: (replies: readonly RespValue[]) => boolean = () => false;

  override async send(keyspace: string, request: ClusterRequest) {
    await this.beforeRequest();
    const reply = await super.send(keyspace, request);
    if (request.exchangeAlone && Array.isArray(reply) && this.losesReplies(reply)) {
      throw new KvorumError('INDETERMINATE', 'the reply was lost', '');
    }
    return reply;
  }
}

async function setUp(t: TestContext, tool: SourceTool = 'valkey9') {
  cluster ??= await startCluster({ nodes: 1 });
  const node = cluster.nodes[0] as RunningNode;
  const copy = await node.connect();
  await copy.send('FLUSHALL');
  const source = await TestSource.start(tool, ...PROMPT_SOURCE, '--enable-debug-command', 'yes');
  const target = new FaultyTarget({ nodes: [node.address], login: undefined, timeoutMs });
  const url = parseSourceUrl(source.url.replace('//', '//default:any@'));
  const stopping = new AbortController();
  const notes: string[] = [];
  let ended = Promise.resolve();
  t.after(async () => {
    stopping.abort();
    await Promise.allSettled([ended]);
    await Promise.all([source.stop(), copy.close(), target.close()]);
  });
  const start = ({ expiryMarginMs = EXPIRY_MARGIN_MS, isMirror = false } = {}) => {
    const following = Promise.withResolvers<void>();
    ended = follow(target, {
      source: { url, sentinels: [], login: url.login, tls: undefined, timeoutMs },
      home: '0',
      isMirror,
      expiryMarginMs,
      signal: stopping.signal,
      readDefinitions: () => fetchJson({ url: node.httpUrl, timeout: '60s' }, '/v1/keyspaces'),
      openCluster: () => ClusterCopies.open({ url: node.httpUrl, timeout: '60s' }),
      onNote: (text) => notes.push(text),
      onStatus: ({ phase }) => phase === 'following' && following.resolve(),
    });
    return Promise.race([following.promise, ended]);
  };
  const cutOver = async (beforeComparison?: () => Promise<unknown>) => {
    const options = { home: '0', sourceName: url.address, timeoutMs };
    await Promise.all([requestCutover(target, options), ended]);
    await beforeComparison?.();
    await assertEqualData([source.connection], copy);
  };
  const applied = () => Promise.race([untilApplied(source.connection, copy), ended]);
  const countSnapshots = () => 1 + notes.filter((note) => note.includes('new snapshot')).length;
  return {
    node,
    source,
    copy,
    target,
    start,
    cutOver,
    applied,
    countSnapshots,
    notes,
    ended: () => ended,
  };
}

for (const tool of isThorough ? SOURCE_TOOLS : (['valkey9'] as const)) {
  for (const seed of seedsFrom(1, 1)) {
    test(`each write of ${tool} is applied once, seed ${seed}`, requires(tool), async (t) => {
      const { source, target, start, cutOver, applied, countSnapshots } = await setUp(t, tool);
      const writes = new GeneratedWrites(seed);
      await source.run('CONFIG', 'SET', 'repl-diskless-sync', seed % 2 === 0 ? 'no' : 'yes');
      await writes.send(source.connection, timesOf(400));
      let transactions = 0;
      target.losesReplies = () => ++transactions % 2 === 0;
      await start();
      target.losesReplies = () => false;
      for (const line of ['FLUSHDB', 'CLIENT KILL TYPE replica', 'SWAPDB 0 7']) {
        await source.runAll([line]);
        await writes.send(source.connection, timesOf(400));
      }
      await applied();
      await cutOver();
      equal(countSnapshots(), 1);
    });
  }
}

test('a lost reply neither repeats a write nor hides its error', VALKEY, async (t) => {
  const { source, copy, target, start, cutOver, applied, countSnapshots } = await setUp(t);
  await start();
  target.losesReplies = (replies) => replies.includes(42);
  await source.run('INCRBY', 'counter', 42);
  await applied();
  await applied();
  equal(String(await copy.send('GET', 'counter')), '42');

  target.losesReplies = (replies) => replies.some((reply) => reply instanceof ReplyError);
  await copy.send('SET', 'list', 'of another type');
  await source.run('RPUSH', 'list', 'a');
  await cutOver();
  equal(countSnapshots(), 3);
});

test('no key or field expires in the copy before the source says so', VALKEY, async (t) => {
  const { source, copy, target, start, cutOver, applied } = await setUp(t);
  await source.run('DEBUG', 'SET-ACTIVE-EXPIRE', 0);
  await start({ expiryMarginMs: 1_000 });
  await source.runAll(['SET a 1 PX 1300', 'HSETEX h PX 1300 FIELDS 1 f 1', 'RENAME a b']);
  await applied();
  await until('the expiries are postponed', async () => {
    const keyTime = await copy.send('PEXPIRETIME', 'b');
    const times = [keyTime, await copy.send('HPEXPIRETIME', 'h', 'FIELDS', 1, 'f')].map(Number);
    return times.every((time) => time > POSTPONEMENT_MS);
  });

  // The importer stalls until after an expiry that it has not postponed.
  const expiresAt = Date.now() + 1_300;
  await source.runAll(['DEL b h', `SET stalled 1 PXAT ${expiresAt}`]);
  await applied();
  target.beforeRequest = () => until('the time has passed', () => Date.now() > expiresAt);
  await source.runAll(['INCR stalled', 'PERSIST stalled']);
  await cutOver();
});

test('a cutover needs stopped writers, and is final', VALKEY, async (t) => {
  const { source, target, start, cutOver, countSnapshots } = await setUp(t);
  await start();
  const extended = [
    'SET k 1 PX 1',
    'HSETEX h PX 1 FIELDS 1 f 1',
    'INCR k',
    'HPERSIST h FIELDS 1 f',
  ];
  await source.runAll(['MULTI', ...extended, 'PEXPIRE k 300000 GT', 'EXEC']);
  target.beforeRequest = () => source.run('INCR', 'busy');
  await rejects(cutOver(), /clients are still writing/);
  target.beforeRequest = () => undefined;
  await cutOver();
  equal(countSnapshots(), 1);
  await rejects(start(), /keyspace 0 has keys/);
});

test('--mirror replaces an unfinished copy, but never live data', VALKEY, async (t) => {
  const { source, copy, start, cutOver } = await setUp(t);
  await source.run('SET', 'k', 'old');
  await copy.send('HSET', FENCE_KEY, 'source', 'another');
  await copy.send('SET', 'surplus', 1);
  await rejects(start(), { message: /unfinished copy of another/, fix: /--mirror/ });
  await start({ isMirror: true });
  await cutOver();
  await copy.send('SET', 'k', 'live');
  await rejects(start({ isMirror: true }), { message: /may be live data/, fix: /FLUSHDB/ });
  equal(String(await copy.send('GET', 'k')), 'live');
  await copy.send('FLUSHDB');
  await start();
  equal(String(await copy.send('GET', 'k')), 'old');
});

test('a cutover tells the deletions of clients from expiries', VALKEY, async (t) => {
  const { source, target, start, cutOver } = await setUp(t);
  const fill = `for i = 1, 500 do redis.call('SET', 'session' .. i, 1, 'EX', 86400) end`;
  await source.run('EVAL', fill, 0);
  await start();
  let count = 0;
  target.beforeRequest = () => source.run('DEL', `session${++count}`);
  await rejects(cutOver(), /clients are still writing/);
  target.beforeRequest = () => undefined;
  // Valkey replicates the expiry of a last field as HDEL and DEL.
  const expire = `for i = 1, 20 do
    redis.call('HSETEX', 'hash' .. i, 'PX', 40 * i, 'FIELDS', 1, 'f', 1)
  end`;
  await source.run('EVAL', expire, 0);
  await cutOver(() => {
    return until('the hashes have expired', async () => !(await source.run('EXISTS', 'hash20')));
  });
});

test('a cutover is refused while no snapshot can be fetched', VALKEY, async (t) => {
  const { source, copy, target, start, cutOver } = await setUp(t);
  target.beforeRequest = () => source.run('CONFIG', 'SET', 'maxclients', 1);
  void Promise.allSettled([start()]);
  await until('the keyspace is claimed', async () => (await copy.send('EXISTS', FENCE_KEY)) === 1);
  await rejects(cutOver(), /cannot be reached/);
});

test('the link waits for a source that has too many clients', VALKEY, async (t) => {
  const { source, start, applied, ended } = await setUp(t);
  await start();
  await source.runAll(['CONFIG SET maxclients 1', 'CLIENT KILL TYPE replica']);
  const rejected = until('the link is rejected', async () => {
    return !/rejected_connections:0/.test(String(await source.run('INFO', 'stats')));
  });
  await Promise.race([rejected, ended()]);
  await source.run('CONFIG', 'SET', 'maxclients', 100);
  await applied();
});

test('a key that is too long matters only while the source has it', VALKEY, async (t) => {
  const { source, start, cutOver, countSnapshots } = await setUp(t);
  await start();
  const key = 'k'.repeat(KEY_BYTES_MAX + 1);
  await source.runAll([`SET ${key} 1 EX 300`, 'FLUSHDB', 'SET short 1']);
  await cutOver();
  equal(countSnapshots(), 2);
});

test('a new snapshot deletes keys and libraries, but never everything', VALKEY, async (t) => {
  const { source, copy, start, applied, ended } = await setUp(t);
  const missWrites = (...lines: string[]) => {
    return source.runAll(['CLIENT KILL TYPE replica', 'DEBUG CHANGE-REPL-ID', ...lines]);
  };
  await source.runAll(['MSET kept 1 deleted 1 moved 1', 'MOVE moved 7']);
  await start();
  await source.run('FUNCTION', 'LOAD', LIBRARY);
  await applied();
  equal(await copy.send('FCALL', 'hi', 0), 7);
  await missWrites('DEL deleted', 'FUNCTION FLUSH', 'SELECT 7', 'FLUSHDB', 'SELECT 0');
  await applied();
  deepEqual(await copy.send('FUNCTION', 'LIST'), []);
  equal(await copy.send('EXISTS', 'deleted'), 0);
  await missWrites('FLUSHALL');
  await rejects(ended(), /the source is empty/);
  equal(await copy.send('EXISTS', 'kept'), 1);
  await copy.send('SELECT', 7);
  equal(await copy.send('DBSIZE'), 0);
});

test('a library of another application is not replaced', VALKEY, async (t) => {
  const { source, copy, start } = await setUp(t);
  await source.run('FUNCTION', 'LOAD', LIBRARY);
  await copy.send('FUNCTION', 'LOAD', 'REPLACE', LIBRARY.replace('7', '8'));
  await rejects(start(), { message: /another function library/, fix: /--mirror/ });
  equal(await copy.send('FCALL', 'hi', 0), 8);
  await copy.send('FUNCTION', 'FLUSH');
});

test('an importer that has been replaced writes nothing', VALKEY, async (t) => {
  const { copy, target } = await setUp(t);
  const options = { signal: t.signal, onNote: ok };
  const first = new FencedTarget(target, options);
  await target.open('0');
  await first.claim('0', {}, 'source');
  await new FencedTarget(target, options).claim('0', await readFence(target, '0'), 'source');
  await rejects(first.commit('0', [['INCR', 'k']]), /another import has taken over/);
  equal(await copy.send('EXISTS', 'k'), 0);
});

test('what cannot be followed stops the import with advice', requires('redis8'), async (t) => {
  const { source, copy, start, applied, ended } = await setUp(t, 'redis8');
  await source.run('ACL', 'SETUSER', 'default', '-psync');
  await rejects(start(), { message: /does not allow replication/, fix: /--mirror/ });
  equal(await copy.send('DBSIZE'), 0);
  await source.run('ACL', 'SETUSER', 'default', '+psync');
  await copy.send('CONFIG', 'SET', 'maxmemory', '1gb', 'maxmemory-policy', 'allkeys-lru');
  await rejects(start(), /evicts keys/);
  await copy.send('CONFIG', 'SET', 'maxmemory', '0');
  await start();
  await source.runAll(['SET k v EX 300']);
  await applied();
  await source.runAll(['VADD vectors VALUES 1 1 element']);
  await rejects(ended(), { message: /VADD vectors/, fix: /--skip-unsupported/ });
  match(String(await copy.send('TTL', 'k')), /^\d{3}$/);
});

test('--check names each kind of difference', VALKEY, async (t) => {
  const { node, source, copy } = await setUp(t);
  const shared = 'MSET same 1 value 1 expiry 1|HSET fields f 1|RPUSH order a b|XADD stream 1-1 a b';
  await source.runAll(`${shared}|SET type 1|SADD missing a|ZADD collection 1 a`.split('|'));
  await source.run('FUNCTION', 'LOAD', LIBRARY);
  const changes =
    'INCR value|EXPIRE expiry 900|HEXPIRE fields 900 FIELDS 1 f|RPOPLPUSH order order|' +
    'SADD type a|SADD collection a|SELECT 4|SET surplus 1';
  for (const line of `${shared}|${changes}`.split('|')) await copy.sendWords(line.split(' '));
  const { code, stdout } = await runKvorum(['import', source.url, '--check', '--url', node.url]);
  equal(code, 6);
  deepEqual(stdout.trim().split(/\n */).sort(), [
    '9 keys compared, 9 differences',
    'function library greetings is missing or has other code',
    'keyspace 0: collection has another type',
    'keyspace 0: expiry has another expiry',
    'keyspace 0: fields has another expiry',
    'keyspace 0: missing is missing in the target',
    'keyspace 0: order has another value',
    'keyspace 0: type has another type',
    'keyspace 0: value has another value',
    'keyspace 4: surplus is only in the target',
  ]);
});

test('indexes and aliases follow the commands of the source', VALKEY, async (t) => {
  const { source, copy, notes, start, applied, cutOver } = await setUp(t);
  // This server has no search module, so it only passes the commands on.
  const replicate = async (...lines: string[]) => {
    await source.runAll(lines.map((line) => `DEBUG REPLICATE ${line}`));
    await applied();
    return String(await copy.send('KV.INDEXES'));
  };
  await copy.send('FT.CREATE', 'docs', 'SCHEMA', 'former', 'TAG');
  await start();
  const create = ['FT._CREATEIFNX docs SCHEMA title TEXT', 'FT._ALIASADDIFNX shop docs'];
  equal(await replicate(...create), 'docs,SCHEMA,title,TEXT,shop');
  match(notes.join(), /The index docs of keyspace 0 was different, and is replaced/);
  const altered = 'docs,SCHEMA,title,TEXT,SCHEMA,ADD,weight,NUMERIC,';
  equal(await replicate('FT._ALTERIFNX shop SCHEMA ADD weight NUMERIC'), `${altered}shop`);
  await replicate('FT._CREATEIFNX next SCHEMA a TAG', 'FT.ALIASUPDATE shop next');
  equal(await replicate('FT._DROPINDEXIFX docs _FORCEKEEPDOCS'), 'next,SCHEMA,a,TAG,shop');
  equal(await replicate('FT._ALIASDELIFX shop'), 'next,SCHEMA,a,TAG,');
  equal(await replicate('FT._CREATEIFNX areas SCHEMA area GEOSHAPE', 'FLUSHALL'), '');
  match(notes.join(), /The index areas of keyspace 0 is left out: .*GEOSHAPE/);
  await cutOver();
});

test('--check reads keys again that have changed since its scan', VALKEY, async (t) => {
  const { source, copy, target, start, applied } = await setUp(t);
  await source.runAll(['MSET changed 1 deleted 1 extended 1 wrong 1', 'RPUSH list a']);
  await start();
  let reads = 0;
  const read = (into: SourceContent, keys?: readonly NamedKey[]) => {
    reads += 1;
    return readLiveSource(parseSourceUrl(source.url), into, { keys, tls: undefined, timeoutMs });
  };
  const content = new SourceContent();
  t.after(() => content.keys.close());
  await read(content);
  await source.runAll(['INCR changed', 'DEL deleted', 'EXPIRE extended 300', 'RPUSH list b']);
  await applied();
  await copy.send('INCR', 'wrong');
  const plan = await ImportPlan.make(content, target, { keyspace: undefined, compares: true });
  const check = async () => {
    const keys: string[] = [];
    await checkImport({
      content,
      plan,
      target,
      indexes: [],
      coversAllDatabases: true,
      readAgain: read,
      onDifference: (_, key) => keys.push(String(key)),
      onProgress: () => undefined,
    });
    return keys;
  };
  deepEqual(await check(), ['wrong']);

  await copy.send('EVAL', "for i = 1, 2500 do redis.call('SET', i, i) end", 0);
  reads = 0;
  equal((await check()).length, 2_501);
  ok(reads <= 8, `only the first page waits for the importer, but there were ${reads} reads`);
});

test('a large stream keeps its trimmed and deleted pending entries', VALKEY, async (t) => {
  const { source, copy, start, cutOver } = await setUp(t);
  await source.runAll([
    ...Array.from({ length: 9 }, (_, at) => `XADD s ${at + 1} field ${'x'.repeat(300_000)}`),
    'XGROUP CREATE s group 0',
    'XREADGROUP GROUP group consumer STREAMS s >',
    'XTRIM s MINID 3',
    'XDEL s 5 9',
  ]);
  await start();
  await cutOver();
  equal(String(await copy.send('XPENDING', 's', 'group')), '9,1-0,9-0,consumer,9');
});

for (const tool of SOURCE_TOOLS) {
  test(`a sentinel of ${tool} does not record the importer`, requires(tool), async (t) => {
    const { source, start, cutOver } = await setUp(t, tool);
    const port = await freePorts(1);
    const path = join(source.directory, 'sentinel.conf');
    const monitor = `sentinel monitor main 127.0.0.1 ${source.port} 1`;
    await writeFile(path, `port ${port}\nbind 127.0.0.1\n${monitor}\n`);
    const child = spawn(toolPath(tool), [path, '--sentinel'], { stdio: 'ignore' });
    t.after(() => child.kill('SIGKILL'));
    await until(
      'the sentinel watches',
      async () => String(await source.run('PUBSUB', 'CHANNELS')) !== '',
    );
    const sentinel = await RespConnection.open(addressOf(port), { timeoutMs });
    t.after(() => sentinel.close());
    await sentinel.send('SENTINEL', 'DEBUG', 'INFO-PERIOD', 100);
    await start();
    await until('the sentinel has seen the importer', async () => {
      return String(await sentinel.send('SENTINEL', 'INFO-CACHE', 'main')).includes('slave0:');
    });
    deepEqual(await sentinel.send('SENTINEL', 'REPLICAS', 'main'), []);
    await cutOver();
  });
}

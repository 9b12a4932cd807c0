// `kvorum import --follow` as a process, between real servers and three nodes, while generated
// writes run and processes die. TEST_NODES chooses another number of nodes.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, type TestContext, test } from 'node:test';
import { RespConnection } from '../../src/tools/client/resp-connection.ts';
import {
  addressOf,
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { requires, toolPath } from '../support/tools.ts';
import { ImporterProcess, PROMPT_SOURCE } from '../support/transfer/test-importer.ts';
import {
  fillWithEveryType,
  SOURCE_TOOLS,
  type SourceTool,
  startSourceCluster,
  TestSource,
} from '../support/transfer/test-source-server.ts';
import {
  assertEqualData,
  EXPIRY_MARGIN_MS,
  GeneratedWrites,
  untilApplied,
} from '../support/transfer/test-writes.ts';
import { until } from '../support/until.ts';

let shared: RunningCluster | undefined;
after(() => shared?.stop());

async function setUp(t: TestContext) {
  shared ??= await startCluster({ nodes: Number(process.env.TEST_NODES ?? 3) });
  const cluster = shared;
  const node = cluster.nodes[0] as RunningNode;
  const connect = async () => {
    const connection = await node.connect();
    t.after(() => connection.close());
    return connection;
  };
  const copy = await connect();
  equal(await copy.send('FLUSHALL'), 'OK');
  const launch = (...args: readonly string[]) => {
    const margin = `--expiry-margin=${EXPIRY_MARGIN_MS}ms`;
    const importer = new ImporterProcess([...args, '--url', node.url], margin);
    t.after(() => importer.kill());
    return importer;
  };
  const follow = async (...args: readonly string[]) => {
    const importer = launch(...args);
    await importer.untilPhase('following');
    return importer;
  };
  const runImport = (...args: string[]) => runKvorum(['import', ...args, '--url', node.url]);
  return { cluster, copy, connect, launch, follow, runImport };
}

async function startSource(t: TestContext, tool: SourceTool, ...flags: readonly string[]) {
  const source = await TestSource.start(tool, ...PROMPT_SOURCE, ...flags);
  t.after(() => source.stop());
  return source;
}

/** Sends generated writes for as long as `work` takes. */
async function whileWriting<Result>(source: TestSource, seed: number, work: () => Promise<Result>) {
  const writes = new GeneratedWrites(seed);
  let isFinished = false;
  const step = () => writes.send(source.connection, 10).then(() => isFinished);
  const writing = until('the work has finished', step, { msMax: 600_000 });
  const [result] = await Promise.all([work().finally(() => (isFinished = true)), writing]);
  return result;
}

async function untilReplicating(replica: TestSource): Promise<void> {
  await until('the replica is connected', async () => {
    return String(await replica.run('INFO', 'replication')).includes('master_link_status:up');
  });
}

for (const [index, tool] of SOURCE_TOOLS.entries()) {
  test(`${tool}: the importer, its link and each node die`, requires(tool), async (t) => {
    const { cluster, connect, launch, follow, runImport } = await setUp(t);
    const source = await startSource(t, tool, '--repl-diskless-sync', index === 1 ? 'no' : 'yes');
    await fillWithEveryType(source, tool);
    await source.runAll(['DEL array array-with-cursor vectors']);
    const importer = await whileWriting(source, index, async () => {
      const first = await follow(source.url);
      const second = launch(source.url);
      equal(await second.closed, 2);
      match(second.stderr, /another import is following/);
      await first.kill();
      await source.runAll(['DEL list', 'SELECT 9', 'FLUSHDB', 'SELECT 0']);
      const restarted = await follow(source.url);
      for (const [at, node] of cluster.nodes.entries()) {
        await node.untilRebuilt();
        await cluster.kill(at);
        await source.run('CLIENT', 'KILL', 'TYPE', 'replica');
        const survivor = await cluster.connect((at + 1) % cluster.nodes.length);
        await untilApplied(source.connection, survivor).finally(() => survivor.close());
        await cluster.restart(at);
      }
      return restarted;
    });
    await importer.cutOver();
    t.diagnostic(importer.stderr);
    doesNotMatch(importer.stderr, /new snapshot: (?!a reply of the cluster was lost)/);
    await assertEqualData([source.connection], await connect());
    const checked = await runImport(source.url, '--check');
    equal(checked.code, 0, checked.stdout + checked.stderr);
  });

  test(`${tool}: Sentinel replaces a dead primary`, requires(tool), async (t) => {
    const { copy, follow } = await setUp(t);
    const primary = await startSource(t, tool);
    const replica = await startSource(t, tool, '--replicaof', '127.0.0.1', String(primary.port));
    await untilReplicating(replica);
    const sentinel = await startSentinel(t, tool, primary);
    const importer = await whileWriting(primary, 10 + index, () => {
      return follow('redis://main', '--sentinel', sentinel);
    });
    await new GeneratedWrites(20 + index).send(primary.connection, 500);
    await Promise.allSettled([primary.connection.send('SHUTDOWN', 'NOSAVE', 'NOW')]);
    await until('the importer notices', () => importer.stderr.includes('has failed over'));
    // Sentinel disconnects the clients of the replica that it promotes.
    const promoted = await RespConnection.open(addressOf(replica.port));
    await new GeneratedWrites(30 + index).send(promoted, 500);
    await importer.cutOver();
    await assertEqualData([promoted], copy);
  });

  test(`${tool}: a cluster fails over, and is resharded`, requires(tool), async (t) => {
    const { copy, follow } = await setUp(t);
    const [low, high] = await startSourceCluster(tool);
    t.after(() => Promise.all([low.stop(), high.stop()]));
    for (const each of [low, high]) {
      await each.run('CONFIG', 'SET', 'repl-diskless-sync-delay', 0, 'shutdown-timeout', 0);
    }
    const replica = await addClusterReplica(t, tool, low);
    const write = async (lowPrimary: TestSource, seed: number) => {
      await new GeneratedWrites(seed + index, '{b}').send(lowPrimary.connection, 500);
      await new GeneratedWrites(seed - index, '{a}').send(high.connection, 500);
    };
    await write(low, 40);
    const stopped = await follow(low.url);
    await high.run('CLUSTER', 'SETSLOT', 9_000, 'MIGRATING', `${await low.run('CLUSTER', 'MYID')}`);
    equal(await stopped.closed, 2);
    match(stopped.stderr, /being resharded/);
    await high.run('CLUSTER', 'SETSLOT', 9_000, 'STABLE');

    const importer = await follow(low.url);
    await high.run('FLUSHALL');
    await write(low, 50);
    await Promise.allSettled([low.connection.send('SHUTDOWN', 'NOSAVE', 'NOW')]);
    await replica.run('CLUSTER', 'FAILOVER', 'TAKEOVER');
    await write(replica, 60);
    await importer.cutOver();
    await assertEqualData([replica.connection, high.connection], copy);
  });
}

/** Returns the address of a sentinel that knows the primary as `main`, and its replica. */
async function startSentinel(t: TestContext, tool: SourceTool, primary: TestSource) {
  const port = await freePorts(1);
  const path = join(primary.directory, 'sentinel.conf');
  const settings = [
    `port ${port}`,
    'bind 127.0.0.1',
    `sentinel monitor main 127.0.0.1 ${primary.port} 1`,
    'sentinel down-after-milliseconds main 3000',
  ];
  await writeFile(path, settings.join('\n'));
  const child = spawn(toolPath(tool), [path, '--sentinel'], { stdio: 'ignore' });
  t.after(() => child.kill('SIGKILL'));
  const open = () => RespConnection.open(addressOf(port)).catch(() => undefined);
  const connection = await until('the sentinel listens', open);
  await until('the sentinel knows the replica', async () => {
    return /master-link-status,ok/.test(`${await connection.send('SENTINEL', 'REPLICAS', 'main')}`);
  });
  await connection.close();
  return addressOf(port);
}

async function addClusterReplica(t: TestContext, tool: SourceTool, primary: TestSource) {
  const bus = await freePorts(1);
  const replica = await startSource(
    t,
    tool,
    '--cluster-enabled',
    'yes',
    '--cluster-port',
    `${bus}`,
  );
  await primary.run('CLUSTER', 'MEET', '127.0.0.1', replica.port, bus);
  await until('the replica knows the cluster', async () => {
    return String(await replica.run('CLUSTER', 'INFO')).includes('cluster_state:ok');
  });
  await replica.run('CLUSTER', 'REPLICATE', String(await primary.run('CLUSTER', 'MYID')));
  await untilReplicating(replica);
  return replica;
}

test(
  'one database is followed over TLS, by a user who cannot write',
  requires('redis7'),
  async (t) => {
    const { copy, follow } = await setUp(t);
    const authority = new TestAuthority();
    t.after(() => authority.remove());
    const { cert, key } = authority.issue('source');
    const port = await freePorts(1);
    const files = [
      '--tls-cert-file',
      cert,
      '--tls-key-file',
      key,
      '--tls-ca-cert-file',
      authority.ca,
    ];
    const source = await startSource(t, 'redis7', '--tls-port', String(port), ...files);
    await source.runAll([
      'ACL SETUSER copier on >secret +info +psync +replconf',
      'MSET in 1 other 1',
    ]);
    await source.runAll(['SELECT 3', 'MSET out 1 stays 1']);
    const tls = ['--source-ca', authority.ca, '--source-cert', cert, '--source-key', key];
    await copy.send('SET', 'unrelated', 1);
    const url = `rediss://copier:secret@127.0.0.1:${port}/3`;
    const importer = await follow(url, '--keyspace', '5', ...tls);
    await source.runAll(['MOVE out 0', 'SELECT 0', 'MOVE in 3', 'FLUSHDB']);
    await importer.cutOver();
    equal(String(await copy.send('KEYS', '*')), 'unrelated');
    await copy.send('SELECT', 5);
    deepEqual(((await copy.send('KEYS', '*')) as Buffer[]).map(String).sort(), ['in', 'stays']);
  },
);

test(
  'large keys and transactions arrive, and readers see transactions whole',
  requires('redis8'),
  async (t) => {
    const { copy, follow } = await setUp(t);
    const source = await startSource(t, 'redis8');
    const repeat = (count: number, body: string) => {
      return source.run('EVAL', `for i = 1, ${count} do ${body} end`, 0);
    };
    await repeat(6_000, "redis.call('HSETEX', 'hash', 'EX', 300 + i, 'FIELDS', 1, i, i)");
    await repeat(6_000, "redis.call('ZADD', 'scores', i, i)");
    await source.runAll(['EXPIRE scores 300', 'MSET a 0 b 0']);
    const importer = await follow(source.url);
    const transfer = "redis.call('INCR', i <= 700 and 'a' or 'b')";
    await Promise.all(Array.from({ length: 10 }, () => repeat(1_400, transfer)));
    await until(
      'all transactions are applied',
      async () => {
        const reply = await copy.send('EVAL', "return redis.call('MGET', 'a', 'b')", 2, 'a', 'b');
        const [a, b] = (reply as Buffer[]).map(String);
        equal(a, b);
        return a === '7000';
      },
      { everyMs: 1 },
    );
    await source.connection.send('SETRANGE', 'zeros', 8_000_000, 'x');
    await repeat(3, "redis.call('BITOP', 'NOT', 'large' .. i, 'zeros')");
    await importer.cutOver();
    match(importer.stderr, /applied in parts/);
    await assertEqualData([source.connection], copy);
  },
);

test(
  'without an importer a cutover fails, and Ctrl-C leaves true expiries',
  requires('redis7'),
  async (t) => {
    const { copy, follow, runImport } = await setUp(t);
    const source = await startSource(t, 'redis7');
    await source.runAll(['SET k v EX 300']);
    match((await runImport(source.url, '--cutover')).stderr, /no import is following/);
    const importer = await follow(source.url);
    equal((await runImport(source.url, '--check')).code, 0);
    importer.child.kill('SIGINT');
    equal(await importer.closed, 130);
    ok(Number(await copy.send('TTL', 'k')) <= 300);
    equal((await runImport(source.url, '--cutover', '--timeout', '2s')).code, 124);
  },
);

test('sentinels have TLS and a password of their own', requires('redis7'), async (t) => {
  const { copy, follow, runImport } = await setUp(t);
  const authority = new TestAuthority();
  t.after(() => authority.remove());
  const { cert, key } = authority.issue('source');
  const files = [
    '--tls-cert-file',
    cert,
    '--tls-key-file',
    key,
    '--tls-ca-cert-file',
    authority.ca,
  ];
  const port = await freePorts(3);
  const source = await startSource(t, 'redis7', '--tls-port', String(port), ...files);
  await source.runAll(['SET k v', 'CONFIG SET requirepass secret']);
  const path = join(source.directory, 'sentinel.conf');
  const settings = [
    'port 0',
    `tls-port ${port + 1}`,
    'bind 127.0.0.1',
    'tls-replication yes',
    'requirepass other',
    `sentinel monitor Main_1 127.0.0.1 ${port} 1`,
    'sentinel auth-pass Main_1 secret',
  ];
  await writeFile(path, settings.join('\n'));
  const sentinel = spawn(toolPath('redis7'), [path, '--sentinel', ...files]);
  t.after(() => sentinel.kill('SIGKILL'));
  let log = '';
  sentinel.stdout.on('data', (chunk) => {
    log += chunk;
  });
  await until('the sentinel runs', () => log.includes('+monitor'));
  const tls = ['--source-ca', authority.ca, '--source-cert', cert, '--source-key', key];
  // The first sentinel is down.
  const sentinels = [port + 2, port + 1].map((each) => {
    return `--sentinel=rediss://:other@${addressOf(each)}`;
  });
  const args = ['rediss://:secret@Main_1', ...sentinels, ...tls];
  const importer = await follow(...args);
  equal((await runImport(...args, '--check')).code, 0);
  await importer.cutOver();
  await assertEqualData([source.connection], copy);
});

test('the way back does not empty the source before a cutover', requires('redis7'), async (t) => {
  const { cluster, follow } = await setUp(t);
  const source = await startSource(t, 'redis7');
  await (await follow(source.url)).kill();
  await source.run('SET', 'late', 1);
  const { url } = cluster.nodes[0] as RunningNode;
  const exported = await runKvorum(['export', '--follow', '--until-caught-up', '--url', url]);
  const args = ['import', '--follow', '--mirror', '--url', source.url];
  const { stderr } = await runKvorum(args, { stdin: exported.stdout });
  equal(String(await source.run('KEYS', '*')), 'late');
  match(stderr, /has had no cutover/);
});

test('a default expiry is refused with advice that works', requires('redis7'), async (t) => {
  const { cluster, follow, runImport } = await setUp(t);
  const { url } = cluster.nodes[0] as RunningNode;
  const run = async (line: string) => {
    const { code, stderr } = await runKvorum([...line.split(' '), '--url', url]);
    equal(code, 0, stderr);
  };
  const source = await startSource(t, 'redis7');
  await source.runAll(['MSET a 1 b 2', 'RPUSH list a']);
  await run('keyspace create sessions --ttl 1h');
  const args = [`${source.url}/0`, '--keyspace', 'sessions'];
  const { stderr } = await runImport(...args, '--follow');
  match(stderr, /has a default expiry/);
  await run(String(/keyspace alter .* never/.exec(stderr)));
  await (await follow(...args)).cutOver();
  equal((await runImport(...args, '--check')).code, 0);
});

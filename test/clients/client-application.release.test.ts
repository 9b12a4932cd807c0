// Tests what applications build on the TypeScript client, against real nodes: the manual's
// examples, subscriptions, locks, lost replies, and members that cannot be reached.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { codecs, connect, type KvorumClient } from '../../src/tools/client/kvorum-client.ts';
import { type RunningCluster, RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { forwardPort } from '../support/network/port-forward.ts';
import { CLIENT_PAGES, parseProgram } from '../support/page-programs.ts';
import { until } from '../support/until.ts';

const LOCKS = '[[keyspaces]]\nnumber = 2\nname = "locks"\nconsistency = "linearizable"\n';
const IN_LOCKS = { keyspace: 'locks' };
const timeoutMs = 60_000;

test('an application on the TypeScript client', async (t) => {
  const cluster = await startCluster({ nodes: 3, configuration: LOCKS, owner: t });
  const first = cluster.nodes[0] as RunningNode;
  await using kv = await connect({ nodes: [first.httpUrl], timeoutMs });

  await t.test('the examples of the manual print what they show', async () => {
    const client = new URL('../../src/tools/client/kvorum-client.ts', import.meta.url).href;
    for (const name of CLIENT_PAGES) {
      const page = await readFile(new URL(`../../docs/${name}`, import.meta.url), 'utf8');
      const { source, output } = parseProgram(page, first.address);
      const file = join(cluster.directory, 'example.mts');
      await writeFile(file, source.replace('kvorum/client', client));
      const { stdout } = await promisify(execFile)(process.execPath, [file], {
        timeout: timeoutMs,
      });
      equal(stdout, output, name);
    }
  });
  await t.test('locks', () => testLocks(kv));
  await t.test('behind a forwarded port', (sub) => testForwarded(sub, cluster));
  await t.test('subscriptions and locks outlive each node', () => testFailover(kv, cluster));
});

async function testLocks(kv: KvorumClient): Promise<void> {
  const command = /kvorum keyspace create locks --consistency linearizable/;
  await rejects(kv.lock('unsafe'), command);
  equal(await kv.value('unsafe').exists(), false);
  await rejects(kv.lock('unsafe', { keyspace: 'missing' }), command);

  const tokens: number[] = [];
  let holders = 0;
  const work = async ({ token }: { token: number }) => {
    equal(++holders, 1);
    tokens.push(token);
    await kv.counter('work').increment();
    holders--;
  };
  await Promise.all(Array.from({ length: 6 }, () => kv.withLock('shared', work, IN_LOCKS)));
  assertGrowing(tokens);

  await using lock = await kv.lock('held', IN_LOCKS);
  equal(await kv.tryLock('held', IN_LOCKS), undefined);
  await rejects(kv.lock('held', { ...IN_LOCKS, waitMs: 20 }), { code: 'LOCK_BUSY' });
  equal(lock.signal.aborted, false);
}

function assertGrowing(tokens: readonly number[]): void {
  deepEqual(
    tokens,
    [...new Set(tokens)].sort((a, b) => a - b),
  );
}

/** Uses a node whose advertised address leads to the other cluster, or to nothing. */
async function testForwarded(t: TestContext, other: RunningCluster): Promise<void> {
  const port = await freePorts(1);
  const config = join(other.directory, 'hidden.toml');
  await writeFile(config, `[[members]]\nname = "hidden"\nlisten = "127.0.0.1:${port}"\n${LOCKS}`);
  const flags = ['--config', config, '--listen', `127.0.0.2:${port}`];
  const env = { KVORUM_PASSWORD: 'secret' };
  const hidden = new RunningNode('hidden', port, other.directory, { flags, env });
  t.after(() => hidden.kill('SIGKILL'));
  await hidden.start();
  const seed = await forwardPort(t, `127.0.0.2:${port}`);
  const advertised = await forwardPort(t, (other.nodes[0] as RunningNode).address, port);
  const options = { nodes: [seed.address], password: 'secret', timeoutMs };

  await using kv = await connect(options);
  await kv.put('where', 'hidden');
  await until('the address was checked', () => advertised.sent() !== '');
  equal(String((await kv.get('where')).value), 'hidden');
  match(advertised.sent(), /^(\*1\r\n\$10\r\nKV\.CLUSTER\r\n)+$/, 'the other cluster got no more');

  advertised.setFrozen(true);
  // A client that waited for the silent address would exceed the time limit of the test runner.
  await using patient = await connect({ ...options, timeoutMs: 2_000_000_000 });
  equal(await patient.value('where').get(), 'hidden');

  seed.loseReplyTo('INCRBY');
  await rejects(kv.counter('once').increment(), { code: 'INDETERMINATE' });
  await kv.transaction((tx) => [tx.counter('once').increment()]);
  seed.loseReplyTo('GET');
  equal(await kv.counter('once').get(), 2);

  seed.loseReplyTo('absent');
  const recovered = await kv.lock('lock', IN_LOCKS);
  await using locks = await connect({ ...options, ...IN_LOCKS });
  await recovered.release();
  equal(await locks.value('lock').exists(), false);

  const brief = await kv.lock('lock', { ...IN_LOCKS, ttlMs: 1_000 });
  const renewals = () => seed.sent().split('IFEQ').length;
  const before = renewals();
  await until('a renewal', () => renewals() > before || brief.signal.aborted);
  ok(renewals() > before);
  seed.setFrozen(true);
  if (!brief.signal.aborted) await once(brief.signal, 'abort');
  equal(brief.signal.reason.code, 'LOCK_LOST');
  seed.setFrozen(false);
  await using next = await locks.lock('lock');
  await brief.release();
  equal(await locks.value('lock').exists(), true, 'the former holder releases nothing');
  assertGrowing([recovered.token, brief.token, next.token]);

  const stolen = locks.withLock(
    'stolen',
    async ({ signal }) => {
      await locks.delete('stolen');
      if (!signal.aborted) await once(signal, 'abort');
    },
    { ttlMs: 1_000 },
  );
  await rejects(stolen, { code: 'LOCK_LOST' });
}

/** Kills every node in turn, so the leader, the subscriber's node and the only seed each die. */
async function testFailover(kv: KvorumClient, cluster: RunningCluster): Promise<void> {
  let resubscriptions = 0;
  const onResubscribe = () => void resubscriptions++;
  const codec = codecs.json<number>();
  await using messages = await kv.subscribe(['a', { pattern: 'b*' }], { codec, onResubscribe });
  await using held = await kv.lock('throughout', { ...IN_LOCKS, ttlMs: 600_000 });
  const tokens: number[] = [];
  for (const index of [0, 1, 2]) {
    await cluster.kill(index);
    await kv.withLock('failover', ({ token }) => tokens.push(token), IN_LOCKS);
    await until(
      'a subscriber',
      async () => (await kv.publish('b1', index, codec).catch(() => 0)) > 0,
    );
    await until('the message', async () => (await messages.next()).value?.data === index);
    equal(await kv.tryLock('throughout', IN_LOCKS), undefined);
    if (index < 2) await cluster.restart(index);
  }
  ok(resubscriptions > 0);
  equal(held.signal.aborted, false);
  assertGrowing(tokens);
}

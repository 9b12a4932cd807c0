// Tests membership changes from the operator's view: the checks before a change, over HTTP and on
// the command line, and a node that joins before another node leaves. members.long.test.ts kills
// nodes during such changes, under client load.

import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { test } from 'node:test';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { Ledger } from '../support/clients/ledger.ts';
import { findWrongReads, Load } from '../support/clients/load.ts';
import { type RunningNode, runKvorum, startCluster } from '../support/cluster-fixture.ts';
import { type ApiDocument, assertDocumented } from '../support/documented-responses.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';

const MISSED_WRITES = 500;
/** A new cluster decides one topology by itself (node/control/decisions/first-decision.ts). */
const FIRST_DECIDED_EPOCH = 2;
/** Slot migration takes seconds, or up to a minute on a busy machine. */
const LONG_WAIT = { everyMs: 250, msMax: 240_000 };

test('a node is added, and another one removed', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const { httpUrl } = cluster.nodes[0] as RunningNode;
  const document = (await (await fetch(`${httpUrl}/v1/openapi.json`)).json()) as ApiDocument;
  const request = async (method: string, path: string, body: string | null = null) => {
    const response = await fetch(`${httpUrl}/v1/${path}`, { method, body });
    await assertDocumented(document, method, response.clone());
    const answer = (await response.json()) as { isSafe?: boolean; slots?: number };
    return { status: response.status, response: answer };
  };
  const kvorum = (...args: string[]) => runKvorum([...args, '--url', httpUrl]);
  const isSafe = async (name: string) => {
    return (
      (await request('GET', `members/${name}/safe-to-stop?dryRun=true`)).response.isSafe === true
    );
  };

  await t.test('a node may stop if the other nodes can serve its keys', async () => {
    await until('all replicas have been compared', () => isSafe('n2'));
    const { code, stdout } = await kvorum('safe-to-stop', 'n2');
    deepEqual([code, stdout], [0, 'n2 may stop\n']);
    match((await kvorum('safe-to-stop', 'n1')).stdout, /^n1 must stay: n2 may stop at any moment/);
    equal((await request('GET', 'members/n9/safe-to-stop')).status, 404);
    equal((await kvorum('safe-to-stop', 'n9', '--wait')).code, 2);
  });

  await t.test('while one node is down, the other nodes must not stop', async () => {
    await cluster.kill(2);
    await until('n3 is detected as down', async () => !(await isSafe('n2')));
    const { code, stdout } = await kvorum('safe-to-stop', 'n2');
    equal(code, 1);
    match(stdout, /^n2 must stay: without it some keys have too few replicas .*: n3\n$/);
    equal(await isSafe('n3'), true);
  });

  await t.test('no node may stop until the restarted node has caught up', async () => {
    const redis = await cluster.connect(1);
    const missed = Array.from({ length: MISSED_WRITES }, (_, i) => [`missed:${i}`, 'x']);
    await redis.send('MSET', ...missed.flat());
    await redis.close();
    const refusal = Promise.withResolvers<void>();
    const args = ['safe-to-stop', 'n2', '--wait', '--url', httpUrl];
    const waiting = runKvorum(args, { onStderr: refusal.resolve });
    // The command must be refused once before the node is back.
    await Promise.race([refusal.promise, waiting]);
    await cluster.restart(2);
    const { code, stdout, stderr } = await waiting;
    deepEqual([code, stdout], [0, 'n2 may stop\n']);
    match(stderr, /^n2 must stay: without it some keys have too few replicas/);
    for (const node of cluster.nodes.slice(0, 2)) {
      const metrics = await metricsOf(node);
      equal(metrics('kvorum_hints_pending{node="n3"}', 0), 0);
    }
  });

  await t.test('a plan reports how much data would move, and moves nothing', async () => {
    const add = await kvorum('plan', '--add', 'n4');
    match(
      add.stdout,
      /^\d+ slots would move, about .+\nNode +Data +Change .*\n(n[123] .*\n){3}n4 /,
    );
    match(add.stdout, /\nn4 .*\nIt joins with: kvorum start --node-id n4 /);
    const { status, response: answer } = await request('POST', 'plan', '{"capacity":{"n1":2}}');
    equal(status, 200);
    equal((await request('POST', 'plan', '{"remove":"n9"}')).status, 404);
    equal((await request('POST', 'plan', '{}')).status, 400);
    const twin = '{"add":{"name":"n3","host":"n3","rack":"r","dataCenter":"dc1"}}';
    equal((await request('POST', 'plan', twin)).status, 400);
    const same = await kvorum('plan', '--capacity', 'n1=1', '--yes');
    deepEqual([same.code, same.stdout], [0, 'done: no copies have to move\n']);
    const { epoch, moves } = (await request('GET', 'topology'))
      .response as unknown as TopologyReport;
    deepEqual([epoch, moves], [FIRST_DECIDED_EPOCH, undefined]);
    equal(typeof answer.slots, 'number');
    equal((await request('PATCH', 'members/n1', '{"capacity":0}')).status, 400);
    equal((await request('DELETE', 'members/n1?lost=true')).status, 400);
    equal((await request('DELETE', 'members/n9')).status, 404);
    equal((await request('DELETE', 'plan')).status, 400);
    equal((await kvorum('plan', '--cancel')).code, 2);
    equal((await request('POST', 'members', '{}')).status, 400);
  });

  const ledger = new Ledger();
  const report = async () =>
    (await request('GET', 'topology')).response as unknown as TopologyReport;
  const owners = async () => {
    const { members, moves } = await report();
    const owning = members.filter(({ slots }) => slots > 0).map(({ name }) => name);
    return moves === undefined ? owning.sort().join(' ') : 'not yet';
  };

  await t.test('all keys remain after one node joins and another node leaves', async () => {
    const load = new Load({ cluster, ledger, writers: [[0], [1]] });
    await load.waitForMoreWrites(500);
    await load.stop();
    await cluster.join();
    await until('n4 has its slots', async () => (await owners()) === 'n1 n2 n3 n4', LONG_WAIT);
    equal((await kvorum('plan', '--remove', 'n2', '--yes')).code, 0);
    await until('slots of n2 move', async () => (await report()).moves !== undefined);
    const back = await kvorum('plan', '--cancel', '--wait');
    equal(back.code, 0);
    match(back.stdout, /^the slot migration has been reverted/);
    equal(await owners(), 'n1 n2 n3 n4');
    const { code, stdout, stderr } = await kvorum('plan', '--remove', 'n3', '--yes');
    equal(code, 0, stderr);
    match(stdout, /^\d+ slots move/);
    await until('n3 has left', async () => (await owners()) === 'n1 n2 n4', LONG_WAIT);
    for (const index of [0, 1, 3]) deepEqual(await findWrongReads(cluster, index, ledger), []);
    const further = await kvorum('plan', '--remove', 'n4');
    match(further.stdout, /\nafterwards keys have 2 of 3 copies: add more nodes/);
    const refused = await kvorum('leave', 'n4');
    equal(refused.code, 1);
    match(refused.stderr, /keys would keep 2 of 3 copies.*--force/s);
    equal((await kvorum('plan', '--remove', 'n4', '--yes')).code, 1);
    equal((await request('DELETE', 'members/n4')).status, 409);
  });

  await t.test('replacing a dead node moves only the slots of that node', async () => {
    await cluster.join();
    await until('n5 has its slots', async () => (await owners()) === 'n1 n2 n4 n5', LONG_WAIT);
    const before = (await report()).members;
    await cluster.kill(3);
    await until('n4 is detected as down', async () => !(await isSafe('n1')));
    const plan = await kvorum('plan', '--add', 'n6', '--replace', 'n4');
    match(plan.stdout, /^\d+ slots would move.*\nNode .*\n(n[125] +\S+ \S+ +\+0 B .*\n){3}n6 /);
    match(plan.stdout, /\nn6 .*\nIt joins with: .* --replace n4\n$/);
    equal((await kvorum('plan', '--replace', 'n4')).code, 2);
    const unknown = cluster.join(0, '--replace', 'n9');
    await rejects(unknown, /the cluster has no node \\*"n9/);
    const newcomer = await cluster.join(0, '--replace', 'n4');
    await until(
      'the new node owns the slots',
      async () => /^n1 n2 n5 n\d$/.test(await owners()),
      LONG_WAIT,
    );
    const after = (await report()).members;
    const slotsOf = (name: string, members = after) => {
      return members.find((member) => member.name === name)?.slots;
    };
    for (const name of ['n1', 'n2', 'n5']) equal(slotsOf(name), slotsOf(name, before));
    equal(slotsOf(newcomer.name), slotsOf('n4', before));
    deepEqual(await findWrongReads(cluster, cluster.nodes.length - 1, ledger), []);
  });
});

test('kvorum recover appoints new voters after a majority is wiped or dead', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const [n1, n2, n3] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
  const kvorum = (...args: string[]) => runKvorum([...args, '--url', n3.httpUrl]);
  const redis = await n3.connect();
  t.after(() => redis.close());
  await redis.send('SET', 'kept', 'yes');
  await cluster.join();
  equal((await kvorum('leave', 'n4', '--wait')).code, 0);
  await cluster.kill(3);
  match((await kvorum('recover')).stderr, /enough voters are responding/);

  await Promise.all([cluster.kill(0), cluster.kill(1)]);
  await n3.sees(1);
  match((await kvorum('recover')).stderr, /kvorum recover --lost n[12],n[12]/);
  for (const node of [n1, n2]) {
    await rm(node.directory, { recursive: true });
    await node.start();
  }
  await n3.sees(3);
  const named = await kvorum('recover');
  match(named.stdout, /^n\d, n\d, n\d decide about the members/, named.stderr);

  await Promise.all([cluster.kill(0), cluster.kill(1)]);
  const alone = await kvorum('recover', '--lost', 'n1,n2', '--force');
  equal(alone.stdout, 'n3 decides about the members from now on\n', alone.stderr);
  const isKept = async () => String(await redis.send('GET', 'kept').catch(String)) === 'yes';
  await until('n3 serves its local data', isKept, LONG_WAIT);
  match((await kvorum('status')).stdout, /\nDegraded: 1 of 1 nodes up/);
});

test('a node restarts although its --join leads to the other half of a split', async (t) => {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const n1 = cluster.nodes[0] as RunningNode;
  const n2 = await cluster.join();
  await until(
    'the slots have moved',
    async () => {
      const report = (await (await fetch(`${n1.httpUrl}/v1/topology`)).json()) as TopologyReport;
      return !report.moves && report.members.every(({ slots }) => slots > 0);
    },
    LONG_WAIT,
  );
  const giveUp = async (survivor: RunningNode, lost: RunningNode) => {
    const run = (...args: string[]) => runKvorum([...args, '--force', '--url', survivor.httpUrl]);
    let result = await run('recover', '--lost', lost.name);
    if (/enough voters/.test(result.stderr)) result = await run('leave', lost.name, '--lost');
    equal(result.code, 0, result.stderr);
    await survivor.kill('SIGTERM');
  };
  await n2.kill('SIGKILL');
  await giveUp(n1, n2);
  await n2.start();
  await giveUp(n2, n1);
  await n1.start();
  await n2.start();
  for (const { httpUrl, name } of [n1, n2]) {
    const readMetrics = async () => await (await fetch(`${httpUrl}/metrics`)).text();
    await until(`${name} reports the split`, async () => /"split-brain"/.test(await readMetrics()));
  }
});

test('five nodes start in copysets, and keep them after a join', async (t) => {
  const cluster = await startCluster({ nodes: 5, owner: t });
  const { httpUrl } = cluster.nodes[0] as RunningNode;
  const plan = (...args: string[]) => runKvorum(['plan', '--copysets', ...args, '--url', httpUrl]);
  const post = () => fetch(`${httpUrl}/v1/copysets`, { method: 'POST' });
  const isSettled = async () => {
    const report = (await (await fetch(`${httpUrl}/v1/topology`)).json()) as TopologyReport;
    const { epoch, members, moves } = report;
    return epoch > FIRST_DECIDED_EPOCH && !moves && members.every(({ slots }) => slots > 0);
  };
  const nothingToMove = /^no copies would move\nThe slots are in copysets already/;
  await until('the empty slots have moved', isSettled, LONG_WAIT);
  match((await plan()).stdout, nothingToMove);
  equal((await post()).status, 202);
  equal((await plan('--cancel')).code, 2);
  equal((await plan('--remove', 'n5')).code, 2);

  const redis = await cluster.connect(0);
  t.after(() => redis.close());
  await redis.send('SET', 'kept', 'yes');
  await cluster.join();
  await until('n6 has its slots', isSettled, LONG_WAIT);
  match((await plan()).stdout, nothingToMove);
  equal(String(await redis.send('GET', 'kept')), 'yes');
});

// Checks the features whose data or messages the previous release cannot read. They stay off with a
// reason while any member runs that release, and work once all members have been upgraded.

import { deepEqual, doesNotMatch, equal, match, rejects } from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import {
  PROGRAM,
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { call } from '../support/sample-collections.ts';
import { until } from '../support/until.ts';

/** A load needs an empty keyspace, so each import has its own. */
const IMPORTED_BEFORE = { database: 12, name: 'imported-before' };
const IMPORTED_AFTER = { database: 13, name: 'imported-after' };
export const GATED_KEYSPACES = [IMPORTED_BEFORE, IMPORTED_AFTER]
  .map(({ database, name }) => `[[keyspaces]]\nnumber = ${database}\nname = "${name}"\n`)
  .join('');

const REFUSAL = /needs? release 0\.6\.0 on all nodes.*NOT_UPGRADED/;
const DOCUMENT = '{"tag":"new","n":9007199254740993}';
const SET_DOCUMENT = ['JSON.SET', 'gated:1', '$', DOCUMENT];
const CREATE_INDEX = 'FT.CREATE gated ON JSON PREFIX 1 gated: SCHEMA $.tag AS tag TAG'.split(' ');
const IN_SCRIPT = ['EVAL', 'return redis.call(unpack(ARGV))', '1', 'gated:1'];
const NO_LEASES = 'no read leases until all members are upgraded';
/** So many consecutive reads make a node ask for a lease. */
const READS = 100;

/** Needs nodes of both releases, of which the first is upgraded. */
export async function checkFeaturesAreRefused(cluster: RunningCluster): Promise<void> {
  for (const node of cluster.nodes) {
    const refusal = node.program === PROGRAM ? REFUSAL : /unknown command/;
    for (const command of [SET_DOCUMENT, CREATE_INDEX]) {
      await rejects(run(node, command), refusal);
      await rejects(run(node, ['MULTI'], command, ['EXEC']), refusal);
    }
    // A script runs on the leader, which may have either release.
    await rejects(run(node, [...IN_SCRIPT, ...SET_DOCUMENT]), /NOT_UPGRADED|Unknown Redis command/);
    await rejects(run(node, [...IN_SCRIPT, ...CREATE_INDEX]), /FT\.CREATE/);
    equal(await run(node, ['EXISTS', 'gated:1']), 0);
  }
  match(await importKey(cluster, IMPORTED_BEFORE), /Writing key by key.*0\.6\.0/);
  const upgraded = cluster.nodes[0] as RunningNode;
  await until('the node says why it has no lease', async () => {
    const isReported = upgraded.log.includes(NO_LEASES);
    equal(await countLocalReads(upgraded), 0);
    return isReported;
  });
}

export async function checkFeaturesWork(cluster: RunningCluster): Promise<void> {
  const [writer, , reader] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
  equal(await run(writer, SET_DOCUMENT), 'OK');
  equal(await run(writer, [...IN_SCRIPT, ...SET_DOCUMENT]), 'OK');
  deepEqual(await run(writer, ['MULTI'], SET_DOCUMENT, CREATE_INDEX, ['EXEC']), ['OK', 'OK']);
  const found = await run(reader, ['FT.SEARCH', 'gated', '@tag:{new}']);
  deepEqual(found, [1, 'gated:1', ['$', DOCUMENT]]);
  doesNotMatch(await importKey(cluster, IMPORTED_AFTER), /key by key/);
  await until('reads are local', async () => (await countLocalReads(writer)) > 0);
}

/** Needs the cluster after checkFeaturesWork(), and the program of the previous release. */
export async function checkRestoreOfDocuments(
  cluster: RunningCluster,
  { owner, program }: { readonly owner: TestContext; readonly program: string },
): Promise<void> {
  const location = join(cluster.directory, 'backup');
  const source = cluster.nodes[0] as RunningNode;
  equal(await run(source, ['SET', 'plain', 'value']), 'OK');
  equal((await runKvorum(['backup', location, '--url', source.url])).code, 0);
  const old = (await startCluster({ nodes: 1, owner, program })).nodes[0] as RunningNode;
  const args = ['restore', location, '--url', old.url];
  match((await runKvorum(args, { program })).stderr, /NEWER_FORMAT/);
  match((await runKvorum(args)).stderr, /needs release 0\.6\.0 for keys.*NOT_UPGRADED/s);
  equal(await run(old, ['DBSIZE']), 0);
  const { code, stderr } = await runKvorum([...args, '--match', 'plain']);
  equal(code, 0, stderr);
  equal(await run(old, ['GET', 'plain']), 'value');
}

/** Reads a key that no other client uses, and returns the local reads since the node's start. */
async function countLocalReads(node: RunningNode): Promise<number> {
  const reads = Array.from({ length: READS }, () => ['GET', 'imported']);
  const { database, name } = IMPORTED_BEFORE;
  equal(await run(node, ['SELECT', String(database)], ...reads), name);
  return (await metricsOf(node))('kvorum_local_reads_total');
}

/** Imports through the first node, and returns the messages of the command. */
async function importKey(cluster: RunningCluster, { database, name }: typeof IMPORTED_BEFORE) {
  const path = join(cluster.directory, `${name}.jsonl`);
  await writeFile(path, `${JSON.stringify({ keyspace: name, key: 'imported', value: name })}\n`);
  const node = cluster.nodes[0] as RunningNode;
  const { code, stderr } = await runKvorum(['import', path, '--url', node.url]);
  equal(code, 0, stderr);
  equal(await run(node, ['SELECT', String(database)], ['GET', 'imported']), name);
  return stderr;
}

/** Runs commands on a new connection. Returns the last reply, or rejects with the first error. */
async function run(node: RunningNode, ...commands: string[][]): Promise<unknown> {
  const connection = await node.connect();
  try {
    let reply: unknown;
    for (const command of commands) reply = await call(connection, ...command);
    return reply;
  } finally {
    await connection.close();
  }
}

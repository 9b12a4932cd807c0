// Checks the later features in a cluster with nodes of two releases, and that the previous release
// reads a backup of this release.

import { deepEqual, doesNotMatch, equal, match } from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { call } from '../support/sample-collections.ts';
import { until } from '../support/until.ts';

/** A load needs an empty keyspace. */
const IMPORTED = { database: 12, name: 'imported' };
export const GATED_KEYSPACES = `[[keyspaces]]
number = ${IMPORTED.database}
name = "${IMPORTED.name}"
`;

const MERGED_DATABASE = '13';
const SELECT_MERGED = ['SELECT', MERGED_DATABASE];
const CREATE_MERGED = `keyspace create merged --number ${MERGED_DATABASE} --preset active-active`;
const DOCUMENT = '{"tag":"new","n":9007199254740993}';
const SET_DOCUMENT = ['JSON.SET', 'gated:1', '$', DOCUMENT];
const CREATE_INDEX = 'FT.CREATE gated ON JSON PREFIX 1 gated: SCHEMA $.tag AS tag TAG'.split(' ');
const IN_SCRIPT = ['EVAL', 'return redis.call(unpack(ARGV))', '1', 'gated:1'];
/** So many consecutive reads make a node ask for a lease. */
const READS = 100;

/** Needs nodes of both releases, of which the first is upgraded and the last is not. */
export async function checkSharedFeatures(cluster: RunningCluster): Promise<void> {
  const [upgraded, , old] = cluster.nodes as [RunningNode, RunningNode, RunningNode];
  equal(await run(old, SET_DOCUMENT), 'OK');
  equal(await run(upgraded, [...IN_SCRIPT, ...SET_DOCUMENT]), 'OK');
  deepEqual(await run(upgraded, ['MULTI'], SET_DOCUMENT, CREATE_INDEX, ['EXEC']), ['OK', 'OK']);
  for (const node of [old, upgraded]) {
    const found = await run(node, ['FT.SEARCH', 'gated', '@tag:{new}']);
    deepEqual(found, [1, 'gated:1', ['$', DOCUMENT]]);
  }
  equal(await run(old, ['FT.DROPINDEX', 'gated', 'DD']), 'OK');
  doesNotMatch(await importKey(cluster), /key by key/);
  const { code, stderr } = await createMergedKeyspace(cluster);
  equal(code, 0, stderr);
  equal(await run(upgraded, SELECT_MERGED, ['HINCRBY', 'cart', 'tea', '2']), 2);
  equal(await run(old, SELECT_MERGED, ['HINCRBY', 'cart', 'tea', '3']), 5);
  equal(await run(upgraded, SELECT_MERGED, ['HGET', 'cart', 'tea']), '5');
  const readsBefore = await countLocalReads(upgraded);
  await until('reads are local', async () => (await countLocalReads(upgraded)) > readsBefore);
}

/** Needs a cluster in which only the last node is not upgraded. */
export async function checkUpgradeIsOpen({ nodes }: RunningCluster): Promise<void> {
  const { url } = nodes[0] as RunningNode;
  const { stdout } = await runKvorum(['status', '--url', url]);
  match(stdout, /the upgrade to 0\.8\.0 is under way, and these features wait.*upgrade n3/s);
  const { stderr } = await runKvorum(['upgrade', 'finish', '--url', url]);
  match(stderr, /not upgraded: n3.*NOT_UPGRADED/s);
}

/** Needs the cluster after checkSharedFeatures(), and the program of the previous release. */
export async function checkRestoreIntoPreviousRelease(
  cluster: RunningCluster,
  { owner, program }: { readonly owner: TestContext; readonly program: string },
): Promise<void> {
  const location = join(cluster.directory, 'backup');
  const source = cluster.nodes[0] as RunningNode;
  equal(await run(source, SET_DOCUMENT, CREATE_INDEX, ['SET', 'plain', 'value']), 'OK');
  equal((await runKvorum(['backup', location, '--url', source.url])).code, 0);
  // While the node holds its own upgrade open, it has the release before its own.
  const env = { KVORUM_HOLD_UPGRADE: 'true' };
  const old = (await startCluster({ nodes: 1, owner, program, env })).nodes[0] as RunningNode;
  const args = ['restore', location, '--url', old.url];
  match((await runKvorum(args)).stderr, /needs release 0\.7\.0 for keys.*NOT_UPGRADED/s);
  equal(await run(old, ['DBSIZE']), 0);
  equal((await runKvorum([...args, '--match', 'plain'])).code, 0);
  equal(await run(old, ['GET', 'plain']), 'value');
  equal((await runKvorum(['upgrade', 'finish', '--url', old.url])).code, 0);
  const { code, stderr } = await runKvorum([...args, '--replace'], { program });
  equal(code, 0, stderr);
  equal(await run(old, SELECT_MERGED, ['HGET', 'cart', 'tea']), '5');
  equal(await run(old, ['JSON.GET', 'gated:1']), DOCUMENT);
  deepEqual(await run(old, ['FT._LIST']), ['gated']);
}

function createMergedKeyspace({ nodes }: RunningCluster) {
  return runKvorum([...CREATE_MERGED.split(' '), '--url', (nodes[0] as RunningNode).url]);
}

/** Reads a key that no other client uses, and returns the local reads since the node's start. */
async function countLocalReads(node: RunningNode): Promise<number> {
  const reads = Array.from({ length: READS }, () => ['GET', 'imported']);
  const { database, name } = IMPORTED;
  equal(await run(node, ['SELECT', String(database)], ...reads), name);
  return (await metricsOf(node))('kvorum_local_reads_total');
}

/** Imports through the first node, and returns the messages of the command. */
async function importKey(cluster: RunningCluster) {
  const { database, name } = IMPORTED;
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

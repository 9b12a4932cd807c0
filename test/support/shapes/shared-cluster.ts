// The cluster that the differential and client tests of a process use one after another. The runner
// puts all these files into one process for each shape, so that each shape starts only once.
//
//   test('…', async (t) => {
//     const cluster = await useSharedCluster(t);    // empty, and with its initial settings
//     const redis = new Redis(cluster.endpoint(0).url);
//   });
//
// A test that stops or adds nodes needs its own cluster.

import { ok } from 'node:assert/strict';
import { after, type TestContext } from 'node:test';
import type { TopologyReport } from '../../../src/cluster/node/control/members/member-changes.ts';
import { ReplyError } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import { until } from '../until.ts';
import { IS_PARTITIONED, ShapedCluster } from './shaped-cluster.ts';

export const LINEARIZABLE_DATABASE = 2;
export const ACTIVE_ACTIVE_DATABASE = 14;
/** A database that is in one replica group on every shape. */
export const GATHERED_DATABASE = IS_PARTITIONED ? 3 : 0;

const KEYSPACES = `
[[keyspaces]]
number = 0
name = "default"

[[keyspaces]]
number = 1
name = "second"
conflict-rule = "latest"

[[keyspaces]]
number = ${LINEARIZABLE_DATABASE}
name = "locks"
consistency = "linearizable"

[[keyspaces]]
number = ${ACTIVE_ACTIVE_DATABASE}
name = "sites"
preset = "active-active"
`;
/** These parameters differ between the members. */
const MEMBER_PARAMETERS = ['port'];

let starting: Promise<ShapedCluster> | undefined;
let initialParameters: ReadonlyMap<string, string> | undefined;

after(async () => (await starting)?.stop());

/** Returns the cluster for a test of clients. In the shape `on-disk` it flushes continually. */
export async function useSharedCluster(t: TestContext): Promise<ShapedCluster> {
  const cluster = await resetSharedCluster();
  t.after(cluster.keepFlushing());
  return cluster;
}

/** Returns the cluster for a test that calls flushMemtables() itself. */
export async function resetSharedCluster(): Promise<ShapedCluster> {
  starting ??= startCluster();
  const cluster = await starting;
  const connection = await cluster.connect(0);
  const send = async (...words: readonly string[]) => {
    const reply = await connection.send(...words);
    ok(!(reply instanceof ReplyError), `${words.join(' ')}: ${reply}`);
  };
  const parameters = await readParameters(connection);
  initialParameters ??= parameters;
  for (const [name, value] of initialParameters) {
    if (parameters.get(name) !== value) await send('CONFIG', 'SET', name, value);
  }
  await send('CLIENT', 'KILL', 'SKIPME', 'yes');
  // FLUSHALL takes a round trip to all nodes for each of the 16 databases.
  const used = [0, 1, LINEARIZABLE_DATABASE, GATHERED_DATABASE, ACTIVE_ACTIVE_DATABASE];
  for (const database of new Set(used)) {
    await send('SELECT', `${database}`);
    if ((await connection.send('DBSIZE')) !== 0) await send('FLUSHDB');
  }
  await send('SCRIPT', 'FLUSH');
  await send('FUNCTION', 'FLUSH');
  await connection.close();
  return cluster;
}

/** An operator's choice keeps a test with a hot key from changing the shape for later tests. */
async function startCluster(): Promise<ShapedCluster> {
  const cluster = await ShapedCluster.start(KEYSPACES);
  if (!IS_PARTITIONED) return cluster;
  try {
    for (const database of [0, 1, LINEARIZABLE_DATABASE, ACTIVE_ACTIVE_DATABASE]) {
      await choose(cluster, database, 'slots');
    }
    await until('the keyspace is gathered', async () => {
      const { partitions } = await choose(cluster, GATHERED_DATABASE, 'none');
      return partitions.some(({ state }) => state === 'unpartitioned');
    });
  } catch (error) {
    await cluster.stop();
    throw error;
  }
  return cluster;
}

async function choose(cluster: ShapedCluster, database: number, partition: 'slots' | 'none') {
  const url = `${cluster.endpoint(0).httpUrl}/v1/keyspaces/${database}/partition`;
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(url, {
    method: 'PUT',
    headers,
    body: JSON.stringify({ partition }),
  });
  const text = await response.text();
  ok(response.ok, text);
  return JSON.parse(text) as TopologyReport;
}

async function readParameters(connection: RespConnection): Promise<Map<string, string>> {
  const words = (await connection.send('CONFIG', 'GET', '*')) as Buffer[];
  const parameters = new Map<string, string>();
  for (let at = 0; at < words.length; at += 2) parameters.set(`${words[at]}`, `${words[at + 1]}`);
  for (const name of MEMBER_PARAMETERS) parameters.delete(name);
  return parameters;
}

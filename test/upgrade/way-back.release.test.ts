// A cluster of the previous release is upgraded with --hold-upgrade, flushes, compacts and loads
// tables, and goes back. Then it is upgraded again, and an operator finishes the upgrade. Clients,
// a job queue, subscribers, queries and active-active writes run throughout, in one data center and
// in two.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { BulkKeys } from '../support/clients/bulk-keys.ts';
import { BulkLoad, verifyThrough } from '../support/clients/bulk-load.ts';
import {
  PROGRAM,
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { installRelease, PREVIOUS_RELEASE } from '../support/earlier-release.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { BULLMQ, LibraryRun } from '../support/library-run.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';
import { publishDuring } from './lasting-subscribers.ts';
import { SteadyClient } from './steady-client.ts';
import { waitUntilSafeToStop } from './upgrade-clients.ts';

const PREREQUISITES = requires('the git history');
const JOB_DATABASE = 2;
const IMPORTED_DATABASE = 4;
const MERGED_DATABASE = 13;
const PAUSE_MS = 50;
const CREATE_INDEX = 'ON HASH PREFIX 1 item: SCHEMA number NUMERIC name TEXT'.split(' ');
const HELD = { KVORUM_HOLD_UPGRADE: 'true' };

const LAYOUTS = {
  'one data center': { nodes: 3 },
  'two data centers': {
    nodes: 6,
    dataCenters: ['east', 'west', 'east', 'west', 'east', 'west'],
    configuration: `[[keyspaces]]
number = 0
name = "default"
n = { east = 3, west = 3 }
`,
  },
};

for (const [name, layout] of Object.entries(LAYOUTS)) {
  test(`a held upgrade goes back and is finished, in ${name}`, PREREQUISITES, async (t) => {
    const program = await installRelease(PREVIOUS_RELEASE, t);
    const cluster = await startCluster({
      ...layout,
      owner: t,
      program,
      flags: ['--memory', '16mb'],
    });
    const first = cluster.nodes[0] as RunningNode;
    const kvorum = (...args: string[]) => runKvorum([...args, '--url', first.url]);
    const clients = new RestartClients(t, cluster);
    await clients.start();
    const keys = new BulkKeys({ count: 30_000, valueBytes: 1_000, seed: 1 });
    const backup = join(cluster.directory, 'backup');

    await t.test('each node is upgraded, and the status says what waits', async () => {
      await clients.restartAll(PROGRAM, HELD);
      const { code, stdout } = await kvorum('status');
      equal(code, 0);
      match(stdout, /0\.8\.0 is held open by n1, n2, n3.*features wait.*kvorum upgrade finish/);
    });
    await t.test('the new release flushes, compacts, loads and backs up', async (t) => {
      const load = new BulkLoad(keys, [first.port]);
      t.after(() => load.stop());
      await load.write();
      await until('a compaction has run', async () => {
        return (await metricsOf(first))('kvorum_engine_written_bytes_total{by="compaction"}') > 0;
      });
      const path = join(cluster.directory, 'keys.jsonl');
      await writeFile(path, '{"key":"imported","value":"loaded"}\n');
      const imported = await runKvorum([
        'import',
        path,
        '--url',
        `${first.url}/${IMPORTED_DATABASE}`,
      ]);
      equal(imported.code, 0, imported.stderr);
      doesNotMatch(imported.stderr, /key by key/);
      equal((await kvorum('backup', backup)).code, 0);
    });
    await t.test('each node goes back, and nothing is lost', async () => {
      await clients.restartAll(program, {});
      await clients.checkValues();
      const verdict = await verifyThrough(first.port, keys);
      deepEqual(verdict, { right: keys.count, wrong: 0, missing: 0, unanswered: 0, examples: [] });
      const url = `${first.url}/${IMPORTED_DATABASE}`;
      equal((await runKvorum(['get', 'imported', '--url', url], { program })).stdout, 'loaded\n');
      for (const node of cluster.nodes) doesNotMatch(node.log, /"level":"(error|fatal)"|damage/);
    });
    await t.test('one command finishes the next upgrade', async () => {
      await clients.restartAll(PROGRAM, HELD);
      await clients.serveDuring(0, async () => {
        match((await kvorum('upgrade', 'finish')).stdout, /The cluster has release 0\.8\.0/);
      });
      doesNotMatch((await kvorum('status')).stdout, /held open/);
      await clients.checkValues();
    });
  });
}

function createMergedKeyspace({ url }: RunningNode) {
  const command = `keyspace create merged --number ${MERGED_DATABASE} --preset active-active`;
  return runKvorum([...command.split(' '), '--url', url]);
}

/** The clients that use the other nodes while one node restarts. No request may fail. */
class RestartClients {
  readonly #cluster: RunningCluster;
  readonly #steady = new SteadyClient();
  readonly #bullmq: LibraryRun;
  #items = 0;
  #increments = 0;

  constructor(t: TestContext, cluster: RunningCluster) {
    this.#cluster = cluster;
    this.#bullmq = new LibraryRun(t, BULLMQ, join(installLibraries(t), 'jobs'));
  }

  async start(): Promise<void> {
    const connection = await this.#cluster.connect(0);
    equal(await connection.send('FT.CREATE', 'items', ...CREATE_INDEX), 'OK');
    await connection.close();
    const { code, stderr } = await createMergedKeyspace(this.#cluster.nodes[0] as RunningNode);
    equal(code, 0, stderr);
  }

  async restartAll(program: string, env: RunningNode['env']): Promise<void> {
    for (const [index, node] of this.#cluster.nodes.entries()) {
      await waitUntilSafeToStop(this.#cluster, index);
      await this.serveDuring(index, async () => {
        await node.kill('SIGTERM');
        node.program = program;
        node.env = env;
        await node.start();
        await node.sees(this.#cluster.nodes.length);
      });
    }
  }

  /** Uses the two nodes that follow the node with this index. */
  async serveDuring(index: number, action: () => Promise<void>): Promise<void> {
    const { nodes } = this.#cluster;
    const writer = nodes[(index + 1) % nodes.length] as RunningNode;
    const reader = nodes[(index + 2) % nodes.length] as RunningNode;
    const withQueries = () => this.#queryDuring({ writer, reader }, action);
    const withIncrements = () => this.#incrementDuring([writer, reader], withQueries);
    const withMessages = () => publishDuring([writer, reader], withIncrements);
    const stopWorkers = this.#bullmq.startWorkers({ url: `${reader.url}/${JOB_DATABASE}` });
    await this.#bullmq.runJobsDuring({ url: `${writer.url}/${JOB_DATABASE}` }, () => {
      return this.#steady.serveDuring(writer, withMessages);
    });
    await stopWorkers();
  }

  async checkValues(): Promise<void> {
    for (const node of this.#cluster.nodes) await this.#steady.checkValues(node);
    const jobs = this.#bullmq.doneJobs().sort((a, b) => a - b);
    ok(jobs.length > 0);
    deepEqual(jobs, [...jobs.keys()]);
    for (const node of this.#cluster.nodes) {
      const redis = new Redis(node.port, '127.0.0.1', { db: MERGED_DATABASE });
      await until(`${node.name} has each increment once`, async () => {
        return Number(await redis.hget('cart', 'tea')) === this.#increments;
      }).finally(() => redis.disconnect());
    }
  }

  /** The nodes increment one field of an active-active keyspace at the same time. */
  async #incrementDuring(nodes: readonly RunningNode[], action: () => Promise<void>) {
    const writers = nodes.map(({ port }) => new Redis(port, '127.0.0.1', { db: MERGED_DATABASE }));
    let isDone = false;
    const keepIncrementing = async () => {
      while (!isDone) {
        await Promise.all(writers.map((writer) => writer.hincrby('cart', 'tea', 1)));
        this.#increments += writers.length;
        await sleep(PAUSE_MS);
      }
    };
    try {
      await Promise.all([action().finally(() => (isDone = true)), keepIncrementing()]);
    } finally {
      for (const writer of writers) writer.disconnect();
    }
  }

  /** Each query must count every document that was written before it. */
  async #queryDuring(nodes: Record<'writer' | 'reader', RunningNode>, action: () => Promise<void>) {
    const writer = new Redis(nodes.writer.port, '127.0.0.1');
    const reader = new Redis(nodes.reader.port, '127.0.0.1', { protocol: 2 });
    let isDone = false;
    const keepQuerying = async () => {
      while (!isDone) {
        await writer.hset(`item:${++this.#items}`, 'number', this.#items, 'name', 'an item');
        const found = await reader.call('FT.SEARCH', 'items', '@number:[1 +inf]', 'LIMIT', 0, 0);
        deepEqual(found, [this.#items]);
        await sleep(PAUSE_MS);
      }
    };
    try {
      await Promise.all([action().finally(() => (isDone = true)), keepQuerying()]);
    } finally {
      writer.disconnect();
      reader.disconnect();
    }
  }
}

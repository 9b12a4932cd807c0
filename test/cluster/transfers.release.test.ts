// A cluster with TLS grows and shrinks again while receivers and senders are killed. Meanwhile it
// serves racing clients, transactions, BullMQ, a consumer of the change feed, and backups. The
// first two nodes stay up, because BullMQ and the racing clients do not survive their own node.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { after, type TestContext, test } from 'node:test';
import type { StatusPage } from '../../src/server/http/admin/status-routes.ts';
import { openResponse } from '../../src/tools/admin/http-request.ts';
import { connect } from '../../src/tools/client/kvorum-client.ts';
import { BankClients } from '../support/clients/bank-clients.ts';
import { RacingClients } from '../support/clients/racing-clients.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { TestAuthority } from '../support/host/test-certificates.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { BULLMQ, LibraryRun } from '../support/library-run.ts';
import { metricLinesOf } from '../support/node-metrics.ts';
import {
  assertSameKeys,
  type ExportedKeys,
  FeedCopy,
  MovedData,
  parseExport,
  selectResting,
} from '../support/transfer/test-moved-data.ts';
import { until } from '../support/until.ts';

interface Shape {
  readonly keys: number;
  readonly nodesMax: number;
  readonly processes: number;
  /** Slow enough that a transfer lasts until a node is killed. */
  readonly moveRate: string;
}

const NODES = 3;
const JOBS_DATABASE = 2;
const SLOW = { everyMs: 200, msMax: 300_000 };
const LONG_COMMAND = { timeoutMs: SLOW.msMax };

const authority = new TestAuthority();
after(() => authority.remove());
const ca = readFileSync(authority.ca);
const { cert, key } = authority.issue('node');
const secretFile = join(authority.folder, 'secret');
writeFileSync(secretFile, `${'s'.repeat(64)}\n`);
const TLS_ENV = {
  KVORUM_TLS_CERT: cert,
  KVORUM_TLS_KEY: key,
  KVORUM_TLS_CA: authority.ca,
  KVORUM_CLUSTER_SECRET_FILE: secretFile,
};

test('a cluster grows from three to five nodes and back while nodes are killed', (t) => {
  return growAndShrink(t, { keys: 30_000, nodesMax: 5, processes: 1, moveRate: '2mb' });
});

test('machines with two processes grow from three to four and back', (t) => {
  return growAndShrink(t, { keys: 10_000, nodesMax: 4, processes: 2, moveRate: '1mb' });
});

async function growAndShrink(t: TestContext, shape: Shape): Promise<void> {
  const subject = await Subject.start(t, shape);
  const { cluster, data, members } = subject;
  const [first, second] = members as [RunningNode, RunningNode];
  const resting = selectResting(await exportKeys(first));
  await subject.backUp();

  const client = await connect({ nodes: members.map(({ url }) => url), tls: { ca } });
  t.after(() => client.close());
  const feed = new FeedCopy(client, 'follower');
  await feed.follow();
  const feedEnd = new AbortController();
  const following = feed.follow(feedEnd.signal);
  const races = new RacingClients([first, second]);
  const env = { ...BULLMQ.env, JOB_PAUSE_MS: '200', NODE_EXTRA_CA_CERTS: authority.ca };
  const jobs = new LibraryRun(t, { ...BULLMQ, env }, join(installLibraries(t), 'jobs'));
  const stopWorkers = jobs.startWorkers({ url: `${second.url}/${JOBS_DATABASE}` });
  try {
    await jobs.runJobsDuring({ url: `${first.url}/${JOBS_DATABASE}` }, async () => {
      await subject.grow();
      await subject.shrink();
    });
  } finally {
    races.stop();
    feedEnd.abort();
    await Promise.all([subject.bank.stop(), following]);
  }
  await Promise.all([stopWorkers(), races.finish(), subject.bank.check()]);
  const done = jobs.doneJobs().sort((a, b) => a - b);
  deepEqual(done, [...done.keys()], 'each job has run once');
  const counts = `${races.races} races with ${races.failedCommands} failed commands`;
  t.diagnostic(`${counts}, ${subject.bank.done} transactions, ${done.length} jobs`);

  const final = await exportKeys(first);
  data.checkStrings(final);
  assertSameKeys(selectResting(final), resting);

  // An expiry reaches a consumer some seconds late.
  const fresh = new FeedCopy(client, 'newcomer');
  await until('the consumers have the keys that exist', async () => {
    await Promise.all([feed.follow(), fresh.follow()]);
    const keys = [...feed.keys.keys(), ...fresh.keys.keys()];
    return keys.every((each) => final.has(`default ${each}`));
  });
  assertSameKeys(feed.keys, fresh.keys);
  equal(feed.keys.size, [...final.keys()].filter((name) => name.startsWith('default ')).length);
  equal(feed.resets, 1, 'only the start resets the consumer');

  await subject.backUp();
  for (const node of cluster.nodes) await node.kill('SIGKILL');
  await checkBackups(t, subject.backupFolder, { final, resting });
}

/** Restores the last backup, and then a backup from the middle of the first migration. */
async function checkBackups(
  t: TestContext,
  folder: string,
  { final, resting }: Record<'final' | 'resting', ExportedKeys>,
): Promise<void> {
  const cluster = await startCluster({ nodes: 1, owner: t });
  const [node] = cluster.nodes as [RunningNode];
  await runCommand(node, 'restore', folder);
  assertSameKeys(await exportKeys(node), final);
  await runCommand(node, 'restore', folder, '--backup', '2', '--replace');
  assertSameKeys(selectResting(await exportKeys(node)), resting);
  await new BankClients(cluster).checkSum();
}

/** The cluster, its data, and the steps that change its size. */
class Subject {
  readonly cluster: RunningCluster;
  /** The machines that are members. */
  readonly members: RunningNode[];
  readonly data: MovedData;
  readonly bank: BankClients;
  readonly backupFolder: string;
  readonly #t: TestContext;
  readonly #shape: Shape;
  readonly #first: RunningNode;
  #backups = 0;

  static async start(t: TestContext, shape: Shape): Promise<Subject> {
    const { moveRate, processes } = shape;
    const cluster = await startCluster({
      nodes: NODES,
      owner: t,
      flags: ['--memory', `${32 * processes}mb`, '--move-rate', moveRate],
      env: { ...TLS_ENV, KVORUM_PROCESSES: String(processes) },
      ...(processes > 1 && { processesMax: processes }),
    });
    for (const node of cluster.nodes) node.tls = { ca };
    const subject = new Subject(t, cluster, shape);
    await subject.#fill();
    return subject;
  }

  private constructor(t: TestContext, cluster: RunningCluster, shape: Shape) {
    this.#t = t;
    this.#shape = shape;
    this.cluster = cluster;
    this.members = [...cluster.nodes];
    this.#first = cluster.nodes[0] as RunningNode;
    this.data = new MovedData(shape.keys);
    this.bank = new BankClients({ ...cluster, nodes: this.members });
    this.backupFolder = join(cluster.directory, 'backups');
    t.after(() => this.bank.stop());
  }

  async #fill(): Promise<void> {
    await this.#untilAtRest();
    // Otherwise its transactions would keep the keyspace on the first three nodes.
    await runCommand(this.#first, 'keyspace', 'spread', 'default');
    const connection = await this.#first.connect({ protocol: 3 });
    await this.data.write(connection);
    await connection.close();
    const { engine } = await fetchStatus(this.#first);
    ok(engine.tableBytes > 0, 'keys have reached tables');
    await this.bank.start();
  }

  async grow(): Promise<void> {
    const length = this.#shape.nodesMax - NODES;
    const newcomers = await Promise.all(Array.from({ length }, () => this.cluster.join()));
    this.members.push(...this.cluster.nodes.slice(NODES));
    await this.#disturb({ receiver: newcomers[0]!, sender: this.members[2]! });
    await this.#untilAtRest();
    await this.backUp();
  }

  async shrink(): Promise<void> {
    const leavers = this.members.slice(NODES);
    const receiver = this.members[2] as RunningNode;
    const receivedBytes = await readReceivedBytes(receiver);
    await Promise.all(leavers.map(({ name }) => runCommand(this.#first, 'leave', name)));
    await this.#disturb({ receiver, sender: leavers.at(-1)!, receivedBytes });
    this.members.splice(NODES);
    await this.#untilAtRest();
    for (const node of leavers) await node.kill('SIGKILL');
  }

  /** Makes a backup, which is repeated if a change of the topology has ended its snapshot. */
  async backUp(): Promise<void> {
    const args = ['backup', this.backupFolder, '--json', '--url', this.#first.url];
    const { stdout } = await until(
      'a backup succeeds',
      async () => {
        const result = await runKvorum([...args, '--ca', authority.ca], LONG_COMMAND);
        if (result.code !== 0) this.#t.diagnostic(result.stderr);
        return result.code === 0 && result;
      },
      SLOW,
    );
    const { keys } = JSON.parse(stdout).fetched;
    const isFirst = this.#backups++ === 0;
    equal(keys >= this.#shape.keys, isFirst, `backup ${this.#backups} has fetched ${keys} keys`);
  }

  /** Kills the receiver when its first data has arrived, and the sender when it resumes. */
  async #disturb({ receiver, sender, receivedBytes = 0 }: Victims): Promise<void> {
    const hasReceived = async () => (await readReceivedBytes(receiver)) > receivedBytes;
    await until(`${receiver.name} receives data`, hasReceived, SLOW);
    await receiver.kill('SIGKILL');
    const { moves } = await fetchStatus(this.#first);
    ok(moves !== undefined, `${receiver.name} was killed during the migration`);
    await this.#workWhileDown(receiver);
    const hasResumed = async () => {
      const status = await fetchStatus(this.#first);
      return status.moves === undefined || (await readReceivedBytes(receiver)) > 0;
    };
    await until(`${receiver.name} receives data again`, hasResumed, SLOW);
    const status = await fetchStatus(this.#first);
    // A member that has left cannot start again.
    if (!status.members.some(({ name }) => name === sender.name)) return;
    await sender.kill('SIGKILL');
    this.#t.diagnostic(`${sender.name} was killed at ${JSON.stringify(status.moves)}`);
    await this.#workWhileDown(sender);
  }

  async #workWhileDown(node: RunningNode): Promise<void> {
    const connection = await this.#first.connect();
    await Promise.all([this.data.change(connection), this.bank.transferMore(5)]);
    await connection.close();
    await this.backUp();
    await node.start();
    await until(`${node.name} is back`, async () => {
      const { members } = await fetchStatus(this.#first);
      return members.every(({ isAlive }) => isAlive);
    });
  }

  async #untilAtRest(): Promise<void> {
    const count = this.members.length * this.#shape.processes;
    const isAtRest = async () => {
      const { members, moves } = await fetchStatus(this.#first);
      const areSettled = members.every(({ health, isAlive, state }) => {
        return isAlive && state === 'in' && !health.load.isRebuilding;
      });
      return members.length === count && areSettled && moves === undefined;
    };
    await until(`${count} members are at rest`, isAtRest, SLOW);
  }
}

interface Victims {
  readonly receiver: RunningNode;
  readonly sender: RunningNode;
  /** What the receiver had received before the migration. */
  readonly receivedBytes?: number;
}

async function runCommand(node: RunningNode, ...args: readonly string[]): Promise<string> {
  const trust = node.tls === undefined ? [] : ['--ca', authority.ca];
  const { code, stderr, stdout } = await runKvorum(
    [...args, '--url', node.url, ...trust],
    LONG_COMMAND,
  );
  equal(code, 0, `kvorum ${args.join(' ')}: ${stderr}`);
  return stdout;
}

async function exportKeys(node: RunningNode): Promise<ExportedKeys> {
  return parseExport(await runCommand(node, 'export'));
}

async function fetchStatus({ httpUrl, tls }: RunningNode): Promise<StatusPage> {
  const url = new URL('/v1/status', httpUrl);
  return (await json(
    await openResponse({ url, method: 'GET', timeoutMs: 60_000, tls }),
  )) as StatusPage;
}

/** Adds up the bytes that the processes of a machine have received since their start. */
async function readReceivedBytes(node: RunningNode): Promise<number> {
  const lines = await metricLinesOf(node);
  const samples = lines.filter((line) => line.startsWith('kvorum_move_received_bytes_total'));
  return samples.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}

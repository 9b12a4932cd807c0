// Real nodes grow from three to nine and shrink to four, under transfers and job queues. A node is
// killed during each migration. The test prints how much data each step has copied.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import { ReplyError } from '../../src/tools/client/reply-parser.ts';
import { BankClients } from '../support/clients/bank-clients.ts';
import { QueueLoad } from '../support/clients/queue-load.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { untilMembersAre } from '../support/machine-processes.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';

const SIZES = [4, 6, 9, 8, 6, 4];
const REPLICAS = 3;
const KEYS = 20_000;
const BATCH_KEYS = 200;
const QUEUES = ['{tagged}', 'spread'].map((prefix) => ({ database: 0, prefix }));

const createValue = (key: string) => key.padEnd(100, '.');

test('a cluster that grows to nine nodes and shrinks to four loses nothing', async (t) => {
  const cluster = await startCluster({ nodes: 3, owner: t });
  const members = new Members(cluster);
  await members.run('keyspace', 'spread', 'default');
  await sendForAllKeys(
    cluster,
    (key) => ['SET', key, createValue(key)],
    () => 'OK',
  );
  // The clients use only the nodes that are members.
  const view = { ...cluster, nodes: members.nodes };
  const bank = new BankClients(view);
  const queues = new QueueLoad(view, QUEUES);
  const awaitProgress = () => Promise.all([bank.transferMore(10), queues.untilProgress(5)]);
  try {
    await bank.start();
    for (const [step, size] of SIZES.entries()) {
      await awaitProgress();
      const before = members.nodes.length;
      const copiedBefore = await members.countCopiedKeys();
      await members.beginResize(size);
      // The victim is in turn the newest node, which joins or leaves, and a node that stays.
      const victim = members.nodes.at(step % 2 === 0 ? -1 : 1) as RunningNode;
      await members.kill(victim);
      await awaitProgress();
      await victim.start();
      await members.finishResize(size);
      const copied = (await members.countCopiedKeys()) - copiedBefore;
      const least = (REPLICAS * KEYS * Math.abs(size - before)) / Math.max(size, before);
      const amount = `${copied} keys copied, ${(copied / least).toFixed(2)} times the minimum`;
      t.diagnostic(`${before} → ${size} nodes, ${victim.name} killed: ${amount}`);
      ok(copied > 0);
    }
    await awaitProgress();
    await bank.stop();
    await bank.check();
    t.diagnostic(`${bank.done} transfers, ${await queues.finish(0)} jobs, ${KEYS} other keys`);
  } finally {
    for (const error of new Set([...bank.errors, ...queues.errors])) t.diagnostic(error);
    await Promise.all([bank.stop(), queues.stop()]);
  }
  await sendForAllKeys(cluster, (key) => ['GET', key], createValue);
});

/** Changes the size of a cluster. The nodes that have joined last leave first. */
class Members {
  readonly nodes: RunningNode[];
  readonly #cluster: RunningCluster;
  readonly #first: RunningNode;
  #copiedByEndedProcesses = 0;

  constructor(cluster: RunningCluster) {
    this.#cluster = cluster;
    this.nodes = [...cluster.nodes];
    this.#first = cluster.nodes[0] as RunningNode;
  }

  /** Runs a command of the CLI, and repeats it while a stalled node refuses it. */
  async run(...args: readonly string[]): Promise<void> {
    const { code, stderr } = await until(`kvorum ${args.join(' ')}`, async () => {
      const result = await runKvorum([...args, '--url', this.#first.url]);
      return !result.stderr.includes('NOT_ENOUGH_REPLICAS') && result;
    });
    equal(code, 0, stderr);
  }

  /** Resolves when slots are migrating. */
  async beginResize(size: number): Promise<void> {
    const length = size - this.nodes.length;
    const joins = Array.from({ length }, () => this.#cluster.join());
    const leaves = this.nodes.slice(size).map(({ name }) => this.run('leave', name));
    const migration = until('slots migrate', async () => {
      const response = await fetch(`${this.#first.httpUrl}/v1/topology`);
      return ((await response.json()) as TopologyReport).moves;
    });
    await Promise.all([...joins, ...leaves, migration]);
    this.nodes.push(...this.#cluster.nodes.slice(this.nodes.length, size));
  }

  async finishResize(size: number): Promise<void> {
    const names = this.nodes.slice(0, size).map(({ name }) => name);
    await untilMembersAre(this.#first, names);
    for (const node of this.nodes.splice(size)) await this.kill(node);
    await Promise.all(this.nodes.map((node) => node.sees(size)));
  }

  async kill(node: RunningNode): Promise<void> {
    this.#copiedByEndedProcesses += await readCopiedKeys(node);
    await node.kill('SIGKILL');
  }

  /** Counts the keys that migrations and repairs have copied between nodes so far. */
  async countCopiedKeys(): Promise<number> {
    const counts = await Promise.all(this.nodes.map(readCopiedKeys));
    return counts.reduce((sum, count) => sum + count, this.#copiedByEndedProcesses);
  }
}

async function readCopiedKeys(node: RunningNode): Promise<number> {
  const metric = await metricsOf(node);
  const count = (what: string) => metric(`kvorum_antientropy_total{what="${what}"}`);
  return count('keys-fetched') + count('keys-sent');
}

async function sendForAllKeys(
  cluster: RunningCluster,
  createCommand: (key: string) => readonly string[],
  expectReply: (key: string) => string,
): Promise<void> {
  const connection = await cluster.connect(0);
  for (let from = 0; from < KEYS; from += BATCH_KEYS) {
    const checks = Array.from({ length: BATCH_KEYS }, async (_, offset) => {
      const key = `resting:${from + offset}`;
      const text = await until(`a reply for ${key}`, async () => {
        const reply = await connection.send(...createCommand(key));
        return !(reply instanceof ReplyError) && String(reply);
      });
      equal(text, expectReply(key));
    });
    await Promise.all(checks);
  }
  await connection.close();
}

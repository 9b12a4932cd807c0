// Upgrades a cluster of the previous release node by node. Clients use all nodes throughout, with
// every kind of command, and check the results. In the release suite, nodes of both releases are
// also killed and lose their disks during the upgrade, so that hinted handoff, anti-entropy and the
// recovery of the log run in both directions between the releases.

import { deepEqual, doesNotMatch, equal, match, ok, rejects } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import { OLDEST_RELEASE, OWN_RELEASE } from '../../src/base/release.ts';
import {
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { installRelease, PREVIOUS_RELEASE } from '../support/earlier-release.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';
import {
  checkRestoreIntoPreviousRelease,
  checkSharedFeatures,
  checkUpgradeIsOpen,
  GATED_KEYSPACES,
} from './gated-features.ts';
import { LargeString } from './large-strings.ts';
import {
  checkMixedCommands,
  LED_BY_NEW,
  LINEARIZABLE,
  MIXED_KEYSPACES,
  textOf,
} from './mixed-commands.ts';
import { CLIENT_KEYSPACES, Clients, readRelease, waitForLeaders } from './upgrade-clients.ts';

const PREREQUISITES = requires('the git history');
const ALL = [0, 1, 2];
const POLICY = 'volatile-ttl';

test('a cluster on the previous release is upgraded node by node', PREREQUISITES, async (t) => {
  const program = await installRelease(PREVIOUS_RELEASE, t);
  const programs = join(installLibraries(t), 'jobs');
  // Frequent comparisons rebuild a lost disk sooner. Each step also runs a repair.
  const flags = isThorough ? ['--anti-entropy', '1s'] : [];
  const configuration = CLIENT_KEYSPACES + MIXED_KEYSPACES + GATED_KEYSPACES;
  const cluster = await startCluster({ nodes: 3, owner: t, program, flags, configuration });
  await waitForLeaders(cluster);
  const clients = new Clients(t, cluster, programs);
  const scan = new SlotScan(cluster);
  await scan.start();
  const strings = [0, LINEARIZABLE.database].map((each) => new LargeString(cluster, each));
  const ledByNew = new LargeString(cluster, LED_BY_NEW.database);
  for (const string of strings) await string.edit();
  const upgrade = async (node: number) => {
    await clients.upgradeNode(node);
    for (const string of strings) await string.edit();
    await scan.readPageFromEachNode();
  };
  // The scan goes on after each restart, because the nodes keep its position only in memory.
  const crash = async (node: number, change?: typeof loseDisk) => {
    await clients.interruptNode(node, { signal: 'SIGKILL', change });
    await scan.readPageFromEachNode();
  };
  await clients.start();

  await t.test('the first node is upgraded', () => upgrade(0));
  await t.test('a size limit reaches both releases from either release', async () => {
    for (const node of ALL) {
      // The last node lifts the limit, so that the following steps run without it.
      const bytes = String((2 - node) * 1e9);
      const samples = String(node + 10);
      const limit = ['maxmemory', bytes, 'maxmemory-policy', POLICY, 'maxmemory-samples', samples];
      equal(await sendConfig(cluster, node, 'SET', ...limit), 'OK');
      await expectLimit(cluster, { bytes, samples });
    }
  });
  await t.test('a backup and an export are snapshots through both releases', async () => {
    doesNotMatch(await copyCluster(cluster, 'backup', 0), /warning/);
    doesNotMatch(await copyCluster(cluster, 'export', 1), /warning/);
  });
  await t.test('a restore applies its pattern through both releases', async () => {
    const restore = (node: number, ...options: string[]) => {
      const { url } = cluster.nodes[node] as RunningNode;
      const location = join(cluster.directory, 'backup');
      return runKvorum(['restore', location, '--replace', '--url', url, ...options]);
    };
    const pattern = ['--match', '{scanned}:1?'];
    for (const node of [0, 1]) {
      const connection = await cluster.connect(1);
      equal(await connection.send('SET', '{scanned}:10', 'changed'), 'OK');
      await connection.close();
      match((await restore(node, ...pattern)).stdout, /default: 1 keys written, 0 deleted, 9 left/);
    }
  });
  if (isThorough) {
    await t.test('the upgraded node is killed, and old nodes keep its writes', () => crash(0));
    await t.test('an old node loses its disk, and is rebuilt from both releases', () => {
      return crash(2, loseDisk);
    });
  }
  await t.test('the second node is upgraded', () => upgrade(1));
  await t.test('leaders of each release serve the clients of both releases', async () => {
    await checkMixedCommands(cluster.nodes);
    await ledByNew.edit();
    strings.push(ledByNew);
  });
  await t.test(
    'indexes, loads, active-active keyspaces and leases work through both releases',
    () => {
      return checkSharedFeatures(cluster);
    },
  );
  await t.test('the status says that features wait for the last node', () => {
    return checkUpgradeIsOpen(cluster);
  });
  if (isThorough) {
    await t.test('a new node loses its disk, and is rebuilt from both releases', () => {
      return crash(1, loseDisk);
    });
  }
  await t.test('the last node is upgraded, and fast-path requests are batched', async () => {
    for (const node of cluster.nodes.slice(0, 2)) equal(await readRelease(node), OLDEST_RELEASE);
    await upgrade(2);
    for (const node of cluster.nodes) {
      await until('the release is recorded', async () => {
        return (await readRelease(node)) === OWN_RELEASE;
      });
    }
    for (const node of ALL) ok((await batchesOf(cluster, node)) > 0, `n${node + 1}`);
  });
  await t.test('the next backup is a snapshot', async () => {
    doesNotMatch(await copyCluster(cluster, 'backup', 1), /warning/);
  });
  await t.test('the settings of the size limit have survived the upgrade', () => {
    return expectLimit(cluster, { bytes: '0', samples: '12' });
  });
  await t.test('a scan that spans the upgrade returns each key once', () => scan.finish());
  await t.test('no acknowledged write, transfer or job is lost', () => clients.finish());
  const restoreArgs = ({ nodes }: RunningCluster) => {
    const { url } = nodes[0] as RunningNode;
    const location = join(cluster.directory, 'backup');
    return ['restore', location, '--replace', '--keyspace', LED_BY_NEW.name, '--url', url];
  };
  await t.test('the programs of both releases restore a paged string', async () => {
    const revert = ledByNew.save();
    for (const options of [{ program }, {}]) {
      await ledByNew.edit();
      const { code, stderr } = await runKvorum(restoreArgs(cluster), options);
      equal(code, 0, stderr);
      revert();
      await ledByNew.check();
    }
  });
  await t.test('a cluster of the previous release takes a backup of this release', (t) => {
    return checkRestoreIntoPreviousRelease(cluster, { program, owner: t });
  });
  await t.test('a node of the previous release can neither join nor return', async () => {
    await rejects(cluster.join());
    match(cluster.nodes.at(-1)?.log ?? '', /Start it with release 0.8.0/);
    const downgraded = cluster.nodes[2] as RunningNode;
    await cluster.kill(2, 'SIGTERM');
    downgraded.program = program;
    await rejects(cluster.restart(2));
    match(downgraded.log, /NEWER_FORMAT/);
  });
});

/** Runs the command of this release through a node, and returns its messages. */
async function copyCluster(cluster: RunningCluster, command: 'backup' | 'export', node: number) {
  const { url } = cluster.nodes[node] as RunningNode;
  const { code, stderr } = await runKvorum([
    command,
    join(cluster.directory, command),
    '--url',
    url,
  ]);
  equal(code, 0, stderr);
  return stderr;
}

/** Scans the keys under one hash tag, and sends each cursor to the next node. */
class SlotScan {
  readonly #cluster: RunningCluster;
  readonly #keys = Array.from({ length: 2_000 }, (_, n) => `{scanned}:${n}`);
  readonly #found: string[] = [];
  #cursor: string | undefined;

  constructor(cluster: RunningCluster) {
    this.#cluster = cluster;
  }

  async start(): Promise<void> {
    const connection = await this.#cluster.connect(0);
    await Promise.all(this.#keys.map((key) => connection.send('SET', key, 'value')));
    await connection.close();
  }

  async readPageFromEachNode(): Promise<void> {
    for (const node of ALL) {
      if (this.#cursor === '0') return;
      const connection = await this.#cluster.connect(node);
      const reply = await connection.send('SCAN', this.#cursor ?? '0', 'MATCH', '{scanned}:*');
      await connection.close();
      const [cursor, page] = textOf(reply) as [string, string[]];
      this.#cursor = cursor;
      this.#found.push(...page);
    }
  }

  async finish(): Promise<void> {
    ok(this.#cursor !== '0', 'the scan is still in progress');
    while (this.#cursor !== '0') await this.readPageFromEachNode();
    deepEqual(this.#found.sort(), this.#keys.sort());
  }
}

async function loseDisk({ directory }: RunningNode): Promise<void> {
  await rm(directory, { recursive: true });
}

async function batchesOf(cluster: RunningCluster, node: number): Promise<number> {
  return (await metricsOf(cluster.nodes[node] as RunningNode))('kvorum_peer_batches_total');
}

async function sendConfig(cluster: RunningCluster, node: number, ...words: readonly string[]) {
  const connection = await cluster.connect(node);
  return await connection.sendWords(['CONFIG', ...words]).finally(() => connection.close());
}

async function expectLimit(cluster: RunningCluster, limit: { bytes: string; samples: string }) {
  const expected = [
    ...['maxmemory', limit.bytes, 'maxmemory-policy', POLICY],
    ...['maxmemory-samples', limit.samples],
  ];
  for (const node of ALL) {
    await until(`n${node + 1} has the size limit`, async () => {
      return String(await sendConfig(cluster, node, 'GET', 'maxmemory*')) === String(expected);
    });
  }
}

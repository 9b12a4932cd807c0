// Upgrades a cluster from the previous release node by node, while clients use all nodes. In the
// release suite, nodes of both releases are also killed and lose their disks during the upgrade, so
// that hinted handoff and anti-entropy run in both directions between the releases.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { type TestContext, test } from 'node:test';
import { connect } from '../../src/client/kvorum-client.ts';
import { ReplyError } from '../../src/client/reply-parser.ts';
import {
  PROGRAM,
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { installRelease } from '../support/earlier-release.ts';
import { FEATURE_KEYSPACES, FeatureClients } from '../support/feature-clients.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { Ledger } from '../support/ledger.ts';
import { findWrongReads, Load } from '../support/load.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const PREREQUISITES = requires('the git history');
const PREVIOUS_RELEASE = '967a4e78';
const ALL = [0, 1, 2];
/** Number of writes in each phase of a step. */
const WRITES = 500;
/** Keys in three slots that have three different leaders. */
const COUNTERS = ['a', 'b', 'c'];
const INCREMENTS = 10;
const LOCKS = '[[keyspaces]]\nnumber = 3\nname = "locks"\nconsistency = "linearizable"\n';
const SCRIPT = ['EVAL', "return redis.call('INCR', KEYS[1])", '1', 'runs'];
/**
 * Maximum number of commands in flight: six writers with sixteen commands each, plus six
 * mixed-workload clients.
 */
const IN_FLIGHT_MAX = 102;

test('a cluster on the previous release is upgraded node by node', PREREQUISITES, async (t) => {
  const program = await installRelease(PREVIOUS_RELEASE, t);
  const flags = ['--anti-entropy', '1s'];
  const configuration = FEATURE_KEYSPACES + LOCKS;
  const cluster = await startCluster({ nodes: 3, owner: t, program, flags, configuration });
  const clients = new Clients(t, cluster);
  const upgrade = async (node: number) => {
    await waitUntilSafeToStop(cluster, node);
    await clients.interruptNode(node, { signal: 'SIGTERM', change: (it) => useNewProgram(it) });
  };
  await clients.checkHealthy();
  const before = await useLeaders(cluster);

  await t.test('the first node is upgraded, and rejects scripts', async () => {
    await upgrade(0);
    const connection = await cluster.connect(0);
    const reply = await connection.send(...SCRIPT).finally(() => connection.close());
    match((reply as ReplyError).text, /^NOREPLICAS .* upgrade n2, n3/);
  });
  if (isThorough) {
    await t.test('the upgraded node is killed, and old nodes keep its writes', () => {
      return clients.interruptNode(0, { signal: 'SIGKILL' });
    });
    await t.test('an old node loses its disk, and is rebuilt from both releases', () => {
      return clients.interruptNode(2, { signal: 'SIGKILL', change: loseDisk });
    });
  }
  await t.test('the second node is upgraded', () => upgrade(1));
  if (isThorough) {
    await t.test('a new node loses its disk, and is rebuilt from both releases', () => {
      return clients.interruptNode(1, { signal: 'SIGKILL', change: loseDisk });
    });
  }
  await t.test('the last node is upgraded, and fast-path requests are batched', async () => {
    await upgrade(2);
    for (const node of ALL) ok((await batchesOf(cluster, node)) > 0, `n${node + 1}`);
  });
  await t.test('scripts continue, and fencing tokens keep growing', async () => {
    const { runs, token } = await useLeaders(cluster);
    equal(runs, before.runs + 1);
    ok(token > before.token, `${token} after ${before.token}`);
  });
  await clients.stop();
});

/** Runs a script that counts its runs, and writes to a linearizable keyspace. */
async function useLeaders(cluster: RunningCluster) {
  const connection = await cluster.connect(0);
  const nodes = cluster.nodes.map(({ address }) => address);
  const client = await connect({ nodes, keyspace: 'locks' });
  try {
    // The previous release rejects scripts for some seconds after it has started.
    const runs = await until('a script runs', async () => {
      const reply = await connection.send(...SCRIPT);
      return !(reply instanceof ReplyError) && Number(reply);
    });
    const written = await client.put('lock', 'held');
    return { runs, token: Number(written.isApplied && written.token) };
  } finally {
    await Promise.all([connection.close(), client.close()]);
  }
}

interface Interruption {
  /** SIGTERM shuts the node down gracefully. */
  readonly signal: 'SIGTERM' | 'SIGKILL';
  /** Called while the node is down. */
  readonly change?: (node: RunningNode) => unknown;
}

/** Runs every kind of client against all nodes. */
class Clients {
  readonly #t: TestContext;
  readonly #cluster: RunningCluster;
  readonly #ledger = new Ledger();
  readonly #featureClients: FeatureClients;
  #increments = 0;

  constructor(t: TestContext, cluster: RunningCluster) {
    this.#t = t;
    this.#cluster = cluster;
    this.#featureClients = new FeatureClients(cluster);
  }

  /** Takes one node down temporarily under load. Only requests to that node may fail. */
  async interruptNode(node: number, { signal, change }: Interruption): Promise<void> {
    const cluster = this.#cluster;
    const others = ALL.filter((each) => each !== node);
    const load = this.#newLoad();
    await load.waitForMoreWrites(WRITES);
    await cluster.kill(node, signal);
    await change?.(cluster.nodes[node] as RunningNode);
    await load.waitForMoreWrites(WRITES);
    await cluster.restart(node);
    await load.waitForMoreWrites(WRITES);
    await load.stop();
    const complaints = [...load.complaints, ...this.#featureClients.takeFailures()];
    const ofOthers = complaints.filter((each) => others.includes(each.node));
    // Requests that the other nodes had just forwarded to this node have an unknown outcome.
    const unexplained = ofOthers.filter(({ text }) => !/indeterminate/i.test(text));
    deepEqual(unexplained, []);
    ok(ofOthers.length <= IN_FLIGHT_MAX, `${ofOthers.length} requests`);
    deepEqual(load.wrongReads, []);
    await this.#waitForRecovery(node, others);
    await this.checkHealthy();
  }

  /** Checks that no request fails and every reply is correct while all nodes are up. */
  async checkHealthy(): Promise<void> {
    await this.#checkCounters();
    const load = this.#newLoad();
    await load.waitForMoreWrites(WRITES);
    await load.stop();
    deepEqual([...load.complaints, ...this.#featureClients.takeFailures()], []);
    deepEqual([...load.wrongReads, ...this.#featureClients.mistakes], []);
    for (const node of ALL) {
      deepEqual(await findWrongReads(this.#cluster, node, this.#ledger), []);
      const metrics = await metricsOf(this.#cluster.nodes[node] as RunningNode);
      equal(metrics('kvorum_peer_frames_total{result="refused"}'), 0);
      for (const { name } of this.#cluster.nodes) {
        equal(metrics(`kvorum_member_keyspaces_differing{member="${name}"}`, 0), 0);
      }
    }
  }

  async stop(): Promise<void> {
    await this.#featureClients.stop();
    for (const node of ALL) deepEqual(await this.#featureClients.findMismatchesThrough(node), []);
    this.#t.diagnostic(
      `${JSON.stringify(this.#ledger.counts)}, ${this.#featureClients.rounds} errands`,
    );
  }

  /**
   * Checks that concurrent increments through all nodes add up, whichever release leads the slot.
   */
  async #checkCounters(): Promise<void> {
    const connections = await Promise.all(ALL.map((node) => this.#cluster.connect(node)));
    const replies = await Promise.all(
      connections.flatMap((connection) => {
        const keys = COUNTERS.flatMap((key) => new Array<string>(INCREMENTS).fill(key));
        return keys.map((key) => connection.send('INCR', key));
      }),
    );
    deepEqual(
      replies.filter((reply) => typeof reply !== 'number'),
      [],
    );
    this.#increments += ALL.length * INCREMENTS;
    for (const connection of connections) {
      for (const key of COUNTERS)
        equal(Number(await connection.send('GET', key)), this.#increments);
      await connection.close();
    }
  }

  /**
   * Waits until the node has received the writes that it missed, and then runs a repair against the
   * other replicas.
   */
  async #waitForRecovery(node: number, others: readonly number[]): Promise<void> {
    const { nodes } = this.#cluster;
    const { name, httpUrl } = nodes[node] as RunningNode;
    let delivered = 0;
    for (const other of others) {
      const metrics = await until(`n${other + 1} has no hints for ${name}`, async () => {
        const found = await metricsOf(nodes[other] as RunningNode);
        return found(`kvorum_hints_pending{node="${name}"}`, 0) === 0 && found;
      });
      delivered += metrics('kvorum_hints_total{result="delivered"}');
    }
    ok(delivered > 0);
    await until(`${name} is rebuilt`, async () => {
      return (await metricsOf(nodes[node] as RunningNode))('kvorum_refilling_slots') === 0;
    });
    const repair = await runKvorum(['repair', '--wait', '--url', httpUrl]);
    equal(repair.code, 0, repair.stderr + repair.stdout);
  }

  #newLoad(): Load {
    const writers = [[0], [1], [2], ALL, [1, 2, 0], [2, 1, 0]];
    return new Load({ cluster: this.#cluster, ledger: this.#ledger, writers, readers: ALL });
  }
}

/** Waits until the node is safe to stop, as docs/operating/upgrade.md prescribes. */
async function waitUntilSafeToStop({ nodes }: RunningCluster, node: number): Promise<void> {
  const { httpUrl } = nodes[0] as RunningNode;
  const name = (nodes[node] as RunningNode).name;
  const { code, stderr } = await runKvorum(['safe-to-stop', name, '--wait', '--url', httpUrl]);
  equal(code, 0, stderr);
}

function useNewProgram(node: RunningNode): void {
  node.program = PROGRAM;
}

async function loseDisk({ directory }: RunningNode): Promise<void> {
  await rm(directory, { recursive: true });
}

async function batchesOf(cluster: RunningCluster, node: number): Promise<number> {
  return (await metricsOf(cluster.nodes[node] as RunningNode))('kvorum_peer_batches_total');
}

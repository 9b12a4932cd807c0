// A cluster of the release before is upgraded node by node, while clients use all of its nodes. In
// the release suite, nodes of both releases are also killed and lose their disks in the middle, so
// that hints and comparisons of replicas have work in both directions.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { rm } from 'node:fs/promises';
import { type TestContext, test } from 'node:test';
import { isThorough } from '../../src/base/test-repeats.ts';
import {
  PROGRAM,
  type RunningCluster,
  type RunningNode,
  runKvorum,
  startCluster,
} from '../support/cluster-fixture.ts';
import { installRelease } from '../support/earlier-release.ts';
import { ERRAND_KEYSPACES, Errands } from '../support/errands.ts';
import { Ledger } from '../support/ledger.ts';
import { Load, mistakesThrough } from '../support/load.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

const NEEDS = requires('the git history');
const RELEASE_BEFORE = '967a4e78';
const ALL = [0, 1, 2];
/** Writes of each part of a step. */
const WRITES = 500;
/** Keys of three slots, which three nodes lead. */
const COUNTERS = ['a', 'b', 'c'];
const INCREMENTS = 10;
/** Six writers with sixteen commands each, and six clients with errands. */
const IN_FLIGHT_MAX = 102;

test('a cluster of the release before is upgraded node by node', NEEDS, async (t) => {
  const program = await installRelease(RELEASE_BEFORE, t);
  const flags = ['--anti-entropy', '1s'];
  const configuration = ERRAND_KEYSPACES;
  const cluster = await startCluster({ nodes: 3, owner: t, program, flags, configuration });
  const clients = new Clients(t, cluster);
  const upgrade = async (node: number) => {
    await mayStop(cluster, node);
    await clients.outlive(node, { signal: 'SIGTERM', change: (it) => useNewProgram(it) });
  };
  await clients.noticeNothing();

  await t.test('the first node is upgraded', () => upgrade(0));
  if (isThorough) {
    await t.test('it is killed, and the old ones keep its writes', () => {
      return clients.outlive(0, { signal: 'SIGKILL' });
    });
    await t.test('an old node loses its disk, and gets everything from both kinds', () => {
      return clients.outlive(2, { signal: 'SIGKILL', change: loseDisk });
    });
  }
  await t.test('the second node is upgraded', () => upgrade(1));
  if (isThorough) {
    await t.test('it loses its disk, and gets everything from both kinds', () => {
      return clients.outlive(1, { signal: 'SIGKILL', change: loseDisk });
    });
  }
  await t.test('the last node is upgraded, and plain requests travel in batches', async () => {
    await upgrade(2);
    for (const node of ALL) ok((await batchesOf(cluster, node)) > 0, `n${node + 1}`);
  });
  await clients.leave();
});

interface Interruption {
  /** SIGTERM stops a node in order. */
  readonly signal: 'SIGTERM' | 'SIGKILL';
  /** Called while the node is down. */
  readonly change?: (node: RunningNode) => unknown;
}

/** Clients of all kinds, on all nodes. */
class Clients {
  readonly #t: TestContext;
  readonly #cluster: RunningCluster;
  readonly #ledger = new Ledger();
  readonly #errands: Errands;
  #increments = 0;

  constructor(t: TestContext, cluster: RunningCluster) {
    this.#t = t;
    this.#cluster = cluster;
    this.#errands = new Errands(cluster);
  }

  /** One node is away for a while. Only requests to it may fail. */
  async outlive(node: number, { signal, change }: Interruption): Promise<void> {
    const cluster = this.#cluster;
    const others = ALL.filter((each) => each !== node);
    const load = this.#newLoad();
    await load.more(WRITES);
    await cluster.kill(node, signal);
    await change?.(cluster.nodes[node] as RunningNode);
    await load.more(WRITES);
    await cluster.restart(node);
    await load.more(WRITES);
    await load.stop();
    const complaints = [...load.complaints, ...this.#errands.takeComplaints()];
    const ofOthers = complaints.filter((each) => others.includes(each.node));
    // What the others had just forwarded to this node has an unknown outcome.
    const unexplained = ofOthers.filter(({ text }) => !/indeterminate/i.test(text));
    deepEqual(unexplained, []);
    ok(ofOthers.length <= IN_FLIGHT_MAX, `${ofOthers.length} requests`);
    deepEqual(load.wrongReads, []);
    await this.#isWholeAgain(node, others);
    await this.noticeNothing();
  }

  /** While all nodes are there, no request fails and every answer is right. */
  async noticeNothing(): Promise<void> {
    await this.#count();
    const load = this.#newLoad();
    await load.more(WRITES);
    await load.stop();
    deepEqual([...load.complaints, ...this.#errands.takeComplaints()], []);
    deepEqual([...load.wrongReads, ...this.#errands.mistakes], []);
    for (const node of ALL) {
      deepEqual(await mistakesThrough(this.#cluster, node, this.#ledger), []);
      const metrics = await metricsOf(this.#cluster.nodes[node] as RunningNode);
      equal(metrics('kvorum_peer_frames_total{result="refused"}'), 0);
      for (const { name } of this.#cluster.nodes) {
        equal(metrics(`kvorum_member_keyspaces_differing{member="${name}"}`, 0), 0);
      }
    }
  }

  async leave(): Promise<void> {
    await this.#errands.stop();
    for (const node of ALL) deepEqual(await this.#errands.mistakesThrough(node), []);
    this.#t.diagnostic(`${JSON.stringify(this.#ledger.counts)}, ${this.#errands.rounds} errands`);
  }

  /** Increments through all nodes at once add up, whichever release leads the slot. */
  async #count(): Promise<void> {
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

  /** The node gets the writes that it missed, and compares its copies with those of the others. */
  async #isWholeAgain(node: number, others: readonly number[]): Promise<void> {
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

/** As docs/operating/upgrade.md has it. */
async function mayStop({ nodes }: RunningCluster, node: number): Promise<void> {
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

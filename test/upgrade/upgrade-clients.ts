// The clients of the upgrade tests. They use all nodes with every kind of command, and check the
// results while nodes are restarted or slots migrate.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { Redis } from 'ioredis';
import { BankClients } from '../support/clients/bank-clients.ts';
import { FEATURE_KEYSPACES, FeatureClients } from '../support/clients/feature-clients.ts';
import { Ledger } from '../support/clients/ledger.ts';
import { findWrongReads, Load } from '../support/clients/load.ts';
import { QueueLoad } from '../support/clients/queue-load.ts';
import {
  PROGRAM,
  type RunningCluster,
  type RunningNode,
  runKvorum,
} from '../support/cluster-fixture.ts';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { BULLMQ, LibraryRun } from '../support/library-run.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { until } from '../support/until.ts';
import { publishDuring } from './lasting-subscribers.ts';
import { textOf } from './mixed-commands.ts';

/** Number of writes in each phase of a step. */
const WRITES = isThorough ? 500 : 200;
/** BullMQ adds jobs throughout a step, with this pause after each job. */
const JOB_PAUSE_MS = isThorough ? 40 : 200;
/** The slots of each keyspace that are repaired after a step. */
const REPAIRED_SLOTS = isThorough ? '0-16383' : '0-2047';
const COUNTERS = ['a', 'b', 'c'];
const INCREMENTS = 10;
/** Numbers of transfers and of jobs of each list in each phase. */
const TRANSFERS = 10;
const PUSHES = 3;
/** Lists and streams in a default and in a linearizable keyspace. */
const QUEUES = [0, 3].map((database) => ({ database, prefix: `{queue${database}}` }));
/** Commands that involve all nodes, or that depend on their releases, with the replies. */
const CLUSTER_COMMANDS: readonly (readonly [command: string, reply: unknown])[] = [
  ['SELECT 5', 'OK'],
  ['HSET fields f value', 1],
  ['HEXPIRE fields 900 FIELDS 1 f', [1]],
  ['KEYS f*', ['fields']],
  ['RANDOMKEY', 'fields'],
  ['DEL fields', 1],
  // The leader declines a script that calls INFO, and the next attempt may wait.
  ["EVAL redis.call('INFO');return(redis.call('INCR',KEYS[1])) 1 declined", 1],
  ["EVAL redis.call('INFO');return(redis.call('GETDEL','declined')) 0", '1'],
  ['CONFIG SET slowlog-max-len 100', 'OK'],
  ['CLIENT PAUSE 1 WRITE', 'OK'],
  ['CLIENT UNPAUSE', 'OK'],
  ['CLIENT KILL ID 1', 0],
  ['PUBSUB NUMSUB unused', ['unused', 0]],
];
const LOCKS = '[[keyspaces]]\nnumber = 3\nname = "locks"\nconsistency = "linearizable"\n';
/** The keyspaces that the configuration of the cluster must contain. */
export const CLIENT_KEYSPACES = FEATURE_KEYSPACES + LOCKS;
/**
 * Maximum number of commands in flight: six writers with sixteen commands each, plus six
 * mixed-workload clients.
 */
const IN_FLIGHT_MAX = 102;

interface Interruption {
  /** SIGTERM shuts the node down gracefully. */
  readonly signal: 'SIGTERM' | 'SIGKILL';
  /** Called while the node is down. */
  readonly change?: (node: RunningNode) => unknown;
}

/** Runs every kind of client against all nodes. */
export class Clients {
  readonly #t: TestContext;
  readonly #cluster: RunningCluster;
  readonly #nodes: readonly number[];
  readonly #ledger = new Ledger();
  readonly #featureClients: FeatureClients;
  readonly #bank: BankClients;
  readonly #queues: QueueLoad;
  readonly #bullmq: LibraryRun;
  #increments = 0;
  #token = 0;
  #channels = 0;

  constructor(t: TestContext, cluster: RunningCluster, programs: string) {
    this.#t = t;
    this.#cluster = cluster;
    this.#nodes = [...cluster.nodes.keys()];
    this.#featureClients = new FeatureClients(cluster);
    this.#bank = new BankClients(cluster);
    this.#queues = new QueueLoad(cluster, QUEUES);
    const env = { ...BULLMQ.env, JOB_PAUSE_MS: String(JOB_PAUSE_MS) };
    this.#bullmq = new LibraryRun(t, { ...BULLMQ, env }, programs);
    t.after(() => this.#stop());
  }

  async start(): Promise<void> {
    await this.#bank.start();
    await this.#checkHealthy();
  }

  async upgradeNode(node: number): Promise<void> {
    await waitUntilSafeToStop(this.#cluster, node);
    const others = this.#cluster.nodes.filter((_, each) => each !== node);
    await publishDuring(others, () => {
      return this.interruptNode(node, { signal: 'SIGTERM', change: useNewProgram });
    });
  }

  /** Takes one node down temporarily under load. Only requests to that node may fail. */
  async interruptNode(node: number, { signal, change }: Interruption): Promise<void> {
    const cluster = this.#cluster;
    const others = this.#nodes.filter((each) => each !== node);
    const load = this.#newLoad();
    await this.#withJobs(others, async () => {
      await this.#runAtFullSpeed(load);
      await cluster.kill(node, signal);
      await change?.(cluster.nodes[node] as RunningNode);
      await this.#checkServed(load, others);
      await cluster.restart(node);
      await this.#checkServed(load, this.#nodes);
    }).finally(() => load.stop());
    const complaints = [...load.complaints, ...this.#featureClients.takeFailures()];
    const ofOthers = complaints.filter((each) => others.includes(each.node));
    if (signal === 'SIGTERM') deepEqual(ofOthers, []);
    // Requests that the other nodes had just forwarded to a killed node have an unknown outcome.
    const unexplained = ofOthers.filter(({ text }) => !/indeterminate/i.test(text));
    deepEqual(unexplained, []);
    ok(ofOthers.length <= IN_FLIGHT_MAX, `${ofOthers.length} requests`);
    deepEqual(load.wrongReads, []);
    // Only the restarted node replies LOADING, to clients that connect before it is ready.
    const errors = this.#takeErrorReplies().filter((error) => !/\bLOADING\b/.test(error));
    // A graceful stop hands the log over, so it leaves no transaction with an unknown outcome.
    if (signal === 'SIGTERM') deepEqual(errors, []);
    else for (const error of errors) match(error, /INDETERMINATE/);
    await this.#waitForRecovery(node, others);
    await this.#checkHealthy();
  }

  /** Runs BullMQ during `action`. It adds jobs through one node, and takes them through another. */
  async #withJobs(nodes: readonly number[], action: () => Promise<void>): Promise<void> {
    const [producer, worker] = nodes.map((node) => this.#cluster.nodes[node] as RunningNode);
    const stopWorkers = this.#bullmq.startWorkers(worker as RunningNode);
    await this.#bullmq.runJobsDuring(producer as RunningNode, action);
    await stopWorkers();
  }

  /** Checks that every kind of client makes progress while these nodes are up. */
  async #checkServed(load: Load, nodes: readonly number[]): Promise<void> {
    await Promise.all([
      this.#queues.untilProgress(PUSHES),
      this.#checkCounters(nodes),
      this.#checkLock(nodes),
      this.#checkChannel(nodes),
    ]);
    await this.#runAtFullSpeed(load);
  }

  /** Waits for the paced clients. A node that stops right afterwards has requests in flight. */
  async #runAtFullSpeed(load: Load): Promise<void> {
    await this.#featureClients.waitForRound();
    const progress = [
      load.waitForMoreWrites(WRITES),
      this.#bank.transferMore(TRANSFERS),
      this.#queues.untilProgress(1),
    ];
    await this.#ledger.pace.hurryUntil(Promise.all(progress));
  }

  #takeErrorReplies(): string[] {
    return [...this.#bank.errors.splice(0), ...this.#queues.errors.splice(0)];
  }

  /** Checks that no request fails and every reply is correct while all nodes are up. */
  async #checkHealthy(): Promise<void> {
    const load = this.#newLoad();
    await this.#checkServed(load, this.#nodes).finally(() => load.stop());
    deepEqual(this.#takeErrorReplies(), []);
    deepEqual([...load.complaints, ...this.#featureClients.takeFailures()], []);
    deepEqual([...load.wrongReads, ...this.#featureClients.mistakes], []);
    for (const node of this.#nodes) {
      await checkClusterCommands(this.#cluster, node);
      deepEqual(await findWrongReads(this.#cluster, node, this.#ledger), []);
      const metrics = await metricsOf(this.#cluster.nodes[node] as RunningNode);
      equal(metrics('kvorum_peer_frames_total{result="refused"}'), 0);
      for (const { name } of this.#cluster.nodes) {
        equal(metrics(`kvorum_member_keyspaces_differing{member="${name}"}`, 0), 0);
      }
    }
  }

  /** Stops the clients, and checks what they have left in the cluster. */
  async finish(): Promise<void> {
    const pushes = await this.#queues.finish(0);
    await this.#stop();
    await this.#bank.check();
    for (const node of this.#nodes)
      deepEqual(await this.#featureClients.findMismatchesThrough(node), []);
    // The nodes of the workers stayed up, so BullMQ had no reason to run a job twice.
    const jobs = this.#bullmq.doneJobs().sort((a, b) => a - b);
    deepEqual(jobs, [...jobs.keys()]);
    const { rounds } = this.#featureClients;
    const counts = { rounds, transfers: this.#bank.done, pushes, jobs: jobs.length };
    this.#t.diagnostic(JSON.stringify({ ...this.#ledger.counts, ...counts }));
  }

  async #stop(): Promise<void> {
    await Promise.all([this.#featureClients.stop(), this.#bank.stop(), this.#queues.stop()]);
  }

  /** Passes a lock from node to node in a linearizable keyspace. Its fencing token must grow. */
  async #checkLock(nodes: readonly number[]): Promise<void> {
    for (const node of nodes) {
      const { httpUrl, name } = this.#cluster.nodes[node] as RunningNode;
      const url = `${httpUrl}/v1/keyspaces/locks/keys/lock`;
      const take = () =>
        fetch(url, { method: 'PUT', body: name, headers: { 'if-none-match': '*' } });
      const taken = await take();
      ok(taken.ok, await taken.text());
      const { token } = JSON.parse(taken.headers.get('x-kvorum-receipt') ?? '{}');
      ok(token > this.#token, `${token} after ${this.#token}`);
      this.#token = token;
      equal((await take()).status, 412);
      equal(await (await fetch(url)).text(), name);
      ok((await fetch(url, { method: 'DELETE' })).ok);
    }
  }

  /** Checks that a subscriber on each node receives what is published through each node. */
  async #checkChannel(nodes: readonly number[]): Promise<void> {
    const running = nodes.map((node) => this.#cluster.nodes[node] as RunningNode);
    // A message goes only to the nodes that its sender considers alive.
    await Promise.all(running.map((node) => node.sees(nodes.length)));
    const channel = `news-${this.#channels++}`;
    const subscribers = running.map(({ port }) => new Redis(port, '127.0.0.1'));
    const received = subscribers.map((subscriber) => {
      const messages: string[] = [];
      subscriber.on('message', (_, message) => messages.push(message));
      return messages;
    });
    try {
      await Promise.all(subscribers.map((subscriber) => subscriber.subscribe(channel)));
      for (const node of running) {
        const publisher = await node.connect();
        equal(await publisher.send('PUBLISH', channel, node.name), nodes.length);
        await publisher.close();
      }
      await until('all messages arrive', () => received.flat().length >= nodes.length ** 2);
      const names = running.map(({ name }) => name);
      for (const messages of received) deepEqual(messages, names);
    } finally {
      for (const subscriber of subscribers) subscriber.disconnect();
    }
  }

  /**
   * Checks that concurrent increments through all nodes add up, whichever release leads the slot.
   */
  async #checkCounters(nodes: readonly number[]): Promise<void> {
    const connections = await Promise.all(nodes.map((node) => this.#cluster.connect(node)));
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
    this.#increments += nodes.length * INCREMENTS;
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
    const repair = await runKvorum([
      'repair',
      '--slots',
      REPAIRED_SLOTS,
      '--wait',
      '--url',
      httpUrl,
    ]);
    equal(repair.code, 0, repair.stderr + repair.stdout);
  }

  #newLoad(): Load {
    const all = this.#nodes;
    const writers = [[0], [1], [2], all, [...all.slice(1), 0], all.toReversed()];
    return new Load({
      cluster: this.#cluster,
      ledger: this.#ledger,
      writers,
      readers: this.#nodes,
    });
  }
}

/**
 * Waits until a new cluster has elected the leaders of both kinds of keyspaces. The script spans
 * slots, so the change of topology that the first such request causes precedes the load.
 */
export async function waitForLeaders(cluster: RunningCluster): Promise<void> {
  for (const node of cluster.nodes.keys()) {
    const connection = await cluster.connect(node);
    for (const { database } of QUEUES) {
      await connection.send('SELECT', database);
      await until('a leader runs a script', async () => {
        return (await connection.send('EVAL', "return redis.call('LLEN', 'x')", 2, 'x', 'y')) === 0;
      });
    }
    await connection.close();
  }
}

/** Waits until the node is safe to stop, as docs/operating/upgrade.md prescribes. */
export async function waitUntilSafeToStop({ nodes }: RunningCluster, node: number): Promise<void> {
  const { httpUrl } = nodes[0] as RunningNode;
  const name = (nodes[node] as RunningNode).name;
  const { code, stderr } = await runKvorum(['safe-to-stop', name, '--wait', '--url', httpUrl]);
  equal(code, 0, stderr);
}

async function checkClusterCommands(cluster: RunningCluster, node: number): Promise<void> {
  const connection = await cluster.connect(node);
  for (const [command, expected] of CLUSTER_COMMANDS) {
    const reply = textOf(await connection.send(...command.split(' ')));
    deepEqual({ node, command, reply }, { node, command, reply: expected });
  }
  await connection.send('SELECT', 0);
  const keys: string[] = [];
  let cursor = '0';
  do {
    const reply = await connection.send('SCAN', cursor, 'MATCH', '?', 'COUNT', 10_000);
    const [next, page] = textOf(reply) as [string, string[]];
    keys.push(...page);
    cursor = next;
  } while (cursor !== '0');
  deepEqual(keys.sort(), COUNTERS);
  await connection.close();
}

function useNewProgram(node: RunningNode): void {
  node.program = PROGRAM;
}

/** Returns the release that the node's cluster has recorded. */
export async function readRelease({ httpUrl }: RunningNode): Promise<number> {
  const response = await fetch(`${httpUrl}/v1/topology`);
  return ((await response.json()) as { release: number }).release;
}

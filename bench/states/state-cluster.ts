// A simulated cluster that measures a case in a state. Its links have a fixed delay and computation
// takes no time, so the duration of a command is a count of round trips. The client is on n1, and
// n2 is the leader.

import { ok } from 'node:assert/strict';
import type { RedisClient } from '../../sim/cluster/redis-client.ts';
import { RedisCluster } from '../../sim/cluster/redis-cluster.ts';
import { decideFirstTopology } from '../../sim/runs/spread-keyspaces.ts';
import { CaseRun } from '../../sim/sweep/case-run.ts';
import { measureCost, type Totals } from '../../sim/sweep/cost-meter.ts';
import { type Bindings, expand, parseActions, type SweepCase } from '../../sim/sweep/sweep-case.ts';
import { SECOND_DATABASE } from '../../sim/sweep/sweep-cluster.ts';
import { SimWorld } from '../../sim/world/sim-host.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { HELD_MS_MAX } from '../../src/log/leader/leadership/held-commit.ts';
import { PreparedKeys } from './prepared-keys.ts';

export interface Counts extends Totals {
  readonly roundTrips: number;
  /**
   * The bytes that the nodes have sent to each other. The strings of concurrent writers count for
   * one write each, because a command that takes longer lets them write more often.
   */
  readonly sentBytes: number;
  /** The longest wait of a concurrent writer. */
  readonly writerRoundTrips: number;
}

/** One measurement. Without the optional fields, it has fresh keys on a healthy, idle cluster. */
export interface Trial {
  readonly sweepCase: SweepCase;
  readonly size: number;
  readonly past?: 'edits' | 'deletes';
  readonly isNodeDown?: boolean;
  readonly writers?: 'same keys' | 'other keys';
  /** Whether the measured commands alternate n times in one pipeline. */
  readonly alternates?: boolean;
}

const ROUND_TRIP_MS = 8;
/** The time in which all replicas apply a committed write. */
const APPLY_MS = 3 * ROUND_TRIP_MS;
/** The time in which the nodes notice a crash, or purge tombstones. */
const SETTLING_MS = 10_000;
/** The time in which the nodes free the pages of a replaced string. */
const FREEING_MS = 1_000;
const HOUR_MS = 3_600_000;
const OTHER_REPLICAS = 2;
const WRITER_NODES = ['n1', 'n3', 'n3'];
/** A new connection runs few commands at a time, until it has seen that their replies are small. */
const WARM_UP = parseActions('each MGET none');

export class StateCluster {
  readonly #cluster: RedisCluster;
  readonly #client: RedisClient;
  #runCount = 0;
  #sentBytes = 0;
  /** The number of writes that the concurrent writers have begun during the measurement. */
  #writeCount = 0;

  private constructor(cluster: RedisCluster) {
    this.#cluster = cluster;
    this.#client = cluster.connect('n2');
    cluster.world.network.onFrame = (_from, _to, frame) => {
      this.#sentBytes += frame.length;
    };
  }

  static async start(isNodeDown: boolean): Promise<StateCluster> {
    const world = new SimWorld(1);
    const cluster = await RedisCluster.started(world, 3, {
      keyspaces: [DEFAULT_KEYSPACE, SECOND_DATABASE],
      storage: {},
      requestMs: 3_000,
      antiEntropyMs: HOUR_MS,
    });
    await decideFirstTopology(cluster);
    const leader = cluster.connect('n2');
    await world.settle(leader.send('INCR', 'first'));
    await world.settle(leader.send('SUBSCRIBE', 'news'));
    world.network.setQuality({ delayMsMin: ROUND_TRIP_MS / 2, delayMsMean: 0 });
    if (isNodeDown) {
      cluster.crash('n3');
      await world.runFor(SETTLING_MS);
    }
    return new StateCluster(cluster);
  }

  get runCount(): number {
    return this.#runCount;
  }

  /** Throws if a command does not get its expected reply. */
  measure(trial: Trial): Promise<Counts> {
    return this.#cluster.world.settle(this.#measure(trial), 3 * SETTLING_MS);
  }

  async #measure(trial: Trial): Promise<Counts> {
    const { alternates, sweepCase, writers } = trial;
    const { world } = this.#cluster;
    const others = writers === 'other keys' ? await this.#findWrittenKeys(trial) : undefined;
    const { bindings, run } = await this.#prepare(trial);
    const written = others ?? (writers && (await this.#findWrittenKeys(trial, bindings)));
    if (trial.past !== undefined) {
      await this.#addPast(trial, bindings);
      // Applying these writes and freeing their pages is not a cost of the measured commands.
      await world.sleep(sweepCase.dimension === 'bytes' ? FREEING_MS : HELD_MS_MAX.sparse);
    }
    await world.sleep(APPLY_MS);
    run.checkReplies([]);
    const stopWriters = written && (await this.#startWriters(written));
    let roundTrips = 0;
    let writerRoundTrips = 0;
    this.#sentBytes = 0;
    this.#writeCount = 0;
    const { steps, handlerRuns, heapBytes, loggedBytes } = await measureCost(
      this.#cluster,
      async () => {
        const sinceMs = world.nowMs;
        await (alternates ? run.alternate(sweepCase.measured) : run.perform(sweepCase.measured));
        roundTrips = (world.nowMs - sinceMs) / ROUND_TRIP_MS;
        writerRoundTrips = (await stopWriters?.()) ?? 0;
        await world.sleep(APPLY_MS);
      },
    );
    const furtherWrites = Math.max(0, this.#writeCount - WRITER_NODES.length);
    const furtherBytes = furtherWrites * OTHER_REPLICAS * (written?.writtenStringBytes ?? 0);
    const sentBytes = this.#sentBytes - furtherBytes;
    ok(sentBytes >= 0, 'the discount for concurrent writers is at most what the nodes have sent');
    const expected = expand(sweepCase.expected, bindings);
    if (run.findMissing(expected) !== undefined && !writers) await world.sleep(SETTLING_MS);
    // A writer can restore what the case has changed, so only unexpected errors count beside it.
    run.checkReplies(writers ? expected.filter((word) => word.startsWith('ERR')) : expected);
    run.close();
    return { steps, handlerRuns, heapBytes, loggedBytes, sentBytes, roundTrips, writerRoundTrips };
  }

  async #prepare({ alternates, size, sweepCase }: Trial) {
    const bindings = { size, prefix: `r${this.#runCount++}_` };
    const run = new CaseRun(this.#cluster, bindings);
    if (alternates) await run.perform(WARM_UP);
    await run.perform(sweepCase.preparation);
    return { bindings, run };
  }

  /** Without bindings, this prepares a second set of keys. */
  async #findWrittenKeys(trial: Trial, bindings?: Bindings): Promise<PreparedKeys> {
    if (bindings !== undefined) return PreparedKeys.find(this.#client, trial.sweepCase, bindings);
    const second = await this.#prepare(trial);
    second.run.close();
    return PreparedKeys.find(this.#client, trial.sweepCase, second.bindings);
  }

  async #addPast({ past, sweepCase }: Trial, bindings: Bindings): Promise<void> {
    const keys = await PreparedKeys.find(this.#client, sweepCase, bindings);
    if (past === 'edits') return keys.edit();
    if (sweepCase.dimension !== 'stored keys') return keys.deleteContent();
    await keys.deleteNeighbors();
    await this.#cluster.world.sleep(SETTLING_MS);
  }

  /** Returns a function that stops the writers, and returns their longest wait in round trips. */
  async #startWriters(keys: PreparedKeys): Promise<() => Promise<number>> {
    const { world } = this.#cluster;
    let isStopped = false;
    let longestMs = 0;
    const writing = WRITER_NODES.map(async (node, at) => {
      const client = this.#cluster.connect(node);
      await world.sleep((at * ROUND_TRIP_MS) / WRITER_NODES.length);
      while (!isStopped) {
        const sinceMs = world.nowMs;
        this.#writeCount += 1;
        await keys.write(client);
        longestMs = Math.max(longestMs, world.nowMs - sinceMs);
      }
      client.close();
    });
    const ending = Promise.all(writing);
    await Promise.race([ending, world.sleep(2 * ROUND_TRIP_MS)]);
    return async () => {
      isStopped = true;
      await ending;
      return longestMs / ROUND_TRIP_MS;
    };
  }
}

// A simulation run that is several times shorter than a run of scenario.ts. Clients use a
// linearizable keyspace and increment counters in a second keyspace, while nodes crash, freeze and
// lose their disks, the network fails and clocks jump. Some runs have membership changes instead of
// disk losses.
//
// The history of every linearizable key must be linearizable, and every acknowledged increment must
// count exactly once.

import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { SimCluster, TINY_STORAGE } from '../cluster/cluster.ts';
import { DiskLossGuard } from '../faults/disk-loss-guard.ts';
import { Moves } from '../faults/moves.ts';
import { SerialFaults } from '../faults/serial-faults.ts';
import { DiskInspector } from '../oracles/disk-inspector.ts';
import { History } from '../oracles/history.ts';
import { ProgressOracle } from '../oracles/progress-oracle.ts';
import { COUNTERS, CounterClients } from '../workloads/counter-clients.ts';
import { LINEAR, LinearClients } from '../workloads/linearizable-clients.ts';
import { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { Coverage } from './coverage.ts';
import { deliverHints, waitForRecovery } from './recovery.ts';
import type { Report } from './scenario.ts';

const CLIENTS = 6;
const FAULTS_MS = 8_000;
const MOVES_CHANCE = 0.1;
/**
 * Probability of tiny memtables and tables. It is low because they double the run time and rarely
 * matter here.
 */
const TINY_STORAGE_CHANCE = 0.25;
const FAULT_FREE_MS = 1_500;

export class ShortRun {
  readonly clients: LinearClients;
  readonly hasMoves: boolean;
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #random: SimRandom;
  readonly #history = new History();
  readonly #coverage = new Coverage();
  readonly #faults: SerialFaults;
  readonly #counters: CounterClients;
  readonly #moves: Moves;
  readonly #progress: ProgressOracle;

  constructor(seed: number, hasMoves?: boolean) {
    const coverage = this.#coverage;
    this.#world = new SimWorld(seed, { hear: (line) => coverage.addLogLine(line) });
    this.#random = this.#world.random.fork('faults');
    this.hasMoves = hasMoves ?? this.#random.chance(MOVES_CHANCE);
    this.#cluster = new SimCluster(this.#world, 3, {
      keyspaces: [DEFAULT_KEYSPACE, LINEAR, COUNTERS],
      storage: this.#random.chance(TINY_STORAGE_CHANCE) ? TINY_STORAGE : {},
      balancesLeaders: true,
      onEnd: (node) => coverage.addMetrics(node.metrics()),
    });
    this.clients = new LinearClients(this.#world, this.#cluster, this.#history);
    this.#progress = new ProgressOracle(this.#world, this.#cluster);
    this.clients.progress = this.#progress;
    this.#counters = new CounterClients(this.#world, this.#cluster, this.#history);
    const dependencies = { world: this.#world, cluster: this.#cluster, history: this.#history };
    this.#faults = new SerialFaults({
      ...dependencies,
      random: this.#random,
      mayLoseDisks: !this.hasMoves,
    });
    const inspector = new DiskInspector(this.#cluster, this.#history);
    this.#moves = new Moves({
      ...{ ...dependencies, lossGuard: new DiskLossGuard({ ...dependencies, inspector }) },
      ...{ dataCenters: undefined, startLater: (name) => this.#startLater(name) },
    });
  }

  async report(): Promise<Report> {
    const findings: string[] = [];
    try {
      await this.#simulate();
      findings.push(
        ...this.clients.nonLinearizableKeys().map((name) => `not linearizable: ${name}`),
      );
      findings.push(...this.#history.violations, ...this.#cluster.topologyHistory.violations);
    } catch (error) {
      findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
    }
    const [world, history, faults] = [this.#world, this.#history, this.#faults.counts];
    this.#progress.recordWrites(history, LINEAR.number);
    findings.push(...this.#progress.findings());
    const evidence = { history, faults, moves: this.#moves.counts };
    this.#coverage.addEvidence({ ...evidence, disks: new Map(), wiped: new Set() });
    const reads = [...this.clients.histories.values()].flat().filter(({ kind }) => kind === 'read');
    return {
      seed: world.seed,
      hash: world.traceHash(),
      faultProfile: this.hasMoves ? 'members come and go' : 'lost disks',
      nodes: this.#cluster.names.length,
      findings,
      acknowledged: history.acknowledged(),
      writes: history.writes.length,
      progress: this.#progress.counts(),
      reads: reads.length,
      readsFailed: reads.filter(({ outcome }) => outcome !== 'ok').length,
      sessionReads: 0,
      inspections: 0,
      faults,
      coverage: this.#coverage.counts,
      events: world.eventCount(),
      virtualMs: world.nowMs,
      tail: findings.length === 0 ? [] : world.traceLines(),
    };
  }

  /** Runs the clients under faults, then repairs the cluster and checks the counters. */
  async #simulate(): Promise<void> {
    const [clients, cluster, world] = [this.clients, this.#cluster, this.#world];
    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.running().every((node) => node.served().writes === 'all'));
    await world.runUntil(() => cluster.isRebuilt());
    const [counters, moves, { names }] = [this.#counters, this.#moves, cluster];
    const running = Array.from({ length: CLIENTS }, () => clients.run());
    running.push(counters.run());
    if (this.hasMoves) moves.start();
    await world.settle(this.#faults.injectFor(FAULTS_MS));
    moves.stop();
    await world.runFor(FAULT_FREE_MS);
    for (const each of [clients, counters]) each.isOpen = false;
    await world.settle(Promise.all(running));
    const nodes = { world, cluster, history: this.#history, names };
    await waitForRecovery(nodes);
    if (this.hasMoves) await moves.settle();
    await clients.sendDueRequests();
    await world.settle(clients.readAll());
    await deliverHints(nodes);
    this.#history.violations.push(...(await world.settle(counters.checkSums())));
    await world.settle(cluster.closeAll());
  }

  #startLater(name: string): void {
    this.#world.after(this.#random.between(10, 1_500), 'start', () => this.#faults.start(name));
  }
}

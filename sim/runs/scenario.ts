// One run of the simulator, in three phases. The run is fully determined by its seed.
//
// 1. Safety: clients use the cluster while the faults of a random profile occur.
// 2. Liveness: one node stays broken, and the other nodes must serve every request.
// 3. Convergence: all faults end, and read repair or anti-entropy makes the replicas equal. Then
//    the nodes stop, and the oracles compare their disks with the responses that clients received.

import type { Node } from '../../src/cluster/node/node.ts';
import { HINT_LIMITS } from '../../src/dynamo/replication/replica/hint-store.ts';
import type { EngineOptions } from '../../src/parts/storage/open-engine.ts';
import { type Saboteur, SimCluster, TINY_STORAGE } from '../cluster/cluster.ts';
import { DiskLossGuard, isHealthy } from '../faults/disk-loss-guard.ts';
import {
  type DataCenterLayout,
  describeFaults,
  type FaultProfile,
  generateFaultProfile,
  generateLayout,
} from '../faults/fault-profile.ts';
import { type FaultCounts, Faults } from '../faults/faults.ts';
import { AckWitness } from '../oracles/ack-witness.ts';
import { ArrivalWatch } from '../oracles/arrival-watch.ts';
import { DiskInspector } from '../oracles/disk-inspector.ts';
import { HintLedger } from '../oracles/hint-ledger.ts';
import { History } from '../oracles/history.ts';
import { judge } from '../oracles/oracles.ts';
import { type ProgressCounts, ProgressOracle } from '../oracles/progress-oracle.ts';
import { ReadWitness } from '../oracles/read-witness.ts';
import { RebuildWatch } from '../oracles/rebuild-watch.ts';
import { type ClientOptions, SimClient } from '../workloads/clients.ts';
import { CounterClients } from '../workloads/counter-clients.ts';
import { LINEAR, LinearClients } from '../workloads/linearizable-clients.ts';
import { PipelineClient, type PipelineOptions } from '../workloads/pipeline-client.ts';
import { SessionClient, type SessionOptions } from '../workloads/session-client.ts';
import type { SharedKeys } from '../workloads/shared-keys.ts';
import { SimWorld } from '../world/sim-host.ts';
import type { LogLine } from '../world/sim-machine.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { Coverage, type CoverageCounts } from './coverage.ts';
import { checkLivenessWithBrokenNode } from './liveness.ts';
import {
  compareAll,
  deliverHints,
  type RecoveredNodes,
  readAll,
  restart,
  waitForPurge,
  waitForRecovery,
} from './recovery.ts';

/** The client workload of a run. */
export interface Load {
  readonly clients: number;
  readonly sessions: number;
  /** Number of clients that send pipelines. */
  readonly pipelines: number;
  /** Number of clients of the linearizable keyspace. */
  readonly linear: number;
  /** Number of clients that increment counters. */
  readonly counters: number;
  /** Minimum and maximum number of operations per client. */
  readonly operations: readonly [number, number];
  /** Range of a client's mean think time between two operations, in milliseconds. */
  readonly thinkMs: readonly [number, number];
  readonly keys?: SharedKeys;
  readonly flushChance?: number;
  /**
   * Whether clients write only permanent data, so that no delete, expiry or flush can mask a lost
   * write. Random by default.
   */
  readonly isLasting?: boolean;
  /** Chance that an acknowledgement is checked on the disks. */
  readonly inspectionChance: number;
}

export interface ScenarioOptions {
  readonly saboteur?: Saboteur;
  /**
   * Storage options to use instead of the tiny memtables and tables, which flush and compact
   * constantly.
   */
  readonly storage?: EngineOptions;
  readonly sends?: ClientOptions['sends'];
  readonly after?: SessionOptions['after'];
  readonly isHasty?: PipelineOptions['isHasty'];
  /** Ends the run as soon as an oracle reports a matching violation. */
  readonly stopsAt?: RegExp | undefined;
  /** Overrides for `DEFAULT_LOAD`. */
  readonly load?: Partial<Load> | undefined;
  /** Overrides the randomly chosen number of nodes. */
  readonly nodes?: number | undefined;
  /** Overrides parts of the randomly generated fault profile. */
  readonly faultProfile?: Partial<FaultProfile> | undefined;
}

export interface Report {
  readonly seed: number;
  readonly hash: string;
  readonly faultProfile: string;
  readonly nodes: number;
  readonly findings: readonly string[];
  readonly acknowledged: number;
  readonly writes: number;
  readonly progress: ProgressCounts;
  readonly reads: number;
  readonly readsFailed: number;
  readonly sessionReads: number;
  /** Number of acknowledgements that were verified against the disks when they arrived. */
  readonly inspections: number;
  readonly faults: Readonly<FaultCounts>;
  /** Maps each situation of coverage.ts to its number of occurrences. */
  readonly coverage: Readonly<CoverageCounts>;
  readonly events: number;
  readonly virtualMs: number;
  /** The last events and log lines of the run; empty if there are no findings. */
  readonly tail: readonly string[];
}

const DEFAULT_LOAD: Load = {
  clients: 4,
  sessions: 2,
  pipelines: 2,
  linear: 2,
  counters: 1,
  operations: [20, 60],
  thinkMs: [5, 200],
  inspectionChance: 0.03,
};

/**
 * Time for each node to record durably that its slots are complete. Without that record, a node
 * would rebuild its slots after a power cut, which requires all other nodes, including the node
 * that stays broken.
 */
const RECORD_MS = 50;
/** Time limit for rebuilding a few dozen keys. */
const REBUILD_MS_MAX = 60_000;
const POLL_INTERVAL_MS = 100;
/**
 * Allows more sealed memtables, because a rebuilding node writes one record per keyspace at once
 * and each record fills a tiny memtable. With a lower limit the node would repeatedly reject its
 * own records.
 */
const STORAGE: EngineOptions = { ...TINY_STORAGE, sealedMax: 6 };
/**
 * Probability that a run writes only permanent data. Most other runs flush a keyspace, which may
 * legitimately delete earlier writes.
 */
const PERMANENT_DATA_CHANCE = 0.4;
/** A hint store size that fits about five keys; the clients write about a dozen. */
const SMALL_HINT_BYTES = 100;
/** The hint window is longer than a run, so hints are rejected only for lack of space. */
const HINT_WINDOW_MS = HINT_LIMITS.windowMs;

export async function runScenario(seed: number, options: ScenarioOptions = {}): Promise<Report> {
  const coverage = new Coverage();
  const hear = (line: LogLine) => {
    coverage.addLogLine(line);
    if (line.event === 'topology') arrivals.handleTopologyChange();
    if (line.event === 'damaged slots dropped') lossGuard.recordCorruption(line.node);
    if (line.event === 'node started' || line.event === 'incarnation-renewed') {
      history.noteIncarnation(line.node, Number(line.fields?.incarnation));
    }
  };
  const world = new SimWorld(seed, { hear });
  const rng = world.random.fork('scenario');
  const faultProfile = { ...generateFaultProfile(rng), ...options.faultProfile };
  const onEnd = (node: Node, name: string) => {
    const metrics = node.metrics();
    coverage.addMetrics(metrics);
    if (metrics.slotsRebuilding > 0) lossGuard.noteRebuilding(name);
  };
  const hintLimits = {
    bytesMax: rng.pick([SMALL_HINT_BYTES, HINT_LIMITS.bytesMax]),
    windowMs: HINT_WINDOW_MS,
  };
  const drawn = rng.pick([3, 3, 4, 5]);
  const size = options.nodes ?? drawn;
  const places = generateLayout(world.random.fork('places'), size);
  const { storage = STORAGE } = options;
  const cluster = new SimCluster(world, size, {
    balancesLeaders: true,
    ...options,
    storage,
    hintLimits,
    onEnd,
    ...places,
  });
  const history = new History();
  const inspector = new DiskInspector(cluster, history);
  const lossGuard = new DiskLossGuard({ world, cluster, history, inspector });
  const { dataCenters, levels } = places;
  const faultDependencies = { world, cluster, lossGuard, inspector, history, dataCenters };
  const faults = new Faults(faultDependencies, faultProfile);
  const areClocksRight = !faultProfile.hasSkewedClocks && !faultProfile.hasClockJumps;
  const areDisksIntact = () => !faults.hasDestroyed;
  const arrivals = new ArrivalWatch({ cluster, history, inspector, areDisksIntact });
  const isDrawn = world.random.fork('lasting').chance(PERMANENT_DATA_CHANCE);
  const mayLast = isDrawn && options.load?.flushChance === undefined;
  const isLasting = options.load?.isLasting ?? mayLast;
  const linear = new LinearClients(world, cluster, history);
  const progress = new ProgressOracle(world, cluster);
  linear.progress = progress;
  const counters = new CounterClients(world, cluster, history);
  const run: Run = {
    ...{ world, cluster, history, inspector, faults, rng, options, levels, areClocksRight },
    ...{ isLasting, linear, counters },
  };
  const findings: string[] = [];
  const stopIfDetected = () => {
    history.violations.push(...cluster.topologyHistory.violations.splice(0));
    const found = history.violations.find((violation) => options.stopsAt?.test(violation));
    if (found !== undefined) throw new Error(`it was stopped at "${found}"`);
  };
  if (options.stopsAt !== undefined) world.observe(POLL_INTERVAL_MS, stopIfDetected);
  try {
    await runUnderFaults(run);
    await rebuildAll(run);
    if (faultProfile.hasMoves) await settleMembers(run);
    await world.settle(arrivals.finish());
    const hasPipelines = (options.load?.pipelines ?? DEFAULT_LOAD.pipelines) > 0;
    await checkLivenessWithBrokenNode({ ...run, hasPipelines });
    await healAndStop(run);
    const holders = (name: string) => cluster.holders(name);
    const disks = await disksOf(run);
    const areDisksIntact = !faults.hasDestroyed;
    history.violations.push(...cluster.topologyHistory.violations);
    findings.push(...judge({ history, disks, holders, areClocksRight, areDisksIntact }));
    findings.push(
      ...linear.nonLinearizableKeys().map((name) => `not linearizable: ${LINEAR.number}/${name}`),
    );
    const { counts, moves, wiped } = faults;
    coverage.addEvidence({ history, faults: counts, disks, wiped, moves: moves.counts });
  } catch (error) {
    findings.push(...history.violations);
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  progress.recordWrites(history, LINEAR.number);
  findings.push(...progress.findings());
  return {
    seed,
    hash: world.traceHash(),
    faultProfile: describeFaults(faultProfile),
    nodes: cluster.names.length,
    findings,
    acknowledged: history.acknowledged(),
    writes: history.writes.length,
    progress: progress.counts(),
    reads: history.reads,
    readsFailed: history.readsFailed,
    sessionReads: history.sessionReads.length,
    inspections: history.inspections,
    faults: faults.counts,
    coverage: coverage.counts,
    events: world.eventCount(),
    virtualMs: world.nowMs,
    tail: findings.length === 0 ? [] : world.traceLines(),
  };
}

interface Run {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly inspector: DiskInspector;
  readonly faults: Faults;
  readonly rng: SimRandom;
  readonly options: ScenarioOptions;
  readonly levels: DataCenterLayout['levels'];
  readonly areClocksRight: boolean;
  readonly isLasting: boolean;
  readonly linear: LinearClients;
  readonly counters: CounterClients;
}

/** Phase 1: clients work while the faults of the profile occur. */
async function runUnderFaults(run: Run): Promise<void> {
  const { world, cluster, history, inspector, faults, rng, options, levels, isLasting } = run;
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().hasQuorum));
  await world.runUntil(() => isRebuilt(cluster));
  await world.runFor(RECORD_MS);
  faults.start();
  const areDisksIntact = () => !faults.hasDestroyed;
  const watch = new RebuildWatch({ world, cluster, history, areDisksIntact });
  watch.start();
  const { sends, after, isHasty } = options;
  const load: Load = { ...DEFAULT_LOAD, ...options.load };
  const { keys, flushChance } = load;
  const ledger = new HintLedger(cluster, history, areDisksIntact);
  const witnessDependencies = { ...run, random: rng.fork('witness') };
  const ackWitness = new AckWitness({ ...witnessDependencies, ledger }, load.inspectionChance);
  const readWitness = new ReadWitness({
    ...witnessDependencies,
    random: rng.fork('read witness'),
  });
  const pace = () => ({
    operations: rng.between(...load.operations),
    thinkMsMean: rng.between(...load.thinkMs),
  });
  const clients = Array.from({ length: load.clients }, (_, n) => {
    const work = { name: `${n}`, ...pace(), keys, flushChance, isLasting, levels, sends };
    return new SimClient(world, cluster, history, { ...work, ackWitness, readWitness });
  });
  const sessions = Array.from({ length: load.sessions }, (_, n) => {
    const work = { name: `s${n}`, ...pace(), after, ackWitness, readWitness };
    return new SessionClient(world, cluster, history, work);
  });
  const pipelines = Array.from({ length: load.pipelines }, (_, n) => {
    const work = { name: `p${n}`, ...pace(), keys, isHasty, ackWitness, readWitness };
    return new PipelineClient(world, cluster, history, work);
  });
  const all = [...clients, ...sessions, ...pipelines];
  const { linear, counters } = run;
  const others = [
    { count: load.linear, clients: linear },
    { count: load.counters, clients: counters },
  ];
  const running = others.flatMap(({ count, clients }) => {
    return Array.from({ length: count }, () => clients.run());
  });
  await world.settle(Promise.all(all.map((client) => client.run())));
  for (const { clients } of others) clients.isOpen = false;
  await world.settle(Promise.all(running));
  faults.stop();
  watch.stop();
  await world.settle(
    Promise.all([ackWitness, readWitness, inspector].map((each) => each.finish())),
  );
}

/**
 * Rebuilds the nodes that lost data. This must precede the liveness phase, which breaks one node,
 * because a rebuild needs all other nodes.
 */
async function rebuildAll({ world, cluster, history, faults }: Run): Promise<void> {
  if (!faults.hasDestroyed) return;
  const { names } = cluster;
  for (const name of names.filter((each) => faults.mayFailToStart(each))) {
    cluster.crash(name);
    const replace = async () => {
      await waitForRecovery({
        world,
        cluster,
        history,
        names: names.filter((each) => each !== name),
      });
      return await world.settle(faults.replaceCorruptDisk(name));
    };
    // Try the disk replacement twice, because a member whose loss was cancelled may return in the
    // meantime and deliver its hints.
    const isReplaced = (await replace()) || (await replace());
    if (!isReplaced) history.violations.push(`lost: ${name} had the last copy of something`);
  }
  await waitForRecovery({ world, cluster, history, names });
  await waitUntilIntact({ world, cluster, names });
}

/** Waits until all nodes are rebuilt and no disk has corruption. */
async function waitUntilIntact({
  world,
  cluster,
  names,
}: Omit<RecoveredNodes, 'history'>): Promise<void> {
  const areIntact = () => names.every((name) => isHealthy(cluster, world, name));
  for (let waitedMs = 0; !areIntact(); waitedMs += POLL_INTERVAL_MS) {
    if (waitedMs > REBUILD_MS_MAX) {
      const slots = names.map((name) => `${name}: ${cluster.slotsRebuilding(name)} slots`);
      throw new Error(`not rebuilt: ${slots}`);
    }
    await restart({ world, cluster, names });
    await world.runFor(POLL_INTERVAL_MS);
  }
}

/**
 * Completes the pending membership changes, so that all members have their slots, and starts no new
 * changes.
 */
async function settleMembers({ world, cluster, history, faults }: Run): Promise<void> {
  const { names } = cluster;
  await waitForRecovery({ world, cluster, history, names });
  await faults.moves.settle();
  await waitUntilIntact({ world, cluster, names });
}

function isRebuilt(cluster: SimCluster): boolean {
  return cluster.names.every((name) => !cluster.slotsRebuilding(name));
}

/** Phase 3: ends all faults, lets the replicas converge and stops the nodes. */
async function healAndStop(run: Run): Promise<void> {
  const { world, cluster, history, rng, linear, counters } = run;
  const nodes = { world, cluster, history, names: cluster.names };
  await waitForRecovery(nodes);
  await linear.sendDueRequests();
  await world.settle(linear.readAll());
  await deliverHints(nodes);
  if (rng.chance(0.5)) await readAll(nodes);
  else await compareAll(nodes);
  await waitForPurge(nodes);
  history.violations.push(...(await world.settle(counters.checkSums())));
  await world.settle(cluster.closeAll());
}

async function disksOf({ world, cluster, inspector }: Run) {
  const reading = cluster.names.map(async (name) => {
    return [name, await inspector.inspectFinal(name)] as const;
  });
  return new Map(await world.settle(Promise.all(reading)));
}

// One run of the simulator, in three phases. The seed decides everything in it.
//
// 1. Safety: clients work on a cluster while the faults of a drawn profile occur.
// 2. Liveness: one node stays broken, and the others must serve every request.
// 3. Healing: all faults end. Read repair or anti-entropy makes the replicas equal, the nodes stop,
// and the oracles compare their disks with what the clients were told.

import type { Node } from '../../src/node/node.ts';
import { HINT_LIMITS } from '../../src/replication/replica/hint-store.ts';
import type { EngineOptions } from '../../src/storage/open-engine.ts';
import { type Saboteur, SimCluster, TINY_STORAGE } from '../cluster/cluster.ts';
import { DiskLossGuard, isSound } from '../faults/disk-loss-guard.ts';
import {
  describeFaults,
  drawFaultProfile,
  drawPlaces,
  type FaultProfile,
  type Places,
} from '../faults/fault-profile.ts';
import { type FaultCounts, Faults } from '../faults/faults.ts';
import { AckWitness } from '../oracles/ack-witness.ts';
import { ArrivalWatch } from '../oracles/arrival-watch.ts';
import { DiskInspector } from '../oracles/disk-inspector.ts';
import { HintLedger } from '../oracles/hint-ledger.ts';
import { History } from '../oracles/history.ts';
import { judge } from '../oracles/oracles.ts';
import { ReadWitness } from '../oracles/read-witness.ts';
import { RebuildWatch } from '../oracles/rebuild-watch.ts';
import { type ClientOptions, SimClient } from '../workloads/clients.ts';
import { COUNTERS, CounterClients } from '../workloads/counter-clients.ts';
import { LINEAR, LinearClients } from '../workloads/linearizable-clients.ts';
import { PipelineClient, type PipelineOptions } from '../workloads/pipeline-client.ts';
import { SessionClient, type SessionOptions } from '../workloads/session-client.ts';
import type { SharedKeys } from '../workloads/shared-keys.ts';
import { TransactionClients } from '../workloads/transaction-clients.ts';
import { SimWorld } from '../world/sim-host.ts';
import type { LogLine } from '../world/sim-machine.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { Coverage, type CoverageCounts } from './coverage.ts';
import {
  compareAll,
  deliverHints,
  forgetDead,
  type HealedNodes,
  heal,
  readAll,
  restart,
} from './healing.ts';
import { liveOnWithoutOne } from './liveness.ts';

/** What the clients of a run do. */
export interface Load {
  readonly clients: number;
  readonly sessions: number;
  /** Clients that send pipelines. */
  readonly pipelines: number;
  /** Clients of a linearizable keyspace. */
  readonly linear: number;
  /** Clients that count. */
  readonly counters: number;
  /** Clients with transactions in the linearizable keyspace. */
  readonly transactions: number;
  /**
   * The same in a usual keyspace. Their outcomes do not name what was written, so the disk-loss
   * guard cannot know it: only for runs that destroy no disk.
   */
  readonly plainTransactions: number;
  /** Minimum and maximum per client. */
  readonly operations: readonly [number, number];
  /** Mean milliseconds between two operations of a client: minimum and maximum. */
  readonly thinkMs: readonly [number, number];
  readonly keys?: SharedKeys;
  readonly flushChance?: number;
  /** Whether clients write only what stays, so that nothing excuses a loss; drawn by default. */
  readonly isLasting?: boolean;
  /** Chance that an acknowledgement is checked on the disks. */
  readonly inspectionChance: number;
}

export interface ScenarioOptions {
  readonly saboteur?: Saboteur;
  /** Replaces the tiny memtables and tables that flush and compact all the time. */
  readonly storage?: EngineOptions;
  readonly sends?: ClientOptions['sends'];
  readonly after?: SessionOptions['after'];
  readonly isHasty?: PipelineOptions['isHasty'];
  /** Differences from USUAL_LOAD. */
  readonly load?: Partial<Load> | undefined;
  /** Replaces the number of nodes that the seed draws. */
  readonly nodes?: number | undefined;
  /** Replaces parts of the fault profile that the seed draws. */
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
  readonly reads: number;
  readonly readsFailed: number;
  readonly sessionReads: number;
  /** Acknowledgements that were checked on the disks at the moment they arrived. */
  readonly inspections: number;
  readonly faults: Readonly<FaultCounts>;
  /** How often each situation of coverage.ts occurred, by its name. */
  readonly coverage: Readonly<CoverageCounts>;
  readonly events: number;
  readonly virtualMs: number;
  /** The last events and log lines; empty if nothing was found. */
  readonly tail: readonly string[];
}

const USUAL_LOAD: Load = {
  clients: 4,
  sessions: 2,
  pipelines: 2,
  linear: 2,
  counters: 1,
  transactions: 1,
  plainTransactions: 0,
  operations: [20, 60],
  thinkMs: [5, 200],
  inspectionChance: 0.03,
};

/**
 * Time until each node has durably recorded that its slots are complete. Without that record a node
 * would rebuild them after a power cut, for which it needs all other nodes, even the one that stays
 * broken.
 */
const RECORD_MS = 50;
/** Limit for rebuilding a few dozen keys. */
const REBUILD_MS_MAX = 60_000;
const SOUND_STEP_MS = 100;
/**
 * A node that is rebuilt writes a record for each keyspace at once, and each fills such a memtable.
 * With fewer of them the node would refuse its own records again and again.
 */
const STORAGE: EngineOptions = { ...TINY_STORAGE, sealedMax: 6 };
/** Most other runs flush a keyspace, and what was written before may then be gone. */
const LASTING_CHANCE = 0.4;
/** Room for hints of some five keys; the clients write a dozen. */
const SMALL_HINT_BYTES = 100;
/** Longer than a run, so that hints are refused for lack of space only. */
const HINT_WINDOW_MS = HINT_LIMITS.windowMs;

export async function runScenario(seed: number, options: ScenarioOptions = {}): Promise<Report> {
  const coverage = new Coverage();
  const hear = (line: LogLine) => {
    coverage.hearLine(line);
    if (line.event === 'topology') arrivals.look();
    if (line.event === 'damaged slots dropped') lossGuard.noteDamaged(line.node);
    if (line.event === 'node started' || line.event === 'incarnation-renewed') {
      history.noteIncarnation(line.node, Number(line.fields?.incarnation));
    }
  };
  const world = new SimWorld(seed, { hear });
  const dice = world.random.fork('scenario');
  const faultProfile = { ...drawFaultProfile(dice), ...options.faultProfile };
  const onEnd = (node: Node, name: string) => {
    const metrics = node.metrics();
    coverage.addMetrics(metrics);
    if (metrics.slotsRebuilding > 0) lossGuard.noteRebuilding(name);
  };
  const hintLimits = {
    bytesMax: dice.pick([SMALL_HINT_BYTES, HINT_LIMITS.bytesMax]),
    windowMs: HINT_WINDOW_MS,
  };
  const drawn = dice.pick([3, 3, 4, 5]);
  const size = options.nodes ?? drawn;
  const places = drawPlaces(world.random.fork('places'), size);
  const { storage = STORAGE } = options;
  const cluster = new SimCluster(world, size, {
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
  const faultParts = { world, cluster, lossGuard, inspector, history, dataCenters };
  const faults = new Faults(faultParts, faultProfile);
  const areClocksRight = !faultProfile.hasSkewedClocks && !faultProfile.hasClockJumps;
  const areDisksIntact = () => !faults.hasDestroyed;
  const arrivals = new ArrivalWatch({ cluster, history, inspector, areDisksIntact });
  const isDrawn = world.random.fork('lasting').chance(LASTING_CHANCE);
  const mayLast = isDrawn && options.load?.flushChance === undefined;
  const isLasting = options.load?.isLasting ?? mayLast;
  const linear = new LinearClients(world, cluster, history);
  const counters = new CounterClients(world, cluster, history);
  const transactions = new TransactionClients({ world, cluster, history }, LINEAR.number);
  const plainTransactions = new TransactionClients({ world, cluster, history }, COUNTERS.number);
  const run: Run = {
    ...{ world, cluster, history, inspector, faults, dice, options, levels, areClocksRight },
    ...{ isLasting, linear, counters, transactions, plainTransactions },
  };
  const findings: string[] = [];
  try {
    await runUnderFaults(run);
    await rebuildAll(run);
    if (faultProfile.hasMoves) await settleMembers(run);
    await world.settle(arrivals.finish());
    const hasPipelines = (options.load?.pipelines ?? USUAL_LOAD.pipelines) > 0;
    await liveOnWithoutOne({ ...run, hasPipelines });
    await healAndStop(run);
    const holders = (name: string) => cluster.holders(name);
    const disks = await disksOf(run);
    const areDisksIntact = !faults.hasDestroyed;
    history.violations.push(...cluster.chronicle.violations);
    findings.push(...judge({ history, disks, holders, areClocksRight, areDisksIntact }));
    findings.push(...linear.wrong().map((name) => `not linearizable: ${LINEAR.number}/${name}`));
    const { counts, moves, wiped } = faults;
    coverage.addEvidence({ history, faults: counts, disks, wiped, moves: moves.counts });
  } catch (error) {
    findings.push(...history.violations);
    findings.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
  }
  return {
    seed,
    hash: world.traceHash(),
    faultProfile: describeFaults(faultProfile),
    nodes: cluster.names.length,
    findings,
    acknowledged: history.acknowledged(),
    writes: history.writes.length,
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
  readonly dice: SimRandom;
  readonly options: ScenarioOptions;
  readonly levels: Places['levels'];
  readonly areClocksRight: boolean;
  readonly isLasting: boolean;
  readonly linear: LinearClients;
  readonly counters: CounterClients;
  readonly transactions: TransactionClients;
  readonly plainTransactions: TransactionClients;
}

/** Phase 1: clients work while the faults of the profile occur. */
async function runUnderFaults(run: Run): Promise<void> {
  const { world, cluster, history, inspector, faults, dice, options, levels, isLasting } = run;
  await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
  await world.runUntil(() => cluster.running().every((node) => node.served().hasQuorum));
  await world.runUntil(() => isRebuilt(cluster));
  await world.runFor(RECORD_MS);
  faults.start();
  const areDisksIntact = () => !faults.hasDestroyed;
  const watch = new RebuildWatch({ world, cluster, history, areDisksIntact });
  watch.start();
  const { sends, after, isHasty } = options;
  const load: Load = { ...USUAL_LOAD, ...options.load };
  const { keys, flushChance } = load;
  const ledger = new HintLedger(cluster, history, areDisksIntact);
  const witnessParts = { ...run, random: dice.fork('witness') };
  const ackWitness = new AckWitness({ ...witnessParts, ledger }, load.inspectionChance);
  const readWitness = new ReadWitness({ ...witnessParts, random: dice.fork('read witness') });
  const pace = () => ({
    operations: dice.between(...load.operations),
    thinkMsMean: dice.between(...load.thinkMs),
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
  const { linear, counters, transactions, plainTransactions } = run;
  const others = [
    { count: load.linear, clients: linear },
    { count: load.counters, clients: counters },
    { count: load.plainTransactions, clients: plainTransactions },
    { count: load.transactions, clients: transactions },
  ];
  const asking = others.flatMap(({ count, clients }) => {
    return Array.from({ length: count }, () => clients.run());
  });
  await world.settle(Promise.all(all.map((client) => client.run())));
  for (const { clients } of others) clients.isOpen = false;
  await world.settle(Promise.all(asking));
  faults.stop();
  watch.stop();
  await world.settle(
    Promise.all([ackWitness, readWitness, inspector].map((each) => each.finish())),
  );
}

/**
 * Rebuilds nodes that lost data: a rebuild needs all other nodes, and the next phase takes one
 * away.
 */
async function rebuildAll({ world, cluster, history, faults }: Run): Promise<void> {
  if (!faults.hasDestroyed) return;
  const { names } = cluster;
  for (const name of names.filter((each) => faults.isRefusing(each))) {
    cluster.crash(name);
    const replace = async () => {
      await heal({ world, cluster, history, names: names.filter((each) => each !== name) });
      return await world.settle(faults.replaceRotten(name));
    };
    // A member that was to be lost and was spared may come back meanwhile, and bring its hints.
    const isReplaced = (await replace()) || (await replace());
    if (!isReplaced) history.violations.push(`lost: ${name} had the last copy of something`);
  }
  await heal({ world, cluster, history, names });
  await soundness({ world, cluster, names });
}

/** Waits until all nodes are complete, and no disk has damage. */
async function soundness({ world, cluster, names }: Omit<HealedNodes, 'history'>): Promise<void> {
  const areSound = () => names.every((name) => isSound(cluster, world, name));
  for (let waitedMs = 0; !areSound(); waitedMs += SOUND_STEP_MS) {
    if (waitedMs > REBUILD_MS_MAX) {
      const slots = names.map((name) => `${name}: ${cluster.slotsRebuilding(name)} slots`);
      throw new Error(`not rebuilt: ${slots}`);
    }
    await restart({ world, cluster, names });
    await world.runFor(SOUND_STEP_MS);
  }
}

/** Members come and go until all of them have their slots, and then no more. */
async function settleMembers({ world, cluster, history, faults }: Run): Promise<void> {
  const { names } = cluster;
  await heal({ world, cluster, history, names });
  await faults.moves.settle();
  await soundness({ world, cluster, names });
}

function isRebuilt(cluster: SimCluster): boolean {
  return cluster.names.every((name) => !cluster.slotsRebuilding(name));
}

/** Phase 3. */
async function healAndStop(run: Run): Promise<void> {
  const { world, cluster, history, dice, linear, counters } = run;
  const nodes = { world, cluster, history, names: cluster.names };
  await heal(nodes);
  await world.settle(linear.readAll());
  await world.settle(run.transactions.finish());
  await world.settle(run.plainTransactions.finish());
  await deliverHints(nodes);
  if (dice.chance(0.5)) await readAll(nodes);
  else await compareAll(nodes);
  await forgetDead(nodes);
  history.violations.push(...(await world.settle(counters.miscounted())));
  await world.settle(cluster.closeAll());
}

async function disksOf({ world, cluster, inspector }: Run) {
  const reading = cluster.names.map(async (name) => {
    return [name, await inspector.inspectFinal(name)] as const;
  });
  return new Map(await world.settle(Promise.all(reading)));
}

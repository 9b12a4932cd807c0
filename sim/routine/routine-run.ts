// A simulated run without faults: routine events happen one at a time (events/events.ts), while
// clients use the usual patterns together (patterns/patterns.ts). A guard that drops, disconnects
// or waits satisfies the oracles of the other runs. This oracle excuses nothing:
//
//   clients.ts       no error and no closed connection, unless the client's own node stops
//   patterns/        every write takes effect once
//   subscribers.ts   each message and each keyspace event arrives once, and in order
//   lifetimes.ts     a key lives as long as it says
//   operator.ts      each step ends by itself, the cluster is healthy, and space is freed
//   this file        after each event, TIME returns to the clocks

import { OLDEST_RELEASE, OWN_RELEASE } from '../../src/base/release.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import type { CommandSet } from '../../src/server/resp/connection/pipeline.ts';
import { DaemonCluster } from '../cluster/daemon-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { printLogLine } from '../world/sim-machine.ts';
import { Application } from './application.ts';
import { Clients, UnknownOutcome } from './clients.ts';
import type { RoutineEvent } from './events/event.ts';
import { EVENTS } from './events/events.ts';
import { Findings } from './findings.ts';
import { Lifetimes } from './lifetimes.ts';
import { EndlessStep, Operator, STEP_MS_MAX } from './operator.ts';
import { checkRecords, writeRecords } from './records.ts';
import { DELIVERY_MS, Subscribers } from './subscribers.ts';

/** What the seed chooses unless it is given. */
export interface RoutineChoices {
  /** A cluster of more than three nodes grows to its size before the first event. */
  readonly nodes?: number | undefined;
  readonly events?: readonly string[] | undefined;
  readonly printsLog?: boolean | undefined;
}

/** How a canary breaks the nodes. */
export interface Defect {
  readonly commands?: CommandSet;
  readonly onOpen?: DaemonCluster['onOpen'];
}

export interface RoutineReport {
  readonly seed: number;
  readonly hash: string;
  readonly nodes: number;
  readonly eventClasses: string;
  readonly isSpread: boolean;
  readonly events: readonly string[];
  readonly completedEvents: readonly string[];
  readonly rounds: number;
  readonly streams: number;
  /** The reads that the holder of a lease has answered alone. */
  readonly localReads: number;
  readonly virtualMs: number;
  readonly findings: readonly string[];
}

/** A run with this event begins with it, on nodes of the oldest release: all gates are closed. */
const UPGRADE = 'upgrade';
const FOUNDERS = 3;
const EVENTS_PER_RUN = 4;
/** Clients work for this long before and after each event. */
const QUIET_MS = 3_000;
const RUN_MS_MAX = 3_600_000;
/** Cluster time may gain only 0.1 %, because a time to live would otherwise end early. */
const TIME_BEHIND_MS_MAX = 500;
const TIME_AHEAD_MS_MAX = 10;
const TIME_POLL_MS = 500;

/**
 * The settings of real nodes, scaled to little data: a few kilobytes make a table, which is soon
 * scrubbed, and a move or a rebuild takes seconds.
 */
const CLUSTER_OPTIONS = {
  storage: { memtableBytesMax: 64 * 1024, scrubPeriodMs: 4_000 },
  requestMs: 3_000,
  antiEntropyMs: 10_000,
  purgePauseMs: 5_000,
  expiryGraceMs: 5_000,
  moveBytesPerSecond: 50_000,
  balancesLeaders: true,
};

export function runRoutine(
  seed: number,
  choices: RoutineChoices = {},
  defect: Defect = {},
): Promise<RoutineReport> {
  return new RoutineRun(seed, choices, defect).run();
}

class RoutineRun {
  readonly #cluster: DaemonCluster;
  readonly #world: SimWorld;
  readonly #plan: Pick<RoutineReport, 'nodes' | 'events' | 'eventClasses' | 'isSpread'>;
  readonly #completedEvents: string[] = [];
  readonly #findings: Findings;
  readonly #clients: Clients;
  readonly #subscribers: Subscribers;
  readonly #lifetimes: Lifetimes;
  readonly #operator: Operator;
  readonly #application: Application;
  #localReadCount = 0;

  constructor(seed: number, choices: RoutineChoices, { commands, onOpen }: Defect) {
    const hear = choices.printsLog ? printLogLine : undefined;
    const world = new SimWorld(seed, { linesKept: 0, hear });
    world.network.setQuality({ isLikeTcp: true });
    const random = world.random.fork('plan');
    const nodes = random.pick([3, 6]);
    // With the events of all writes, SET needs a leader. With expiries alone, it stays plain.
    const eventClasses = random.pick(['AK', 'xK']);
    // By default, the cluster keeps so small a keyspace on three nodes.
    const isSpread = seed % 4 !== 0;
    const chosen = choices.events ?? random.shuffle(Object.keys(EVENTS)).slice(0, EVENTS_PER_RUN);
    const events = chosen.toSorted((a, b) => Number(b === UPGRADE) - Number(a === UPGRADE));
    this.#plan = { nodes: choices.nodes ?? nodes, events, eventClasses, isSpread };
    this.#world = world;
    this.#cluster = new DaemonCluster(world, FOUNDERS, {
      ...CLUSTER_OPTIONS,
      keyspaces: [DEFAULT_KEYSPACE],
      ...(isSpread && { gatherBytesMax: 0 }),
      release: events.includes(UPGRADE) ? OLDEST_RELEASE : OWN_RELEASE,
      server: { notifyKeyspaceEvents: eventClasses, commands },
      onEnd: (node) => this.#countLocalReads(node),
    });
    this.#cluster.onOpen = onOpen;
    const findings = new Findings(world);
    const clients = new Clients(this.#cluster, findings);
    this.#findings = findings;
    this.#clients = clients;
    this.#subscribers = new Subscribers(world, clients, findings);
    this.#lifetimes = new Lifetimes(world, findings);
    this.#operator = new Operator(this.#cluster, clients, this.#subscribers);
    this.#application = new Application({
      world,
      clients,
      findings,
      subscribers: this.#subscribers,
      lifetimes: this.#lifetimes,
      random: world.random.fork('application'),
      hasWriteEvents: eventClasses === 'AK',
    });
  }

  async run(): Promise<RoutineReport> {
    const world = this.#world;
    try {
      await world.settle(this.#playAll(), RUN_MS_MAX);
    } catch (error) {
      if (error instanceof EndlessStep) this.#findings.add('endless step', error.message);
      // The request that has failed is a finding already.
      else if (!(error instanceof UnknownOutcome)) throw error;
    }
    this.#subscribers.check();
    for (const node of this.#cluster.running()) this.#countLocalReads(node);
    return {
      ...this.#plan,
      seed: world.seed,
      hash: world.traceHash(),
      completedEvents: this.#completedEvents,
      rounds: this.#application.completed.values().reduce((sum, count) => sum + count),
      streams: this.#subscribers.checkedCount,
      localReads: this.#localReadCount,
      virtualMs: world.nowMs,
      findings: this.#findings.list(),
    };
  }

  #countLocalReads(node: Node): void {
    this.#localReadCount += node.metrics().fastPath.leases.localReads;
  }

  async #playAll(): Promise<void> {
    await this.#growCluster();
    this.#application.start();
    const { events } = this.#plan;
    if (events[0] === UPGRADE) await this.#playEvent(UPGRADE);
    this.#subscribers.followKeyspaceEvents();
    for (const name of events.filter((each) => each !== UPGRADE)) await this.#playEvent(name);
    await this.#world.sleep(QUIET_MS);
    await this.#finish();
  }

  async #growCluster(): Promise<void> {
    await this.#operator.start(...this.#cluster.names);
    await writeRecords(this.#clients);
    while (this.#cluster.names.length < this.#plan.nodes) await this.#operator.join();
    await this.#checkClusterAtRest();
  }

  async #playEvent(name: string): Promise<void> {
    const world = this.#world;
    await world.sleep(QUIET_MS);
    this.#findings.beginEvent(name);
    await (EVENTS[name] as RoutineEvent)({
      world,
      random: world.random,
      cluster: this.#cluster,
      operator: this.#operator,
      application: this.#application,
      lifetimes: this.#lifetimes,
    });
    await this.#checkClusterAtRest();
    this.#completedEvents.push(name);
  }

  /** What must hold after each event, as soon as the cluster has had time for it. */
  async #checkClusterAtRest(): Promise<void> {
    await Promise.all([this.#waitForTime(), this.#operator.waitUntilHealthy()]);
  }

  /** Waits until TIME on each node is near the clock of its machine. All clocks are right. */
  async #waitForTime(): Promise<void> {
    const endMs = this.#world.nowMs + STEP_MS_MAX;
    for (const name of this.#clients.nodes) {
      const client = this.#clients.connect(name, 'the reader of TIME');
      for (; ; await this.#world.sleep(TIME_POLL_MS)) {
        const [time] = await this.#clients.sendOn(client, [['TIME']]);
        const [seconds, micros] = (time as string[]).map(Number) as [number, number];
        const aheadMs =
          seconds * 1_000 + micros / 1_000 - this.#cluster.machineOf(name).quartz.wallMs();
        if (aheadMs <= TIME_AHEAD_MS_MAX && aheadMs >= -TIME_BEHIND_MS_MAX) break;
        if (this.#world.nowMs < endMs) continue;
        return this.#findings.add(
          'wrong time',
          `TIME on ${name} is ${Math.round(aheadMs)} ms ahead`,
        );
      }
    }
    this.#lifetimes.recordAgreement();
  }

  async #finish(): Promise<void> {
    this.#application.isSuspended = true;
    try {
      await this.#operator.waitUntil('the clients have finished', () => this.#application.isIdle);
    } catch (error) {
      this.#clients.reportUnanswered();
      throw error;
    }
    await this.#world.sleep(DELIVERY_MS);
    await checkRecords(this.#clients, this.#findings);
    await this.#operator.waitUntilHealthy();
    await this.#operator.waitUntilFreed();
    for (const [name, count] of this.#application.completed) {
      if (count === 0) this.#findings.add('idle pattern', `no round of ${name} was completed`);
    }
  }
}

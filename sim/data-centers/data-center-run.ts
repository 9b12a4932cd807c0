// A simulated run with several data centers, whose links have a delay and a finite bandwidth.
// Clients write all types in each data center, while these events happen one at a time:
//
//   flap         a link that clients fill by 40 % stops for some seconds
//   node-crash   one node crashes, and starts again
//   cut          a data center is cut off, and returns
//   outage       all nodes of a data center crash, and start again
//   loss         data centers are lost, the operator gives them up, and their old nodes return
//   addition     new nodes join in the lost data centers, and the operator adds those again

import type { Host } from '../../src/base/host/host.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import type { CommandSet } from '../../src/server/resp/connection/pipeline.ts';
import { RedisDataCenters } from '../cluster/data-centers.ts';
import { Findings } from '../routine/findings.ts';
import { printLogLine } from '../world/sim-machine.ts';
import { SimRandom } from '../world/sim-random.ts';
import { AnnouncedWrites } from './announced-writes.ts';
import { Clients, type Write } from './clients.ts';
import { Operator } from './operator.ts';
import { CROSSING_MS, Oracles } from './oracles.ts';
import {
  BYTES_PER_SECOND,
  type DataCenterChoices,
  type EventName,
  makePlan,
  type Plan,
  parseLayout,
} from './plan.ts';
import { Subscribers } from './subscribers.ts';
import { type Rule, Violation } from './violation.ts';

/** How a canary breaks the cluster. */
export interface Defect {
  readonly commands?: CommandSet;
  readonly saboteur?: (host: Host) => Host;
  /** Called for each node before the clients begin. */
  readonly breakNode?: (node: Node, sim: RedisDataCenters) => void;
}

export interface DataCenterReport extends Plan {
  readonly seed: number;
  readonly hash: string;
  readonly completedEvents: readonly EventName[];
  readonly writes: number;
  /** The number of keys that a subscriber was told of, and has found. */
  readonly announcedWrites: number;
  readonly virtualMs: number;
  readonly findings: readonly string[];
}

const RUN_MS_MAX = 3_600_000;
/** Clients work for this long before each event. */
const QUIET_MS = 4_000;
/** The time within which the nodes notice a failure, and elect new leaders. */
const SETTLE_MS = 20_000;
const FILLED_SHARE = 0.4;
const FLAP_MS = { min: 500, max: 4_000 };
/** The rest of the bandwidth could carry the backlog of the longest flap in a fifth of this. */
const DRAIN_MS = 15_000;

/** The settings of real nodes, with smaller tables and earlier purges. */
const CLUSTER_OPTIONS = {
  storage: { memtableBytesMax: 512 * 1024 },
  requestMs: 3_000,
  antiEntropyMs: 10_000,
  purgePauseMs: 5_000,
  expiryGraceMs: 5_000,
  balancesLeaders: true,
};

export function runDataCenters(
  seed: number,
  choices: DataCenterChoices = {},
  defect: Defect = {},
): Promise<DataCenterReport> {
  return new DataCenterRun(seed, choices, defect).run();
}

class DataCenterRun {
  readonly #plan: Plan;
  readonly #random: SimRandom;
  readonly #defect: Defect;
  readonly #sim: RedisDataCenters;
  readonly #findings: Findings<Rule>;
  readonly #clients: Clients;
  readonly #operator: Operator;
  readonly #oracles: Oracles;
  readonly #subscribers: Subscribers;
  readonly #announced: AnnouncedWrites;
  readonly #completedEvents: EventName[] = [];
  /** The data centers that have not been lost. */
  #sites: readonly string[];

  constructor(seed: number, choices: DataCenterChoices, defect: Defect) {
    this.#random = new SimRandom(seed).fork('plan');
    this.#plan = makePlan(this.#random, choices);
    this.#defect = defect;
    const { delayMs, gossip, layout, level } = this.#plan;
    const { copies, nodes } = parseLayout(layout);
    const n = Object.values(copies).reduce((sum, count) => sum + count);
    const { commands, saboteur } = defect;
    const onRefused = (name: string): void => void sim.cluster.stop(name);
    const sim = new RedisDataCenters(seed, {
      sites: nodes,
      keyspace: { n, copies, r: level, w: level },
      link: { delayMs, bytesPerSecond: BYTES_PER_SECOND },
      gossip,
      cluster: { ...CLUSTER_OPTIONS, onRefused, saboteur, server: { commands } },
      world: { linesKept: 0, hear: choices.printsLog ? printLogLine : undefined },
    });
    sim.world.network.setQuality({ isLikeTcp: true });
    // This run counts no requests, so it need not decode the frames.
    sim.world.network.onFrame = undefined;
    this.#sim = sim;
    this.#sites = Object.keys(nodes);
    this.#findings = new Findings(sim.world);
    this.#clients = new Clients(sim);
    this.#operator = new Operator(sim);
    const report = (rule: Rule, text: string) => this.#findings.add(rule, text);
    this.#oracles = new Oracles(sim, this.#clients, report);
    this.#subscribers = new Subscribers(sim, report);
    this.#announced = new AnnouncedWrites(sim, (text) => report('overtaken write', text));
  }

  async run(): Promise<DataCenterReport> {
    const { cluster, world } = this.#sim;
    await this.#sim.start();
    for (const node of cluster.running()) this.#defect.breakNode?.(node, this.#sim);
    try {
      await world.settle(this.#playAll(), RUN_MS_MAX);
    } catch (error) {
      if (!(error instanceof Violation)) throw error;
      this.#findings.add(error.rule, error.message);
    }
    return {
      ...this.#plan,
      seed: world.seed,
      hash: world.traceHash(),
      completedEvents: this.#completedEvents,
      writes: this.#clients.acknowledged.length,
      announcedWrites: this.#announced.foundCount,
      virtualMs: world.nowMs,
      findings: this.#findings.list(),
    };
  }

  get #nodes(): string[] {
    return this.#sites.flatMap((site) => this.#sim.in(site));
  }

  async #playAll(): Promise<void> {
    await this.#operator.waitUntilHealthy(this.#nodes);
    this.#clients.start(this.#sites);
    const events: Record<EventName, () => Promise<void>> = {
      flap: () => this.#flap(),
      'node-crash': () => this.#interrupt([this.#random.pick(this.#nodes)], 'crash'),
      cut: () => this.#interrupt(this.#sim.in(this.#random.pick(this.#sites)), 'cut'),
      outage: () => this.#interrupt(this.#sim.in(this.#random.pick(this.#sites)), 'crash'),
      loss: () => this.#lose(),
      addition: () => this.#addAgain(),
    };
    for (const name of this.#plan.events) {
      await this.#sim.world.sleep(QUIET_MS);
      this.#findings.beginEvent(name);
      await events[name]();
      this.#completedEvents.push(name);
    }
  }

  async #flap(): Promise<void> {
    const { world } = this.#sim;
    const sites = this.#random.shuffle(this.#sites);
    const [one, other] = sites as [string, string];
    const checkSubscribers = await this.#subscribers.follow(sites);
    const endAnnouncements = await this.#announced.follow(sites);
    const load = new AbortController();
    void this.#clients.fillLink(one, FILLED_SHARE * BYTES_PER_SECOND, load.signal);
    await world.sleep(QUIET_MS);
    world.network.geography.stop(one, other);
    await world.sleep(this.#random.between(FLAP_MS.min, FLAP_MS.max));
    world.network.geography.resume(one, other);
    await world.sleep(DRAIN_MS);
    await this.#oracles.checkLinks(sites);
    load.abort();
    endAnnouncements();
    await checkSubscribers();
    await this.#checkAtRest();
  }

  async #interrupt(names: readonly string[], how: 'crash' | 'cut'): Promise<void> {
    // The messages of a node that crashes may be lost, which disconnects subscribers.
    const checkSubscribers = await this.#subscribers.follow(how === 'cut' ? this.#sites : []);
    const endAnnouncements = await this.#announced.follow(this.#sites);
    this.#takeAway(names, how);
    await this.#sim.world.sleep(SETTLE_MS);
    const running = this.#nodes.filter((name) => how === 'cut' || !names.includes(name));
    await this.#oracles.checkStatus(running);
    await this.#oracles.checkBackup(this.#random.shuffle(running));
    await this.#bringBack(names, how);
    await this.#checkAtRest();
    endAnnouncements();
    await checkSubscribers();
  }

  /** All nodes have recovered, and each data center has the writes of all others. */
  async #checkAtRest(writes = [...this.#clients.acknowledged]): Promise<void> {
    await this.#operator.waitUntilHealthy(this.#nodes);
    if (this.#sites.length > 1) await this.#sim.world.sleep(DRAIN_MS);
    await this.#oracles.checkLinks(this.#sites);
    await this.#oracles.checkService(this.#nodes);
    await this.#oracles.checkWrites(this.#pickReaders(), writes);
  }

  async #lose(): Promise<void> {
    const { cluster, world } = this.#sim;
    const random = this.#random;
    const lostCount = random.chance(0.7) ? 1 : this.#sites.length - 1;
    const lostSites = random.shuffle(this.#sites).slice(0, lostCount);
    const lostNodes = lostSites.flatMap((site) => this.#sim.in(site));
    const how = random.pick(['crash', 'cut'] as const);
    const crossedMs = world.nowMs - CROSSING_MS;
    this.#sites = this.#sites.filter((site) => !lostSites.includes(site));
    const survivors = this.#nodes;
    const checkSubscribers = await this.#subscribers.follow(this.#sites);
    this.#takeAway(lostNodes, how);
    // An impatient operator begins as soon as the status has the advice.
    if (random.chance(0.5)) {
      await world.sleep(SETTLE_MS);
      await this.#oracles.checkStatus(survivors);
    }
    await this.#operator.giveUp(lostSites, random.pick(survivors));
    const givenUpMs = world.nowMs;
    const isLost = ({ site }: Write) => lostSites.includes(site);
    const hasCrossed = (write: Write) => !isLost(write) || write.acknowledgedMs < crossedMs;
    await this.#checkAtRest(this.#clients.acknowledged.filter(hasCrossed));
    await this.#oracles.checkStatus(survivors);
    await this.#oracles.checkBackup(survivors);

    await this.#bringBack(lostNodes, how);
    await world.sleep(SETTLE_MS);
    const lateWrites = this.#clients.acknowledged.filter((write) => {
      return isLost(write) && write.sentMs > givenUpMs;
    });
    await this.#oracles.checkRefusal(survivors, { lostNodes, lateWrites });
    await this.#oracles.checkService(survivors);
    for (const name of lostNodes) {
      cluster.crash(name);
      cluster.dismiss(name);
    }
    this.#clients.acknowledged = this.#clients.acknowledged.filter(hasCrossed);
    await this.#checkAtRest();
    await checkSubscribers();
  }

  async #addAgain(): Promise<void> {
    const { nodes } = parseLayout(this.#plan.layout);
    for (const [site, count] of Object.entries(nodes)) {
      if (this.#sites.includes(site)) continue;
      const first = this.#sim.cluster.allMembers().length + 1;
      const names = Array.from({ length: count }, (_, index) => `n${first + index}`);
      await this.#operator.add(site, names, this.#random.pick(this.#nodes));
      this.#sites = [...this.#sites, site];
      await this.#operator.waitUntilHealthy(this.#nodes);
    }
    await this.#checkAtRest();
  }

  /** Picks one node in each data center. */
  #pickReaders(): string[] {
    return this.#sites.map((site) => this.#random.pick(this.#sim.in(site)));
  }

  #takeAway(names: readonly string[], how: 'crash' | 'cut'): void {
    const { cluster, world } = this.#sim;
    const others = cluster.names.filter((name) => !names.includes(name));
    if (how === 'cut') world.network.partition(names, others);
    else for (const name of names) cluster.crash(name);
  }

  async #bringBack(names: readonly string[], how: 'crash' | 'cut'): Promise<void> {
    const { cluster, world } = this.#sim;
    if (how === 'cut') world.network.healAll();
    else await Promise.all(names.map((name) => cluster.start(name)));
  }
}

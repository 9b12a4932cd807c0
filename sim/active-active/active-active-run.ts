// A simulation run for an active-active keyspace in two or three data centers. Clients work in each
// data center for four rounds (workload.ts):
//
//   cut      One data center is cut off for a while. No mergeable command may fail.
//   faults   The faults of a random profile strike, and whole data centers are cut off.
//   cut      The same as at first, with the keys, the members and the clocks that the faults left.
//   deletes  Clients delete all keys, which must then be purged.
//
// After each round, the replicas converge. Then the values on all disks must be equal
// (replicas.ts), and each read must agree with a model (key-model.ts, locks.ts).

import { ACTIVE_ACTIVE } from '../../src/dynamo/protocol/keyspace.ts';
import type { CommandSet } from '../../src/server/resp/connection/pipeline.ts';
import { type ClusterOptions, TINY_STORAGE } from '../cluster/cluster.ts';
import { RedisDataCenters } from '../cluster/data-centers.ts';
import { AnnouncedWrites } from '../data-centers/announced-writes.ts';
import { type Layout, parseLayout } from '../data-centers/plan.ts';
import { DiskLossGuard } from '../faults/disk-loss-guard.ts';
import {
  describeFaults,
  type FaultProfile,
  generateFaultProfile,
} from '../faults/fault-profile.ts';
import { Faults } from '../faults/faults.ts';
import { DiskInspector } from '../oracles/disk-inspector.ts';
import { History } from '../oracles/history.ts';
import { Findings } from '../routine/findings.ts';
import { Coverage } from '../runs/coverage.ts';
import { compareAll, deliverHints, waitForRecovery } from '../runs/recovery.ts';
import type { Report } from '../runs/scenario.ts';
import { EXCLUDED, waitUntilRebuilt } from '../runs/serial-run.ts';
import { type LogLine, printLogLine } from '../world/sim-machine.ts';
import { SimRandom } from '../world/sim-random.ts';
import type { Exchange } from './connection.ts';
import { describeRequest, type Round, type Rule } from './history.ts';
import { findUnequalReplicas, findUnpurgedKeys } from './replicas.ts';
import { ActiveActiveWorkload } from './workload.ts';

type RoundKind = 'cut' | 'faults' | 'deletes';

/** What the seed chooses unless it is given. */
export interface ActiveActiveChoices {
  /** See DataCenterChoices. */
  readonly layout?: string | undefined;
  readonly rounds?: readonly RoundKind[] | undefined;
  readonly faultProfile?: Partial<FaultProfile> | undefined;
  /** Whether to print the log lines of the nodes, and the requests of each round. */
  readonly printsLog?: boolean | undefined;
}

/** How a canary breaks the cluster. */
export interface Defect extends Pick<ClusterOptions, 'purgePauseMs' | 'saboteur'> {
  readonly commands?: CommandSet;
}

export interface ActiveActiveReport extends Report {
  readonly grants: number;
}

const LAYOUTS = ['3+3', '3+3', '3+2', '2+2', '2+2+1', '2+1', '1+1', '1+1+1', '3/4+2/3', '2/3+2/3'];
const ROUNDS: readonly RoundKind[] = ['cut', 'faults', 'cut', 'deletes'];
const BYTES_PER_SECOND = 10_000_000;
/** The shortest cut goes unnoticed, and the longest outlasts the 15 s for which writes race. */
const CUTS_MS = [500, 4_000, 8_000, 20_000];
/** Clients work for this long before and after a cut. */
const CONNECTED_MS = 1_500;
const FAULTS_MS = 10_000;
/** The mean time between two cuts of a data center among the faults, and their mean length. */
const RANDOM_CUT_MS = 2_000;
const CUT_SAMPLE_MS = 50;
/** A link with a longer delay counts as cut. */
const DELAY_MS_MAX = 200;
const TINY_STORAGE_CHANCE = 0.2;

export function runActiveActive(
  seed: number,
  choices: ActiveActiveChoices = {},
  defect: Defect = {},
): Promise<ActiveActiveReport> {
  return new ActiveActiveRun(seed, choices, defect).run();
}

class ActiveActiveRun {
  readonly #choices: ActiveActiveChoices;
  readonly #random: SimRandom;
  readonly #layout: Layout;
  readonly #sites: readonly string[];
  readonly #isSloppy: boolean;
  readonly #profile: FaultProfile;
  readonly #setting: string;
  readonly #sim: RedisDataCenters;
  readonly #coverage = new Coverage();
  readonly #history = new History();
  readonly #lossGuard: DiskLossGuard;
  readonly #faults: Faults;
  readonly #findings: Findings<Rule>;
  readonly #workload: ActiveActiveWorkload;
  readonly #announced: AnnouncedWrites;
  #roundCount = 0;
  #areClocksRight = true;

  constructor(seed: number, choices: ActiveActiveChoices, { commands, ...defect }: Defect) {
    const random = new SimRandom(seed).fork('plan');
    const drawnLayout = random.pick(LAYOUTS);
    const layout = choices.layout ?? drawnLayout;
    const delayMs = random.pick([2, 10, 40]);
    this.#choices = choices;
    this.#random = random;
    this.#layout = parseLayout(layout);
    this.#isSloppy = random.chance(0.5);
    this.#profile = { ...generateFaultProfile(random), ...choices.faultProfile, ...EXCLUDED };
    this.#setting = `${layout}, ${this.#isSloppy ? 'sloppy' : 'strict'}, ${delayMs} ms`;
    const { copies, nodes } = this.#layout;
    const minimumLayout = listDataCenters(copies);
    this.#sites = Object.keys(nodes);
    this.#sim = new RedisDataCenters(seed, {
      sites: nodes,
      keyspace: { ...ACTIVE_ACTIVE, n: minimumLayout.length, copies, isSloppy: this.#isSloppy },
      link: { delayMs, bytesPerSecond: BYTES_PER_SECOND },
      gossip: delayMs > 10 ? 'wan' : 'lan',
      storage: random.chance(TINY_STORAGE_CHANCE) ? { ...TINY_STORAGE, sealedMax: 6 } : {},
      antiEntropyMs: 3_000,
      cluster: {
        ...defect,
        server: { commands },
        balancesLeaders: true,
        onEnd: (node, name) => {
          this.#coverage.addMetrics(node.metrics());
          if (node.metrics().slotsRebuilding > 0) this.#lossGuard.noteRebuilding(name);
        },
      },
      world: { linesKept: 0, hear: (line) => this.#hear(line) },
    });
    const { cluster, world } = this.#sim;
    // This run counts no requests, so it need not decode the frames.
    world.network.onFrame = undefined;
    const history = this.#history;
    const parts = { world, cluster, history, inspector: new DiskInspector(cluster, history) };
    const hasSingleCopies = Object.values(copies).includes(1);
    this.#lossGuard = new DiskLossGuard({ ...parts, hasSingleCopies });
    this.#faults = new Faults(
      { ...parts, lossGuard: this.#lossGuard, dataCenters: listDataCenters(nodes), minimumLayout },
      this.#profile,
    );
    this.#findings = new Findings(world);
    this.#announced = new AnnouncedWrites(this.#sim, (text) => {
      this.#findings.add('overtaken write', text);
    });
    this.#workload = new ActiveActiveWorkload(this.#sim, (rule, text) => {
      this.#findings.add(rule, text);
    });
  }

  async run(): Promise<ActiveActiveReport> {
    const { cluster, world } = this.#sim;
    const failures: string[] = [];
    const plays: Record<RoundKind, () => Promise<void>> = {
      cut: () => this.#playCut(),
      faults: () => this.#playFaults(),
      deletes: () => this.#playDeletes(),
    };
    try {
      await this.#sim.start();
      for (const kind of this.#choices.rounds ?? ROUNDS) {
        this.#findings.beginEvent(kind);
        world.network.setQuality({ isLikeTcp: true });
        await plays[kind]();
        await this.#checkAtRest();
      }
      await world.settle(cluster.closeAll());
    } catch (error) {
      failures.push(`the run itself failed: ${error instanceof Error ? error.stack : error}`);
    }
    if (this.#choices.printsLog) this.#workload.exchanges.forEach(printExchange);
    return this.#createReport(failures);
  }

  #hear(line: LogLine): void {
    this.#coverage.addLogLine(line);
    if (line.event === 'damaged slots dropped') this.#lossGuard.recordCorruption(line.node);
    if (this.#choices.printsLog) printLogLine(line);
  }

  #beginRound(): Round {
    const areClocksRight = this.#areClocksRight;
    return {
      number: ++this.#roundCount,
      cut: undefined,
      doQuorumsOverlap: true,
      cutsAfterLoss: [],
      areClocksRight,
    };
  }

  async #playCut(): Promise<void> {
    const { world } = this.#sim;
    const endAnnouncements = await world.settle(this.#announced.follow(this.#sites));
    const round = this.#beginRound();
    const cutMs = this.#random.pick(CUTS_MS);
    const site = this.#random.pick(this.#sites);
    const fromMs = world.nowMs + CONNECTED_MS;
    round.cut = { site, fromMs, toMs: fromMs + cutMs };
    world.after(CONNECTED_MS, 'cut', () => this.#cutOff(site));
    world.after(CONNECTED_MS + cutMs, 'heal', () => world.network.healAll());
    await world.settle(this.#workload.run(round, this.#sites, cutMs + 2 * CONNECTED_MS));
    endAnnouncements();
  }

  async #playFaults(): Promise<void> {
    const { world } = this.#sim;
    const { hasClockJumps, hasMoves, hasSkewedClocks } = this.#profile;
    // Hybrid time stays ahead for a while after the clocks have been corrected.
    this.#areClocksRight = !hasClockJumps && !hasSkewedClocks;
    const round = this.#beginRound();
    this.#faults.start();
    const working = this.#workload.run(round, this.#sites, FAULTS_MS);
    const striking = this.#cutRandomly(world.nowMs + FAULTS_MS).then(() => this.#faults.stop());
    const playing = Promise.all([working, striking]);
    await world.settle(Promise.all([playing, this.#recordCutsAfterLoss(round, playing)]));
    const { copies, nodes } = this.#layout;
    const hasSpareNodes = hasMoves || this.#sites.some((site) => nodes[site] !== copies[site]);
    round.doQuorumsOverlap = !this.#faults.hasDestroyed && !(this.#isSloppy && hasSpareNodes);
    await waitForRecovery(this.#nodes);
    await this.#faults.moves.settle();
    await waitUntilRebuilt(this.#nodes);
  }

  async #playDeletes(): Promise<void> {
    await this.#sim.world.settle(this.#workload.deleteAll(this.#beginRound(), this.#sites));
    for (const text of await findUnpurgedKeys(this.#sim.cluster, this.#workload.keys)) {
      this.#findings.add('not purged', text);
    }
  }

  async #cutRandomly(endMs: number): Promise<void> {
    const { world } = this.#sim;
    const pause = () => {
      return world.sleep(Math.min(this.#random.exponential(RANDOM_CUT_MS), endMs - world.nowMs));
    };
    while (world.nowMs < endMs) {
      await pause();
      this.#cutOff(this.#random.pick(this.#sites));
      if (world.nowMs < endMs) await pause();
      world.network.healAll();
    }
  }

  async #recordCutsAfterLoss(round: Round, playing: Promise<unknown>): Promise<void> {
    const { world } = this.#sim;
    const sites = this.#sites.filter((site) => this.#layout.copies[site] === 1);
    let isPlaying = sites.length > 0;
    const stop = () => {
      isPlaying = false;
    };
    playing.then(stop, stop);
    while (isPlaying) {
      await world.sleep(CUT_SAMPLE_MS);
      if (!this.#faults.hasDestroyed) continue;
      const times = { fromMs: world.nowMs - CUT_SAMPLE_MS, toMs: world.nowMs + CUT_SAMPLE_MS };
      for (const site of sites) {
        const isLinked = this.#sites.some((other) => other !== site && this.#reaches(site, other));
        if (!isLinked) round.cutsAfterLoss.push({ site, ...times });
      }
    }
  }

  /** Whether each node of a data center can get responses from each node of the other. */
  #reaches(site: string, other: string): boolean {
    const { cluster, world } = this.#sim;
    const isOpen = (from: string, to: string) => {
      return !world.network.isCut(from, to) && world.network.isReliable(from, to, DELAY_MS_MAX);
    };
    return this.#sim.in(other).every((far) => {
      if (cluster.node(far) === undefined || cluster.machineOf(far).isPaused) return false;
      return this.#sim.in(site).every((near) => {
        return isOpen(near, far) && isOpen(far, near) && cluster.wouldSendTo(near, far);
      });
    });
  }

  #cutOff(site: string): void {
    this.#sim.world.network.partition(this.#sim.in(site), this.#sim.outside(site));
  }

  get #nodes() {
    const { cluster, world } = this.#sim;
    return { world, cluster, history: this.#history, names: cluster.names };
  }

  async #checkAtRest(): Promise<void> {
    const { cluster, world } = this.#sim;
    await waitForRecovery(this.#nodes);
    await deliverHints(this.#nodes);
    await compareAll(this.#nodes);
    // The disks come first, because a read may repair them.
    for (const text of await findUnequalReplicas(cluster, this.#workload.keys)) {
      this.#findings.add('unequal replicas', text);
    }
    await world.settle(this.#workload.check(this.#beginRound(), this.#sites));
  }

  #createReport(failures: readonly string[]): ActiveActiveReport {
    const { cluster, world } = this.#sim;
    const { exchanges, locks, readCount } = this.#workload;
    const countServed = (list: readonly Exchange[]) => {
      return list.filter(({ request }) => request.outcome === 'ok').length;
    };
    const due = this.#workload.listDueExchanges();
    const violations = [...this.#history.violations, ...cluster.topologyHistory.violations];
    return {
      seed: world.seed,
      hash: world.traceHash(),
      faultProfile: `${this.#setting}, ${describeFaults(this.#profile)}`,
      nodes: cluster.names.length,
      findings: [...this.#findings.list(), ...violations, ...failures],
      acknowledged: countServed(exchanges) - readCount,
      writes: exchanges.length - readCount,
      grants: locks.grantCount,
      progress: { due: due.length, served: countServed(due) },
      reads: readCount,
      readsFailed: 0,
      sessionReads: 0,
      inspections: 0,
      faults: this.#faults.counts,
      coverage: this.#coverage.counts,
      events: world.eventCount(),
      virtualMs: world.nowMs,
      tail: [],
    };
  }
}

/** Lists each data center as often as it is counted. */
function listDataCenters(counts: Layout['copies']): string[] {
  return Object.entries(counts).flatMap(([site, count]) => Array<string>(count).fill(site));
}

function printExchange({ reply, request }: Exchange): void {
  console.log(`${describeRequest(request)} → ${JSON.stringify(reply)}`);
}

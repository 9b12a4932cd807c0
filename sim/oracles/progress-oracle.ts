// Checks that a run makes progress, because a cluster that fails every request breaks no other
// oracle. The share of all requests that succeed is no measure for that: some fault profiles leave
// no majority for most of a run. So the oracle looks at the faults themselves, never at what the
// nodes believe, and counts only the requests that the cluster must serve.
//
// A request is _due_ if no fault began from `RECOVERY_MS` before it until its end, and all faults
// involved one node that was not the client's. Every replica group then had a healthy and connected
// majority, and time to notice it. Each run ends with due requests, whatever its faults were.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { isPresent } from '../../src/cluster/topology/topology.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { USUAL_STEP_MS } from '../faults/slow-processors.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { History } from './history.ts';

const SAMPLE_MS = 100;
/** Time for the failure detectors and an election, and for the requests in flight. */
const RECOVERY_MS = 3_000;
/** A command takes several round trips, which must fit into the request timeout of one second. */
const DELAY_MS_MAX = 25;
/**
 * Least share of the due requests that must be served. The rest allows for what the samples do not
 * show: single failed reads, faults between two samples, and TCP's backoff after a long cut.
 */
const SHARE_MIN = 0.9;
const DUE_MIN = 10;
const WAIT_MS_MAX = 60_000;

interface ClientRequest {
  /** The node that the client asked. A request without a node is due only if there is no fault. */
  readonly node?: string | undefined;
  readonly startMs: number;
  readonly endMs: number;
  readonly isServed: boolean;
}

export interface ProgressCounts {
  readonly due: number;
  /** Number of due requests that were served. */
  readonly served: number;
}

/** The nodes of one fault: a single node, or the two ends of a link. */
type Fault = readonly string[];

export class ProgressOracle {
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #requests: ClientRequest[] = [];
  /** The faults at each multiple of `SAMPLE_MS`. */
  readonly #samples: (readonly Fault[])[] = [];
  /** The process of each node at the last sample, to notice a restart between two samples. */
  readonly #processes = new Map<string, object | undefined>();

  constructor(world: SimWorld, cluster: SimCluster) {
    this.#world = world;
    this.#cluster = cluster;
    world.observe(SAMPLE_MS, (atMs) => {
      this.#samples[atMs / SAMPLE_MS] = this.#currentFaults();
    });
  }

  /** Returns the function that records the end of a request that begins now. */
  begin(node: string | undefined): (isServed: boolean) => void {
    const startMs = this.#world.nowMs;
    return (isServed) => {
      this.#requests.push({ node, startMs, endMs: this.#world.nowMs, isServed });
    };
  }

  /** Records the writes of a history, except those of a keyspace whose clients call begin(). */
  recordWrites({ writes }: History, except: KeyspaceNumber): void {
    for (const { endMs, keyspace, outcome, startMs, value } of writes) {
      if (keyspace === except) continue;
      // A delete that finds nothing has a definite reply, although its outcome is unknown.
      const isServed =
        outcome === 'ok' || (value === undefined && outcome === 'unknown' && endMs < Infinity);
      this.#requests.push({ startMs, endMs: Math.min(endMs, startMs + RECOVERY_MS), isServed });
    }
  }

  counts(): ProgressCounts {
    const due = this.#requests.filter((request) => this.#isDue(request));
    return { due: due.length, served: due.filter(({ isServed }) => isServed).length };
  }

  findings(): string[] {
    const { due, served } = this.counts();
    if (due >= DUE_MIN && served >= SHARE_MIN * due) return [];
    return [`no progress: ${served} of ${due} requests to a healthy majority were served`];
  }

  /** Runs the world until the requests to some node are due. The faults must have ended. */
  async waitUntilDue(): Promise<void> {
    const world = this.#world;
    const endMs = world.nowMs + WAIT_MS_MAX;
    const isDue = (node: string) => this.#isDue({ node, startMs: world.nowMs, endMs: world.nowMs });
    do await world.runFor(2 * SAMPLE_MS);
    while (!this.#cluster.names.some(isDue) && world.nowMs < endMs);
  }

  #isDue({ endMs, node, startMs }: Omit<ClientRequest, 'isServed'>): boolean {
    const from = Math.floor((startMs - RECOVERY_MS) / SAMPLE_MS);
    const earliest = this.#samples[from];
    if (earliest === undefined) return false;
    const later = this.#samples.slice(from + 1, Math.ceil(endMs / SAMPLE_MS) + 1);
    const isNew = (fault: Fault, index: number) => {
      return !(later[index - 1] ?? earliest).some((each) => each.join() === fault.join());
    };
    if (later.some((faults, index) => faults.some((fault) => isNew(fault, index)))) return false;
    const [first] = earliest;
    if (first === undefined || node === undefined) return first === undefined;
    return first.some((name) => name !== node && earliest.every((fault) => fault.includes(name)));
  }

  #currentFaults(): Fault[] {
    const { members, placement } = this.#cluster.topology;
    const names = members.filter(isPresent).map(({ name }) => name);
    const faults = names.filter((name) => this.#isImpaired(name)).map((name): Fault => [name]);
    for (const from of names) {
      for (const to of names) {
        const isBroken = from !== to && !this.#world.network.isReliable(from, to, DELAY_MS_MAX);
        if (isBroken) faults.push([from, to]);
      }
    }
    // A lost member is a replica until its slots have moved.
    for (const [index, member] of members.entries()) {
      if (member.membership !== 'lost') continue;
      const sides = [placement, placement.moving];
      if (sides.some((side) => side?.owners.includes(index))) faults.push([member.name]);
    }
    // A slow processor delays all machines.
    if (names.some((name) => this.#world.node(name).processor.stepMs > USUAL_STEP_MS)) return [[]];
    // Fewer than three nodes have no majority without the faulty node.
    return names.length < 3 && faults.length > 0 ? [[]] : faults;
  }

  #isImpaired(name: string): boolean {
    const node = this.#cluster.node(name);
    const hasRestarted = this.#processes.has(name) && this.#processes.get(name) !== node;
    this.#processes.set(name, node);
    const { directory, isPaused } = this.#world.node(name);
    if (node === undefined || hasRestarted || isPaused || directory.isFaulty) return true;
    if (directory.corruptFileNames().length > 0) return true;
    const { engine, slotsRebuilding } = node.metrics();
    return slotsRebuilding > 0 || engine.state === 'poisoned' || engine.damaged.length > 0;
  }
}

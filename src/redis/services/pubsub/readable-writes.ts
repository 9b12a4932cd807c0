// Finds out up to which time the writes of another data center can be read in this data center, by
// asking its nodes for their read lag (node/data-centers/read-lag.ts).
//
// A node that is down need not respond if all its neighbours respond in its place. A third data
// center may have logged or coordinated a write for the same clients, or told them of its own
// writes. So its nodes are asked too, unless they are all unreachable.

import type { Clock } from '../../../base/host/host.ts';
import {
  MEASURE_READ_LAG,
  type ReadLagRequest,
} from '../../../cluster/node/data-centers/read-lag-call.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import type { Detours } from './detours.ts';

/** Several requests are under way, so that a new message need not wait for an earlier response. */
const OPEN_REQUESTS_MAX = 4;
const NEVER = Number.NEGATIVE_INFINITY;

export interface ReadableWritesDependencies {
  readonly clock: Clock;
  readonly detours: Detours;
  readonly servers: ServerLink;
}

/** What a node has said in response to the latest request that it has answered. */
interface Report {
  readonly askedMs: number;
  readonly readableMs: number;
  readonly down: readonly number[];
}

export class ReadableWrites {
  /** The writes that were acknowledged before this monotonic time are readable. */
  untilMs = NEVER;
  readonly #dependencies: ReadableWritesDependencies;
  readonly #dataCenter: string;
  readonly #onProgress: () => void;
  readonly #reports = new Map<number, Report>();
  readonly #openCounts = new Map<number, number>();

  constructor(
    dependencies: ReadableWritesDependencies,
    dataCenter: string,
    onProgress: () => void,
  ) {
    this.#dependencies = dependencies;
    this.#dataCenter = dataCenter;
    this.#onProgress = onProgress;
  }

  /** Whether the data center has left the cluster, or has been given up. */
  get isGone(): boolean {
    return this.#listNodesIn(this.#dataCenter).length === 0;
  }

  /** Asks all nodes again. */
  refresh(): void {
    const { servers } = this.#dependencies;
    const { dataCenter, others, reachable } = servers;
    const down = others.filter((node) => {
      return servers.findFarDataCenter(node) === undefined && !reachable.includes(node);
    });
    for (const node of this.#listDataCenters().flat()) void this.#ask(node, { dataCenter, down });
  }

  /** Returns the nodes of the data center, and of each third data center that is reachable. */
  #listDataCenters(): number[][] {
    const { servers } = this.#dependencies;
    const names = new Set(
      servers.reachable.flatMap((node) => servers.findFarDataCenter(node) ?? []),
    );
    return [...names.add(this.#dataCenter)].map((name) => this.#listNodesIn(name));
  }

  #listNodesIn(dataCenter: string): number[] {
    const { servers } = this.#dependencies;
    return servers.others.filter((node) => servers.findFarDataCenter(node) === dataCenter);
  }

  async #ask(node: number, request: ReadLagRequest): Promise<void> {
    const { clock, detours } = this.#dependencies;
    const openCount = this.#openCounts.get(node) ?? 0;
    if (openCount === OPEN_REQUESTS_MAX) return;
    const askedMs = clock.monotonicMs();
    this.#openCounts.set(node, openCount + 1);
    const response = await detours.request(node, MEASURE_READ_LAG.encode(request));
    this.#openCounts.set(node, (this.#openCounts.get(node) as number) - 1);
    if (response === undefined || askedMs < (this.#reports.get(node)?.askedMs ?? NEVER)) return;
    // The lag was measured after the request had left, so this time is never too late.
    const readableMs = response.lagMs === undefined ? NEVER : askedMs - response.lagMs;
    this.#reports.set(node, { askedMs, readableMs, down: response.down });
    this.#advance();
  }

  #advance(): void {
    const untilMs = Math.min(
      ...this.#listDataCenters().map((nodes) => this.#findReadableMs(nodes)),
    );
    if (untilMs <= this.untilMs) return;
    this.untilMs = untilMs;
    this.#onProgress();
  }

  /** Returns the time before which the writes of all these nodes of a data center are readable. */
  #findReadableMs(nodes: readonly number[]): number {
    const reports = nodes.flatMap((node) => this.#reports.get(node) ?? []);
    const [latest] = reports.toSorted((one, other) => other.askedMs - one.askedMs);
    if (latest === undefined) return NEVER;
    const { down } = latest;
    const times = nodes
      .filter((node) => !down.includes(node))
      .map((node) => {
        const report = this.#reports.get(node);
        if (report === undefined) return NEVER;
        return down.every((each) => report.down.includes(each)) ? report.readableMs : NEVER;
      });
    return Math.min(...times);
  }
}

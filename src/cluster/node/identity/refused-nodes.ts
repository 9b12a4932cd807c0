// The copies and the nodes of other clusters that a node has met lately, for its status.

import type { Log } from '../../../base/host/host.ts';
import type { Address } from '../../../base/ids.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { formatCondition } from '../conditions/condition.ts';
import type { OwnCondition } from '../conditions/reported-conditions.ts';

/**
 * When a report begins, and how long it outlasts the last contact. A refused copy ends at once, so
 * its report must last until a monitor has seen it. A member with an empty disk may look like a
 * stranger for a moment.
 */
const PERIODS = {
  'copied-disk': { afterMs: 0, keptMs: 120_000 },
  'other-cluster': { afterMs: 3_000, keptMs: 30_000 },
} as const;
const REPORTS_MAX = 64;

export interface RefusedNode extends OwnCondition {
  readonly kind: keyof typeof PERIODS;
  /** The peer address of the refused node; only its machine if it claims this node's address. */
  readonly address: string;
}

interface Report {
  readonly node: RefusedNode;
  readonly firstMs: number;
  lastMs: number;
  isDue: boolean;
}

export class RefusedNodes {
  readonly #map: ClusterMap;
  readonly #log: Log;
  readonly #reports = new Map<string, Report>();

  constructor(map: ClusterMap, log: Log) {
    this.#map = map;
    this.#log = log;
  }

  record(node: RefusedNode): void {
    this.#forgetEnded();
    const { address, kind, name } = node;
    const nowMs = this.#map.clock.monotonicMs();
    const key = `${kind} ${name} ${address}`;
    if (!this.#reports.has(key) && this.#reports.size >= REPORTS_MAX) return;
    const report = this.#reports.get(key) ?? { node, firstMs: nowMs, lastMs: nowMs, isDue: false };
    this.#reports.set(key, report);
    report.lastMs = nowMs;
    if (report.isDue || nowMs - report.firstMs < PERIODS[kind].afterMs) return;
    report.isDue = true;
    const event = kind === 'copied-disk' ? 'copy refused' : 'frame of a stranger refused';
    this.#log.warn(event, { peer: address, why: formatCondition(node) });
  }

  list(): OwnCondition[] {
    this.#forgetEnded();
    const due = [...this.#reports.values()].filter(({ isDue }) => isDue);
    return due.map(({ node: { address, ...condition } }) => condition);
  }

  /** A report also ends when a member works at its address. */
  #forgetEnded(): void {
    const map = this.#map;
    for (const [key, { lastMs, node }] of this.#reports) {
      const member = map.memberAt(node.address as Address);
      const isOver = map.clock.monotonicMs() - lastMs > PERIODS[node.kind].keptMs;
      if (isOver || (member !== undefined && map.isRunning(member))) this.#reports.delete(key);
    }
  }
}

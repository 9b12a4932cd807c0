// Collects what the nodes know about moving data, for move-progress.ts: the sizes of their slots,
// and what they are receiving. The nodes are asked only while an operator is looking.
//
// Progress is derived from what the nodes store (slot-sizes.ts), so it survives restarts, and
// includes keys that repairs have brought.

import { EMPTY, json } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import { COPIED_BYTES_PER_SECOND } from '../../../topology/partition-decision.ts';
import type { ServerLink } from '../../server-link.ts';
import { SlotSizes, type SlotSizesDependencies, type SlotSizesReport } from './slot-sizes.ts';

export const REPORT_TRANSFER = new PeerCall('report-transfer', {
  request: EMPTY,
  response: json<TransferReport>(),
});

export interface TransferReport extends SlotSizesReport {
  readonly node: string;
  /** Whether the node waits for room on its disk. */
  readonly isPaused?: boolean | undefined;
  /** The rate at which the node has lately received data. */
  readonly bytesPerSecond: number;
  /** The rate of the node's last large transfer, if it has had one since its start. */
  readonly measuredBytesPerSecond?: number | undefined;
  /** The operator's limit for the rate. */
  readonly bytesPerSecondMax?: number | undefined;
}

interface SurveyDependencies extends SlotSizesDependencies {
  readonly servers: ServerLink;
  readonly bytesPerSecondMax: number | undefined;
}

/** Requests within this time share one survey. */
const REUSE_MS = 500;
/** How long a status page waits for a node that hangs. */
const RESPONSE_TIMEOUT_MS = 750;
const REPORT_AGE_MS_MAX = 5_000;
const SAMPLE_INTERVAL_MS = 1_000;
/** The rate is an average over this time, because data arrives in large parts. */
const RATE_WINDOW_MS = 30_000;
/** Minimum size of a transfer whose rate is recorded. Fixed costs dominate smaller transfers. */
const MEASURED_BYTES_MIN = 128 * 1024 * 1024;

interface Sample {
  readonly atMs: number;
  readonly bytes: number;
}

export class TransferSurvey {
  readonly #dependencies: SurveyDependencies;
  readonly #sizes: SlotSizes;
  /** Readings of the received bytes within the window, from the start of the transfer. */
  readonly #samples: Sample[];
  #measuredBytesPerSecond: number | undefined;
  /** The latest report of each other node, by its name. */
  readonly #reports = new Map<string, { readonly report: TransferReport; readonly atMs: number }>();
  #survey = { startedMs: Number.NEGATIVE_INFINITY, finished: Promise.resolve() };

  constructor(dependencies: SurveyDependencies) {
    this.#dependencies = dependencies;
    this.#sizes = new SlotSizes(dependencies);
    this.#samples = [this.#takeSample()];
    dependencies.servers.handle(REPORT_TRANSFER, async () => {
      await this.#sizes.refresh();
      return this.#describeSelf();
    });
  }

  /** The rate at which this node would receive the slots of a migration. */
  get expectedBytesPerSecond(): number {
    const { bytesPerSecondMax = Number.POSITIVE_INFINITY } = this.#dependencies;
    return Math.min(this.#measuredBytesPerSecond ?? COPIED_BYTES_PER_SECOND, bytesPerSecondMax);
  }

  /** Measures the rate. Call it regularly. */
  tick(nowMs: number): void {
    const samples = this.#samples;
    const previous = samples.at(-1) as Sample;
    if (nowMs - previous.atMs < SAMPLE_INTERVAL_MS) return;
    const latest = this.#takeSample();
    samples.push(latest);
    const isObsolete = (first: Sample, second: Sample | undefined) =>
      second !== undefined && (first.bytes === second.bytes || nowMs - first.atMs > RATE_WINDOW_MS);
    while (isObsolete(samples[0] as Sample, samples[1])) samples.shift();
    const first = samples[0] as Sample;
    if (latest.bytes > previous.bytes && latest.bytes - first.bytes >= MEASURED_BYTES_MIN) {
      this.#measuredBytesPerSecond = computeRate(first, latest);
    }
  }

  /** Measures this node, and asks the other nodes for their reports. */
  async refresh(): Promise<void> {
    const nowMs = this.#dependencies.context.clock.monotonicMs();
    if (nowMs - this.#survey.startedMs >= REUSE_MS) {
      this.#survey = { startedMs: nowMs, finished: this.#askOthers() };
    }
    await Promise.all([this.#survey.finished, this.#sizes.refresh()]);
  }

  /** Returns the current report of this node, followed by the recent reports of the others. */
  listReports(): TransferReport[] {
    const sinceMs = this.#dependencies.context.clock.monotonicMs() - REPORT_AGE_MS_MAX;
    const recent = [...this.#reports.values()].filter(({ atMs }) => atMs >= sinceMs);
    return [this.#describeSelf(), ...recent.map(({ report }) => report)];
  }

  async #askOthers(): Promise<void> {
    const { context, servers } = this.#dependencies;
    const options = { budgetMs: RESPONSE_TIMEOUT_MS };
    for (const report of (await servers.broadcast(REPORT_TRANSFER.encode(null), options)) ?? []) {
      this.#reports.set(report.node, { report, atMs: context.clock.monotonicMs() });
    }
  }

  #takeSample(): Sample {
    const { context, readTransfer } = this.#dependencies;
    return { atMs: context.clock.monotonicMs(), bytes: readTransfer().bytesReceived };
  }

  #describeSelf(): TransferReport {
    const { bytesPerSecondMax, map, readTransfer } = this.#dependencies;
    return {
      ...this.#sizes.report,
      node: map.nameOf(map.self),
      isPaused: readTransfer().isPaused,
      bytesPerSecond: computeRate(this.#samples[0] as Sample, this.#takeSample()),
      measuredBytesPerSecond: this.#measuredBytesPerSecond,
      bytesPerSecondMax,
    };
  }
}

function computeRate(from: Sample, to: Sample): number {
  return Math.round((1_000 * (to.bytes - from.bytes)) / Math.max(1, to.atMs - from.atMs));
}

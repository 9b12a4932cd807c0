// The exchange between the autoscaler and the other nodes, once a second. The controller learns
// where the requests go. The other nodes learn what it has concluded, so that each can show it in
// `kvorum status`, and so that the next controller knows what the last steps have shown.

import type { Clock } from '../../../../base/host/host.ts';
import type { KeyspaceTraffic, SlotTraffic } from '../../../../dynamo/admission/slot-traffic.ts';
import { json } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import type { ScaleAdvice } from '../../../topology/bottlenecks.ts';
import type { ScaleState } from '../../../topology/scale-state.ts';
import type { ServerLink } from '../../server-link.ts';

export const EXCHANGE_SCALING = new PeerCall('exchange-scaling', {
  request: json<ScaleRequest>(),
  response: json<ScaleResponse>(),
});
/** A notice is outdated if the controller has not repeated it for this long. */
const NOTICE_MS = 10_000;

/** What a controller passes on to its successor. */
type ScaleFindings = Pick<ScaleState, 'step' | 'nodeRateMax'>;

interface ScaleNotice extends ScaleFindings {
  readonly advice?: ScaleAdvice | undefined;
}

/** What the controller shows to operators. */
export interface ScaleSummary {
  /** The reason for the target number of nodes, or for leaving it unchanged. */
  readonly why?: string | undefined;
  /** Why machines could not be started or stopped. */
  readonly problem?: string | undefined;
}

interface ScaleRequest {
  /** Absent if the controller has no current notice. */
  readonly notice?: ScaleNotice | undefined;
  readonly summary: ScaleSummary;
}

interface TrafficReport {
  readonly traffic: readonly KeyspaceTraffic[];
  /** See ClusterLoad. A node reports only its own rate. */
  readonly kvorumClientRates?: Readonly<Record<string, number>>;
}

type ScaleResponse = ScaleFindings & TrafficReport;

interface ScaleExchangeDependencies {
  readonly clock: Clock;
  readonly servers: ServerLink;
  readonly traffic: SlotTraffic;
}

export class ScaleExchange {
  readonly #dependencies: ScaleExchangeDependencies;
  #notice: ScaleNotice = {};
  #noticeEndMs = 0;
  #summary: ScaleSummary = {};
  #summaryEndMs = 0;
  #reportedMs: number;

  constructor(dependencies: ScaleExchangeDependencies) {
    this.#dependencies = dependencies;
    this.#reportedMs = dependencies.clock.monotonicMs();
    dependencies.servers.handle(EXCHANGE_SCALING, ({ notice, summary }) => {
      if (notice !== undefined) this.setNotice(notice);
      if (summary.why !== undefined) this.setSummary(summary);
      return { ...this.#takeReport(), ...this.findings };
    });
  }

  /** The current advice of the controller, which may be this node. */
  get advice(): ScaleAdvice | undefined {
    return this.#isCurrent ? this.#notice.advice : undefined;
  }

  /** Empty if no controller has reported lately. */
  get summary(): ScaleSummary {
    return this.#dependencies.clock.monotonicMs() < this.#summaryEndMs ? this.#summary : {};
  }

  setSummary(summary: ScaleSummary): void {
    this.#summary = summary;
    this.#summaryEndMs = this.#dependencies.clock.monotonicMs() + NOTICE_MS;
  }

  get findings(): ScaleFindings {
    const { step, nodeRateMax } = this.#notice;
    return { step, nodeRateMax };
  }

  get #isCurrent(): boolean {
    return this.#dependencies.clock.monotonicMs() < this.#noticeEndMs;
  }

  setNotice(notice: ScaleNotice): void {
    this.#notice = notice;
    this.#noticeEndMs = this.#dependencies.clock.monotonicMs() + NOTICE_MS;
  }

  /**
   * Sends the notice to all live nodes, and resolves with the traffic of the nodes that respond. A
   * node without a current notice, as after a restart, takes the findings from them instead.
   */
  async run(): Promise<{ traffic: KeyspaceTraffic[]; kvorumClientRates: Map<string, number> }> {
    const { servers } = this.#dependencies;
    const notice = this.#isCurrent ? this.#notice : undefined;
    const request = EXCHANGE_SCALING.encode({ notice, summary: this.summary });
    const own = this.#takeReport();
    // A node without autoscaling refuses the request.
    const responses = (await servers.broadcast(request)) ?? [];
    if (!this.#isCurrent && responses.length > 0) {
      this.#notice = {
        step: responses.find(({ step }) => step !== undefined)?.step,
        nodeRateMax: Math.max(...responses.map(({ nodeRateMax = 0 }) => nodeRateMax)),
      };
    }
    const reports = [own, ...responses];
    const rates = reports.flatMap(({ kvorumClientRates = {} }) =>
      Object.entries(kvorumClientRates),
    );
    return {
      traffic: reports.flatMap((report) => report.traffic),
      kvorumClientRates: new Map(rates),
    };
  }

  #takeReport(): TrafficReport {
    const { clock, servers } = this.#dependencies;
    const traffic = this.#dependencies.traffic.takeReport();
    const nowMs = clock.monotonicMs();
    const rate = (1_000 * servers.kvorumClientCommands) / Math.max(1, nowMs - this.#reportedMs);
    servers.kvorumClientCommands = 0;
    this.#reportedMs = nowMs;
    return rate === 0 ? { traffic } : { traffic, kvorumClientRates: { [servers.name]: rate } };
  }
}

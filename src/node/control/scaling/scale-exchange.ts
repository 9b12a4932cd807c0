// The exchange between the autoscaler and the other nodes, once a second. The controller learns
// where the requests go. The other nodes learn what it has concluded, so that each can show it in
// `kvorum status`, and so that the next controller still checks the last step.
//
//   ask-server   u8 41 │ JSON ScaleRequest   → JSON ScaleResponse

import type { Clock } from '../../../host/host.ts';
import type { KeyspaceTraffic, SlotTraffic } from '../../../replication/load/slot-traffic.ts';
import type { GrowthStep, ScaleAdvice } from '../../../topology/scaling.ts';
import type { ServerLink } from '../../server-link.ts';

const SCALE_REQUEST = 41;
/** A notice is outdated if the controller has not repeated it for this long. */
const NOTICE_MS = 10_000;

interface ScaleNotice {
  readonly advice?: ScaleAdvice | undefined;
  readonly step?: GrowthStep | undefined;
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

interface ScaleResponse {
  readonly traffic: readonly KeyspaceTraffic[];
  readonly step?: GrowthStep | undefined;
}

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

  constructor(dependencies: ScaleExchangeDependencies) {
    this.#dependencies = dependencies;
    dependencies.servers.setKindHandler(SCALE_REQUEST, (request) => {
      const { notice, summary }: ScaleRequest = JSON.parse(request.toString('utf8', 1));
      if (notice !== undefined) this.setNotice(notice);
      if (summary.why !== undefined) this.setSummary(summary);
      const response: ScaleResponse = {
        traffic: dependencies.traffic.takeReport(),
        step: this.step,
      };
      return Buffer.from(JSON.stringify(response));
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

  /** The last step of growth, until a controller has found that it has helped. */
  get step(): GrowthStep | undefined {
    return this.#notice.step;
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
   * node without a current notice, as after a restart, takes the step from them instead.
   */
  async run(): Promise<KeyspaceTraffic[]> {
    const { servers, traffic } = this.#dependencies;
    const notice = this.#isCurrent ? this.#notice : undefined;
    const json = Buffer.from(
      JSON.stringify({ notice, summary: this.summary } satisfies ScaleRequest),
    );
    const request = Buffer.concat([Buffer.of(SCALE_REQUEST), json]);
    const own = traffic.takeReport();
    const replies = (await servers.broadcast(request)) ?? [];
    // A node without autoscaling replies with nothing.
    const responses = replies
      .filter(({ length }) => length > 0)
      .map((reply): ScaleResponse => JSON.parse(reply.toString()));
    if (!this.#isCurrent && responses.length > 0) {
      this.#notice = { step: responses.find(({ step }) => step !== undefined)?.step };
    }
    return [...own, ...responses.flatMap((response) => response.traffic)];
  }
}

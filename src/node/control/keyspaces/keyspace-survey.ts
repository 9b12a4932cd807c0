// Collects the load and the size of the keyspaces from all nodes, for partition-policy.ts.
//
//   ask-server   u8 48 │ (u8 keyspace whose size is wanted)*   → JSON NodeReport

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Clock } from '../../../host/host.ts';
import type { KeyspaceCount, KeyspaceCounts } from '../../../replication/load/keyspace-counts.ts';
import type { KeyspaceLoad } from '../../../topology/partition-decision.ts';
import type { ServerLink } from '../../server-link.ts';
import { estimateSize, type KeyspaceSizes, type LocalSize } from './keyspace-sizes.ts';

const SURVEY_REQUEST = 48;

interface SurveyDependencies {
  readonly clock: Clock;
  readonly servers: ServerLink;
  readonly counts: KeyspaceCounts;
  readonly sizes: KeyspaceSizes;
}

interface NodeReport {
  /** The time that the counts cover. */
  readonly periodMs: number;
  readonly counts: readonly KeyspaceCount[];
  /** By keyspace number. A size is missing until the node has measured it. */
  readonly sizes: Readonly<Record<number, LocalSize | undefined>>;
}

export class KeyspaceSurvey {
  readonly #dependencies: SurveyDependencies;
  #reportedMs: number;

  constructor(dependencies: SurveyDependencies) {
    this.#dependencies = dependencies;
    this.#reportedMs = dependencies.clock.monotonicMs();
    dependencies.servers.setKindHandler(SURVEY_REQUEST, (request) => {
      const measured = [...request.subarray(1)] as KeyspaceNumber[];
      return Buffer.from(JSON.stringify(this.#report(measured)));
    });
  }

  async run(measured: readonly KeyspaceNumber[]): Promise<SurveyResult> {
    const own = this.#report(measured);
    const request = Buffer.of(SURVEY_REQUEST, ...measured);
    const responses = (await this.#dependencies.servers.broadcast(request)) ?? [];
    const others = responses.filter(({ length }) => length > 0);
    return new SurveyResult([own, ...others.map((each) => JSON.parse(each.toString()))]);
  }

  #report(measured: readonly KeyspaceNumber[]): NodeReport {
    const { clock, counts, sizes } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    const periodMs = Math.max(1, nowMs - this.#reportedMs);
    this.#reportedMs = nowMs;
    const known = measured.map((keyspace) => [keyspace, sizes.peek(keyspace)]);
    return { periodMs, counts: counts.take(), sizes: Object.fromEntries(known) };
  }
}

export class SurveyResult {
  /** The requests per second of all keyspaces. */
  readonly requests: number;
  readonly #reports: readonly NodeReport[];

  constructor(reports: readonly NodeReport[]) {
    this.#reports = reports;
    this.requests = this.#rateOf('requests', undefined);
  }

  get nodeCount(): number {
    return this.#reports.length;
  }

  loadOf(keyspace: KeyspaceNumber): KeyspaceLoad {
    return {
      requests: this.#rateOf('requests', keyspace),
      transactions: this.#rateOf('transactions', keyspace),
      hottestTransactions: this.#rateOf('hottestTransactions', keyspace),
      slotChanges: this.#rateOf('slotChanges', keyspace),
      coordinatedMs: this.#rateOf('coordinatedMs', keyspace),
    };
  }

  /** Returns the requests per second that have paid for order across keys. */
  orderedRateOf(keyspace: KeyspaceNumber): number {
    return this.#rateOf('ordered', keyspace);
  }

  /** Returns undefined unless all nodes have measured the keyspace. */
  sizeOf(keyspace: KeyspaceNumber): number | undefined {
    const known = this.#reports.flatMap(({ sizes }) => sizes[keyspace] ?? []);
    return known.length === this.nodeCount ? estimateSize(known) : undefined;
  }

  #rateOf(field: keyof KeyspaceLoad | 'ordered', keyspace: KeyspaceNumber | undefined): number {
    let rate = 0;
    for (const { counts, periodMs } of this.#reports) {
      for (const count of counts) {
        if (keyspace !== undefined && count.keyspace !== keyspace) continue;
        rate += (1_000 * (count[field] ?? 0)) / periodMs;
      }
    }
    return rate;
  }
}

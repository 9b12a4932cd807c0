// Suggests `order = "key"` for a keyspace that spends its time on the order of its connections. The
// controller finds such keyspaces in its survey, and tells all nodes, because any node may be asked
// for the status.
//
//   ask-server   u8 52 │ (u8 keyspace)*

import type { Clock } from '../../../host/host.ts';
import { isPlainDatabase, type Keyspace } from '../../../protocol/keyspace.ts';
import { isOneGroup } from '../../../topology/partitions.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ServerLink } from '../../server-link.ts';
import type { ClusterWarning } from '../../status.ts';
import type { SurveyResult } from './keyspace-survey.ts';

const ADVICE_REQUEST = 52;
/**
 * A request that pays for order costs at least twice as much as it would otherwise, so a third of
 * the requests take half of the time. Below this rate per second, the time does not matter.
 */
const COSTLY = { share: 1 / 3, rate: 200 } as const;
/** The advice outlasts its cause, so that an operator finds it after a benchmark or a bulk load. */
const SHOWN_MS = 60_000;

interface AdviceDependencies {
  readonly clock: Clock;
  readonly map: ClusterMap;
  readonly servers: ServerLink;
}

export class OrderAdvice {
  readonly #dependencies: AdviceDependencies;
  /** By keyspace number, the monotonic time at which the advice ends. */
  readonly #endsMs = new Map<number, number>();

  constructor(dependencies: AdviceDependencies) {
    this.#dependencies = dependencies;
    dependencies.servers.setKindHandler(ADVICE_REQUEST, (request) => {
      this.#record(request.subarray(1));
      return Buffer.alloc(0);
    });
  }

  async review(survey: SurveyResult): Promise<void> {
    const { map, servers } = this.#dependencies;
    const costly = map.topology.served.flatMap(({ number }) => {
      const rateMin = Math.max(COSTLY.rate, COSTLY.share * survey.loadOf(number).requests);
      return survey.orderedRateOf(number) >= rateMin ? number : [];
    });
    if (costly.length === 0) return;
    this.#record(costly);
    await servers.broadcast(Buffer.of(ADVICE_REQUEST, ...costly));
  }

  warnings(): ClusterWarning[] {
    const { clock, map } = this.#dependencies;
    const advised = map.topology.served.filter(({ number, order }) => {
      return order !== 'key' && (this.#endsMs.get(number) ?? -Infinity) > clock.monotonicMs();
    });
    return advised.map((keyspace) => this.#describe(keyspace));
  }

  #record(keyspaces: Iterable<number>): void {
    const endMs = this.#dependencies.clock.monotonicMs() + SHOWN_MS;
    for (const keyspace of keyspaces) this.#endsMs.set(keyspace, endMs);
  }

  #describe(keyspace: Keyspace): ClusterWarning {
    const { name } = keyspace;
    const change = isPlainDatabase(keyspace) ? `create NAME --number ${name}` : `alter ${name}`;
    const isSpread = !isOneGroup(this.#dependencies.map.topology, keyspace);
    const message =
      `keyspace "${name}" spends much of its time on the order of commands on different keys: ` +
      `if the order of each key is enough, ${isSpread ? 'use a cluster client, or ' : ''}` +
      `run kvorum keyspace ${change} --order key`;
    return { kind: 'order', name, message };
  }
}

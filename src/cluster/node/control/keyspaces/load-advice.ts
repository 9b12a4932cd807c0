// Tells the operator what would help a keyspace that spends its time on the order of its
// connections, or that is limited by its one leader. The controller finds such keyspaces in its
// survey, and tells all nodes, because any node may be asked for the status.

import type { Clock } from '../../../../base/host/host.ts';
import { EMPTY, repeated } from '../../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../../dynamo/protocol/calls/peer-call.ts';
import { U8 } from '../../../../dynamo/protocol/field-codec.ts';
import { isPlainDatabase, type Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import { findChoice, isAutomatic, isOneGroup } from '../../../topology/partitions.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { HealthCondition } from '../../conditions/condition.ts';
import type { ServerLink } from '../../server-link.ts';
import type { SurveyResult } from './keyspace-survey.ts';

/** The calls that announce advice. Each request lists the numbers of the affected keyspaces. */
export const ADVICE_CALLS = {
  order: new PeerCall('advise-order', { request: repeated(U8), response: EMPTY }),
  leader: new PeerCall('advise-leader', { request: repeated(U8), response: EMPTY }),
};
/**
 * A request that pays for order costs at least twice as much as it would otherwise, so a third of
 * the requests take half of the time. Below this rate per second, the time does not matter.
 */
const COSTLY = { share: 1 / 3, rate: 200 } as const;
/** The advice outlasts its cause, so that an operator finds it after a benchmark or a bulk load. */
const SHOWN_MS = 60_000;

type Topic = keyof typeof ADVICE_CALLS;

interface AdviceDependencies {
  readonly clock: Clock;
  readonly map: ClusterMap;
  readonly servers: ServerLink;
}

export class LoadAdvice {
  readonly #dependencies: AdviceDependencies;
  /** By keyspace number, the monotonic time at which the advice ends. */
  readonly #endsMs = { order: new Map<number, number>(), leader: new Map<number, number>() };

  constructor(dependencies: AdviceDependencies) {
    this.#dependencies = dependencies;
    for (const topic of ['order', 'leader'] as const) {
      dependencies.servers.handle(ADVICE_CALLS[topic], (keyspaces) => {
        this.#record(topic, keyspaces);
      });
    }
  }

  async reviewOrder(survey: SurveyResult): Promise<void> {
    const { topology } = this.#dependencies.map;
    const costly = topology.served.flatMap(({ number }) => {
      const { requests } = survey.loadOf(number, findChoice(topology, number));
      const rateMin = Math.max(COSTLY.rate, COSTLY.share * requests);
      return survey.orderedRateOf(number) >= rateMin ? number : [];
    });
    await this.announce('order', costly);
  }

  async announce(topic: Topic, keyspaces: readonly number[]): Promise<void> {
    if (keyspaces.length === 0) return;
    this.#record(topic, keyspaces);
    await this.#dependencies.servers.broadcast(ADVICE_CALLS[topic].encode(keyspaces));
  }

  listAdvice(): HealthCondition[] {
    const { topology } = this.#dependencies.map;
    const ordered = this.#listAdvised('order').filter(({ order }) => order !== 'key');
    const limited = this.#listAdvised('leader').filter(({ number }) => topology.movesAsOne(number));
    return [
      ...ordered.map((keyspace) => this.#describeOrder(keyspace)),
      ...limited.map((keyspace) => this.#describeLeader(keyspace)),
    ];
  }

  #listAdvised(topic: Topic): Keyspace[] {
    const { clock, map } = this.#dependencies;
    return map.topology.served.filter(({ number }) => {
      return (this.#endsMs[topic].get(number) ?? -Infinity) > clock.monotonicMs();
    });
  }

  #record(topic: Topic, keyspaces: Iterable<number>): void {
    const endMs = this.#dependencies.clock.monotonicMs() + SHOWN_MS;
    for (const keyspace of keyspaces) this.#endsMs[topic].set(keyspace, endMs);
  }

  #describeOrder(keyspace: Keyspace): HealthCondition {
    const { name } = keyspace;
    const isSpread = !isOneGroup(this.#dependencies.map.topology, keyspace);
    const cost = 'spends much of its time on the order of commands on different keys';
    const problem = `keyspace "${name}" ${cost}`;
    const advice =
      `if the order of each key is enough, ${isSpread ? 'use a cluster client, or ' : ''}` +
      `run ${formatOrderCommand(keyspace)}`;
    return { kind: 'order', name, problem, advice };
  }

  #describeLeader(keyspace: Keyspace): HealthCondition {
    const { name, order, partition } = keyspace;
    const isFixed = !isAutomatic(this.#dependencies.map.topology, keyspace);
    const change = partition === 'none' ? `alter ${name} --partition auto` : `spread ${name}`;
    const spreading = isFixed ? ` and run kvorum keyspace ${change}` : '';
    const orderByKey =
      '; if its pipelines mix in GET and SET, order = "key" takes these off the leader: ' +
      formatOrderCommand(keyspace);
    const limit = 'is limited by its one leader, so more nodes alone will not help';
    const problem = `keyspace "${name}" ${limit}`;
    const advice =
      `use a cluster client${spreading}, or move some keys to a second keyspace` +
      (order === 'key' ? '' : orderByKey);
    return { kind: 'placement', name, problem, advice };
  }
}

function formatOrderCommand(keyspace: Keyspace): string {
  const { name } = keyspace;
  const change = isPlainDatabase(keyspace) ? `create NAME --number ${name}` : `alter ${name}`;
  return `kvorum keyspace ${change} --order key`;
}

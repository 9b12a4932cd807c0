// Takes the steps for which a starting node waits as soon as they are possible. Otherwise each step
// of a new cluster would wait for the next pass of anti-entropy or round of gossip.

import type { ReplicationContext } from '../../dynamo/replication/replica/context.ts';
import type { Replication } from '../../dynamo/replication/replication.ts';
import type { ClusterMap } from './cluster-map.ts';
import type { FirstDecision } from './control/decisions/first-decision.ts';
import type { GossipAgent } from './gossip-agent.ts';

interface StartDependencies {
  readonly map: ClusterMap;
  readonly context: ReplicationContext;
  readonly gossip: GossipAgent;
  readonly node: {
    readonly firstDecision: FirstDecision;
    readonly replication: Replication;
  };
}

export class StartProgress {
  readonly #dependencies: StartDependencies;
  #announcedEpoch = 0;
  #comparedEpoch = 0;

  constructor(dependencies: StartDependencies) {
    this.#dependencies = dependencies;
  }

  /** Call it frequently until the node serves. */
  advance(): void {
    const { context, gossip, map, node } = this.#dependencies;
    const { firstDecision, replication } = node;
    const isRebuilding = context.rebuild.slotsWaiting > 0;
    const { epoch, load } = map.gossip.heartbeat(map.self);
    if (epoch > this.#announcedEpoch || load.isRebuilding !== isRebuilding) {
      this.#announcedEpoch = epoch;
      gossip.announce();
    }
    // A change of the topology invalidates the comparisons that are in progress.
    if (!isRebuilding || firstDecision.isDue || map.epoch === this.#comparedEpoch) return;
    const areAllReady = map.present.every((member) => {
      return map.isAlive(member) && map.gossip.heartbeat(member).epoch === map.epoch;
    });
    if (areAllReady && replication.repairs.runPassEarly()) this.#comparedEpoch = map.epoch;
  }
}

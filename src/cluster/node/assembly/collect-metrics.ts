// Collects the counters of a node's components into one record.

import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { PendingHints } from '../../../dynamo/replication/replica/hint-store.ts';
import { memberHealth } from '../cluster-info.ts';
import { copiesMissing } from '../conditions/cluster-conditions.ts';
import type { NodeMetrics } from '../metrics.ts';
import type { Components } from './components.ts';

export function collectMetrics(node: Components): NodeMetrics {
  const { present, self, topology } = node.map;
  const { admission, dead, engine, hints, rebuild, replica } = node.context;
  const { gets, puts } = node.keyRequests.meters;
  return {
    gets: gets.counts,
    writes: puts.counts,
    getLatency: gets.latency,
    writeLatency: puts.latency,
    reads: node.coordinator.reader.counters,
    hedges: node.coordinator.hedges,
    staleWrites: node.context.replica.staleWrites.count,
    fastPath: node.plain.counters,
    log: node.log.counters,
    groupsLed: node.log.groupsLed,
    openTransactions: node.log.summarizeOpenTransactions(),
    largeTransactions: node.log.listLargeTransactions(),
    slotsHeld: topology.heldBy(topology.keyspaces[0] as Keyspace, self).size,
    admission,
    background: node.context.budget,
    objects: replica.observers.counters,
    merges: node.merger.counters,
    antiEntropy: node.repairScheduler.counters,
    sync: node.repairScheduler.states,
    snapshots: node.snapshotMember.count,
    slotsRebuilding: rebuild.slotsWaiting,
    transferredBytes: node.repairScheduler.transfer.bytesReceived,
    damagedSlotsDropped: node.corruptionRepairer.counters.slotsDropped,
    rollbacks: node.context.rollback.detected,
    hints: hints.counters,
    hintsPending: listPendingHints(node),
    purging: { ...node.purges.counters, slots: dead.size },
    purgeWaits: listPurgeWaits(node),
    consumers: node.feed.consumers.list(),
    search: node.search.figures,
    peers: node.peers.counters,
    engine: engine.stats(),
    members: present.length,
    copiesMissing: copiesMissing(topology),
    memberDowns: node.map.gossip.detector.downs,
    gossipExchangesLost: node.map.gossip.exchangesLost,
    health: new Map(
      present.map((member) => [node.map.nameOf(member), memberHealth(node.map, member)]),
    ),
    membersAlive: present.filter((member) => node.map.isAlive(member)).length,
  };
}

/** Returns the pending hints by the name of their target node. */
function listPendingHints(node: Components): Map<string, PendingHints> {
  const { pending } = node.context.hints;
  const named = [...pending].map(([target, hints]): [string, PendingHints] => {
    const member = node.map.memberNumbered(target);
    return [member === undefined ? `#${target}` : node.map.nameOf(member), hints];
  });
  return new Map(named);
}

function listPurgeWaits(node: Components): Map<string, number> {
  return new Map(
    [...node.tombstoneCollector.waiting()].map(([member, slots]) => {
      return [node.map.nameOf(member), slots];
    }),
  );
}

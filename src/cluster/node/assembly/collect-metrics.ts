// Collects the counters of a node's components into one record.

import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { memberHealth } from '../cluster-info.ts';
import { copiesMissing } from '../conditions/cluster-conditions.ts';
import type { NodeMetrics } from '../metrics.ts';
import type { Components } from './components.ts';

export function collectMetrics(node: Components): NodeMetrics {
  const { present, self, topology } = node.map;
  const { admission, engine } = node.context;
  const { gets, puts } = node.meters;
  return {
    ...node.replication.metrics(),
    gets: gets.counts,
    writes: puts.counts,
    getLatency: gets.latency,
    writeLatency: puts.latency,
    log: node.log.counters,
    groupsLed: node.log.groupsLed,
    openTransactions: node.log.summarizeOpenTransactions(),
    largeTransactions: node.log.listLargeTransactions(),
    slotsHeld: topology.heldBy(topology.keyspaces[0] as Keyspace, self).size,
    admission,
    background: node.context.budget,
    merges: node.merger.counters,
    snapshots: node.snapshotMember.count,
    consumers: node.feed.consumers.list(),
    search: node.search.figures,
    peers: node.peers.counters,
    dataCenterLinks: node.listLinks(),
    engine: engine.stats(),
    members: present.length,
    copiesMissing: copiesMissing(topology),
    memberDowns: node.map.gossip.detector.downs,
    gossipExchangesLost: node.map.gossip.exchangesLost,
    health: new Map(
      present.map((member) => [node.map.nameOf(member), memberHealth(node.map, member)]),
    ),
    membersAlive: node.map.countAlive(),
  };
}

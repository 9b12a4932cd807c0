// Handles frames from nodes that have joined the cluster without this node learning of it. Usually
// a known member delivers the new topology within moments. But all known members may have left
// since, while this node was down or before it lost its disk and restarted with the configured
// member list. In that case it requests the topology from the unknown node.
//
// If all members known to this node are alive and none has a later topology, they are a separate
// cluster, unless the sender proves otherwise with their UUID. A sender without that proof is left
// to identity/foreign-clusters.ts.

import type { ByteReader } from '../../../base/bytes.ts';
import type { Clock, Sender } from '../../../base/host/host.ts';
import type { Address } from '../../../base/ids.ts';
import { type FrameHeader, type Message, readMessage } from '../../../dynamo/protocol/wire/wire.ts';
import { decodeTopology } from '../../topology/topology-codec.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';
import { isListedTopology } from '../identity/listed-cluster.ts';

/** How long known members have to deliver the topology, and an unknown member has to respond. */
const TIMEOUT_MS = 2_000;

export interface UnknownMembersDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly identity: ClusterIdentity;
  readonly send: (to: Address, message: Message) => void;
  /** Adopts a topology. Throws like TopologyLearner.adopt(). */
  readonly take: (topology: Buffer) => void;
}

/**
 * Whether a topology comes from the lost side of a recovery, whose epochs may be higher. In every
 * successor of this node's topology, a lost member stays lost. Throws BAD_BYTES.
 */
function revivesLostMember(map: ClusterMap, encoded: Buffer): boolean {
  const { members } = decodeTopology(encoded);
  return map.members.some((_, index) => map.isLost(index) && members[index]?.membership !== 'lost');
}

export class UnknownMembers {
  readonly #dependencies: UnknownMembersDependencies;
  /**
   * The epoch in which an unknown member made contact, and the time from which the topology may be
   * requested from such a member.
   */
  #contact = { epoch: 0, dueMs: 0, hasRequested: false };

  constructor(dependencies: UnknownMembersDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Handles `messages`, the rest of a frame with a later epoch. Returns false, without reading
   * them, if the sender belongs to another cluster. Throws BAD_BYTES and the errors of `take`.
   */
  handleFrame({ clusterUuid }: FrameHeader, messages: ByteReader, from: Sender): boolean {
    const { clock, identity, map, send, take } = this.#dependencies;
    const { epoch, present } = map;
    const nowMs = clock.monotonicMs();
    const dueMs = nowMs + TIMEOUT_MS;
    if (this.#contact.epoch !== epoch) {
      this.#contact = { epoch, dueMs: present.length > 1 ? dueMs : nowMs, hasRequested: false };
    }
    while (this.#contact.hasRequested && messages.left > 0) {
      const message = readMessage(messages);
      if (message.kind !== 'reply' || message.reply.kind !== 'topology') continue;
      if (message.reply.topology === undefined) continue;
      if (identity.bytes === undefined && !isListedTopology(map, message.reply.topology)) continue;
      if (!revivesLostMember(map, message.reply.topology)) take(message.reply.topology);
    }
    if (nowMs < this.#contact.dueMs || map.epoch !== epoch) return true;
    const isSameCluster = identity.has(clusterUuid);
    const isComplete = map.highestSeenEpoch <= epoch && map.areAllAlive();
    if (isComplete && !isSameCluster) {
      this.#contact.hasRequested = false;
      return false;
    }
    this.#contact = { epoch, dueMs, hasRequested: true };
    const request = { kind: 'exchange-topology', epoch } as const;
    send(from.address, { kind: 'request', requestId: 0, request });
    return true;
  }
}

// Handles frames from nodes that have joined the cluster without this node learning of it. Usually
// a known member delivers the new topology within moments. But all known members may have left
// since, while this node was down or before it lost its disk and restarted with the configured
// member list. In that case it requests the topology from the unknown node.
//
// If all members known to this node are alive and none has a later topology, they are a separate
// cluster, unless the sender proves otherwise with their UUID. A sender without that proof is left
// to identity/foreign-clusters.ts.

import type { ByteReader } from '../../base/bytes.ts';
import type { Address } from '../../base/ids.ts';
import type { Clock, Sender } from '../../host/host.ts';
import { type FrameHeader, type Message, readMessage } from '../../protocol/wire.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';

/** How long known members have to deliver the topology, and an unknown member has to respond. */
const PATIENCE_MS = 2_000;

export interface UnknownMembersParts {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly identity: ClusterIdentity;
  readonly send: (to: Address, message: Message) => void;
  /** Adopts a topology. Throws like TopologyFollower.take(). */
  readonly take: (topology: Buffer) => void;
}

export class UnknownMembers {
  readonly #parts: UnknownMembersParts;
  /**
   * The epoch in which an unknown member made contact, and when the topology may be requested from
   * one.
   */
  #heard = { epoch: 0, dueMs: 0, hasAsked: false };

  constructor(parts: UnknownMembersParts) {
    this.#parts = parts;
  }

  /**
   * Handles `messages`, the rest of a frame with a later epoch. Returns false, without reading
   * them, if the sender belongs to another cluster. Throws BAD_BYTES and the errors of `take`.
   */
  hear({ clusterUuid }: FrameHeader, messages: ByteReader, from: Sender): boolean {
    const { clock, identity, map, send, take } = this.#parts;
    const { epoch, present } = map;
    const nowMs = clock.monotonicMs();
    const dueMs = nowMs + PATIENCE_MS;
    if (this.#heard.epoch !== epoch) {
      this.#heard = { epoch, dueMs: present.length > 1 ? dueMs : nowMs, hasAsked: false };
    }
    while (this.#heard.hasAsked && messages.left > 0) {
      const message = readMessage(messages);
      if (message.kind !== 'reply' || message.reply.kind !== 'topology') continue;
      if (message.reply.topology !== undefined) take(message.reply.topology);
    }
    if (nowMs < this.#heard.dueMs || map.epoch !== epoch) return true;
    const isSameCluster = clusterUuid !== undefined && identity.bytes?.equals(clusterUuid) === true;
    const isComplete = map.heardEpoch <= epoch && present.every((member) => map.isAlive(member));
    if (isComplete && !isSameCluster) {
      this.#heard.hasAsked = false;
      return false;
    }
    this.#heard = { epoch, dueMs, hasAsked: true };
    const request = { kind: 'exchange-topology', epoch } as const;
    send(from.address, { kind: 'request', questionId: 0, request });
    return true;
  }
}

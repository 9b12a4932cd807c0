// Frames of nodes that have joined the cluster without this node hearing of it. Usually a member
// that it knows tells it within moments. But all of those may have left since: while this node was
// down, or before it lost its disk and began again with the configured list. Then it asks the
// unknown node for the topology.
//
// A node that finds all its members alive does not ask. They are a cluster of their own, and would
// lose what they have stored since.

import type { ByteReader } from '../base/bytes.ts';
import type { Address } from '../base/ids.ts';
import type { Clock, Log, Sender } from '../host/host.ts';
import type { ClusterMap } from './cluster-map.ts';
import { type Message, readMessage } from './wire.ts';

/** How long known members have to tell the topology, and an unknown one to answer. */
const PATIENCE_MS = 2_000;

const SPLIT =
  'it joined this cluster before the nodes of this list lost their disks: ' +
  'start them with empty directories and --join';

export interface UnknownMembersParts {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly send: (to: Address, message: Message) => void;
  /** Throws as TopologyFollower.take(). */
  readonly take: (topology: Buffer) => void;
}

export class UnknownMembers {
  readonly #parts: UnknownMembersParts;
  /** The epoch in which this node heard an unknown member, and when it may ask one. */
  #heard = { epoch: 0, dueMs: 0, hasAsked: false };

  constructor(parts: UnknownMembersParts) {
    this.#parts = parts;
  }

  /** `messages` is the rest of a frame with a later epoch. Throws BAD_BYTES, and as `take`. */
  hear(messages: ByteReader, from: Sender): void {
    const { clock, log, map, send, take } = this.#parts;
    const { epoch } = map;
    const nowMs = clock.monotonicMs();
    const dueMs = nowMs + PATIENCE_MS;
    if (this.#heard.epoch !== epoch) this.#heard = { epoch, dueMs, hasAsked: false };
    while (this.#heard.hasAsked && messages.left > 0) {
      const message = readMessage(messages);
      if (message.kind !== 'reply' || message.reply.kind !== 'topology') continue;
      if (message.reply.topology !== undefined) take(message.reply.topology);
    }
    if (nowMs < this.#heard.dueMs || map.epoch !== epoch) return;
    const hasAsked = map.present.some((member) => !map.isAlive(member));
    this.#heard = { epoch, dueMs, hasAsked };
    if (hasAsked) {
      const request = { kind: 'exchange-topology', epoch } as const;
      send(from.address, { kind: 'request', questionId: 0, request });
    } else log.warn('frame of a stranger refused', { peer: from.address, why: SPLIT });
  }
}

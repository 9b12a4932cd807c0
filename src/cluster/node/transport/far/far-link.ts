// The link from this node to another data center: the connections to its members, which share a
// bound on their memory. Urgent messages leave first, then deferred writes. Background work gets
// what they leave, but at least a small share, so that a busy link cannot stop a repair for good.

import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Priority } from '../../../../dynamo/protocol/peers.ts';
import { FRAGMENT_BYTES } from '../../../../dynamo/protocol/wire/envelope.ts';
import {
  FarConnection,
  type FarConnectionDependencies,
  type FarMessage,
} from './far-connection.ts';

/**
 * A queue that holds this much takes no further message. Deferred writes have the lowest bound,
 * because hints can take their place, and because their coordinators keep a second copy.
 */
export const QUEUE_BYTES_MAX: Readonly<Record<Priority, number>> = {
  urgent: 48 * 1024 * 1024,
  deferred: 16 * 1024 * 1024,
  background: 32 * 1024 * 1024,
};

/** Background work may send this much for each byte of the clients, even while those wait. */
const BACKGROUND_SHARE = 1 / 16;

export class FarLink {
  /** The bytes of all frames for the data center, including those that pass the queues. */
  bytesSent = 0;
  readonly connections: FarConnection[] = [];
  readonly #dependencies: FarConnectionDependencies;
  /** The bytes that background work may send ahead of deferred writes. */
  #creditBytes = 0;

  constructor(dependencies: FarConnectionDependencies) {
    this.#dependencies = dependencies;
  }

  get backlogBytes(): number {
    return this.connections.reduce((sum, connection) => sum + connection.backlogBytes, 0);
  }

  /** Whether more than a fragment waits that is not background work. */
  get hasClientBacklog(): boolean {
    return this.#memoryBytesOf('urgent') + this.#memoryBytesOf('deferred') > FRAGMENT_BYTES;
  }

  connectionTo(member: MemberIndex): FarConnection {
    const known = this.connections.find((connection) => connection.member === member);
    if (known !== undefined) return known;
    const connection = new FarConnection(this.#dependencies, member);
    this.connections.push(connection);
    return connection;
  }

  /** Queues a message. Returns false if the queue is full. */
  tryAdd(member: MemberIndex, message: FarMessage): boolean {
    const { priority } = message;
    if (this.#memoryBytesOf(priority) >= QUEUE_BYTES_MAX[priority]) return false;
    this.connectionTo(member).add(message);
    return true;
  }

  /** Sends what the windows allow. */
  send(nowMs: number): void {
    const sendForClients = (priority: Priority) => {
      this.#sendWhile(priority, (connection) => {
        if (!connection.hasRoomFor(priority)) return false;
        const earnedBytes = BACKGROUND_SHARE * connection.sendNext(priority, nowMs);
        this.#creditBytes = Math.min(FRAGMENT_BYTES, this.#creditBytes + earnedBytes);
        return true;
      });
    };
    sendForClients('urgent');
    this.#sendWhile('background', (connection) => {
      if (this.#creditBytes <= 0 || !connection.hasRoomFor('deferred')) return false;
      this.#creditBytes -= connection.sendNext('background', nowMs);
      return true;
    });
    sendForClients('deferred');
    if (this.#memoryBytesOf('urgent') + this.#memoryBytesOf('deferred') > 0) return;
    this.#sendWhile('background', (connection) => {
      if (!connection.hasRoomFor('background')) return false;
      connection.sendNext('background', nowMs);
      return true;
    });
  }

  /** Gives the connections with messages of this priority turns, until none sends any more. */
  #sendWhile(priority: Priority, trySend: (connection: FarConnection) => boolean): void {
    for (let hasSent = true; hasSent;) {
      hasSent = false;
      for (const connection of this.connections) {
        if (connection.memoryBytesOf(priority) > 0 && trySend(connection)) hasSent = true;
      }
    }
  }

  #memoryBytesOf(priority: Priority): number {
    let bytes = 0;
    for (const connection of this.connections) bytes += connection.memoryBytesOf(priority);
    return bytes;
  }
}

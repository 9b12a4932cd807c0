// Brings the lines of MONITOR from all processes of a machine to the process with the connection.
//
//   watch   a process with monitors subscribes, and repeats that every second
//   show    the lines of one tick → whether the receiver still has monitors
//
// If a receiver falls so far behind that lines are dropped, its monitors are disconnected, like any
// client that reads too slowly.

import type { Clock, Timer } from '../../../base/host/host.ts';
import { isSameMachine } from '../../../base/process-names.ts';
import { TickEndQueue } from '../../../base/tick-end-queue.ts';
import type { Peer, ServerLink } from '../../../cluster/node/server-link.ts';
import { TopicCall } from '../../../dynamo/protocol/calls/topic-call.ts';
import { type Reply, simple } from '../../commands/replies/reply.ts';
import type { Diagnostics } from '../../diagnostics/diagnostics.ts';
import type { Session } from '../../sessions/session.ts';

export const MONITOR_CALL = new TopicCall<Topics>('monitors');
const RENEW_MS = 1_000;
/** JSON at most doubles the size of a line, so these bytes fit into a frame. */
const BATCH_BYTES = 4 * 1024 * 1024;
/** A subscriber may leave as much unread. One transaction has at most half of it. */
const UNCONFIRMED_BYTES_MAX = 32 * 1024 * 1024;

export interface MonitoredServer {
  readonly clock: Clock;
  readonly diagnostics: Diagnostics;
  disconnect(session: Session): void;
  sendPush(session: Session, reply: Reply): void;
}

interface Batch {
  lines: string[];
  hasDropped: boolean;
}

interface Subscriber extends Batch {
  readonly node: number;
  queuedBytes: number;
  unconfirmedBytes: number;
  renewals: number;
}

interface Topics {
  watch(node: number): boolean;
  show(batch: Batch): boolean;
}

/** Returns the other processes of this node's machine. */
export function listOtherProcesses(servers: ServerLink): Peer[] {
  return servers.peers.filter((peer) => isSameMachine(peer, servers));
}

export class MonitorRelay {
  readonly #server: MonitoredServer;
  readonly #servers: ServerLink;
  readonly #tickEnd: TickEndQueue<Subscriber>;
  readonly #subscribers = new Map<number, Subscriber>();
  /** Maps the connections that monitor the machine to whether their MONITOR has been answered. */
  readonly #monitors = new Map<Session, boolean>();
  #timer: Timer | undefined;

  constructor(server: MonitoredServer, servers: ServerLink) {
    this.#server = server;
    this.#servers = servers;
    this.#tickEnd = new TickEndQueue(server.clock, (subscriber) => void this.#send(subscriber));
    const handler = MONITOR_CALL.dispatchTo({
      watch: (node) => {
        this.addSubscriber(node);
        return true;
      },
      show: (batch) => this.#show(batch),
    });
    servers.handle(MONITOR_CALL, handler);
  }

  hasMonitors(): boolean {
    for (const [session, isAnswered] of this.#monitors) {
      if (session.isClosed || (isAnswered && !session.isMonitor)) this.#monitors.delete(session);
    }
    return this.#monitors.size > 0;
  }

  /** Resolves when the other processes send their lines for this connection. */
  async addMonitor(session: Session): Promise<void> {
    this.#monitors.set(session, false);
    await this.#subscribe();
    session.afterReplies(() => this.#monitors.set(session, true));
  }

  addSubscriber(node: number): void {
    const fresh = {
      node,
      lines: [],
      hasDropped: false,
      queuedBytes: 0,
      unconfirmedBytes: 0,
      renewals: 0,
    };
    this.#subscribers.getOrInsert(node, fresh).renewals += 1;
    this.#server.diagnostics.relayLine = (line) => this.#queue(line);
  }

  async #subscribe(): Promise<void> {
    this.#timer?.cancel();
    if (!this.hasMonitors()) return;
    this.#timer = this.#server.clock.after(RENEW_MS, () => void this.#subscribe());
    const others = listOtherProcesses(this.#servers);
    const request = MONITOR_CALL.encodeTopic({ topic: 'watch', argument: this.#servers.number });
    await this.#servers.requestFromEach(others, request);
  }

  #queue(line: string): void {
    for (const subscriber of this.#subscribers.values()) {
      if (subscriber.lines.length === 0 && !subscriber.hasDropped) this.#tickEnd.add(subscriber);
      if (subscriber.unconfirmedBytes + line.length > UNCONFIRMED_BYTES_MAX) {
        subscriber.hasDropped = true;
        continue;
      }
      subscriber.unconfirmedBytes += line.length;
      subscriber.queuedBytes += line.length;
      subscriber.lines.push(line);
      if (subscriber.queuedBytes >= BATCH_BYTES) void this.#send(subscriber);
    }
  }

  async #send(subscriber: Subscriber): Promise<void> {
    const { hasDropped, lines, node, queuedBytes, renewals } = subscriber;
    if (lines.length === 0 && !hasDropped) return;
    subscriber.queuedBytes = 0;
    subscriber.lines = [];
    subscriber.hasDropped = false;
    const request = MONITOR_CALL.encodeTopic({ topic: 'show', argument: { lines, hasDropped } });
    const result = await this.#servers.request(node, request);
    subscriber.unconfirmedBytes -= queuedBytes;
    const isWanted = result ?? this.#servers.reachable.includes(node);
    const isRenewed = this.#subscribers.get(node) !== subscriber || subscriber.renewals > renewals;
    if (isWanted || isRenewed) return;
    this.#subscribers.delete(node);
    if (this.#subscribers.size === 0) this.#server.diagnostics.relayLine = undefined;
  }

  #show({ lines, hasDropped }: Batch): boolean {
    for (const session of this.#monitors.keys()) {
      if (!session.isMonitor) continue;
      if (hasDropped) this.#server.disconnect(session);
      else for (const line of lines) this.#server.sendPush(session, simple(line));
    }
    return this.hasMonitors();
  }
}

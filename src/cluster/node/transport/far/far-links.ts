// Everything that this node sends to other data centers, except gossip and probes, passes the
// queues of these links (docs/internals/replication.md). This file ties the queues to the pending
// requests. A slow link is no reason to send anything again, so the timeout of a request for which
// no client waits begins when it has crossed.

import type { Clock, Sender } from '../../../../base/host/host.ts';
import { prepareLastInTick } from '../../../../base/tick-end-queue.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Request } from '../../../../dynamo/protocol/messages/messages.ts';
import type { Priority } from '../../../../dynamo/protocol/peers.ts';
import { LATE_REQUEST_MS } from '../link-probes.ts';
import { isWaitingFor, type PendingRequest, type Transit } from '../pending-requests.ts';
import type { FarConnection, FarConnectionDependencies } from './far-connection.ts';
import { FarFrames, type FarFramesDependencies } from './far-frames.ts';
import { FarLink } from './far-link.ts';
import { priorityOf } from './priorities.ts';

/** A deferred write that has waited for this long becomes a hint, which survives a crash. */
export const DEFERRED_MS_MAX = 10_000;
/** How long a member that gossip reports as down may leave frames unacknowledged. */
const FAREWELL_MS = 500;
/** The longest extension of a background request whose reply may be in the member's queue. */
const REPLY_QUEUED_MS_MAX = 60_000;

/** A write that no member has answered for this long is part of a backlog. */
const BACKLOG_MS = 1_000;

export interface FarLinksDependencies
  extends FarFramesDependencies,
    Pick<FarConnectionDependencies, 'send'> {
  readonly clock: Clock;
  /** Called in each sweep for a member whose acknowledgement is overdue. */
  readonly onSilent: (member: MemberIndex, sinceMs: number) => void;
}

/** One message of a pending request. */
export interface Attempt {
  readonly member: MemberIndex;
  readonly bytes: Buffer;
  /** Called when the member has acknowledged the message. */
  readonly onCrossed?: (nowMs: number) => void;
  /** Called, possibly at once, if the message is given up before that. */
  readonly onDropped: () => void;
}

export class FarLinks {
  readonly #dependencies: FarLinksDependencies;
  readonly #frames: FarFrames;
  readonly #links = new Map<string, FarLink>();
  readonly #sendAtTickEnd: () => void;
  #isSendScheduled = false;
  #attemptCount = 0;
  /** By member, the monotonic time of its last fragment or large frame. */
  readonly #bulkReceivedMs: number[] = [];

  constructor(dependencies: FarLinksDependencies) {
    this.#dependencies = dependencies;
    this.#frames = new FarFrames(dependencies);
    this.#sendAtTickEnd = prepareLastInTick(dependencies.clock, () => {
      this.#isSendScheduled = false;
      this.flush();
    });
  }

  get isUsed(): boolean {
    return this.#links.size > 0;
  }

  linkTo(dataCenter: string): FarLink {
    const known = this.#links.get(dataCenter);
    if (known !== undefined) return known;
    const link = new FarLink({ ...this.#dependencies, frames: this.#frames });
    this.#links.set(dataCenter, link);
    return link;
  }

  linkOf(member: MemberIndex): FarLink {
    return this.linkTo(this.#dependencies.map.dataCenterOf(member));
  }

  connectionTo(member: MemberIndex): FarConnection {
    return this.linkOf(member).connectionTo(member);
  }

  /** See FarConnection.isWorkingOff(). It is false for a near member. */
  isWorkingOff(member: MemberIndex, sentMs: number, nowMs: number): boolean {
    return (
      this.#dependencies.map.isFar(member) && this.connectionTo(member).isWorkingOff(sentMs, nowMs)
    );
  }

  /** Queues a message of a request. */
  sendRequest(open: PendingRequest, attempt: Attempt): void {
    const { clock, map } = this.#dependencies;
    const { call } = open;
    const transit = (open.transit ??= {
      priority: call.priority ?? priorityOf(call.request),
      epoch: map.epoch,
      uncrossed: new Set(),
      isAnswered: false,
      isOverdue: false,
    });
    const { member, bytes, onCrossed: reportCrossed, onDropped: reportDropped } = attempt;
    const number = (this.#attemptCount += 1);
    transit.uncrossed.add(number);
    const outlasts = outlastsDeadline(open, transit);
    const onCrossed = () => {
      if (!transit.uncrossed.delete(number)) return;
      const nowMs = clock.monotonicMs();
      if (outlasts) open.deadlineMs = Math.max(open.deadlineMs, nowMs + call.budgetMs);
      reportCrossed?.(nowMs);
    };
    const onDropped = () => {
      if (transit.uncrossed.delete(number)) reportDropped();
    };
    const isQueued = this.linkOf(member).tryAdd(member, {
      bytes,
      priority: transit.priority,
      epoch: transit.epoch,
      expiresMs: expiryOf(open, transit.priority),
      requestId: open.id,
      onCrossed: outlasts || reportCrossed !== undefined ? onCrossed : undefined,
      onDropped,
    });
    if (isQueued) this.#sendSoon();
    else onDropped();
  }

  /** Queues the reply to a request. If the queue is full, the reply is lost. */
  sendReply(member: MemberIndex, bytes: Buffer, priority: Priority): void {
    const { epoch } = this.#dependencies.map;
    const expiresMs = Number.POSITIVE_INFINITY;
    if (this.linkOf(member).tryAdd(member, { bytes, priority, epoch, expiresMs })) this.#sendSoon();
  }

  /** Sends what the windows allow. */
  flush(): void {
    const nowMs = this.#dependencies.clock.monotonicMs();
    for (const link of this.#links.values()) link.send(nowMs);
  }

  /** Handles the id of a reply from a member of another data center. */
  acknowledge(member: MemberIndex, requestId: number): void {
    const nowMs = this.#dependencies.clock.monotonicMs();
    if (this.connectionTo(member).acknowledge(requestId, nowMs)) this.#sendSoon();
  }

  /** Records that the member sends so much that its replies may wait in its queue. */
  recordBulkFrom({ address }: Sender): void {
    const { clock, map } = this.#dependencies;
    const member = map.memberAt(address);
    if (member === undefined || !map.isFar(member)) return;
    this.#bulkReceivedMs[member] = clock.monotonicMs();
  }

  /** Drops all messages for the member. */
  reset(member: MemberIndex): void {
    if (!this.#dependencies.map.isFar(member)) return;
    this.connectionTo(member).reset();
    this.#sendSoon();
  }

  sweep(nowMs: number): void {
    const { map, onSilent } = this.#dependencies;
    for (const link of this.#links.values()) {
      for (const connection of [...link.connections]) {
        const { member, silentSinceMs } = connection;
        if (!map.isAlive(member) && nowMs - silentSinceMs >= FAREWELL_MS) connection.reset();
        else if (nowMs - silentSinceMs >= LATE_REQUEST_MS + connection.dueMs) {
          onSilent(member, silentSinceMs);
        }
        connection.sweep(nowMs);
      }
      link.send(nowMs);
    }
  }

  /** Tells the caller of a request that its time is up. Returns whether the request goes on. */
  extendsDeadline(open: PendingRequest, nowMs: number): boolean {
    const { call, members, sentMs, transit } = open;
    if (transit === undefined || !outlastsDeadline(open, transit)) return false;
    if (!transit.isOverdue && nowMs >= sentMs + call.budgetMs) {
      transit.isOverdue = true;
      call.onOverdue?.();
    }
    if (transit.uncrossed.size > 0) return true;
    if (
      priorityOf(call.request) !== 'background' ||
      nowMs > open.deadlineMs + REPLY_QUEUED_MS_MAX
    ) {
      return false;
    }
    return members.some((member) => {
      const receivedMs = this.#bulkReceivedMs[member] ?? Number.NEGATIVE_INFINITY;
      return isWaitingFor(open, member) && nowMs - receivedMs < call.budgetMs;
    });
  }

  /** See Peers.measureBacklogProgress(). */
  measureBacklogProgress(requests: readonly PendingRequest[]): number | undefined {
    const lateMs = this.#dependencies.clock.monotonicMs() - BACKLOG_MS;
    const isLate = ({ call: { request }, sentMs, transit }: PendingRequest) => {
      if (transit === undefined || transit.priority === 'background') return false;
      const isWrite = WRITES.has(request.kind) || request.kind === 'log-append';
      return isWrite && !transit.isAnswered && sentMs < lateMs;
    };
    const links = [...this.#links.values()];
    if (!links.some((link) => link.hasClientBacklog) && !requests.some(isLate)) return undefined;
    return links.reduce((sum, link) => sum + link.bytesSent, 0);
  }

  /** Returns the monotonic time of the oldest write that the data center lacks, or Infinity. */
  findOldestWriteMs(dataCenter: string, requests: readonly PendingRequest[]): number {
    const { map } = this.#dependencies;
    let oldestMs = Number.POSITIVE_INFINITY;
    for (const open of requests) {
      const { call, members, sentMs, transit } = open;
      if (transit === undefined || transit.isAnswered || transit.priority === 'background')
        continue;
      const isThere = (member: MemberIndex) =>
        map.dataCenterOf(member) === dataCenter && isWaitingFor(open, member);
      if (WRITES.has(call.request.kind) && members.some(isThere)) {
        oldestMs = Math.min(oldestMs, sentMs);
      }
    }
    return oldestMs;
  }

  #sendSoon(): void {
    if (this.#isSendScheduled) return;
    this.#isSendScheduled = true;
    this.#sendAtTickEnd();
  }
}

/** Returns the monotonic time of the oldest write that the far member has yet to acknowledge. */
export function findOldestWriteTo(
  member: MemberIndex,
  requests: readonly PendingRequest[],
): number {
  let oldestMs = Number.POSITIVE_INFINITY;
  for (const open of requests) {
    const { call, members, sentMs, transit } = open;
    if (sentMs >= oldestMs || transit?.priority === 'background') continue;
    const isAwaited = members.includes(member) && isWaitingFor(open, member);
    if (isAwaited && WRITES.has(call.request.kind)) oldestMs = sentMs;
  }
  return oldestMs;
}

const WRITES: ReadonlySet<Request['kind']> = new Set([
  'store-copy',
  'store-many',
  'store-hint',
  'store-hints',
]);

/** Whether the request stays pending for as long as one of its messages has not crossed. */
function outlastsDeadline({ call }: PendingRequest, { priority }: Transit): boolean {
  return priority !== 'urgent' || call.onOverdue !== undefined;
}

function expiryOf({ call, sentMs }: PendingRequest, priority: Priority): number {
  if (priority === 'background') return Number.POSITIVE_INFINITY;
  return (
    sentMs + (priority === 'urgent' ? call.budgetMs : Math.max(call.budgetMs, DEFERRED_MS_MAX))
  );
}

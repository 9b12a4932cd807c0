// The leader's side of Raft: appends entries, sends them to the followers, and tracks how far each
// entry has come.
//
//   committed   a majority has the entry durably in its log; every member then applies it
//   visible     a majority has durably applied it, so that every read quorum finds its objects
//   settled     it is visible, and its objects have reached the other side of a migration or are
//               also in a later committed entry (pending-copies.ts)
//
// Clients get their replies only when an entry is visible. That costs a second round trip, which
// shares its messages and syncs with the next entry. In return, plain reads and writes need to know
// nothing about the log.

import { assert } from '../../base/assert.ts';
import { KvorumError, messageOf } from '../../base/errors.ts';
import { Slabs } from '../../base/slabs.ts';
import { termOf } from '../../causality/position.ts';
import type { Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/cluster-view.ts';
import { type AppendRequest, bytesOfEntry, type LogEntry } from '../../protocol/log-messages.ts';
import { epochOf, lastOf, withEntry } from '../../raft/log-state.ts';
import type { SpaceUse } from '../../storage/engine-key.ts';
import { transferMs } from '../load/admission.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type Group, LOG_BYTES_MAX } from './group.ts';
import type { HandOver } from './hand-over.ts';
import { PendingCopies } from './pending-copies.ts';

/** Maximum number of unanswered requests to one follower. */
const REQUESTS_MAX = 4;
/** A request takes no further entry once it has this size. */
const REQUEST_BYTES = 1024 * 1024;
/** Number of unsettled entries beyond which the leader waits. */
const UNSETTLED_MAX = 512;
/** Maximum number of settled entries that are kept in memory for a follower that is behind. */
const RETAINED_MAX = 16_384;
/** More entries than this are copied, since each may keep blocks of the buffer pool alive. */
const UNCOPIED_MAX = 32;
/**
 * Interval between retries, and delay before the followers learn that the last entry is settled.
 */
const TICK_MS = 50;
/** The interval while only a follower that is down or failing is behind. */
const SLOW_TICK_MS = 500;

/** What the leader knows about a member's log. It tracks its own in the same way. */
interface Progress {
  readonly member: MemberIndex;
  isTrusted: boolean;
  /** The positions up to which the member has durably logged and applied the leader's entries. */
  matched: number;
  applied: number;
}

interface Follower extends Progress {
  /** The positions that were sent last. */
  sent: number;
  sentCommitted: number;
  sentSettled: number;
  /** The settled position that the follower has confirmed. */
  settled: number;
  requests: number;
  /** Counts the restarts after failures, so that earlier requests do not cause further restarts. */
  attempt: number;
  /** After a failure, nothing is sent before this monotonic time. */
  retryMs: number;
}

export interface ReplicatorListener {
  /** Called when a position has advanced. */
  onProgress(): void;
  /** Called when this node cannot go on leading. */
  resign(why: string): void;
  /** The position of the oldest entry whose replies wait for more members; Infinity if none. */
  awaitedPosition(): number;
}

export class Replicator {
  /** The entries up to here are visible. */
  visible: number;
  /** The monotonic time since which a sync of the local disk has been pending. */
  syncingSinceMs = Number.POSITIVE_INFINITY;
  /** The monotonic time since which this node has had a committed entry to apply. */
  applyingSinceMs = Number.POSITIVE_INFINITY;
  readonly copies: PendingCopies;
  readonly #context: ReplicationContext;
  readonly #group: Group;
  readonly #term: number;
  readonly #listener: ReplicatorListener;
  readonly #own: Progress;
  readonly #followers: readonly Follower[];
  readonly #members: readonly Progress[];
  /** The entries that some follower may still need, and the position that precedes them. */
  readonly #retained: LogEntry[];
  #retainedFrom: number;
  #retainedBytes: number;
  /** The retained entries up to this position have been copied into slabs. */
  #compacted = 0;
  readonly #slabs = new Slabs();
  /** When `visible` last advanced or had nothing to wait for. */
  #progressMs: number;
  #timer: Timer | undefined;
  #isTimerSlow = false;
  #isSendScheduled = false;
  #isClosed = false;

  constructor(
    context: ReplicationContext,
    leading: { readonly group: Group; readonly term: number; readonly handOver: HandOver },
    listener: ReplicatorListener,
  ) {
    const { group } = leading;
    this.#context = context;
    this.#group = group;
    this.#term = leading.term;
    this.copies = new PendingCopies(group, leading.handOver, () => this.#advance());
    this.#listener = listener;
    this.visible = group.settled;
    this.#retained = [...group.log.entries];
    this.#retainedFrom = group.log.base;
    this.#retainedBytes = group.logBytes;
    this.#progressMs = context.clock.monotonicMs();
    const start = { isTrusted: false, matched: 0, applied: 0 };
    const unsent = { sentCommitted: 0, sentSettled: 0, settled: 0, requests: 0, attempt: 0 };
    this.#own = { member: context.view.self, ...start };
    this.#followers = group.id.members
      .filter((member) => member !== context.view.self)
      .map((member) => ({ member, ...start, ...unsent, sent: lastOf(group.log), retryMs: 0 }));
    this.#members = [this.#own, ...this.#followers];
  }

  close(): void {
    this.#isClosed = true;
    this.#context.logs.retention.setUsage(this, 0);
    this.#timer?.cancel();
  }

  /** Appends an entry. Throws the errors of Engine.write, in which case nothing has changed. */
  append(entry: LogEntry, use: SpaceUse): void {
    const group = this.#group;
    assert(!this.#isClosed, 'only a leader appends');
    const wasIdle = this.visible >= lastOf(group.log);
    group.save(withEntry(group.log, entry), use);
    if (wasIdle) this.#progressMs = this.#context.clock.monotonicMs();
    this.#retained.push(entry);
    this.#retainedBytes += bytesOfEntry(entry);
    this.#whenDurable(() => {
      this.#own.matched = Math.max(this.#own.matched, entry.position);
    });
    this.#sendSoon();
    this.#tickSoon(false);
  }

  /** Called when this node has applied more entries. */
  onApplied(): void {
    const { applied, committed } = this.#group;
    this.applyingSinceMs = applied < committed ? this.#context.clock.monotonicMs() : Infinity;
    this.#whenDurable(() => {
      this.#own.applied = Math.max(this.#own.applied, applied);
    });
  }

  /** Returns the members that have durably applied the entry at `position`. */
  membersWith(position: number): MemberIndex[] {
    return this.#members.filter(({ applied }) => applied >= position).map(({ member }) => member);
  }

  /** Whether no further member is going to apply the entry at `position` soon. */
  isEverywhere(position: number): boolean {
    if (this.#own.applied < position) return false;
    return this.#followers.every((follower) => {
      const { applied, retryMs } = follower;
      return applied >= position || retryMs > 0 || !this.#isWorthSending(follower);
    });
  }

  /** Whether the log is too long for another batch of commands. */
  get isFull(): boolean {
    return this.#exceeds(this.#group.log.entries, 1);
  }

  /** The objects that the other side of a migration has failed to store stay, and do not count. */
  #exceeds(entries: readonly LogEntry[], share: number): boolean {
    const bytes = entries.reduce((sum, entry) => sum + bytesOfEntry(entry), 0);
    if (entries.length >= share * UNSETTLED_MAX) return true;
    return bytes - this.copies.failedBytes >= share * LOG_BYTES_MAX;
  }

  /**
   * Logs the objects of failed copies again if they keep a half-full log from being trimmed. This
   * takes a position, so no commands may be executing.
   */
  repeatFailedCopies(): void {
    const { view } = this.#context;
    const { log, settled } = this.#group;
    if (this.copies.isEmpty || !view.isMigrating) return;
    const unsettled = log.entries.filter(({ position }) => position > settled);
    if (!this.#exceeds(unsettled, 1 / 2) || termOf(lastOf(log) + 1) !== this.#term) return;
    try {
      this.copies.repeat(unsettled[0] as LogEntry, (items) => {
        const position = lastOf(log) + 1;
        this.append({ position, epoch: Math.max(view.epoch, epochOf(log)), items }, 'upkeep');
        return position;
      });
    } catch (error) {
      // The next tick tries again.
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  /** Brings a member up to date that has asked for a leader, because it may have restarted. */
  resync(member: MemberIndex): void {
    const follower = this.#followers.find((each) => each.member === member);
    if (follower === undefined) return;
    Object.assign(follower, { sentCommitted: 0, sentSettled: 0, settled: 0, retryMs: 0 });
    this.#tickSoon(false);
  }

  #whenDurable(note: () => void): void {
    const { clock, engine } = this.#context;
    this.syncingSinceMs = Math.min(this.syncingSinceMs, clock.monotonicMs());
    engine.whenDurable(engine.lastSequence()).then(
      () => {
        this.syncingSinceMs = Number.POSITIVE_INFINITY;
        note();
        this.#own.isTrusted = this.#group.isTrusted;
        this.#advance();
      },
      (error) => this.#isClosed || this.#listener.resign(messageOf(error)),
    );
  }

  #advance(): void {
    if (this.#isClosed) return;
    const group = this.#group;
    const { entries } = group.log;
    // An entry of an earlier term is committed only together with an entry of this term.
    const committed = entries.findLast(({ position }) => {
      return position <= group.committed || this.#isCommittable(position);
    });
    if (committed !== undefined && committed.position > group.committed) {
      group.committed = committed.position;
      this.applyingSinceMs = Math.min(this.applyingSinceMs, this.#context.clock.monotonicMs());
      this.#sendSoon();
      void group.apply();
    }
    const applied = this.#members.map((each) => each.applied).sort((a, b) => b - a);
    const visible = Math.min(applied[group.majority - 1] as number, group.committed);
    if (visible > this.visible) {
      this.visible = visible;
      this.#progressMs = this.#context.clock.monotonicMs();
    }
    this.#settle();
    this.#listener.onProgress();
    this.#release();
  }

  #isCommittable(position: number): boolean {
    if (termOf(position) !== this.#term) return false;
    const holders = new Map<MemberIndex, boolean>();
    for (const { isTrusted, matched, member } of this.#members) {
      if (matched >= position) holders.set(member, isTrusted);
    }
    return this.#group.isMajority(holders);
  }

  #settle(): void {
    const group = this.#group;
    const until = Math.min(this.visible, this.copies.advance() - 1);
    for (const { position } of group.log.entries) {
      if (position > until) return;
      group.settled = Math.max(group.settled, position);
    }
  }

  /** Forgets the settled entries that all followers have, or that exceed the limits. */
  #release(): void {
    const { logs, view } = this.#context;
    const retained = this.#retained;
    const until = Math.min(this.#group.settled, this.#listener.awaitedPosition() - 1);
    for (let entry = retained[0]; entry && entry.position <= until; entry = retained[0]) {
      const { position } = entry;
      const isNeeded = this.#followers.some(({ matched, member }) => {
        return matched < position && view.isPresent(member);
      });
      const isFew = retained.length <= RETAINED_MAX;
      if (isNeeded && isFew && logs.retention.allows(this, this.#retainedBytes)) break;
      retained.shift();
      this.#retainedFrom = position;
      this.#retainedBytes -= bytesOfEntry(entry);
    }
    if (!this.#isClosed) logs.retention.setUsage(this, this.#retainedBytes);
    if (retained.length > UNCOPIED_MAX) this.#compact();
  }

  /** Copies the settled entries, which the log itself does not need. */
  #compact(): void {
    const retained = this.#retained;
    const from = retained.findLastIndex(({ position }) => position <= this.#compacted) + 1;
    for (let at = from; at < retained.length; at++) {
      const entry = retained[at] as LogEntry;
      if (entry.position > this.#group.settled) return;
      const items = this.#slabs.keep(entry.items);
      retained[at] = { ...entry, items, replies: entry.replies && this.#slabs.keep(entry.replies) };
      this.#compacted = entry.position;
    }
  }

  #sendSoon(): void {
    if (this.#isSendScheduled || this.#followers.length === 0) return;
    this.#isSendScheduled = true;
    this.#context.clock.atTickEnd(() => {
      this.#isSendScheduled = false;
      for (const follower of this.#followers) this.#sendTo(follower, false);
    });
  }

  /** Sends new entries and commits. A settled position alone is sent only if `isIdle`. */
  #sendTo(follower: Follower, isIdle: boolean): void {
    const { clock, peers, requestMs, view } = this.#context;
    const { committed, id, log, settled } = this.#group;
    if (this.#isClosed || !this.#isWorthSending(follower)) return;
    if (follower.retryMs > clock.monotonicMs()) return;
    while (follower.requests < REQUESTS_MAX) {
      const hasNews = follower.sent < lastOf(log) || follower.sentCommitted < committed;
      if (!hasNews && !(isIdle && follower.sentSettled < settled)) return;
      // A backlog could fill the reserve of a full disk, which then has no room to flush it. An
      // entry whose replies wait for more members must not be skipped.
      const skipsBacklog =
        view.isDiskFull(follower.member) && this.#listener.awaitedPosition() > settled;
      const from = skipsBacklog ? settled : this.#retainedFrom;
      const maySkip = follower.sent < from;
      const previous = Math.max(follower.sent, from);
      const { entries, bytes } = this.#entriesAfter(previous);
      const request: AppendRequest = {
        ...{ kind: 'log-append', keyspace: id.keyspace, members: id.members, term: this.#term },
        ...{ previous, maySkip, epoch: epochOf(log), committed, settled, entries },
      };
      const { attempt } = follower;
      follower.sent = entries.at(-1)?.position ?? previous;
      follower.sentCommitted = committed;
      follower.sentSettled = settled;
      follower.requests += 1;
      peers.sendRequest([follower.member], {
        request,
        budgetMs: requestMs + transferMs(bytes),
        onResponse: (_, response) => this.#onResponse(follower, request, attempt, response),
      });
    }
  }

  /** A follower with a full disk gets entries only if the group needs it, to spare its reserve. */
  #isWorthSending({ member }: Follower): boolean {
    const { view } = this.#context;
    if (!view.isAlive(member)) return false;
    if (!view.isDiskFull(member)) return true;
    const roomy = this.#group.liveOthers().filter((other) => !view.isDiskFull(other));
    return 1 + roomy.length < this.#group.majority;
  }

  #entriesAfter(position: number): { readonly entries: LogEntry[]; readonly bytes: number } {
    const retained = this.#retained;
    const from = retained.findLastIndex((entry) => entry.position <= position) + 1;
    let [to, bytes] = [from, 0];
    while (to < retained.length && bytes < REQUEST_BYTES) bytes += bytesOfEntry(retained[to++]!);
    return { entries: retained.slice(from, to), bytes };
  }

  #onResponse(
    follower: Follower,
    { entries, previous, settled }: AppendRequest,
    attempt: number,
    response: PeerResponse,
  ): void {
    follower.requests -= 1;
    if (this.#isClosed) return;
    const reply = response.kind === 'log-appended' ? response : undefined;
    if (reply !== undefined && reply.term > this.#term) {
      this.#group.seenTerm = Math.max(this.#group.seenTerm, reply.term);
      this.#listener.resign('a follower has promised a later term');
      return;
    }
    if (reply?.isMatched) {
      const matched = entries.at(-1)?.position ?? previous;
      follower.matched = Math.max(follower.matched, matched);
      follower.applied = Math.max(follower.applied, reply.applied);
      follower.settled = Math.max(follower.settled, Math.min(settled, matched, reply.applied));
      follower.isTrusted = reply.isTrusted;
      follower.retryMs = 0;
    } else if (attempt === follower.attempt) {
      Object.assign(follower, { attempt: attempt + 1, sentCommitted: 0, sentSettled: 0 });
      // What a follower has applied is committed, so the leader's log continues from there.
      follower.sent = reply?.applied ?? Math.min(previous, follower.matched || previous);
      if (reply !== undefined) follower.matched = Math.min(follower.matched, reply.applied);
      else {
        const pauseMs = follower.retryMs > 0 ? SLOW_TICK_MS : TICK_MS;
        follower.retryMs = this.#context.clock.monotonicMs() + pauseMs;
      }
    }
    if (follower.sent < lastOf(this.#group.log) || follower.sentCommitted < this.#group.committed) {
      this.#sendSoon();
    }
    this.#advance();
  }

  #tickSoon(isSlow: boolean): void {
    if (this.#isClosed || (this.#timer !== undefined && (isSlow || !this.#isTimerSlow))) return;
    this.#timer?.cancel();
    this.#isTimerSlow = isSlow;
    this.#timer = this.#context.clock.after(isSlow ? SLOW_TICK_MS : TICK_MS, () => {
      this.#timer = undefined;
      this.#tick();
    });
  }

  /**
   * Retries what has failed, and spreads the settled position. Stops when nothing is left to do.
   */
  #tick(): void {
    const { clock, requestMs, view } = this.#context;
    const group = this.#group;
    const last = lastOf(group.log);
    const stalledMs = clock.monotonicMs() - this.#progressMs;
    if (this.visible < last && stalledMs > requestMs + transferMs(group.logBytes)) {
      this.#listener.resign('no majority applies its entries');
      return;
    }
    this.copies.retry();
    void group.apply();
    this.#own.isTrusted = group.isTrusted;
    this.#advance();
    if (this.#isClosed) return;
    const behind = this.#followers.filter(({ member, settled }) => {
      return settled < last && view.isPresent(member);
    });
    for (const follower of behind) {
      // The follower may have failed to apply an entry, or may have become trusted since.
      if (follower.requests === 0) follower.sentCommitted = -1;
      this.#sendTo(follower, true);
    }
    this.#trim();
    const isActive = group.log.entries.length > 0;
    if (isActive || behind.length > 0) this.#tickSoon(!isActive);
  }

  #trim(): void {
    try {
      this.#group.save(this.#group.log, 'drop');
    } catch (error) {
      // The next tick tries again.
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}

// Drives the Raft cores of all groups of this node: it feeds them their inputs, and performs their
// actions on the disk and the network. It makes no decision that safety depends on.
//
// The cost does not grow with the number of groups. Their writes of one event-loop tick share a
// sync of the commit log, and their entries leave together at the end of that tick, in one frame
// for each peer. Two timers tick the groups that have unfinished work, so an idle group costs
// nothing.

import { assert } from '../../../base/assert.ts';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import type { Timer } from '../../../base/host/host.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import { termAt } from '../../../dynamo/causality/position.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { AppendRequest, LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import { callPeer, type PeerResponse } from '../../../dynamo/protocol/peers.ts';
import type { SpaceUse } from '../../../parts/storage/engine-key.ts';
import { hasUnsentMessages, NO_ITEMS } from '../../raft/leader.ts';
import { bytesOf, lastOf } from '../../raft/log-state.ts';
import { isOpenOffer } from '../../raft/offer.ts';
import { isTransient, paceOf, step, stepInPlace } from '../../raft/raft.ts';
import type {
  Action,
  Input,
  OwnSynced,
  Pace,
  Reply,
  Request,
  Send,
  Synced,
} from '../../raft/state.ts';
import { markedEntriesOf, markedIntentsOf } from '../../raft/visibility.ts';
import { AbridgedAppends } from './abridged-appends.ts';
import { Applier } from './apply.ts';
import { isFarAppend, shareAppends } from './far-appends.ts';
import type { Candidacy, Group } from './group.ts';
import { LeaseholderWaits } from './leaseholder-waits.ts';
import type { LogContext } from './log-context.ts';
import type { LogHistory } from './log-history.ts';
import type { RememberedReplies } from './remembered-replies.ts';

/**
 * A fast tick retries, and tells the followers that the last entry is settled. Slow ticks suffice
 * while only a follower that is down or failing is behind.
 */
export const TICK_MS: Readonly<Record<Pace, number>> = { fast: 50, slow: 500 };
/**
 * Interval of the requests that show an idle leader to be alive while its log has open records.
 * Only a leader ends these records, so its followers must notice its absence (Leaders.watch).
 */
const HEARTBEAT_MS = 200;
/** Fraction of the request timeout for which a pre-vote waits for a silent leader. */
const PRE_VOTE_SHARE = 1 / 3;

type Ticket = PromiseWithResolvers<Reply>;

export class Driver {
  readonly appends: AbridgedAppends;
  readonly #context: LogContext;
  readonly #replies: RememberedReplies;
  readonly #history: LogHistory;
  readonly #applier: Applier;
  readonly #leaseholderWaits: LeaseholderWaits;
  /** The groups that have something to send at the end of the event-loop tick. */
  #sending = new Set<Group>();
  /** The groups that get the next tick of each pace. */
  readonly #ticking = { fast: new Set<Group>(), slow: new Set<Group>() };
  readonly #tickTimers = new Map<Pace, Timer>();
  readonly #ballotTimers = new Map<Group, Timer>();
  #skipTimer: Timer | undefined;
  #isStopped = false;

  constructor(context: LogContext, replies: RememberedReplies, history: LogHistory) {
    this.#history = history;
    this.#context = context;
    this.#replies = replies;
    this.#applier = new Applier(context, (group) => this.step(group, { kind: 'apply-paused' }));
    this.#leaseholderWaits = new LeaseholderWaits(
      context.replica.leases,
      context.clock,
      (group) => {
        this.step(group, { kind: 'tick', pace: 'fast' });
      },
    );
    this.appends = new AbridgedAppends(context);
  }

  /** Ends the ticks. Followers go on responding. */
  stop(): void {
    this.#isStopped = true;
    this.#history.stop();
    for (const timer of this.#tickTimers.values()) timer.cancel();
  }

  /**
   * Feeds an input to the group. If that changes its log, this throws the errors of Engine.write,
   * in which case nothing has changed.
   */
  step(group: Group, input: Input, use: SpaceUse = 'drop'): void {
    const { applied, log } = group.raft;
    const takeStep = isTransient(group.raft, input) ? stepInPlace : step;
    const { actions, raft } = takeStep(group.raft, input, group.view);
    assert(group.log === log, 'the disk takes a change of the log before the group does');
    const first = actions[0];
    const isSkipping = actions.some(isSkip);
    if (isSkipping) this.#recordSkip(group);
    if (first?.kind === 'persist') this.#context.logs.save(group.stored, first.log, use);
    const hasOtherMarks = raft.log !== log || raft.applied !== applied;
    group.raft = raft;
    if (first?.kind === 'persist') this.#context.rollback.shareSync();
    if (isSkipping) group.skipped = raft.applied;
    if (raft.log !== log) this.#recordLoggedTime(group, lastOf(log));
    if (hasOtherMarks) this.#updateMarks(group, isSkipping);
    this.#leaseholderWaits.follow(group);
    this.#schedule(group);
    let hasSentFar = false;
    for (const action of actions) {
      if (!isFarAppend(this.#context.view, action)) this.#perform(group, action);
      else if (!hasSentFar) {
        hasSentFar = true;
        this.#sendFar(group, actions);
      }
    }
  }

  #recordLoggedTime(group: Group, lastBefore: number): void {
    const { replica, view } = this.#context;
    if (lastOf(group.log) <= lastBefore || !view.keyspace(group.id.keyspace).isLinearizable) return;
    group.loggedTimes.recordAfter(lastBefore, replica.hybridClock.next());
  }

  #updateMarks(group: Group, isSkipping: boolean): void {
    const { raft } = group;
    const { marks } = this.#context.replica;
    if (isSkipping) marks.skip(group);
    marks.follow(group, markedEntriesOf(raft));
    marks.followIntents(group, markedIntentsOf(raft));
  }

  /**
   * Records on disk that entries were skipped. The key marks of skipped entries do not survive a
   * restart, so a restarted node must wait instead.
   */
  #recordSkip({ raft }: Group): void {
    const hasItems = markedEntriesOf(raft).some(({ items }) => items.length > 0);
    if (!hasItems && markedIntentsOf(raft).length === 0) return;
    const { clock, logs, requestMs } = this.#context;
    this.#skipTimer?.cancel();
    this.#skipTimer = clock.after(requestMs, () => logs.clearSkipped());
    logs.hasSkipped = true;
    logs.saveNode().catch(() => undefined);
  }

  /** Responds to a candidate or leader. Rejects with the errors of Engine.write. */
  respond(group: Group, request: Request, from: MemberIndex, isChecked = false): Promise<Reply> {
    const ticket: Ticket = Promise.withResolvers();
    const isAppend = request.kind === 'log-append';
    // Like a vote, the empty entry that begins a term is stored as long as the log has room.
    const use = isAppend && request.entries.some(hasContent) ? 'upkeep' : 'drop';
    try {
      this.step(group, { kind: 'request', from, request, ticket, isChecked }, use);
      if (isAppend && request.term === group.log.term) group.replicatedMs = group.heardMs;
    } catch (error) {
      if (isAppend) this.step(group, { kind: 'leader-heard', from, term: request.term });
      ticket.reject(error);
    }
    return ticket.promise;
  }

  /** Responds as to an offer that has failed its check, so that the leader sends again. */
  refuse(group: Group, request: AppendRequest, from: MemberIndex): Promise<Reply> {
    const check = { items: NO_ITEMS, expiresAt: 0 };
    return this.respond(group, { ...request, entries: [], check }, from);
  }

  /** Begins an election, which ends with one call of the candidacy. */
  campaign(group: Group, candidacy: Candidacy, nominatedIn?: number): void {
    group.candidacy = candidacy;
    const termMin = termAt(this.#context.clock.wallMs());
    this.#stepOrConcede(group, { kind: 'campaign', termMin, nominatedIn });
  }

  /** Ends this member's election or leadership, and leaves the group to another member. */
  concede(group: Group, why: string): void {
    const candidacy = this.#endElection(group);
    this.step(group, { kind: 'resign', why });
    candidacy?.onDefeated(group.liveOthers()[0]);
  }

  /** Tells the leader that a request waits for the entries which this member has not applied. */
  requestCommit(group: Group): void {
    const { applied, leader, log } = group.raft;
    const last = leader?.offered?.position ?? lastOf(log);
    if (last <= Math.max(group.requested, applied)) return;
    group.requested = last;
    // The caller may be in the middle of a step, and the commit may be among this tick's frames.
    this.#context.clock.atTickEnd(() => {
      const { peers, requestMs } = this.#context;
      const to = group.liveLeader();
      group.leadership?.onCommitRequested();
      if (to === undefined || group.raft.committed >= last) return;
      void callPeer(peers, to, { kind: 'log-progress', ...group.id }, requestMs);
    });
  }

  /** Records that a term exists. */
  noteTerm(group: Group, term: number): void {
    if (term > group.raft.seenTerm) this.step(group, { kind: 'term-seen', term });
  }

  /**
   * Passes the input to Raft. If that fails, as the log write of an election can, concedes so that
   * another member may lead.
   */
  #stepOrConcede(group: Group, input: Input): void {
    try {
      this.step(group, input);
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.concede(group, error.message);
    }
  }

  #perform(group: Group, action: Action): unknown {
    const { clock, requestMs } = this.#context;
    switch (action.kind) {
      case 'persist':
        // step() has done this before it accepted the new state.
        return;
      case 'sync':
        return this.#sync(group, action.input);
      case 'send':
        return this.#send(group, action);
      case 'nominate': {
        const { term } = action;
        const waiterCount = group.leadership?.countReturningWaiters() ?? 0;
        const request = { kind: 'log-nominate', ...group.id, term, waiterCount } as const;
        return callPeer(this.#context.peers, action.to, request, requestMs);
      }
      case 'reply': {
        const { reject, resolve } = action.ticket as Ticket;
        if (action.reply !== undefined) return resolve(action.reply);
        const why = 'the log has too many unapplied entries';
        return reject(new KvorumError('OVERLOADED', why, 'Retry later.'));
      }
      case 'apply':
        return this.#apply(group, action.entries);
      case 'offer-decided':
        return group.leadership?.onOfferDecided(action.entry, action.acceptor);
      case 'skipped':
        return this.#replies.noteMissed('now');
      case 'follow':
        group.leader = action.leader;
        group.heardMs = clock.monotonicMs();
        return;
      case 'ballot':
        return this.#beginBallot(group, action.isPreVote);
      case 'elected':
        group.applyingSinceMs = group.raft.isApplying ? clock.monotonicMs() : Infinity;
        return this.#endElection(group)?.onElected(action.term);
      case 'defeated':
        return this.#endElection(group)?.onDefeated(action.next);
      case 'progress':
        return group.leadership?.onProgress();
      case 'stepped-down':
        return group.leadership?.onSteppedDown(action.why);
    }
  }

  #beginBallot(group: Group, isPreVote: boolean): void {
    const { clock, requestMs } = this.#context;
    if (!isPreVote) group.leader = undefined;
    const ms = isPreVote ? requestMs * PRE_VOTE_SHARE : requestMs;
    this.#ballotTimers.get(group)?.cancel();
    const timer = clock.after(ms, () => this.#stepOrConcede(group, { kind: 'timeout' }));
    this.#ballotTimers.set(group, timer);
  }

  #endElection(group: Group): Candidacy | undefined {
    const { candidacy } = group;
    group.candidacy = undefined;
    this.#ballotTimers.get(group)?.cancel();
    this.#ballotTimers.delete(group);
    return candidacy;
  }

  #sync(group: Group, input: Synced): void {
    const { clock, engine } = this.#context;
    const durable = engine.whenDurable(engine.lastSequence());
    if (input.kind === 'reply-synced') {
      durable.then(() => this.step(group, input), (input.ticket as Ticket).reject);
      return;
    }
    group.syncingSinceMs = Math.min(group.syncingSinceMs, clock.monotonicMs());
    // An entry and the objects of its predecessor usually share a sync, and then also its step.
    const { ownSync } = group;
    if (ownSync?.durable === durable && includes(input, ownSync.input)) {
      ownSync.input = input;
      return;
    }
    const sync = { durable, input };
    group.ownSync = sync;
    durable.then(
      () => this.#endSync(group, sync.input),
      (error) => this.#endSync(group, { kind: 'resign', why: messageOf(error) }),
    );
  }

  #endSync(group: Group, input: Input): void {
    group.ownSync = undefined;
    group.syncingSinceMs = Number.POSITIVE_INFINITY;
    this.#stepOrConcede(group, input);
  }

  #send(group: Group, sent: Send): void {
    const { peers, requestMs } = this.#context;
    const { request, to } = sent;
    const bytes = request.kind === 'log-append' ? bytesOf(request.entries) : 0;
    peers.sendRequest([to], {
      request: request.kind === 'log-append' ? this.appends.abridge(request, to) : request,
      budgetMs: requestMs + transferMs(bytes),
      endsOnSilence: request.kind === 'log-vote',
      onResponse: (_, response) => this.#takeResponse(group, sent, response),
    });
  }

  /** Sends the appends among the actions that go to other data centers. */
  #sendFar(group: Group, actions: readonly Action[]): void {
    const { peers, requestMs, view } = this.#context;
    const far = actions.filter((action) => isFarAppend(view, action));
    for (const { request, sends } of shareAppends(view, this.appends, far)) {
      const members = sends.map(({ to }) => to);
      peers.requestThrough(members, {
        request,
        budgetMs: requestMs + transferMs(bytesOf(request.entries)),
        // A backlog that is repeated while it crosses a slow link would never arrive in time.
        ...(request.check === undefined && { onOverdue: () => undefined }),
        onResponse: (member, response) => {
          this.#takeResponse(group, sends[members.indexOf(member)] as Send, response);
        },
      });
    }
  }

  #takeResponse(group: Group, sent: Send, response: PeerResponse): void {
    const isReply = response.kind === 'log-voted' || response.kind === 'log-appended';
    const input = { kind: 'response', sent, reply: isReply ? response : undefined } as const;
    if (isOpenOffer(group.raft, sent)) this.#decideOffer(group, input);
    else this.#stepOrConcede(group, input);
  }

  /** The leader must log the decision. It waits for a stalled disk, and resigns if that fails. */
  #decideOffer(group: Group, response: Input): void {
    try {
      this.step(group, response, 'upkeep');
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      void this.#decideOfferLater(group, response);
    }
  }

  async #decideOfferLater(group: Group, response: Input): Promise<void> {
    const { leadership } = group;
    try {
      await this.#context.stalls.run(0, () => this.step(group, response, 'upkeep'));
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      if (group.leadership === leadership) this.step(group, { kind: 'resign', why: error.message });
    }
  }

  /** Applies the entries up to the first that has to wait for the disk, and then reports. */
  #apply(group: Group, entries: readonly LogEntry[]): void {
    group.applyingSinceMs = Math.min(group.applyingSinceMs, this.#context.clock.monotonicMs());
    let position = 0;
    try {
      for (const entry of entries) {
        this.#history.record(group, entry);
        const applying = this.#applier.apply(group, entry);
        if (applying !== undefined) {
          void this.#awaitApply(group, applying, { entry, previous: position });
          return;
        }
        this.#noteApplied(group, entry);
        position = entry.position;
      }
    } catch (error) {
      this.#noteApplyFailure(error);
    }
    this.#endApply(group, position);
  }

  async #awaitApply(
    group: Group,
    applying: Promise<void>,
    { entry, previous }: { readonly entry: LogEntry; readonly previous: number },
  ): Promise<void> {
    let position = previous;
    try {
      await applying;
      this.#noteApplied(group, entry);
      position = entry.position;
    } catch (error) {
      this.#noteApplyFailure(error);
    }
    this.#endApply(group, position);
  }

  #noteApplied(group: Group, { replies }: LogEntry): void {
    const { rollback } = this.#context;
    if (replies !== undefined) this.#replies.add(replies);
    // The entry was committed on the disks of other members. The evidence of that becomes durable
    // together with the entry's objects, and thus before the entry is settled.
    rollback.savePeers(group.id.members);
  }

  #noteApplyFailure(error: unknown): void {
    if (!(error instanceof KvorumError)) throw error;
    if (error.code === 'CLOSED' || error.code === 'OVERLOADED') return;
    this.#context.log.warn('log entry not applied', { why: messageOf(error) });
  }

  #endApply(group: Group, position: number): void {
    if (position > 0) group.applyingSinceMs = Number.POSITIVE_INFINITY;
    this.step(group, { kind: 'applied', position });
    group.leadership?.onApplied();
  }

  #schedule(group: Group): void {
    const { raft, view } = group;
    if (hasUnsentMessages(raft, view)) {
      if (this.#sending.size === 0) this.#context.clock.atTickEnd(this.#flush);
      this.#sending.add(group);
    }
    const pace = this.#isStopped ? undefined : paceOf(raft, view);
    if (pace === 'fast') this.#tickSoon(group, 'fast');
    if (pace !== undefined && raft.leader !== undefined) this.#tickSoon(group, 'slow');
  }

  readonly #flush = (): void => {
    const groups = this.#sending;
    this.#sending = new Set();
    for (const group of groups) this.step(group, { kind: 'flush' });
  };

  #tickSoon(group: Group, pace: Pace): void {
    this.#ticking[pace].add(group);
    if (!this.#tickTimers.has(pace)) this.#startTimer(pace);
  }

  #startTimer(pace: Pace): void {
    const timer = this.#context.clock.after(TICK_MS[pace], () => {
      const groups = this.#ticking[pace];
      this.#ticking[pace] = new Set();
      this.#tickTimers.delete(pace);
      for (const each of groups) this.#tick(each, pace);
    });
    this.#tickTimers.set(pace, timer);
  }

  #tick(group: Group, pace: Pace): void {
    group.leadership?.onTick();
    const isRetrying = group.raft.leader?.followers.some((each) => each.isFailing);
    // The next entry tells the followers what is settled, and trims the log with its own sync.
    if (group.leadership?.isAppending && !isRetrying) {
      this.#schedule(group);
      return;
    }
    if (group.leadership !== undefined) this.#tickLeader(group, pace);
    try {
      this.step(group, { kind: 'trim' });
    } catch (error) {
      // The next change of the log trims it.
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  #tickLeader(group: Group, pace: Pace): void {
    const nowMs = this.#context.clock.monotonicMs();
    const isHeartbeat = pace === 'fast' && group.leadership?.awaitsOnlyRecords;
    if (isHeartbeat && nowMs - group.replicatedMs < HEARTBEAT_MS) return;
    group.replicatedMs = nowMs;
    this.step(group, { kind: 'tick', pace });
  }
}

function hasContent({ items, records }: LogEntry): boolean {
  return items.length > 0 || records !== undefined;
}

function isSkip({ kind }: Action): boolean {
  return kind === 'skipped';
}

function includes(later: OwnSynced, { applied, last, term }: OwnSynced): boolean {
  return later.term === term && later.last >= last && later.applied >= applied;
}

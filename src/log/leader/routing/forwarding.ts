// Sends proposals to the leader of their group, and returns the results of the proposals that other
// nodes send. A write that may have arrived is sent again only if a reply look-up (reply-lookup.ts)
// shows that it was not executed, so no command is executed twice.
//
// Unlike the requests of replication/quorum/forwarder.ts, proposals are never hedged, because only
// the leader can run them. They also keep their order across messages.

import { KvorumError } from '../../../base/errors.ts';
import { lengthenByDrift } from '../../../base/host/clock-drift.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import { lastPositionOf } from '../../../dynamo/causality/position.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { LeaderClocks } from '../../../dynamo/protocol/leader-clocks.ts';
import {
  type Command,
  decodeResults,
  encodeCommands,
  encodeResults,
  entriesOf,
  type Result,
} from '../../../dynamo/protocol/messages/log-commands.ts';
import type { EntryRange, ExecuteReply } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { Reply, Request } from '../../../dynamo/protocol/messages/messages.ts';
import { callPeer, type PeerResponse, TRANSIT_GRACE_MS } from '../../../dynamo/protocol/peers.ts';
import type { QuorumRequirement } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Driver } from '../log/driver.ts';
import type { Group } from '../log/group.ts';
import type { Groups } from '../log/groups.ts';
import type { PassBarrier } from '../log/hand-over.ts';
import type { Attempt, RememberedReplies } from '../log/remembered-replies.ts';
import type { HomeCheck } from '../proposals/home-check.ts';
import { type Proposal, type ProposalQueue, waitOf } from '../proposals/proposal.ts';
import type { ReplyFinder } from '../proposals/reply-lookup.ts';
import { homeCopiesOf } from '../proposals/required-copies.ts';
import { type HeldAttempt, Lease, LeaseRenewer, leaseMs } from '../proposals/wait-leases.ts';
import { awaitHomeCopies } from './copy-count.ts';
import { listCheckedKeys } from './home-checks.ts';
import type { Leaders } from './leaders.ts';

/** Results are sent in parts of this size. */
const PART_BYTES = 8 * 1024 * 1024;
/** Minimum time between two warnings to a group. */
const WARNING_INTERVAL_MS = 500;
/** A healthy primary in this data center has long answered direct writes after this time. */
const DIRECT_SLOW_MS = 100;

interface ForwardingDependencies {
  readonly context: ReplicationContext;
  readonly clocks: LeaderClocks;
  readonly driver: Driver;
  readonly groups: Groups;
  readonly leaders: Leaders;
  readonly pass: PassBarrier;
  readonly replyFinder: ReplyFinder;
  readonly replies: RememberedReplies;
}

export interface Message {
  readonly proposals: readonly Proposal[];
  /** See home-checks.ts. It may have further keys. */
  readonly homeCheck?: HomeCheck | undefined;
}

interface SentProposal {
  readonly proposal: Proposal;
  attempt: Attempt;
}

export class Forwarding {
  readonly #dependencies: ForwardingDependencies;
  /** The leases that this node has granted, and those that it renews, by member. */
  readonly #leases: Lease[] = [];
  readonly #renewers: LeaseRenewer[] = [];
  /** The parts of long results that their nodes have not fetched yet, by token. */
  readonly #unfetched = new Map<number, Buffer>();
  /** The monotonic time of the last warning to each group. */
  readonly #warnedMs = new WeakMap<Group, number>();

  constructor(dependencies: ForwardingDependencies) {
    this.#dependencies = dependencies;
  }

  leaseOf(member: MemberIndex): Lease {
    return (this.#leases[member] ??= new Lease(this.#dependencies.context, member));
  }

  /**
   * Sends proposals of one group, whose client queues must not interleave. Every proposal ends or
   * is refused.
   */
  async send(group: Group, member: MemberIndex, message: Message): Promise<void> {
    const { homeCheck, proposals } = message;
    const { clocks, context, leaders, replyFinder, replies } = this.#dependencies;
    const { isLinearizable } = context.view.keyspace(group.id.keyspace);
    const termMax = isLinearizable ? group.term : Infinity;
    const sent = proposals.map((proposal) => {
      proposal.markSent();
      return { proposal, attempt: proposal.attempt ?? replies.newAttempt() };
    });
    const needs = homeCheck && proposals.map((each) => homeCopiesOf(context.view, group, each));
    const response = await this.#request(group, member, sent, { termMax, homeCheck });
    // A node that relays leaves the reply look-up to the client's node.
    const lookUp = async (lost: readonly SentProposal[]) => {
      const own = lost.filter(({ proposal }) => proposal.attempt === undefined);
      const isNeeded =
        own.length === lost.length && own.some(({ proposal }) => proposal.mayHaveWritten);
      return isNeeded ? await replyFinder.lookUp(group, own) : lost.map(({ proposal }) => proposal);
    };
    const results = response.kind === 'log-executed' && (await this.#resultsOf(member, response));
    if (response.kind === 'log-executed' && results && results.length === proposals.length) {
      this.#learn(group, member, response);
      if (results.some(({ kind }) => kind === 'refused' || kind === 'late')) clocks.refresh(member);
      const uncopied = needs && (await this.#awaitHomeCopies(proposals, needs, results));
      for (let index = 0; index < results.length; index++) {
        const result = results[index] as Result;
        if (uncopied?.has(result)) proposals[index]?.finish({ kind: 'unknown' });
        else if (result.kind === 'refused') proposals[index]?.refuse();
        else if (result.kind === 'large') proposals[index]?.refuseAsLarge();
        else if (result.kind !== 'unknown') proposals[index]?.finish(result);
      }
      const unknown = sent.filter((_, index) => results[index]?.kind === 'unknown');
      if (unknown.length > 0)
        for (const proposal of await lookUp(unknown)) proposal.finish({ kind: 'unknown' });
      return;
    }
    leaders.forget(group, member);
    const wasSent = mayHaveArrived(response);
    const open = wasSent ? await lookUp(sent) : proposals;
    if (wasSent && isLinearizable && open.some((proposal) => proposal.mayHaveWritten)) {
      await this.#outlast(group, termMax, open);
    }
    returnOrAbandon(open, wasSent);
  }

  /**
   * Sends direct writes of one group to a primary. Nothing remembers their replies, so a write that
   * may have arrived is never sent again. Resolves with false if the member has run none of them.
   */
  async sendDirect(
    group: Group,
    member: MemberIndex,
    proposals: readonly Proposal[],
  ): Promise<boolean> {
    const { clocks, replies } = this.#dependencies;
    const sent = proposals.map((proposal) => {
      proposal.markSent();
      return { proposal, attempt: replies.newAttempt() };
    });
    const response = await this.#request(group, member, sent, { termMax: Infinity });
    const results = response.kind === 'log-executed' && (await this.#resultsOf(member, response));
    if (results && results.length === proposals.length) {
      if (results.some(({ kind }) => kind === 'refused' || kind === 'late')) clocks.refresh(member);
      for (const [index, result] of results.entries()) proposals[index]?.conclude(result);
      return results.some(({ kind }) => kind !== 'refused');
    }
    returnOrAbandon(proposals, mayHaveArrived(response));
    return false;
  }

  /**
   * Waits until this node's data center has the writes. Returns the results of the writes that do
   * not get there in time. `needs` has the copies that the leader may have left to this node.
   */
  async #awaitHomeCopies(
    proposals: readonly Proposal[],
    needs: readonly (QuorumRequirement | undefined)[],
    results: readonly Result[],
  ): Promise<ReadonlySet<Result> | undefined> {
    const written = results.filter((result, index) => needs[index] && entriesOf(result));
    if (written.length === 0) return undefined;
    const ranges = written.map((result) => entriesOf(result) as EntryRange);
    const entries = {
      group: (ranges[0] as EntryRange).group,
      previous: ranges.reduce((min, { previous }) => Math.min(min, previous), Infinity),
      last: ranges.reduce((max, { last }) => Math.max(max, last), 0),
    };
    const need = needs.find((each) => each !== undefined) as QuorumRequirement;
    const deadlineMs = proposals.reduce((latest, each) => Math.max(latest, each.deadlineMs), 0);
    const wait = { entries, need, deadlineMs: deadlineMs + TRANSIT_GRACE_MS };
    return (await awaitHomeCopies(this.#dependencies, wait)) ? undefined : new Set(written);
  }

  #request(
    group: Group,
    member: MemberIndex,
    sent: readonly SentProposal[],
    { homeCheck, termMax }: { readonly termMax: number } & Pick<Message, 'homeCheck'>,
  ) {
    const { clocks, context } = this.#dependencies;
    const sentMs = context.clock.monotonicMs();
    let stream = 0;
    let longestMs = 0;
    let hops = 0;
    let queue: ProposalQueue | undefined;
    // A waiter has a message of its own. It is not held through a relay, which has no lease for it.
    const waiter = sent[0] as SentProposal;
    const isHeld =
      waitOf(waiter.proposal)?.isHeld === true && waiter.proposal.attempt === undefined;
    const forwardedCheck = homeCheck?.encode(
      listCheckedKeys(sent.map(({ proposal }) => proposal)),
      Math.ceil(lengthenByDrift(sentMs - homeCheck.beganMs)),
    );
    const commands = encodeCommands(
      sent.map(({ proposal, attempt: first }, index) => {
        const { home, isLarge, queue: own } = proposal;
        const command = isHeld ? proposal.command : withoutHold(proposal.command);
        const ageMs = Math.ceil(lengthenByDrift(sentMs - first.sentMs));
        const attempt = { sender: first.sender, number: first.number, ageMs };
        const leftMs = Math.max(0, Math.floor(proposal.deadlineMs - sentMs));
        if (own !== queue) stream += 1;
        queue = own;
        longestMs = Math.max(longestMs, leftMs);
        hops = Math.max(hops, proposal.origin?.hops ?? 0);
        const ownMax =
          proposal.termMax ??
          (command.kind === 'get' || command.kind === 'barrier' ? Infinity : termMax);
        const { cutoff } = proposal.issuer;
        const sent = { command, stream, leftMs, termMax: ownMax, home, isLarge, cutoff, attempt };
        if (proposal.isDirect) return { ...sent, directKey: proposal.directKey };
        return index === 0 && forwardedCheck ? { ...sent, homeCheck: forwardedCheck } : sent;
      }),
    );
    const { keyspace, members } = group.id;
    const build = (theirMs: number) => {
      return { kind: 'log-execute', keyspace, members, sentMs: theirMs, hops, commands } as const;
    };
    if (isHeld) return this.#hold(member, waiter, build);
    const budgetMs = longestMs + TRANSIT_GRACE_MS;
    if (waiter.proposal.isDirect) {
      // Only this member can tell the outcome, so the request outlasts its short pause. The
      // probe finds out whether it is silent, so that later commands go to another primary.
      const onSlow = () => this.#probe(member);
      return clocks.forward(member, build, budgetMs, { slowAfterMs: DIRECT_SLOW_MS, onSlow });
    }
    const onUnanswered = () => this.#warnMembers(group, member);
    return clocks.forward(member, build, budgetMs, { endsOnSilence: true, onUnanswered });
  }

  /**
   * Sends the other members a request without commands, which makes them call probeMembers().
   * Otherwise each node that gets the commands next would wait for the same silence in turn.
   */
  #warnMembers(group: Group, suspect: MemberIndex): void {
    const { clocks, context } = this.#dependencies;
    const nowMs = context.clock.monotonicMs();
    if (nowMs - (this.#warnedMs.get(group) ?? -Infinity) < WARNING_INTERVAL_MS) return;
    this.#warnedMs.set(group, nowMs);
    const commands = encodeCommands([]);
    const build = (sentMs: number) => {
      return { kind: 'log-execute', ...group.id, sentMs, hops: 0, commands } as const;
    };
    for (const member of group.liveOthers()) {
      if (member !== suspect) void clocks.forward(member, build, context.requestMs);
    }
  }

  /** Lets the failure detector find out whether another member of the group is silent. */
  probeMembers(group: Group): void {
    for (const member of group.liveOthers()) this.#probe(member);
  }

  #probe(member: MemberIndex): void {
    const { peers, requestMs } = this.#dependencies.context;
    void callPeer(peers, member, { kind: 'read-clock' }, requestMs, { endsOnSilence: true });
  }

  /** Sends a waiter, and awaits its result under this node's lease instead of a deadline. */
  async #hold(
    member: MemberIndex,
    waiter: SentProposal,
    build: (sentMs: number) => Request,
  ): Promise<PeerResponse> {
    const { clocks, context } = this.#dependencies;
    const renewer = (this.#renewers[member] ??= new LeaseRenewer(context, clocks, member));
    const { attempt, proposal } = waiter;
    const startMs = context.clock.monotonicMs();
    let held: HeldAttempt | undefined;
    const onOpen = (giveUp: () => void) => {
      if (held !== undefined) renewer.remove(held);
      held = { attempt, giveUp };
      renewer.add(held);
    };
    proposal.suspendDeadline();
    const response = await clocks.forward(member, build, Number.POSITIVE_INFINITY, { onOpen });
    if (held !== undefined) waiter.attempt = renewer.remove(held);
    // The leader may log the proposal until the lease ends. A quick refusal gains no time.
    const nowMs = context.clock.monotonicMs();
    const isLost = response.kind === 'lost' && response.wasSent;
    const hasWaited = isLost || waiter.attempt.sentMs > startMs;
    proposal.resumeDeadline(hasWaited ? nowMs + leaseMs(context) : 0);
    return response;
  }

  /** Returns undefined if a part is lost. */
  async #resultsOf(member: MemberIndex, first: ExecuteReply): Promise<Result[] | undefined> {
    const { peers, requestMs } = this.#dependencies.context;
    const parts = [first.results];
    for (let { token } = first; token !== 0;) {
      const request = { kind: 'log-results', token } as const;
      const next = await callPeer(peers, member, request, requestMs + transferMs(PART_BYTES));
      if (next.kind !== 'log-executed') return undefined;
      parts.push(next.results);
      token = next.token;
    }
    try {
      return decodeResults(parts.length === 1 ? first.results : Buffer.concat(parts));
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return undefined;
    }
  }

  #learn(group: Group, member: MemberIndex, { leader, term }: ExecuteReply): void {
    const { context, driver, leaders } = this.#dependencies;
    const { view } = context;
    driver.noteTerm(group, term);
    if (group.leadership !== undefined) return;
    if (leader === undefined || leader === view.self) leaders.forget(group, member);
    // If the leader cannot be reached from here, the member goes on relaying.
    else {
      const isReachable = group.id.members.includes(leader) && group.view.isAlive(leader);
      group.leader = isReachable ? leader : member;
    }
  }

  /**
   * Waits until no leader can log the lost writes: their deadlines have passed, or a later term
   * has begun. In a linearizable keyspace, the next read must settle a write whose outcome is
   * unknown.
   */
  async #outlast(group: Group, termMax: number, proposals: readonly Proposal[]): Promise<void> {
    const { context, pass } = this.#dependencies;
    const { clock } = context;
    const term = Math.max(termMax, ...proposals.map((proposal) => proposal.termMax ?? 0));
    const endMs = Math.max(...proposals.map((proposal) => proposal.deadlineMs));
    if (clock.monotonicMs() >= endMs) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = clock.after(endMs - clock.monotonicMs(), resolve);
    if (Number.isFinite(term)) {
      const passing = pass(group, { kind: 'barrier', epoch: 0, above: lastPositionOf(term) });
      void passing.then((position) => position !== undefined && resolve());
    }
    await promise;
    timer.cancel();
  }

  /** Returns the reply to `log-execute`. */
  reply(group: Group, results: readonly Result[]): Reply {
    const { view } = this.#dependencies.context;
    const leader = group.leadership === undefined ? group.liveLeader() : view.self;
    const term = group.leadership?.term ?? group.term;
    const encoded = encodeResults(results, true);
    return { kind: 'log-executed', leader, term, ...this.#firstPartOf(encoded) };
  }

  /** Returns the reply to `log-results`. */
  nextPart(token: number): Reply {
    const rest = this.#unfetched.get(token);
    if (rest === undefined) {
      const why = 'the results have been discarded';
      return {
        kind: 'refused',
        code: 'NO_ANSWER',
        why,
        fix: 'Read the keys to learn the outcome.',
      };
    }
    this.#unfetched.delete(token);
    return { kind: 'log-executed', leader: undefined, term: 0, ...this.#firstPartOf(rest) };
  }

  #firstPartOf(results: Buffer): Pick<ExecuteReply, 'results' | 'token'> {
    if (results.length <= PART_BYTES) return { results, token: 0 };
    const { clock, random, requestMs } = this.#dependencies.context;
    const token = random.u32() || 1;
    this.#unfetched.set(token, results.subarray(PART_BYTES));
    clock.after(requestMs + transferMs(PART_BYTES), () => this.#unfetched.delete(token));
    return { results: results.subarray(0, PART_BYTES), token };
  }
}

/** Whether the commands of a message without results may have been executed. */
function mayHaveArrived(response: PeerResponse): boolean {
  return response.kind === 'lost' ? response.wasSent : response.kind !== 'refused';
}

function returnOrAbandon(proposals: readonly Proposal[], wasSent: boolean): void {
  for (const proposal of proposals) {
    if (wasSent) proposal.abandon();
    else proposal.refuse();
  }
}

function withoutHold(command: Command): Command {
  if (command.kind !== 'transaction' || !command.wait?.isHeld) return command;
  return { ...command, wait: { ...command.wait, isHeld: false } };
}

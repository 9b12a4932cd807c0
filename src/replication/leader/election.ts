// Elects a leader for a group. There are no heartbeats and no election timers: gossip detects
// failures, and a member becomes a candidate when it has a command and knows no live leader. So an
// idle group sends nothing, and the leader tends to be where the clients are.
//
//   pre-vote  changes nothing, and finds a working leader if there is one
//   vote      a majority durably promises the term, unless its logs are newer than the candidate's
//
// Source: Ongaro: "Consensus: Bridging Theory and Practice" (2014), sections 3.4 and 9.6.

import { KvorumError } from '../../base/errors.ts';
import { termAt } from '../../causality/position.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/cluster-view.ts';
import type { VoteReply } from '../../protocol/log-messages.ts';
import { lastOf, withTerm } from '../../raft/log-state.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Group } from './group.ts';

export type ElectionResult =
  | { readonly kind: 'won'; readonly term: number }
  /** `next` leads the group, can reach its leader, or is a better candidate. */
  | { readonly kind: 'lost'; readonly next: MemberIndex | undefined };

/** Fraction of the request timeout for which a pre-vote waits for a silent leader. */
const PRE_VOTE_SHARE = 1 / 3;

/** Runs one election. Never rejects. */
export async function campaign(context: ReplicationContext, group: Group): Promise<ElectionResult> {
  const { clock, logs, view } = context;
  const termBefore = group.log.term;
  group.isCandidate = true;
  try {
    const poll = await new Ballot(context, group, 0).run();
    // This node has voted for another candidate meanwhile, or has heard from a leader.
    if (group.log.term !== termBefore) return { kind: 'lost', next: group.liveLeader() };
    if (!poll.isWon) return { kind: 'lost', next: poll.next };
    const term = Math.max(Math.max(group.promised, group.seenTerm) + 1, termAt(clock.wallMs()));
    group.save(withTerm(group.log, term), 'drop');
    group.leader = undefined;
    const { isWon } = await new Ballot(context, group, term).run();
    const isCurrent = group.log.term === term && term > logs.fenceOf(group.id.keyspace);
    if (isWon && isCurrent && group.seenTerm <= term) return { kind: 'won', term };
    return { kind: 'lost', next: group.leader === view.self ? undefined : group.liveLeader() };
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return { kind: 'lost', next: group.liveOthers()[0] };
  } finally {
    group.isCandidate = false;
  }
}

interface Tally {
  readonly isWon: boolean;
  /** A member that has refused, preferably the leader. */
  readonly next: MemberIndex | undefined;
}

/** One round of votes, or of pre-votes if the term is 0. */
class Ballot {
  readonly #context: ReplicationContext;
  readonly #group: Group;
  readonly #term: number;
  readonly #granted = new Map<MemberIndex, boolean>();
  readonly #pending: Set<MemberIndex>;
  /** The members that somebody takes for the leader. A pre-vote waits for their responses. */
  readonly #suspected = new Set<MemberIndex | undefined>();
  readonly #result = Promise.withResolvers<Tally>();
  #refuser: MemberIndex | undefined;

  constructor(context: ReplicationContext, group: Group, term: number) {
    this.#context = context;
    this.#group = group;
    this.#term = term;
    this.#pending = new Set([context.view.self, ...group.liveOthers()]);
    if (term === 0) this.#suspected.add(group.liveLeader());
  }

  run(): Promise<Tally> {
    const { clock, peers, requestMs, view } = this.#context;
    const [group, term] = [this.#group, this.#term];
    const last = lastOf(group.log);
    const others = group.liveOthers();
    if (others.length > 0) {
      peers.sendRequest(others, {
        request: { kind: 'log-vote', ...group.id, term, last },
        budgetMs: requestMs,
        onResponse: (member, response) => this.#onResponse(member, response),
      });
    }
    const own = () => {
      if (group.isElectable(last)) this.#granted.set(view.self, group.isTrusted);
      this.#count(view.self);
    };
    if (term === 0) own();
    else group.whenSaved().then(own, () => this.#count(view.self));
    // The local disk may hang, and so may a leader that gossip still takes for alive.
    const timer = clock.after(term === 0 ? requestMs * PRE_VOTE_SHARE : requestMs, () => {
      this.#suspected.clear();
      // An untrusted candidate needs all responses, but the other members may not.
      const relay = group.isTrusted ? undefined : [...this.#granted].find(([, is]) => is)?.[0];
      this.#refuser ??= relay;
      if (term > 0 || relay !== undefined) this.#pending.clear();
      this.#count(view.self);
    });
    return this.#result.promise.finally(() => timer.cancel());
  }

  #onResponse(member: MemberIndex, response: PeerResponse): void {
    if (response.kind === 'log-voted') this.#note(member, response);
    this.#count(member);
  }

  #note(member: MemberIndex, { isGranted, isTrusted, leader, term }: VoteReply): void {
    this.#group.seenTerm = Math.max(this.#group.seenTerm, term);
    if (leader === member) this.#result.resolve({ isWon: false, next: member });
    if (this.#term === 0) this.#suspected.add(leader);
    if (isGranted) this.#granted.set(member, isTrusted);
    else this.#refuser ??= member;
  }

  #count(member: MemberIndex): void {
    const { self } = this.#context.view;
    this.#pending.delete(member);
    const isWon = this.#granted.has(self) && this.#group.isMajority(this.#granted);
    const isDecided = isWon
      ? this.#pending.isDisjointFrom(this.#suspected)
      : this.#pending.size === 0;
    if (isDecided) this.#result.resolve({ isWon, next: this.#refuser });
  }
}

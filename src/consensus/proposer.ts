// The Paxos proposer. It proposes the next topology decision to the voters named by the latest one,
// until a majority has accepted this value or another.
//
//   1. prepare  every voter promises to accept no lower ballot, and reports what it has accepted
//   2. accept   every voter is sent a value to accept: the value of the highest ballot reported in
//               the promises, or else the proposed value
//
// Any node may propose at any time, so a proposer that crashes midway blocks nothing. Competing
// proposers may preempt each other repeatedly, but never decide different values. Each proposer
// therefore backs off for a random time before its next attempt.

import { assert } from '../base/assert.ts';
import type { Clock, Random } from '../host/host.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import type { Answer } from '../protocol/cluster-view.ts';
import type {
  Accepted,
  Ballot,
  Decree,
  DecreeReply,
  DecreeRequest,
} from '../protocol/consensus-messages.ts';
import { compareBallots, UNKNOWN_BIRTH } from './acceptor.ts';

export interface Voter {
  readonly member: MemberIndex;
  /** Tells its directory from others: see acceptor.ts. UNKNOWN_BIRTH in the first epoch. */
  readonly birth: number;
}

export interface Proposal extends Decree {
  /** The voters named by the previous epoch's decision. */
  readonly voters: readonly Voter[];
  /** All members that would have to apply the decision. */
  readonly followers: readonly MemberIndex[];
}

export type Decision =
  /**
   * The decision for the epoch, proposed by this node or another, or the decision of a later epoch.
   */
  | (Decree & { readonly kind: 'decided' })
  /**
   * The time limit passed because too few voters responded or other proposers were faster. The
   * value may still be decided, because the next proposer finds it on the voters that accepted it.
   */
  | { readonly kind: 'no-majority' }
  /** Nothing was proposed, because these members run a release without topology decisions. */
  | { readonly kind: 'unknown-to'; readonly members: readonly MemberIndex[] };

export interface ProposerParts {
  /** This node's number, which makes its ballots unique. */
  readonly number: number;
  readonly clock: Clock;
  readonly random: Random;
  /** Timeout for one request, in milliseconds. */
  readonly answerMs: number;
  /** Sends a request to any member, including this node. */
  readonly ask: (member: MemberIndex, request: DecreeRequest, budgetMs: number) => Promise<Answer>;
  /** Returns whether the member supports consensus requests; undefined if that is not known yet. */
  readonly takesDecrees: (member: MemberIndex) => boolean | undefined;
}

/** Maximum backoff after the first attempt, roughly the duration of one attempt. */
const REST_MS = 50;
const REST_MS_MAX = 1_000;

export class Proposer {
  readonly #parts: ProposerParts;
  /** The highest round that this node has seen. */
  #round = 0;

  constructor(parts: ProposerParts) {
    this.#parts = parts;
  }

  /**
   * Runs attempts until the epoch is decided. Resolves within about `limitMs` milliseconds and
   * never rejects.
   */
  async decide(proposal: Proposal, limitMs: number): Promise<Decision> {
    const { clock, random } = this.#parts;
    const endMs = clock.monotonicMs() + limitMs;
    assert(proposal.voters.length > 0, 'somebody decides');
    for (let restMsMax = REST_MS; ; restMsMax = Math.min(REST_MS_MAX, 2 * restMsMax)) {
      const members = this.unknownTo(proposal.followers);
      if (members.length > 0) return { kind: 'unknown-to', members };
      const decided = await this.#attempt(proposal, endMs);
      if (decided !== undefined) return decided;
      const restMs = (restMsMax * random.u32()) / 2 ** 32;
      if (clock.monotonicMs() + restMs >= endMs) return { kind: 'no-majority' };
      await new Promise<void>((resolve) => clock.after(restMs, resolve));
    }
  }

  /** Returns the members that run a release without topology decisions. */
  unknownTo(members: readonly MemberIndex[]): readonly MemberIndex[] {
    return members.filter((member) => this.#parts.takesDecrees(member) === false);
  }

  /**
   * Fetches the members' disk ids, which a decision needs to name them as voters. Members that do
   * not respond are left out.
   */
  async birthsOf(members: readonly MemberIndex[]): Promise<ReadonlyMap<MemberIndex, number>> {
    const births = new Map<MemberIndex, number>();
    const asked = members.map(async (member) => {
      const answer = await this.#ask(member, { kind: 'read-birth' }, this.#parts.answerMs);
      if (answer.kind === 'birth') births.set(member, answer.birth);
    });
    await Promise.all(asked);
    return births;
  }

  async #attempt(proposal: Proposal, endMs: number): Promise<Decision | undefined> {
    const { epoch, voters } = proposal;
    this.#round += 1;
    const ballot: Ballot = { round: this.#round, node: this.#parts.number };
    const promises = await this.#poll(voters, endMs, 'promised', ({ birth }) => {
      return { kind: 'prepare', epoch, ballot, birth };
    });
    if (promises === undefined || promises.kind === 'decided') return promises;
    const value = latestOf(promises.granted)?.value ?? proposal.value;
    const acceptances = await this.#poll(voters, endMs, 'accepted', ({ birth }) => {
      return { kind: 'accept', epoch, ballot, birth, value };
    });
    if (acceptances === undefined || acceptances.kind === 'decided') return acceptances;
    return { kind: 'decided', epoch, value };
  }

  /**
   * Sends a request to all voters. Resolves as soon as a quorum has granted it or a voter reports
   * that the epoch is decided. Resolves with undefined as soon as neither is possible.
   */
  #poll<Kind extends 'promised' | 'accepted'>(
    voters: readonly Voter[],
    endMs: number,
    kind: Kind,
    requestTo: (voter: Voter) => DecreeRequest,
  ): Promise<Granted<Kind> | (Decree & { readonly kind: 'decided' }) | undefined> {
    const needed = quorumOf(voters);
    const { answerMs, clock } = this.#parts;
    const budgetMs = Math.min(answerMs, Math.max(1, endMs - clock.monotonicMs()));
    const granted: Extract<DecreeReply, { kind: Kind }>[] = [];
    let left = voters.length;
    return new Promise((resolve) => {
      const take = (answer: Answer) => {
        left -= 1;
        if (answer.kind === 'decided') resolve(answer);
        else if (answer.kind === kind) granted.push(answer as (typeof granted)[number]);
        else if (answer.kind === 'outvoted') {
          this.#round = Math.max(this.#round, answer.ballot.round);
        }
        if (granted.length >= needed) resolve({ kind: 'granted', granted });
        else if (granted.length + left < needed) resolve(undefined);
      };
      for (const voter of voters) this.#ask(voter.member, requestTo(voter), budgetMs).then(take);
    });
  }

  /**
   * Sends a request only to a member that has announced support for it, because any other member
   * would skip the rest of the frame.
   */
  async #ask(member: MemberIndex, request: DecreeRequest, budgetMs: number): Promise<Answer> {
    if (this.#parts.takesDecrees(member)) return await this.#parts.ask(member, request, budgetMs);
    return { kind: 'lost', wasSent: false };
  }
}

interface Granted<Kind extends DecreeReply['kind']> {
  readonly kind: 'granted';
  readonly granted: readonly Extract<DecreeReply, { kind: Kind }>[];
}

/**
 * Returns the number of voters that must agree, normally a majority. While disk ids are unknown, a
 * voter that lost its disk would vote undetected. Then all voters must agree, so that a single
 * intact vote is enough.
 */
export function quorumOf(voters: readonly Voter[]): number {
  const areNamed = voters.every(({ birth }) => birth !== UNKNOWN_BIRTH);
  return areNamed ? Math.floor(voters.length / 2) + 1 : voters.length;
}

/** Returns the accepted value with the highest ballot among the promises. */
function latestOf(
  promises: readonly Extract<DecreeReply, { kind: 'promised' }>[],
): Accepted | undefined {
  return promises
    .flatMap(({ accepted }) => accepted ?? [])
    .reduce<Accepted | undefined>((latest, each) => {
      return latest === undefined || compareBallots(each.ballot, latest.ballot) > 0 ? each : latest;
    }, undefined);
}

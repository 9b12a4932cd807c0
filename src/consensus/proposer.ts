// Proposes the next decree to the voters that the latest one names, until a majority has accepted
// this value or another.
//
//   1. prepare  every voter is asked to promise that it accepts nothing of earlier attempts, and
//               tells what it has accepted
//   2. accept   every voter is asked to accept a value: that of the latest attempt which any of the
//               promises tells of, and otherwise the proposed one
//
// Any node may propose at any time, so a node that dies half-way is no obstacle. Proposers that
// compete may outvote each other again and again, but they never decide different values. Each one
// therefore rests for a random time before its next attempt.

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
  /** The voters that the decree of the epoch before names. */
  readonly voters: readonly Voter[];
  /** All members that would have to follow the decree. */
  readonly followers: readonly MemberIndex[];
}

export type Decision =
  /** The decree of the epoch: what was proposed, or what another node proposed; or a later one. */
  | (Decree & { readonly kind: 'decided' })
  /**
   * Too few voters answered, or other proposers were faster, until the time was up. The value may
   * still be decided: the next proposer finds it where it was accepted.
   */
  | { readonly kind: 'no-majority' }
  /** Nothing was proposed, because these members run a release that knows no decrees. */
  | { readonly kind: 'unknown-to'; readonly members: readonly MemberIndex[] };

export interface ProposerParts {
  /** The number of this node, which makes its ballots its own. */
  readonly number: number;
  readonly clock: Clock;
  readonly random: Random;
  /** Milliseconds after which a question counts as lost. */
  readonly answerMs: number;
  /** Sends a request to any member, including this node. */
  readonly ask: (member: MemberIndex, request: DecreeRequest, budgetMs: number) => Promise<Answer>;
  /** Whether the member knows these requests; undefined if nothing was heard of it yet. */
  readonly takesDecrees: (member: MemberIndex) => boolean | undefined;
}

/** The longest rest after the first attempt, about the time that an attempt takes. */
const REST_MS = 50;
const REST_MS_MAX = 1_000;

export class Proposer {
  readonly #parts: ProposerParts;
  /** The latest round that this node knows of. */
  #round = 0;

  constructor(parts: ProposerParts) {
    this.#parts = parts;
  }

  /** Resolves within about `limitMs` milliseconds. Never rejects. */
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

  /** Those of the members that run a release which knows no decrees. */
  unknownTo(members: readonly MemberIndex[]): readonly MemberIndex[] {
    return members.filter((member) => this.#parts.takesDecrees(member) === false);
  }

  /** The births by which a decree can name members as voters. Who does not answer has none. */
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
   * Asks all voters. Resolves as soon as enough of them have granted it, or one of them tells that
   * the epoch is decided; with undefined as soon as neither can happen any more.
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
   * A member that does not know the request would skip all that follows in the same frame. So it is
   * asked only if it said that it knows it.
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
 * How many voters must agree: a majority. While their births are unknown, a voter that lost its
 * disk votes as if nothing had happened. Then all of them must agree, and it is enough that one of
 * them remembers.
 */
export function quorumOf(voters: readonly Voter[]): number {
  const areNamed = voters.every(({ birth }) => birth !== UNKNOWN_BIRTH);
  return areNamed ? Math.floor(voters.length / 2) + 1 : voters.length;
}

/** What was accepted in the latest attempt that the promises tell of. */
function latestOf(
  promises: readonly Extract<DecreeReply, { kind: 'promised' }>[],
): Accepted | undefined {
  return promises
    .flatMap(({ accepted }) => accepted ?? [])
    .reduce<Accepted | undefined>((latest, each) => {
      return latest === undefined || compareBallots(each.ballot, latest.ballot) > 0 ? each : latest;
    }, undefined);
}

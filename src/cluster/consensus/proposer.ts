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

import { assert } from '../../base/assert.ts';
import { type Clock, type Random, sleep } from '../../base/host/host.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import type {
  Accepted,
  Ballot,
  ConsensusReply,
  ConsensusRequest,
  Decision,
} from '../../dynamo/protocol/messages/consensus-messages.ts';
import type { PeerResponse } from '../../dynamo/protocol/peers.ts';
import { compareBallots, UNKNOWN_DISK_ID } from './acceptor.ts';

export interface Voter {
  readonly member: MemberIndex;
  /** The voter's acceptor disk id (see acceptor.ts). UNKNOWN_DISK_ID in the first epoch. */
  readonly birth: number;
}

export interface Proposal extends Decision {
  /** The voters named by the previous epoch's decision. */
  readonly voters: readonly Voter[];
}

export type ProposalOutcome =
  /**
   * The decision for the epoch, proposed by this node or another, or the decision of a later epoch.
   */
  | (Decision & { readonly kind: 'decided' })
  /**
   * The time limit passed because too few voters responded or other proposers were faster. The
   * value may still be decided, because the next proposer finds it on the voters that accepted it.
   */
  | { readonly kind: 'no-majority' };

export interface ProposerDependencies {
  /** This node's number, which makes its ballots unique. */
  readonly number: number;
  readonly clock: Clock;
  readonly random: Random;
  /** Timeout for one request, in milliseconds. */
  readonly answerMs: number;
  /** Sends a request to any member, including this node. */
  readonly sendRequest: (
    member: MemberIndex,
    request: ConsensusRequest,
    budgetMs: number,
  ) => Promise<PeerResponse>;
}

/** Maximum backoff after the first attempt, roughly the duration of one attempt. */
const BACKOFF_MS = 50;
const BACKOFF_MS_MAX = 1_000;

export class Proposer {
  readonly #dependencies: ProposerDependencies;
  /** The highest ballot counter that this node has seen. */
  #counter = 0;

  constructor(dependencies: ProposerDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Runs attempts until the epoch is decided. Resolves within about `limitMs` milliseconds and
   * never rejects.
   */
  async decide(proposal: Proposal, limitMs: number): Promise<ProposalOutcome> {
    const { clock, random } = this.#dependencies;
    const endMs = clock.monotonicMs() + limitMs;
    assert(proposal.voters.length > 0, 'a proposal must have at least one voter');
    for (
      let backoffMsMax = BACKOFF_MS;
      ;
      backoffMsMax = Math.min(BACKOFF_MS_MAX, 2 * backoffMsMax)
    ) {
      const decided = await this.#attempt(proposal, endMs);
      if (decided !== undefined) return decided;
      const backoffMs = (backoffMsMax * random.u32()) / 2 ** 32;
      if (clock.monotonicMs() + backoffMs >= endMs) return { kind: 'no-majority' };
      await sleep(clock, backoffMs);
    }
  }

  /**
   * Fetches the members' disk ids, which a decision needs to name them as voters. Members that do
   * not respond are left out.
   */
  async fetchDiskIds(members: readonly MemberIndex[]): Promise<ReadonlyMap<MemberIndex, number>> {
    const diskIds = new Map<MemberIndex, number>();
    const requests = members.map(async (member) => {
      const response = await this.#dependencies.sendRequest(
        member,
        { kind: 'read-birth' },
        this.#dependencies.answerMs,
      );
      if (response.kind === 'birth') diskIds.set(member, response.birth);
    });
    await Promise.all(requests);
    return diskIds;
  }

  async #attempt(proposal: Proposal, endMs: number): Promise<ProposalOutcome | undefined> {
    const { epoch, voters } = proposal;
    this.#counter += 1;
    const ballot: Ballot = { counter: this.#counter, node: this.#dependencies.number };
    const promises = await this.#poll(voters, endMs, 'promised', ({ birth }) => {
      return { kind: 'prepare', epoch, ballot, birth };
    });
    if (promises === undefined || promises.kind === 'decided') return promises;
    const value = highestAccepted(promises.granted)?.value ?? proposal.value;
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
    requestTo: (voter: Voter) => ConsensusRequest,
  ): Promise<Granted<Kind> | (Decision & { readonly kind: 'decided' }) | undefined> {
    const needed = quorumOf(voters);
    const { answerMs, clock } = this.#dependencies;
    const budgetMs = Math.min(answerMs, Math.max(1, endMs - clock.monotonicMs()));
    const granted: Extract<ConsensusReply, { kind: Kind }>[] = [];
    let left = voters.length;
    return new Promise((resolve) => {
      const handleResponse = (response: PeerResponse) => {
        left -= 1;
        if (response.kind === 'decided') resolve(response);
        else if (response.kind === kind) granted.push(response as (typeof granted)[number]);
        else if (response.kind === 'outvoted') {
          this.#counter = Math.max(this.#counter, response.ballot.counter);
        }
        if (granted.length >= needed) resolve({ kind: 'granted', granted });
        else if (granted.length + left < needed) resolve(undefined);
      };
      for (const voter of voters)
        this.#dependencies
          .sendRequest(voter.member, requestTo(voter), budgetMs)
          .then(handleResponse);
    });
  }
}

interface Granted<Kind extends ConsensusReply['kind']> {
  readonly kind: 'granted';
  readonly granted: readonly Extract<ConsensusReply, { kind: Kind }>[];
}

/**
 * Returns the number of voters that must agree, normally a majority. While disk ids are unknown, a
 * voter that lost its disk would vote undetected. Then all voters must agree, so that a single
 * intact vote is enough.
 */
export function quorumOf(voters: readonly Voter[]): number {
  const haveDiskIds = voters.every(({ birth }) => birth !== UNKNOWN_DISK_ID);
  return haveDiskIds ? Math.floor(voters.length / 2) + 1 : voters.length;
}

/** Returns the accepted value with the highest ballot among the promises. */
function highestAccepted(
  promises: readonly Extract<ConsensusReply, { kind: 'promised' }>[],
): Accepted | undefined {
  return promises
    .flatMap(({ accepted }) => accepted ?? [])
    .reduce<Accepted | undefined>((latest, each) => {
      return latest === undefined || compareBallots(each.ballot, latest.ballot) > 0 ? each : latest;
    }, undefined);
}

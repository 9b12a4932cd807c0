// The members that take part in one step of the feed, in one topology. A member that fails a
// request takes no further part, and keeps its old position in the cursor.
//
// A reader whose clients wait needs only a majority of each slot's replicas, because every
// acknowledged write is on one of them. A member whose listing or copies it does not await is a
// _straggler_. That member keeps its position too, but is still asked in case another member fails.

import { KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type {
  FeedReply,
  FeedRequest,
  InKeyspace,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import { mayCountRebuilding } from '../../../dynamo/protocol/quorum-requirement.ts';
import { reportsUndecided, UNDECIDED_TRANSACTION } from '../../../dynamo/protocol/undecided.ts';
import type { Pass } from './cursor.ts';
import { CUT_EXPIRED, type Cut } from './cut-finder.ts';
import type { FeedContext, UnawaitedRequest } from './feed-context.ts';
import { TOPOLOGY_CHANGING } from './feed-member.ts';
import type { Patience } from './patience.ts';

/** A member that drops out of a long pass repeats its keys, so its refusals are retried. */
const RETRY_DELAYS_MS = [20, 100, 400, 1_000];
/** A member whose disk hangs would delay every step, so it is left out for this many timeouts. */
const AVOIDED_TIMEOUTS = 4;
/** A member is slow while a request that nobody awaits has been unanswered for this long. */
const SLOW_MS = 20;

type ReplyOf<Kind> = Extract<FeedReply, { kind: Kind }>;
type MemberTest = (member: MemberIndex) => boolean;

export interface ParticipantOptions {
  readonly pass?: Pass | undefined;
  /** Whether a majority suffices. Otherwise all members are awaited. */
  readonly isUrgent?: boolean | undefined;
  /** Without it, an urgent reader does not wait beyond the majority. */
  readonly patience?: Patience | undefined;
}

/** One request to each member. */
export interface Round<Kind> {
  readonly expected: Kind;
  /** Returns undefined if the member has no part in the round. */
  createRequest(member: MemberIndex): FeedRequest | undefined;
  /** Not called after the end of the round. */
  takeReply(member: MemberIndex, reply: ReplyOf<Kind>): void;
  /** Whether the replies so far would do. */
  isEnough(): boolean;
  /** Whether a member may advance its position without responding. */
  readonly isOptional?: boolean;
}

export class Participants {
  readonly context: FeedContext;
  readonly scope: InKeyspace;
  readonly members: Set<MemberIndex>;
  readonly stragglers = new Set<MemberIndex>();
  /** Whether the step may go on with a majority. */
  readonly mayHurry: boolean;
  readonly patience: Patience | undefined;
  /** The cut at which the keys are read. Without it, their latest states are read. */
  cut: Cut | undefined;
  /** For each member, the lowest sequence of the copies that it has omitted for the cut. */
  readonly omittedSequences = new Map<MemberIndex, number>();
  readonly #pass: Pass | undefined;
  #lastRefusal = '';
  #hasMetIntent = false;
  #hasCutExpired = false;

  constructor(context: FeedContext, keyspace: KeyspaceNumber, options: ParticipantOptions) {
    const { isUrgent = false, pass, patience } = options;
    this.context = context;
    this.scope = { keyspace, epoch: context.view.epoch };
    this.mayHurry = isUrgent && writesToMajority(context.view.keyspace(keyspace));
    this.patience = patience;
    this.#pass = pass;
    const reachable = context.map.listAlive();
    this.members = new Set(reachable.filter((each) => this.mayHurry || !this.#isAvoided(each)));
    if (pass === undefined || !this.mayHurry) return;
    for (const member of reachable) if (!pass.positions.has(member)) this.stragglers.add(member);
  }

  /** Whether the member has responded to all requests on which its position depends. */
  hasKeptUp(member: MemberIndex): boolean {
    return this.members.has(member) && !this.stragglers.has(member);
  }

  /** Whether the member is likely to respond before the step goes on. */
  isPrompt(member: MemberIndex): boolean {
    return this.hasKeptUp(member) && !this.#isSlow(member);
  }

  /** Resolves when all members have responded or failed, or earlier if the step may hurry. */
  async askAll<Kind extends FeedReply['kind']>(round: Round<Kind>): Promise<void> {
    const sentMs = this.context.clock.monotonicMs();
    const pending = new Map<MemberIndex, Promise<void>>();
    const enough = Promise.withResolvers<void>();
    let isOver = false;
    const exchange = async (member: MemberIndex, request: FeedRequest) => {
      // Requests would pile up on a slow member.
      if (this.mayHurry && this.#isSlow(member)) await this.context.unawaited.get(member)?.ended;
      const reply = isOver ? undefined : await this.#ask(member, request, round.expected);
      if (isOver) return;
      pending.delete(member);
      if (reply !== undefined) round.takeReply(member, reply);
      if (this.mayHurry && pending.size > 0 && this.#isCurrent && round.isEnough())
        enough.resolve();
    };
    for (const member of this.members) {
      const request = round.createRequest(member);
      if (request !== undefined) pending.set(member, exchange(member, request));
    }
    await Promise.race([Promise.all(pending.values()), enough.promise]);
    const awaited = [...pending].filter(([member]) => this.#isWorthWaitingFor(member));
    if (awaited.length > 0 && !round.isOptional) {
      await this.patience?.waitFor(Promise.all(awaited.map(([, ended]) => ended)));
    }
    isOver = true;
    for (const [member, ended] of pending) {
      if (!round.isOptional) this.stragglers.add(member);
      this.#noteUnawaited(member, { sentMs, ended });
    }
  }

  #isWorthWaitingFor(member: MemberIndex): boolean {
    if (this.stragglers.has(member)) return false;
    return this.patience?.isLongPass === true || !this.#isSlow(member);
  }

  #isSlow(member: MemberIndex): boolean {
    const { clock, unawaited } = this.context;
    const request = unawaited.get(member);
    return request !== undefined && clock.monotonicMs() - request.sentMs >= SLOW_MS;
  }

  #noteUnawaited(member: MemberIndex, request: UnawaitedRequest): void {
    const { unawaited } = this.context;
    if (unawaited.has(member)) return;
    unawaited.set(member, request);
    void request.ended.then(() => unawaited.delete(member));
  }

  #isAvoided(member: MemberIndex): boolean {
    const { clock, requestMs, timedOutMs } = this.context;
    const sinceMs = timedOutMs.get(member);
    if (sinceMs === undefined || this.#pass?.positions.has(member)) return false;
    return clock.monotonicMs() - sinceMs < AVOIDED_TIMEOUTS * requestMs;
  }

  /** Returns the member's reply, or undefined if the member has failed. */
  async #ask<Kind extends FeedReply['kind']>(
    member: MemberIndex,
    request: FeedRequest,
    expected: Kind,
  ): Promise<ReplyOf<Kind> | undefined> {
    const { clock, map, requestMs, send, timedOutMs } = this.context;
    const sentMs = clock.monotonicMs();
    let response = await send(member, request);
    for (const delayMs of this.#pass?.positions.has(member) ? RETRY_DELAYS_MS : []) {
      if (response.kind !== 'refused' || map.epoch !== this.scope.epoch) break;
      await sleep(clock, delayMs);
      response = await send(member, request);
    }
    if (response.kind === expected) return response as ReplyOf<Kind>;
    if (response.kind === 'refused')
      this.#lastRefusal = ` (${map.nameOf(member)}: ${response.why})`;
    this.#hasCutExpired ||= response.kind === 'feed-cut-expired';
    this.#hasMetIntent ||= reportsUndecided(response);
    if (clock.monotonicMs() - sentMs > requestMs / 2) timedOutMs.set(member, clock.monotonicMs());
    this.members.delete(member);
    return undefined;
  }

  /** Throws NO_ANSWER if the topology has changed. Call it before responses are counted. */
  checkEpoch(): void {
    if (!this.#isCurrent) throw TOPOLOGY_CHANGING;
  }

  get #isCurrent(): boolean {
    return this.context.view.epoch === this.scope.epoch;
  }

  /** Whether most primaries pass the test. A migrating slot needs both sides, like any write. */
  hasMajority(slot: Slot, isCounted: MemberTest): boolean {
    const { view } = this.context;
    const keyspace = view.keyspace(this.scope.keyspace, slot);
    const isMajority = (side: readonly MemberIndex[]) =>
      side.filter(isCounted).length >= majority(side.length);
    const others = view.otherSide(keyspace, slot)?.primaries;
    return (
      isMajority(view.primaries(keyspace, slot)) && (others === undefined || isMajority(others))
    );
  }

  /**
   * Whether the responders are a majority of the slot's primaries. Incomplete copies count under
   * the same conditions as in quorum/quorum-reader.ts.
   */
  hasReadQuorum(
    slot: Slot,
    responders: ReadonlyMap<MemberIndex, unknown>,
    isComplete: MemberTest,
  ): boolean {
    const { view } = this.context;
    const keyspace = view.keyspace(this.scope.keyspace, slot);
    const primaries = view.primaries(keyspace, slot);
    const responding = primaries.filter((member) => responders.has(member));
    const complete = responding.filter(isComplete).length;
    if (complete >= majority(primaries.length) || responding.length === primaries.length)
      return true;
    return mayCountRebuilding(responding.length - complete, keyspace);
  }

  noMajority(slot: Slot): KvorumError {
    if (this.#hasCutExpired) return CUT_EXPIRED;
    const why = this.#hasMetIntent
      ? UNDECIDED_TRANSACTION.message
      : `the feed needs a majority of the replicas of slot ${slot}${this.#lastRefusal}`;
    const fix = 'Try again with the same cursor; "kvorum status" shows which nodes are down.';
    return new KvorumError('NO_ANSWER', why, fix);
  }
}

/** Otherwise a majority may lack an acknowledged write, which only the other members can show. */
function writesToMajority({ copies = {}, n, w }: Keyspace): boolean {
  if (w === 'local-quorum') return Object.keys(copies).length <= 1;
  return w !== 'one' && (typeof w !== 'number' || w >= majority(n));
}

// Leader election for the slots of linearizable keyspaces. Nodes may disagree about which nodes are
// alive, so a leader first requests a term: a number greater than all terms promised before. A node
// that promises a term rejects writes from earlier terms. A majority of the primaries must promise,
// so at most one leader can write, however many nodes believe that they lead. Safety does not
// depend on clocks.
//
// - claim: acquires a term, once per slot, with a durable record on each node
// - confirm: checks for reads that the term is still valid, with one request for all reads of an
//   event-loop tick and no disk access
//
// Both steps also compare the slot's digests. When all digests are equal and the data behind them
// is durable, the leadership is settled (leadership.ts).
//
// This is Paxos (Lamport: "The Part-Time Parliament", 1998) with one ballot for all registers of a
// slot, and with objects that may also be replicated outside the protocol. sim/models/term-model.ts
// models the rules and shows what fails without each rule.

import { KvorumError } from '../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { sleep } from '../../host/host.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import type { PeerCall, PeerResponse } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Progress } from '../../protocol/quorum-requirement.ts';
import type { SlotTerm, TermResponse } from '../../protocol/term-messages.ts';
import type { Digest } from '../../storage/engine-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { termAt } from '../replica/term-store.ts';
import {
  isSamePlacement,
  Leadership,
  leadersOf,
  type Placement,
  placementOf,
  Votes,
} from './leadership.ts';
import { slotDigest } from './term-voter.ts';

/**
 * Time to wait, after a majority has promised, for the remaining voters to report matching digests.
 */
const DIGEST_WAIT_MS = 20;
/**
 * Initial backoff when two nodes compete for a slot. The delay is randomized and doubles with each
 * attempt.
 */
const BACKOFF_INITIAL_MS = 5;
/**
 * Maximum number of term-check batches in flight. At the limit, new checks accumulate in the next
 * batch.
 */
const BATCHES_MAX = 2;

/** A term check. A read waits for it until enough nodes have confirmed the term. */
interface Check {
  readonly leadership: Leadership;
  readonly confirmed: Votes;
  readonly same: Votes;
  /**
   * The local digest before the request was sent. All other digests are compared with this
   * snapshot.
   */
  readonly digest: Digest;
  /** Number of outstanding responses. */
  pendingCount: number;
  /** Resolves `decided`. Undefined once the check has been decided. */
  decide: ((holds: boolean) => void) | undefined;
  readonly decided: Promise<boolean>;
}

export class Leaderships {
  readonly #context: ReplicationContext;
  readonly #prepare: (leadership: Leadership, deadlineMs: number) => Promise<boolean>;
  /** Maps a keyspace and slot to this node's leadership. */
  readonly #leaderships = new Map<number, Leadership>();
  readonly #claims = new Map<number, Promise<Leadership | undefined>>();
  /** Maps a keyspace and slot to the highest term reported to the last failed claim. */
  readonly #highestTerms = new Map<number, number>();
  /** The term checks for the next batch, keyed by leadership. */
  #checks = new Map<Leadership, Check>();
  #batches = 0;

  /**
   * `prepare` resolves the unfinished writes of earlier leaders before a leadership serves any
   * request.
   */
  constructor(
    context: ReplicationContext,
    prepare: (leadership: Leadership, deadlineMs: number) => Promise<boolean>,
  ) {
    this.#context = context;
    this.#prepare = prepare;
  }

  /**
   * Returns this node's leadership of the slot, claiming it if necessary. Returns undefined if no
   * claim succeeds before the deadline, or immediately if too few nodes appear alive. Rejects with
   * the errors of Engine.write.
   */
  async acquire(
    keyspace: KeyspaceNumber,
    slot: Slot,
    deadlineMs: number,
  ): Promise<Leadership | undefined> {
    const known = this.current({ keyspace, slot });
    if (known !== undefined) return known;
    const name = keyspace * SLOT_COUNT + slot;
    const claiming = this.#claims.get(name);
    if (claiming !== undefined) return claiming;
    const claim = this.#claim(keyspace, slot, deadlineMs).finally(() => this.#claims.delete(name));
    this.#claims.set(name, claim);
    const leadership = await claim;
    if (leadership !== undefined) this.#leaderships.set(name, leadership);
    return leadership;
  }

  /** Returns this node's current leadership of the slot, if any. */
  current({ keyspace, slot }: SlotAt): Leadership | undefined {
    const known = this.#leaderships.get(keyspace * SLOT_COUNT + slot);
    return known !== undefined && this.holds(known) ? known : undefined;
  }

  /**
   * Whether the leadership is still valid: this node has promised no later term, is not rebuilding
   * its copy, and the slot's placement is unchanged.
   */
  holds(leadership: Leadership): boolean {
    const { rebuild, terms, view } = this.#context;
    if (terms.promised(leadership.at) > leadership.term || rebuild.isRebuilding(leadership.at))
      leadership.isFinished = true;
    if (leadership.isFinished) return false;
    if (leadership.epoch === view.epoch) return true;
    const placement = placementOf(view, leadership.at.keyspace, leadership.at.slot);
    if (!isSamePlacement(leadership.placement, placement)) return false;
    leadership.epoch = view.epoch;
    return true;
  }

  /**
   * Returns the number of live members and the number required, for the first list without a live
   * majority (or else the first list).
   */
  reachable(lists: Placement['voters']): Progress {
    const { view } = this.#context;
    const counts = lists.map((list) => {
      const got = list.filter((member) => member === view.self || view.isAlive(member)).length;
      return { got, needed: majority(list.length) };
    });
    return counts.find(({ got, needed }) => got < needed) ?? (counts[0] as (typeof counts)[0]);
  }

  async #claim(
    keyspace: KeyspaceNumber,
    slot: Slot,
    deadlineMs: number,
  ): Promise<Leadership | undefined> {
    const { clock, random, rebuild, terms, view } = this.#context;
    const at = { keyspace, slot };
    const name = keyspace * SLOT_COUNT + slot;
    for (let pauseMs = BACKOFF_INITIAL_MS; clock.monotonicMs() < deadlineMs; pauseMs *= 2) {
      const placement = placementOf(view, keyspace, slot);
      const { got, needed } = this.reachable(placement.voters);
      const mayLead = placement.voters[0]?.includes(view.self) && !rebuild.isRebuilding(at);
      if (got < needed || !mayLead) return undefined;
      const highestTerm = this.#highestTerms.get(name) ?? 0;
      const term = Math.max(highestTerm + 1, terms.promised(at) + 1, termAt(clock.wallMs()));
      const leadership = new Leadership(term, placement, view.epoch);
      await terms.promise(at, term);
      const claim = new Claim(this.#context, leadership, () => this.#settle(leadership));
      const isGranted = await claim.run(deadlineMs - clock.monotonicMs());
      if (
        isGranted &&
        this.holds(leadership) &&
        (await this.#prepare(leadership, deadlineMs)) &&
        this.holds(leadership)
      ) {
        this.#highestTerms.delete(name);
        return leadership;
      }
      this.#highestTerms.set(name, claim.highestTerm);
      // Stop if another node is now the preferred leader, because otherwise every request would
      // take the leadership from that node.
      if (!this.#isPreferredLeader(placement)) return undefined;
      const waitMs = pauseMs * (1 + (random.u32() % 1024) / 1024);
      await sleep(clock, waitMs);
    }
    return undefined;
  }

  /** Whether this node is the preferred leader for all nodes that share its view of the cluster. */
  #isPreferredLeader({ keyspace, slot }: Placement): boolean {
    const { view } = this.#context;
    return leadersOf(view, keyspace, slot).find((each) => view.isAlive(each)) === view.self;
  }

  /**
   * Confirms that no other node had taken over the slot at some instant after this call. The
   * request is sent at the end of this event-loop tick, batched with the checks of all other reads.
   */
  confirm(leadership: Leadership): MaybeTrue {
    const { self } = this.#context.view;
    const confirmed = new Votes(leadership.placement, self);
    if (confirmed.isUnanimous()) return true;
    // Check the leadership before sending, because a copy that is being rebuilt may be complete
    // again by the time the responses arrive.
    if (!this.holds(leadership)) return false;
    const known = this.#checks.get(leadership);
    if (known !== undefined) return known.decided;
    if (this.#checks.size === 0) this.#context.clock.atTickEnd(() => this.#send());
    const { promise: decided, resolve: decide } = Promise.withResolvers<boolean>();
    const same = new Votes(leadership.placement, self);
    const digest = slotDigest(this.#context.engine, leadership.at);
    this.#checks.set(leadership, {
      leadership,
      confirmed,
      same,
      digest,
      pendingCount: 0,
      decide,
      decided,
    });
    return decided;
  }

  /**
   * Marks the leadership as settled. Call it when all voters have identical copies of the slot. An
   * earlier leader's intent may have been replicated here since the leadership began, so it is
   * resolved first; otherwise a later leader would execute it. That step reads the intent from a
   * majority, and each voter responds only when all its data is durable. A power failure therefore
   * cannot undo what the leadership relies on.
   */
  async #settle(leadership: Leadership): Promise<void> {
    if (leadership.isSettled || leadership.isSettling) return;
    const { clock, engine, requestMs } = this.#context;
    leadership.isSettling = true;
    try {
      await engine.whenDurable(engine.lastSequence());
      leadership.isSettled = await this.#prepare(leadership, clock.monotonicMs() + requestMs);
    } catch (error) {
      // Disk errors are ignored here because the next write reports them.
      if (!(error instanceof KvorumError)) throw error;
    } finally {
      leadership.isSettling = false;
    }
  }

  async #send(): Promise<void> {
    if (this.#batches >= BATCHES_MAX || this.#checks.size === 0) return;
    const checks = [...this.#checks.values()];
    this.#checks = new Map();
    this.#batches += 1;
    for (const { keyspace, member, of } of groupChecks(checks, this.#context.view.self)) {
      const terms = of.map(({ leadership: { at, term } }): SlotTerm => ({ slot: at.slot, term }));
      this.#context.peers.sendRequest([member], {
        request: { kind: 'ask-terms', keyspace, isNew: false, terms },
        budgetMs: this.#context.requestMs,
        onResponse: (_, response) => {
          const replies = response.kind === 'terms' ? response.replies : [];
          for (const [index, check] of of.entries()) this.#count(member, check, replies[index]);
        },
      });
    }
    await Promise.all(checks.map(({ decided }) => decided));
    this.#batches -= 1;
    this.#send();
  }

  #count(member: MemberIndex, check: Check, response: TermResponse | undefined): void {
    const { confirmed, digest, leadership, same } = check;
    check.pendingCount -= 1;
    if (response !== undefined && response.term > leadership.term) leadership.isFinished = true;
    if (response?.isPromised) {
      confirmed.add(member);
      if (isSame(response.digest, digest)) same.add(member);
      if (same.isUnanimous()) this.#settle(leadership);
    }
    if (!confirmed.isEnough() && check.pendingCount > 0 && !leadership.isFinished) return;
    check.decide?.(confirmed.isEnough() && this.holds(leadership));
    check.decide = undefined;
  }
}

interface CheckRequest {
  readonly member: MemberIndex;
  readonly keyspace: KeyspaceNumber;
  readonly of: Check[];
}

/** Groups the checks into one request per voter and keyspace. */
function groupChecks(checks: readonly Check[], self: MemberIndex): Iterable<CheckRequest> {
  const requests = new Map<string, CheckRequest>();
  for (const check of checks) {
    const { at, placement } = check.leadership;
    for (const member of new Set(placement.voters.flat())) {
      if (member === self) continue;
      const name = `${at.keyspace} ${member}`;
      const checkRequest = requests.get(name) ?? { member, keyspace: at.keyspace, of: [] };
      requests.set(name, checkRequest);
      checkRequest.of.push(check);
      check.pendingCount += 1;
    }
  }
  return requests.values();
}

type MaybeTrue = boolean | Promise<boolean>;

/** Requests a term from all voters of a slot. */
class Claim implements PeerCall {
  readonly request: PeerCall['request'];
  budgetMs = 0;
  /** The highest term reported in any response. */
  highestTerm = 0;
  readonly #context: ReplicationContext;
  readonly #leadership: Leadership;
  readonly #promised: Votes;
  readonly #same: Votes;
  /** The local digest at the time of the request. */
  readonly #digest: Digest;
  readonly #decided = Promise.withResolvers<boolean>();
  readonly #onSame: () => void;
  #pendingCount = 0;
  #isWaiting = false;
  #isDecided = false;

  /**
   * `onSame` is called if responses that arrive after the decision show that all copies are
   * identical.
   */
  constructor(context: ReplicationContext, leadership: Leadership, onSame: () => void) {
    const { at, placement, term } = leadership;
    const { keyspace, slot } = at;
    this.request = { kind: 'ask-terms', keyspace, isNew: true, terms: [{ slot, term }] };
    this.#context = context;
    this.#leadership = leadership;
    this.#onSame = onSame;
    this.#promised = new Votes(placement, context.view.self);
    this.#same = new Votes(placement, context.view.self);
    this.#digest = slotDigest(context.engine, at);
  }

  /** Resolves with whether a majority has promised the term. Never rejects. */
  run(budgetMs: number): Promise<boolean> {
    const { peers, view } = this.#context;
    const voters = new Set(this.#leadership.placement.voters.flat());
    const others = [...voters].filter((member) => member !== view.self);
    this.budgetMs = budgetMs;
    this.#pendingCount = others.length;
    if (others.length > 0) peers.sendRequest(others, this);
    else this.#conclude();
    return this.#decided.promise;
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    this.#pendingCount -= 1;
    const termResponse = response.kind === 'terms' ? response.replies[0] : undefined;
    const { term } = this.#leadership;
    if (termResponse !== undefined)
      this.highestTerm = Math.max(this.highestTerm, termResponse.term);
    if (termResponse?.isPromised) {
      this.#promised.add(member);
      if (isSame(termResponse.digest, this.#digest)) this.#same.add(member);
    } else if (termResponse?.term === term) {
      // Another node has requested the same term.
      this.#decide(false);
    }
    if (this.highestTerm > term) this.#decide(false);
    this.#conclude();
  }

  #conclude(): void {
    const isEnough = this.#promised.isEnough();
    if (this.#pendingCount === 0) {
      const areSame = this.#same.isUnanimous();
      if (!this.#isDecided) this.#leadership.isSettled = areSame;
      else if (areSame) this.#onSame();
      this.#decide(isEnough);
    } else if (isEnough && !this.#isWaiting) {
      this.#isWaiting = true;
      this.#context.clock.after(DIGEST_WAIT_MS, () => this.#decide(true));
    }
  }

  #decide(isGranted: boolean): void {
    this.#isDecided = true;
    this.#decided.resolve(isGranted);
  }
}

function isSame(one: Digest, other: Digest): boolean {
  return one.high === other.high && one.low === other.low;
}

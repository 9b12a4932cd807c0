// Who leads a slot of a linearizable keyspace. Nodes may disagree on who lives, so a leader asks
// for a term first: a number that is greater than all that were promised before. Whoever promises
// it keeps nothing more of earlier terms. More than half of the primaries must promise, so at most
// one leader can write, however many believe that they lead; and no clock takes part.
//
//   claim    once for each slot, with a durable record on each node
//   confirm  for reads: does the term still hold? One question for all reads of a turn of the event
//            loop, without the disk
//
// Both also compare the digests of the slot. When all are equal, and what they tell of is on disks,
// the reign is settled (reign.ts).
//
// This is Paxos (Lamport: "The Part-Time Parliament", 1998) with one ballot for all registers of a
// slot, and with objects that may also be copied behind its back. sim/models/term-model.ts has its
// rules, and shows what happens without each of them.

import { KvorumError } from '../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import type { Answer, Question } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import type { Progress } from '../../protocol/quorum-requirement.ts';
import type { SlotTerm, TermAnswer } from '../../protocol/term-messages.ts';
import type { Digest } from '../../storage/engine-key.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { termAt } from '../replica/term-store.ts';
import { isSamePlacement, leadersOf, type Placement, placementOf, Reign, Votes } from './reign.ts';
import { slotDigest } from './term-voter.ts';

/** After a majority has promised, the others get so long to say that they have the same copy. */
const PATIENCE_MS = 20;
/** Two nodes that want the same slot pause, each for another time, and twice as long each time. */
const PAUSE_MS = 5;
/** Batches of checks under way. Meanwhile the next one waits, and grows. */
const BATCHES_MAX = 2;

/** The read waits until enough nodes have confirmed the term. */
interface Check {
  readonly reign: Reign;
  readonly confirmed: Votes;
  readonly same: Votes;
  /** Of this node's copy before the question left: all others are compared with this one state. */
  readonly digest: Digest;
  /** Answers that are still to come. */
  left: number;
  /** Undefined once it is decided. */
  decide: ((holds: boolean) => void) | undefined;
  readonly decided: Promise<boolean>;
}

export class Reigns {
  readonly #context: ReplicationContext;
  readonly #prepare: (reign: Reign, deadlineMs: number) => Promise<boolean>;
  /** By keyspace and slot. */
  readonly #reigns = new Map<number, Reign>();
  readonly #claims = new Map<number, Promise<Reign | undefined>>();
  /** Likewise, the latest term of which the last claim has heard that was not granted. */
  readonly #heard = new Map<number, number>();
  /** Checks of the next batch, by reign. */
  #checks = new Map<Reign, Check>();
  #batches = 0;

  /** `prepare` ends what earlier leaders have begun, before anything else happens in a reign. */
  constructor(
    context: ReplicationContext,
    prepare: (reign: Reign, deadlineMs: number) => Promise<boolean>,
  ) {
    this.#context = context;
    this.#prepare = prepare;
  }

  /**
   * The reign of this node over the slot; undefined if it gets none before the deadline, or at once
   * if too few others seem alive. Rejects as Engine.write.
   */
  async over(keyspace: KeyspaceNumber, slot: Slot, deadlineMs: number): Promise<Reign | undefined> {
    const known = this.present({ keyspace, slot });
    if (known !== undefined) return known;
    const name = keyspace * SLOT_COUNT + slot;
    const claiming = this.#claims.get(name);
    if (claiming !== undefined) return claiming;
    const claim = this.#claim(keyspace, slot, deadlineMs).finally(() => this.#claims.delete(name));
    this.#claims.set(name, claim);
    const reign = await claim;
    if (reign !== undefined) this.#reigns.set(name, reign);
    return reign;
  }

  /** The reign of this node over the slot, if it has one. */
  present({ keyspace, slot }: SlotAt): Reign | undefined {
    const known = this.#reigns.get(keyspace * SLOT_COUNT + slot);
    return known !== undefined && this.holds(known) ? known : undefined;
  }

  /**
   * Whether this node has promised no later term, has not given up its copy to rebuild it, and the
   * slot is where it was.
   */
  holds(reign: Reign): boolean {
    const { rebuild, terms, view } = this.#context;
    if (terms.promised(reign.at) > reign.term || rebuild.isRebuilding(reign.at))
      reign.isOver = true;
    if (reign.isOver) return false;
    if (reign.epoch === view.epoch) return true;
    const placement = placementOf(view, reign.at.keyspace, reign.at.slot);
    if (!isSamePlacement(reign.placement, placement)) return false;
    reign.epoch = view.epoch;
    return true;
  }

  /** How many of a list seem alive, and how many are needed: of the first list with too few. */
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
  ): Promise<Reign | undefined> {
    const { clock, random, rebuild, terms, view } = this.#context;
    const at = { keyspace, slot };
    const name = keyspace * SLOT_COUNT + slot;
    for (let pauseMs = PAUSE_MS; clock.monotonicMs() < deadlineMs; pauseMs *= 2) {
      const placement = placementOf(view, keyspace, slot);
      const { got, needed } = this.reachable(placement.voters);
      const mayLead = placement.voters[0]?.includes(view.self) && !rebuild.isRebuilding(at);
      if (got < needed || !mayLead) return undefined;
      const heard = this.#heard.get(name) ?? 0;
      const term = Math.max(heard + 1, terms.promised(at) + 1, termAt(clock.wallMs()));
      const reign = new Reign(term, placement, view.epoch);
      await terms.promise(at, term);
      const claim = new Claim(this.#context, reign, () => this.#settle(reign));
      const isGranted = await claim.run(deadlineMs - clock.monotonicMs());
      if (
        isGranted &&
        this.holds(reign) &&
        (await this.#prepare(reign, deadlineMs)) &&
        this.holds(reign)
      ) {
        this.#heard.delete(name);
        return reign;
      }
      this.#heard.set(name, claim.heard);
      // If the other one is to lead the slot by now, each request would take it from the other.
      if (!this.#isFirst(placement)) return undefined;
      const waitMs = pauseMs * (1 + (random.u32() % 1024) / 1024);
      await new Promise<void>((resolve) => void clock.after(waitMs, resolve));
    }
    return undefined;
  }

  /** Whether all nodes that see the same as this one ask it first. */
  #isFirst({ keyspace, slot }: Placement): boolean {
    const { view } = this.#context;
    return leadersOf(view, keyspace, slot).find((each) => view.isAlive(each)) === view.self;
  }

  /**
   * Whether nobody else has led the slot until a moment after this call. The question leaves at the
   * end of this turn, with those of all other reads.
   */
  confirm(reign: Reign): MaybeTrue {
    const { self } = this.#context.view;
    const confirmed = new Votes(reign.placement, self);
    if (confirmed.areAll()) return true;
    // A copy that is being rebuilt now may be complete again when the answers come.
    if (!this.holds(reign)) return false;
    const known = this.#checks.get(reign);
    if (known !== undefined) return known.decided;
    if (this.#checks.size === 0) this.#context.clock.atTurnEnd(() => this.#send());
    const { promise: decided, resolve: decide } = Promise.withResolvers<boolean>();
    const same = new Votes(reign.placement, self);
    const digest = slotDigest(this.#context.engine, reign.at);
    this.#checks.set(reign, { reign, confirmed, same, digest, left: 0, decide, decided });
    return decided;
  }

  /**
   * To be called when all have the same copy of the slot. What an earlier leader was about to do
   * may have come with it since the reign began: it is ended first, or a later leader would do it.
   * That asks more than half for the intent, and they answer when all that they had is durable. So
   * no power failure takes back what the reign relies on.
   */
  async #settle(reign: Reign): Promise<void> {
    if (reign.isSettled || reign.isSettling) return;
    const { clock, engine, requestMs } = this.#context;
    reign.isSettling = true;
    try {
      await engine.whenDurable(engine.lastSequence());
      reign.isSettled = await this.#prepare(reign, clock.monotonicMs() + requestMs);
    } catch (error) {
      // Of the disk, which the next write reports.
      if (!(error instanceof KvorumError)) throw error;
    } finally {
      reign.isSettling = false;
    }
  }

  async #send(): Promise<void> {
    if (this.#batches >= BATCHES_MAX || this.#checks.size === 0) return;
    const checks = [...this.#checks.values()];
    this.#checks = new Map();
    this.#batches += 1;
    for (const { keyspace, member, of } of questionsFor(checks, this.#context.view.self)) {
      const terms = of.map(({ reign: { at, term } }): SlotTerm => ({ slot: at.slot, term }));
      this.#context.peers.ask([member], {
        request: { kind: 'ask-terms', keyspace, isNew: false, terms },
        budgetMs: this.#context.requestMs,
        onAnswer: (_, answer) => {
          const answers = answer.kind === 'terms' ? answer.answers : [];
          for (const [place, check] of of.entries()) this.#count(member, check, answers[place]);
        },
      });
    }
    await Promise.all(checks.map(({ decided }) => decided));
    this.#batches -= 1;
    this.#send();
  }

  #count(member: MemberIndex, check: Check, answer: TermAnswer | undefined): void {
    const { confirmed, digest, reign, same } = check;
    check.left -= 1;
    if (answer !== undefined && answer.term > reign.term) reign.isOver = true;
    if (answer?.isPromised) {
      confirmed.add(member);
      if (isSame(answer.digest, digest)) same.add(member);
      if (same.areAll()) this.#settle(reign);
    }
    if (!confirmed.isEnough() && check.left > 0 && !reign.isOver) return;
    check.decide?.(confirmed.isEnough() && this.holds(reign));
    check.decide = undefined;
  }
}

interface CheckQuestion {
  readonly member: MemberIndex;
  readonly keyspace: KeyspaceNumber;
  readonly of: Check[];
}

/** Each voter is asked once for each keyspace. */
function questionsFor(checks: readonly Check[], self: MemberIndex): Iterable<CheckQuestion> {
  const questions = new Map<string, CheckQuestion>();
  for (const check of checks) {
    const { at, placement } = check.reign;
    for (const member of new Set(placement.voters.flat())) {
      if (member === self) continue;
      const name = `${at.keyspace} ${member}`;
      const question = questions.get(name) ?? { member, keyspace: at.keyspace, of: [] };
      questions.set(name, question);
      question.of.push(check);
      check.left += 1;
    }
  }
  return questions.values();
}

type MaybeTrue = boolean | Promise<boolean>;

/** Asks all voters of a slot for a term. */
class Claim implements Question {
  readonly request: Question['request'];
  budgetMs = 0;
  /** The latest term of which an answer has told. */
  heard = 0;
  readonly #context: ReplicationContext;
  readonly #reign: Reign;
  readonly #promised: Votes;
  readonly #same: Votes;
  /** Of this node's copy when it asks. */
  readonly #digest: Digest;
  readonly #decided = Promise.withResolvers<boolean>();
  readonly #onSame: () => void;
  #left = 0;
  #isWaiting = false;
  #isDecided = false;

  /** `onSame` is called if the last answers say only later that all have the same copy. */
  constructor(context: ReplicationContext, reign: Reign, onSame: () => void) {
    const { at, placement, term } = reign;
    const { keyspace, slot } = at;
    this.request = { kind: 'ask-terms', keyspace, isNew: true, terms: [{ slot, term }] };
    this.#context = context;
    this.#reign = reign;
    this.#onSame = onSame;
    this.#promised = new Votes(placement, context.view.self);
    this.#same = new Votes(placement, context.view.self);
    this.#digest = slotDigest(context.engine, at);
  }

  /** Resolves with whether more than half have promised. Never rejects. */
  run(budgetMs: number): Promise<boolean> {
    const { peers, view } = this.#context;
    const voters = new Set(this.#reign.placement.voters.flat());
    const others = [...voters].filter((member) => member !== view.self);
    this.budgetMs = budgetMs;
    this.#left = others.length;
    if (others.length > 0) peers.ask(others, this);
    else this.#conclude();
    return this.#decided.promise;
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    this.#left -= 1;
    const told = answer.kind === 'terms' ? answer.answers[0] : undefined;
    const { term } = this.#reign;
    if (told !== undefined) this.heard = Math.max(this.heard, told.term);
    if (told?.isPromised) {
      this.#promised.add(member);
      if (isSame(told.digest, this.#digest)) this.#same.add(member);
    } else if (told?.term === term) {
      // Another node has asked for the same term.
      this.#decide(false);
    }
    if (this.heard > term) this.#decide(false);
    this.#conclude();
  }

  #conclude(): void {
    const isEnough = this.#promised.isEnough();
    if (this.#left === 0) {
      const areSame = this.#same.areAll();
      if (!this.#isDecided) this.#reign.isSettled = areSame;
      else if (areSame) this.#onSame();
      this.#decide(isEnough);
    } else if (isEnough && !this.#isWaiting) {
      this.#isWaiting = true;
      this.#context.clock.after(PATIENCE_MS, () => this.#decide(true));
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

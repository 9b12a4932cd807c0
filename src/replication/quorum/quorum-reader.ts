// A quorum read with read repair:
//
//   local copy ──┐
//   versions of ─┴→ quorum decided → fetch missing values → answer
//   replicas                                              └→ repair stale replicas (not awaited)
//
// The replica that is asked first changes in a pseudorandom order. Clients that read the same keys
// in the same order again and again therefore still reach every stale replica.

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, mergeObjects } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import {
  type Answer,
  answerOf,
  availableFallbacks,
  type Question,
} from '../../protocol/cluster-view.ts';
import { type Keyspace, resolved } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages.ts';
import {
  counts,
  mayCountRebuilding,
  type QuorumRequirement,
  type Share,
} from '../../protocol/quorum-requirement.ts';
import type { NoAnswer } from '../../protocol/request.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { DISK_SLOW_MS, type HedgeCounters, Hedger, type PendingRead } from './hedger.ts';
import { ReadQuorum } from './read-quorum.ts';

/** Maximum number of concurrent repairs. Beyond it a repair is left to a later read. */
const REPAIRS_MAX = 256;

export type ReadResult =
  | {
      readonly kind: 'read';
      readonly object: StoredObject;
      /** Whether the copy of this node has all of that. */
      readonly isOwn: boolean;
      /** The members whose copies the object was made of. */
      readonly members: readonly MemberIndex[];
    }
  | NoAnswer;

export interface ReadTerms {
  /** Number of answers to wait for. */
  readonly need: QuorumRequirement;
  /** A context that the answer must cover. If necessary, every replica is asked for it. */
  readonly after?: VersionVector | undefined;
  readonly deadlineMs: number;
}

export interface ReadCounters {
  repairsSent: number;
  repairsSkipped: number;
  valuesFetched: number;
}

export class QuorumReader {
  readonly counters: ReadCounters = { repairsSent: 0, repairsSkipped: 0, valuesFetched: 0 };
  readonly #context: ReplicationContext;
  readonly hedger: Hedger;
  #repairsInFlight = 0;
  #rotation: number;

  constructor(context: ReplicationContext, hedges: HedgeCounters) {
    this.#context = context;
    this.hedger = new Hedger(context, hedges);
    this.#rotation = context.view.self;
  }

  /** This node is a primary of the key, or a fallback coordinator. Never rejects. */
  read(keyspace: Keyspace, at: KeyAt, terms: ReadTerms): MaybePromise<ReadResult> {
    const quorum = new ReadQuorum(terms.need, this.#context.view, terms.after);
    const task = {
      keyspace,
      at,
      quorum,
      deadlineMs: terms.deadlineMs,
      rotation: this.nextRotation(),
    };
    const gathering = new Gathering(this.#context, this.hedger, task);
    gathering.readOwn();
    return this.#finish(gathering);
  }

  /**
   * The upper half of a linear congruential sequence (Press et al.: "Numerical Recipes", 3rd ed.,
   * 2007, section 7.1).
   */
  nextRotation(): number {
    this.#rotation = (Math.imul(this.#rotation, 1_664_525) + 1_013_904_223) >>> 0;
    return this.#rotation >>> 16;
  }

  /** Collects the missing answers, completes the local copy from them, and returns the result. */
  #finish(gathering: Gathering): MaybePromise<ReadResult> {
    if (gathering.task.quorum.isDecided()) return this.#complete(gathering);
    return gathering.run().then(() => this.#complete(gathering));
  }

  #complete(gathering: Gathering): MaybePromise<ReadResult> {
    const { quorum, keyspace } = gathering.task;
    if (!quorum.isDecided()) return quorum.noAnswer();
    const own = quorum.withAbsences(gathering.own);
    const sources = quorum.sources(own);
    if (sources.length > 0) return this.#fetchAll(gathering, own, sources);
    return this.#answer(gathering, resolved(keyspace, own));
  }

  /** Completes the local copy with the values of other replicas. */
  async #fetchAll(
    gathering: Gathering,
    own: StoredObject,
    sources: readonly MemberIndex[],
  ): Promise<ReadResult> {
    const { task } = gathering;
    let object = own;
    for (const member of sources) {
      this.counters.valuesFetched += 1;
      const answer = await this.#fetch(member, task);
      const fetched = answer.kind === 'object' && answer.object && decodeObject(answer.object);
      if (!fetched || !task.quorum.isAsTold(member, fetched)) {
        // The member is lost, or has given up its copy: a fallback that has delivered its hint, a
        // primary that has dropped a damaged slot. Ask another one.
        task.quorum.addFailure(member);
        return this.#finish(gathering);
      }
      object = mergeObjects(object, fetched);
    }
    return this.#answer(gathering, resolved(task.keyspace, object));
  }

  #answer({ own, task }: Gathering, object: StoredObject): ReadResult {
    const { quorum } = task;
    if (quorum.got > 1) this.#repair(task, object);
    return { kind: 'read', object, isOwn: object === own, members: quorum.answered };
  }

  #fetch(member: MemberIndex, { at, deadlineMs }: ReadTask): Promise<Answer> {
    const budgetMs = deadlineMs - this.#context.clock.monotonicMs();
    return answerOf(this.#context.peers, member, { ...at, kind: 'read-object' }, budgetMs);
  }

  #repair({ keyspace, at, quorum, deadlineMs }: ReadTask, object: StoredObject): void {
    const { clock, peers, view } = this.#context;
    const primaries = view.primaries(keyspace, at.slot);
    // A fallback gets missing data with a hint, or not at all.
    const stale = quorum.stale(object).filter((member) => primaries.includes(member));
    if (stale.length === 0) return;
    if (this.#repairsInFlight >= REPAIRS_MAX) {
      this.counters.repairsSkipped += stale.length;
      return;
    }
    const encoded = encodeObject(object);
    const others = stale.filter((member) => member !== view.self);
    this.counters.repairsSent += stale.length;
    this.#repairsInFlight += others.length;
    if (others.length > 0) {
      peers.ask(others, {
        request: { kind: 'store-copy', ...at, object: encoded },
        budgetMs: deadlineMs - clock.monotonicMs(),
        onAnswer: () => {
          this.#repairsInFlight -= 1;
        },
      });
    }
    if (others.length < stale.length) this.#repairOwn(keyspace, at, encoded);
  }

  /** Repairs the local copy. A disk that refuses this refuses writes too, and clients see that. */
  async #repairOwn(keyspace: Keyspace, at: KeyAt, encoded: Buffer): Promise<void> {
    try {
      await this.#context.replica.merge(keyspace, at, encoded);
    } catch {
      this.counters.repairsSkipped += 1;
    }
  }
}

/** `quick`: the member seems alive, and has not been late recently. */
type Fitness = 'quick' | 'alive' | 'any';

const QUICK: readonly Fitness[] = ['quick'];
const ALIVE: readonly Fitness[] = ['quick', 'alive'];
const ANYBODY: readonly Fitness[] = ['quick', 'alive', 'any'];

interface ReadTask {
  readonly keyspace: Keyspace;
  readonly at: KeyAt;
  readonly quorum: ReadQuorum;
  readonly deadlineMs: number;
  /** A number that differs from read to read and determines which replica is asked first. */
  readonly rotation: number;
}

/**
 * Collects the answers of one quorum read: the local copy, and the versions of other replicas. At
 * first it asks only as many replicas as the quorum lacks, those of the local data center before
 * the rest, and none in a data center that the read does not need. Replicas that were late recently
 * (hedger.ts) come last.
 *
 * A replica that is lost is replaced at once. If an answer takes longer than usual, one more
 * replica is asked, within the hedge budget. If it takes longer than any healthy node needs, one
 * more is asked in any case, so that no read depends on a node that hangs. The same holds for the
 * local disk.
 *
 * Gathering implements Question itself, so that a read allocates one object instead of several
 * closures.
 */
class Gathering implements Question, PendingRead {
  readonly request: Request;
  slowAfterMs = 0;
  budgetMs = 0;
  lateAtMs = 0;
  readonly task: ReadTask;
  readonly #context: ReplicationContext;
  readonly #hedger: Hedger;
  readonly #primaries: readonly MemberIndex[];
  #own: StoredObject = EMPTY_OBJECT;
  /** Pending read of the local copy from disk. Never rejects. */
  #pendingOwn: Promise<void> | undefined;
  /** Primaries that were asked, as one bit for each index in #primaries. */
  #asked = 0;
  /** Allocated on first use, because few reads need fallbacks. */
  #askedFallbacks: MemberIndex[] | undefined;
  /** Those of #asked that were asked at the start. Their answer times are measured. */
  #measured = 0;
  #askedMs = 0;
  #hedge: MemberIndex | undefined;
  /** Members whose answers may still arrive. */
  readonly #outstanding: MemberIndex[] = [];
  /** Undefined before the read waits for anything, and after it has ended. */
  #resolve: (() => void) | undefined;

  constructor(context: ReplicationContext, hedger: Hedger, task: ReadTask) {
    const { keyspace, slot, key } = task.at;
    this.#context = context;
    this.#hedger = hedger;
    this.task = task;
    this.request = { kind: 'read-version', keyspace, slot, key };
    this.#primaries = context.view.primaries(task.keyspace, slot);
  }

  /** Reads the local copy. It counts at once if in memory, otherwise when it has been read. */
  readOwn(): void {
    const { replica } = this.#context;
    try {
      const bytes = replica.read(this.task.keyspace, this.task.at);
      if (!(bytes instanceof Promise)) {
        this.#takeOwn(bytes);
        return;
      }
      this.#outstanding.push(this.#context.view.self);
      this.#pendingOwn = bytes.then((found) => this.#takeOwn(found)).catch(() => this.#failOwn());
    } catch {
      this.#failOwn();
    }
  }

  /** The local copy; empty if there is none or it could not be read. */
  get own(): StoredObject {
    return this.#own;
  }

  /** Resolves when the quorum is decided, no member is left to ask, or the deadline has passed. */
  run(): Promise<void> {
    return new Promise((resolve) => {
      this.#resolve = resolve;
      if (this.#pendingOwn !== undefined) this.#awaitOwn(this.#pendingOwn);
      this.#askFirst();
      if (this.#outstanding.length === 0) this.#end();
    });
  }

  get isOver(): boolean {
    return this.#resolve === undefined;
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    const { quorum } = this.task;
    this.#measure(member, answer);
    if (answer.kind !== 'version') quorum.addFailure(member);
    else if (answer.isRebuilding) quorum.addRebuilding(member, answer.version);
    // A fallback without a copy gives no answer: it was never meant to have one.
    else if (answer.version !== undefined || this.#primaries.includes(member)) {
      quorum.addVersion(member, answer.version);
    }
    const wasOver = this.isOver;
    this.#conclude(member);
    const hasDecided = this.isOver && !wasOver;
    if (hasDecided && member === this.#hedge) this.#hedger.counters.hedgeWins += 1;
  }

  /** Asks one more primary. Fallbacks are asked only for members that are lost. */
  onSlow(): void {
    if (this.isOver) return;
    const member = this.#oneMore(ALIVE);
    if (member !== undefined) this.#askOne(member);
  }

  hedge(): boolean {
    const member = this.#oneMore(QUICK);
    if (member === undefined) return false;
    this.#hedge = member;
    this.#askOne(member);
    return true;
  }

  #takeOwn(bytes: Buffer | undefined): void {
    const { keyspace, quorum, at } = this.task;
    const { rebuild, replica, view } = this.#context;
    const isPrimary = this.#primaries.includes(view.self);
    // A fallback without a copy gives no answer.
    if (bytes === undefined && !isPrimary) return;
    this.#own = replica.objectOf(at, bytes);
    // The slot has got other primaries since the request came. If any of them lives, they count.
    const isFormer = !isPrimary && view.holders(keyspace, at.slot).includes(view.self);
    if (isFormer && view.leader(keyspace, at.slot) !== undefined) return;
    if (rebuild.isRebuilding(at)) quorum.addRebuilding(view.self, this.#own);
    else quorum.addVersion(view.self, this.#own);
  }

  /** The local copy cannot be read: other replicas must answer, and this node counts as failed. */
  #failOwn(): void {
    this.task.quorum.addFailure(this.#context.view.self);
  }

  #awaitOwn(pending: Promise<void>): void {
    const { clock } = this.#context;
    const slow = clock.after(DISK_SLOW_MS, () => this.onSlow());
    const late = clock.after(this.task.deadlineMs - clock.monotonicMs(), () => this.#end());
    this.#pendingOwn = undefined;
    pending.then(() => {
      slow.cancel();
      late.cancel();
      this.#conclude(this.#context.view.self);
    });
  }

  /** Handles the end of a question: `member` has answered or is lost. */
  #conclude(member: MemberIndex): void {
    const outstanding = this.#outstanding;
    const place = outstanding.indexOf(member);
    outstanding[place] = outstanding[outstanding.length - 1] as MemberIndex;
    outstanding.length -= 1;
    if (this.#askMissing() || outstanding.length === 0) this.#end();
  }

  /** Ends the read: it is decided, or no member is left to ask. */
  #end(): void {
    const { quorum, keyspace } = this.task;
    if (quorum.rebuilding > 0 && !quorum.isFull()) {
      const others = this.#primaries.filter((member) => !quorum.answered.includes(member));
      const areAllHere = !others.some((member) => this.#isInShare(member));
      if (areAllHere || mayCountRebuilding(quorum.rebuilding, keyspace)) quorum.countRebuilding();
    }
    this.#resolve?.();
    this.#resolve = undefined;
  }

  /** Asks the first members and measures them. The read is hedged when the slowest one is late. */
  #askFirst(): void {
    const hedger = this.#hedger;
    this.#askedMs = this.#context.clock.monotonicMs();
    this.#askMissing();
    let slowest: MemberIndex | undefined;
    for (let place = 0; place < this.#primaries.length; place++) {
      if ((this.#asked & (1 << place)) === 0) continue;
      const member = this.#primaries[place] as MemberIndex;
      hedger.times.asked(member, this.#askedMs);
      const lateAtMs = this.#askedMs + hedger.times.hedgeAfterMs(member);
      if (lateAtMs <= this.lateAtMs) continue;
      this.lateAtMs = lateAtMs;
      slowest = member;
    }
    if (slowest !== undefined) hedger.watch(slowest, this);
    this.#probe();
    this.#measured = this.#asked;
  }

  /** Also asks members that reads avoid, to notice their recovery, without waiting for them. */
  #probe(): void {
    const hedger = this.#hedger;
    const { view } = this.#context;
    for (let place = 0; place < this.#primaries.length; place++) {
      const member = this.#primaries[place] as MemberIndex;
      if ((this.#asked & (1 << place)) !== 0 || member === view.self) continue;
      if (!this.#isWanted(member) || !hedger.maybeProbe(member, this.#askedMs)) continue;
      this.#asked |= 1 << place;
      hedger.times.asked(member, this.#askedMs);
      this.#askOne(member);
    }
  }

  #isInShare(member: MemberIndex): boolean {
    return this.task.quorum.need.some((share) => counts(share, this.#context.view, member));
  }

  /** Whether the member is in a data center that the read needs. */
  #isWanted(member: MemberIndex): boolean {
    const where = this.#context.view.dataCenterOf(member);
    return this.task.quorum.need.some(({ dataCenter = this.#home }) => dataCenter === where);
  }

  #measure(member: MemberIndex, answer: Answer): void {
    if ((this.#measured & (1 << this.#primaries.indexOf(member))) === 0) return;
    const hedger = this.#hedger;
    if (answer.kind === 'lost') {
      hedger.times.lost(member);
    } else {
      const tookMs = this.#context.clock.monotonicMs() - this.#askedMs;
      hedger.times.answered(member, tookMs, this.#hedge !== undefined);
    }
  }

  /** Asks as many members as the shares lack. Returns whether the quorum is decided. */
  #askMissing(): boolean {
    const { quorum } = this.task;
    for (const share of quorum.need) {
      const lacking = quorum.lacking(share);
      if (lacking > 0) this.#ask(lacking - this.#outstandingIn(share), share.dataCenter);
    }
    if (!quorum.isFull()) return false;
    // If the answers do not cover what the client has seen, another replica may.
    const isBehind = quorum.isBehind();
    if (isBehind && this.#outstanding.length === 0) this.#ask(1, undefined);
    return !isBehind;
  }

  #outstandingIn(share: Share): number {
    let count = 0;
    for (const member of this.#outstanding)
      if (counts(share, this.#context.view, member)) count += 1;
    return count;
  }

  #ask(count: number, dataCenter: string | undefined): void {
    for (let i = 0; i < count; i++) {
      const member = this.#nextPrimary(dataCenter, ANYBODY) ?? this.#nextFallback(dataCenter);
      if (member === undefined) return;
      this.#askOne(member);
    }
  }

  #askOne(member: MemberIndex): void {
    const { clock, peers } = this.#context;
    this.#outstanding.push(member);
    this.budgetMs = this.task.deadlineMs - clock.monotonicMs();
    this.slowAfterMs = this.#hedger.slowAfterMs(member);
    peers.ask([member], this);
  }

  /** The next available fallback not asked yet. Used once all primaries were asked. */
  #nextFallback(dataCenter: string | undefined): MemberIndex | undefined {
    const { keyspace, at } = this.task;
    for (const member of availableFallbacks(this.#context.view, keyspace, at.slot, dataCenter)) {
      if (this.#askedFallbacks?.includes(member)) continue;
      this.#askedFallbacks ??= [];
      this.#askedFallbacks.push(member);
      return member;
    }
    return undefined;
  }

  /** One more member that could fill an unmet share, besides those that were asked for it. */
  #oneMore(fitness: readonly Fitness[]): MemberIndex | undefined {
    const { quorum } = this.task;
    for (const share of quorum.need) {
      if (quorum.lacking(share) === 0) continue;
      const member = this.#nextPrimary(share.dataCenter, fitness);
      if (member !== undefined) return member;
    }
    return quorum.isFull() ? this.#nextPrimary(undefined, fitness) : undefined;
  }

  /** The next primary not asked yet: in `dataCenter` if given, otherwise local ones first. */
  #nextPrimary(
    dataCenter: string | undefined,
    fitness: readonly Fitness[],
  ): MemberIndex | undefined {
    for (const wanted of fitness) {
      const near = this.#nextInRotation(dataCenter ?? this.#home, wanted);
      const member = near ?? this.#nextInRotation(dataCenter, wanted);
      if (member !== undefined) return member;
    }
    return undefined;
  }

  get #home(): string {
    const { view } = this.#context;
    return view.dataCenterOf(view.self);
  }

  /** The next primary in the rotation that has not been asked yet, except this node. */
  #nextInRotation(dataCenter: string | undefined, wanted: Fitness): MemberIndex | undefined {
    const hedger = this.#hedger;
    const { view } = this.#context;
    const count = this.#primaries.length;
    const self = this.#primaries.indexOf(view.self);
    const others = self < 0 ? count : count - 1;
    for (let i = 0; i < others; i++) {
      const place = (self + 1 + ((this.task.rotation + i) % others)) % count;
      const member = this.#primaries[place] as MemberIndex;
      const bit = 1 << place;
      if ((this.#asked & bit) !== 0) continue;
      if (dataCenter !== undefined && view.dataCenterOf(member) !== dataCenter) continue;
      if (wanted !== 'any' && !view.isAlive(member)) continue;
      if (wanted === 'quick' && hedger.isLate(member, this.#askedMs)) continue;
      this.#asked |= bit;
      return member;
    }
    return undefined;
  }
}

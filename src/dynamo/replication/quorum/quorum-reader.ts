// A quorum read merges the copies of R replicas, which may differ. It asks for their versions, and
// fetches a value only from a replica that has a write which the local copy lacks. It then sends
// the merged object to the replicas that were behind. This _read repair_ heals the keys in use long
// before anti-entropy finds them (Dynamo, section 5).
//
//   local copy ──┐
//   versions of ─┴→ quorum decided → fetch missing values → respond
//   replicas                                              └→ repair stale replicas (not awaited)
//
// The first replica to contact is chosen in a pseudorandom order. Clients that repeatedly read the
// same keys in the same order therefore still reach every stale replica.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { isPagedString } from '../../../parts/datatypes/envelope.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT, mergeObjects } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import {
  availableFallbacks,
  callPeer,
  type PeerCall,
  type PeerResponse,
} from '../../protocol/cluster-view.ts';
import { applyConflictRule, type Keyspace } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages/messages.ts';
import {
  type Clause,
  countsTowardClause,
  mayCountRebuilding,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';
import type { NoResponse } from '../../protocol/request.ts';
import { reportsUndecided, UNDECIDED_TRANSACTION } from '../../protocol/undecided.ts';
import { isMajorityRead } from '../register/read-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { DISK_SLOW_MS, type HedgeCounters, Hedger, type PendingRead } from './hedger.ts';
import { takeFallback } from './located-key.ts';
import { ReadQuorum } from './read-quorum.ts';

/**
 * Maximum number of concurrent read repairs. Beyond this limit, a repair is left to a later read.
 */
const REPAIRS_MAX = 256;

export type ReadResult =
  | {
      readonly kind: 'read';
      readonly object: StoredObject;
      /** Whether the local copy already contains the whole object. */
      readonly isOwn: boolean;
      /** The members whose copies were merged into the object. */
      readonly members: readonly MemberIndex[];
      /** See register/expiry-rules.ts. */
      readonly hasExpiryMark: boolean;
    }
  | NoResponse;

export interface QuorumReadOptions {
  /** The read quorum: the responses to wait for. */
  readonly need: QuorumRequirement;
  /** A context that the result must cover. If necessary, every replica is queried. */
  readonly after?: VersionVector | undefined;
  readonly deadlineMs: number;
  /** Such a read waits for no tentative put, because that put may be waiting for the read. */
  readonly isForWrite?: boolean;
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

  /**
   * Runs a quorum read. This node must be a primary of the key or a fallback coordinator. Never
   * rejects.
   */
  read(keyspace: Keyspace, at: KeyAt, options: QuorumReadOptions): MaybePromise<ReadResult> {
    const quorum = new ReadQuorum(options.need, this.#context.view, options.after);
    const task = {
      keyspace,
      at,
      quorum,
      options,
      deadlineMs: options.deadlineMs,
      rotation: this.nextRotation(),
    };
    const collector = new ResponseCollector(this.#context, this.hedger, task);
    collector.readLocal();
    return this.#finish(collector);
  }

  /**
   * Returns the upper 16 bits of the next number in a linear congruential sequence (Press et al.:
   * "Numerical Recipes", 3rd ed., 2007, section 7.1).
   */
  nextRotation(): number {
    this.#rotation = (Math.imul(this.#rotation, 1_664_525) + 1_013_904_223) >>> 0;
    return this.#rotation >>> 16;
  }

  /** Collects the missing responses, merges them with the local copy, and returns the result. */
  #finish(collector: ResponseCollector): MaybePromise<ReadResult> {
    if (collector.task.quorum.isDecided()) return this.#complete(collector);
    return collector.run().then(() => this.#complete(collector));
  }

  #complete(collector: ResponseCollector): MaybePromise<ReadResult> {
    const { at, options, quorum, keyspace } = collector.task;
    if (!quorum.isDecided()) {
      const failure = quorum.noResponse();
      return collector.hasMetIntent ? { ...failure, isUndecided: true } : failure;
    }
    if (collector.isOutdated) return this.read(keyspace, at, options);
    const own = quorum.withAbsences(collector.own);
    const sources = quorum.sources(own);
    if (sources.length > 0) return this.#fetchAll(collector, own, sources);
    return this.#buildResult(collector, applyConflictRule(keyspace, own));
  }

  /** Completes the local copy with the values of other replicas. */
  async #fetchAll(
    collector: ResponseCollector,
    own: StoredObject,
    sources: readonly MemberIndex[],
  ): Promise<ReadResult> {
    const { task } = collector;
    let object = own;
    for (const member of sources) {
      this.counters.valuesFetched += 1;
      const response = await this.#fetch(member, task);
      const fetched =
        response.kind === 'object' && response.object && decodeObject(response.object);
      if (!fetched || !task.quorum.coversReportedVersion(member, fetched)) {
        // The member is unreachable or has dropped its copy (a fallback that has delivered its
        // hint, or a primary that has discarded a corrupt slot). Try another member.
        task.quorum.addFailure(member);
        return this.#finish(collector);
      }
      object = mergeObjects(object, fetched);
    }
    return this.#buildResult(collector, applyConflictRule(task.keyspace, object));
  }

  #buildResult({ hasExpiryMark, own, task }: ResponseCollector, object: StoredObject): ReadResult {
    const { quorum } = task;
    // A new head would leave a replica unable to serve the string whose older pages it has. The log
    // has put the head on a majority, so no later quorum needs the repair.
    const isHead = object.siblings.length === 1 && isPagedString(object.siblings[0]!);
    if (quorum.got > 1 && !isHead) this.#repair(task, object);
    return { kind: 'read', object, isOwn: object === own, members: quorum.answered, hasExpiryMark };
  }

  #fetch(member: MemberIndex, { at, deadlineMs, options }: ReadTask): Promise<PeerResponse> {
    const { clock, peers } = this.#context;
    const kind = options.isForWrite ? 'read-tentative' : 'read-object';
    return callPeer(peers, member, { ...at, kind }, deadlineMs - clock.monotonicMs());
  }

  #repair({ keyspace, at, quorum, deadlineMs }: ReadTask, object: StoredObject): void {
    const { clock, peers, view } = this.#context;
    const primaries = view.primaries(keyspace, at.slot);
    // Only primaries are repaired, because a fallback may receive data only together with a hint.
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
      peers.sendRequest(others, {
        request: { kind: 'store-copy', ...at, object: encoded },
        budgetMs: deadlineMs - clock.monotonicMs(),
        onResponse: () => {
          this.#repairsInFlight -= 1;
        },
      });
    }
    if (others.length < stale.length) this.#repairLocal(keyspace, at, encoded);
  }

  /**
   * Repairs the local copy. Errors are only counted, because a disk that rejects the repair also
   * rejects client writes, which reports the problem.
   */
  async #repairLocal(keyspace: Keyspace, at: KeyAt, encoded: Buffer): Promise<void> {
    try {
      await this.#context.replica.merge(keyspace, at, encoded);
    } catch {
      this.counters.repairsSkipped += 1;
    }
  }
}

/**
 * A filter for selecting members. `quick` means that the member appears alive and has not been late
 * recently.
 */
type MemberFilter = 'quick' | 'alive' | 'any';

const QUICK: readonly MemberFilter[] = ['quick'];
const ALIVE: readonly MemberFilter[] = ['quick', 'alive'];
const ANY_MEMBER: readonly MemberFilter[] = ['quick', 'alive', 'any'];

interface ReadTask {
  readonly keyspace: Keyspace;
  readonly at: KeyAt;
  readonly quorum: ReadQuorum;
  readonly options: QuorumReadOptions;
  readonly deadlineMs: number;
  /** A number that differs between reads and determines which replica is contacted first. */
  readonly rotation: number;
}

/**
 * Collects the responses of one quorum read: the local copy and the versions of other replicas. It
 * initially contacts only as many replicas as the quorum still needs, prefers the local data
 * center, and skips data centers that the read does not need. Replicas that were late recently
 * (hedger.ts) are contacted last.
 *
 * An unreachable replica is replaced immediately. If a response takes longer than usual, an
 * additional replica is contacted, within the hedge budget. If it takes longer than any healthy
 * node needs, an additional replica is contacted regardless of the budget, so that no read depends
 * on a hung node. The same rule applies to the local disk.
 *
 * ResponseCollector implements PeerCall itself, so that a read allocates one object instead of
 * several closures.
 */
class ResponseCollector implements PeerCall, PendingRead {
  readonly request: Request;
  slowAfterMs = 0;
  budgetMs = 0;
  lateAtMs = 0;
  /**
   * Whether the local mark was dropped during the wait. The other replicas may have responded
   * before they had its entry, so the read must begin again.
   */
  isOutdated = false;
  /** Whether a primary has waited in vain for an intent. No fallback may then take its place. */
  hasMetIntent = false;
  hasExpiryMark = false;
  readonly task: ReadTask;
  readonly #context: ReplicationContext;
  readonly #hedger: Hedger;
  readonly #primaries: readonly MemberIndex[];
  #own: StoredObject = EMPTY_OBJECT;
  /** Pending read of the local copy from disk. Never rejects. */
  #pendingLocal: Promise<void> | undefined;
  /** Bit mask of the primaries that have been contacted, indexed like #primaries. */
  #contacted = 0;
  /**
   * The fallbacks that have been contacted. Allocated on first use, because few reads need
   * fallbacks.
   */
  #contactedFallbacks: MemberIndex[] | undefined;
  /**
   * Bit mask of the primaries that were contacted at the start. Their response times are measured.
   */
  #measured = 0;
  #requestedMs = 0;
  #hedge: MemberIndex | undefined;
  /** Members whose responses may still arrive. */
  readonly #outstanding: MemberIndex[] = [];
  /** Resolves run(). Undefined before the read starts waiting and after it has finished. */
  #resolve: (() => void) | undefined;

  constructor(context: ReplicationContext, hedger: Hedger, task: ReadTask) {
    const { keyspace, slot, key } = task.at;
    this.#context = context;
    this.#hedger = hedger;
    this.task = task;
    this.request = { kind: 'read-version', keyspace, slot, key };
    this.#primaries = context.view.primaries(task.keyspace, slot);
  }

  /**
   * Reads the local copy. The copy counts toward the quorum immediately if it is in memory
   * and not marked, otherwise after the wait.
   */
  readLocal(): void {
    const { replica } = this.#context;
    try {
      const { at, keyspace, options } = this.task;
      const isWeak = !isMajorityRead(keyspace, options.need);
      const read = () => {
        const reading = replica.read(keyspace, at);
        return isWeak || options.isForWrite ? reading : replica.tentative.settle(at, reading);
      };
      this.hasExpiryMark = replica.expiryMarks.has(new KeySpan().of(at));
      const applying = replica.marks.whenApplied(at, { isWeak })?.then(() => {
        this.isOutdated = replica.marks.isDropped(at);
      });
      const bytes = applying?.then(read) ?? read();
      if (!(bytes instanceof Promise)) {
        this.#acceptLocal(bytes);
        return;
      }
      this.#outstanding.push(this.#context.view.self);
      this.#pendingLocal = bytes
        .then((found) => this.#acceptLocal(found))
        .catch((error) => {
          this.hasMetIntent ||= error === UNDECIDED_TRANSACTION;
          this.#failLocal();
        });
    } catch {
      this.#failLocal();
    }
  }

  /** The local copy; empty if there is none or it could not be read. */
  get own(): StoredObject {
    return this.#own;
  }

  /**
   * Resolves when the quorum is decided, no member is left to contact, or the deadline has passed.
   */
  run(): Promise<void> {
    return new Promise((resolve) => {
      this.#resolve = resolve;
      if (this.#pendingLocal !== undefined) this.#awaitLocal(this.#pendingLocal);
      this.#contactInitial();
      if (this.#outstanding.length === 0) this.#end();
    });
  }

  get isFinished(): boolean {
    return this.#resolve === undefined;
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    const { quorum } = this.task;
    this.#recordResponseTime(member, response);
    this.hasMetIntent ||= reportsUndecided(response);
    this.hasExpiryMark ||= response.kind === 'version' && response.hasExpiryMark === true;
    if (response.kind !== 'version') quorum.addFailure(member);
    else if (!this.#primaries.includes(member)) {
      const copy = { n: this.#primaries.length, reachesPrimaries: response.isRebuilding === true };
      quorum.addFallback(member, response.version, copy);
    } else if (response.isRebuilding) quorum.addRebuilding(member, response.version);
    else quorum.addVersion(member, response.version);
    const wasFinished = this.isFinished;
    this.#conclude(member);
    const hasDecided = this.isFinished && !wasFinished;
    if (hasDecided && member === this.#hedge) this.#hedger.counters.hedgeWins += 1;
  }

  /** Contacts an additional primary. Fallbacks only replace unreachable members. */
  onSlow(): void {
    if (this.isFinished) return;
    const member = this.#nextExtraMember(ALIVE);
    if (member !== undefined) this.#contactMember(member);
  }

  hedge(): boolean {
    const member = this.#nextExtraMember(QUICK);
    if (member === undefined) return false;
    this.#hedge = member;
    this.#contactMember(member);
    return true;
  }

  #acceptLocal(bytes: Buffer | undefined): void {
    const { keyspace, quorum, at } = this.task;
    const { rebuild, replica, view } = this.#context;
    const isPrimary = this.#primaries.includes(view.self);
    // A fallback without a copy does not count as a response.
    if (bytes === undefined && !isPrimary) return;
    this.#own = replica.objectOf(at, bytes);
    // The slot's primaries have changed since the request arrived. If any new primary is alive,
    // only the new primaries count.
    const isFormer = !isPrimary && view.holders(keyspace, at.slot).includes(view.self);
    if (isFormer && view.firstLivePrimary(keyspace, at.slot) !== undefined) return;
    if (rebuild.isRebuilding(at)) quorum.addRebuilding(view.self, this.#own);
    else quorum.addVersion(view.self, this.#own);
  }

  /**
   * Counts this node as failed because the local copy is unreadable. Other replicas must respond
   * instead.
   */
  #failLocal(): void {
    this.task.quorum.addFailure(this.#context.view.self);
  }

  #awaitLocal(pending: Promise<void>): void {
    const { clock } = this.#context;
    const slow = clock.after(DISK_SLOW_MS, () => this.onSlow());
    const late = clock.after(this.task.deadlineMs - clock.monotonicMs(), () => this.#end());
    this.#pendingLocal = undefined;
    pending.then(() => {
      slow.cancel();
      late.cancel();
      this.#conclude(this.#context.view.self);
    });
  }

  /** Handles a finished request: `member` has responded or is unreachable. */
  #conclude(member: MemberIndex): void {
    const outstanding = this.#outstanding;
    const index = outstanding.indexOf(member);
    outstanding[index] = outstanding[outstanding.length - 1] as MemberIndex;
    outstanding.length -= 1;
    if (this.#contactMissing() || outstanding.length === 0) this.#end();
  }

  /** Finishes the read, because it is decided or no member is left to contact. */
  #end(): void {
    const { quorum, keyspace } = this.task;
    if (quorum.rebuilding > 0 && !quorum.isFull()) {
      const others = this.#primaries.filter((member) => !quorum.answered.includes(member));
      const areAllHere = !others.some((member) => this.#isInClause(member));
      if (areAllHere || mayCountRebuilding(quorum.rebuilding, keyspace)) quorum.countRebuilding();
    }
    this.#resolve?.();
    this.#resolve = undefined;
  }

  /**
   * Contacts the initial members and measures their response times. The read is hedged when the
   * slowest of them is late.
   */
  #contactInitial(): void {
    const hedger = this.#hedger;
    this.#requestedMs = this.#context.clock.monotonicMs();
    this.#contactMissing();
    let slowest: MemberIndex | undefined;
    for (let index = 0; index < this.#primaries.length; index++) {
      if ((this.#contacted & (1 << index)) === 0) continue;
      const member = this.#primaries[index] as MemberIndex;
      hedger.times.recordRequest(member, this.#requestedMs);
      const lateAtMs = this.#requestedMs + hedger.times.hedgeAfterMs(member);
      if (lateAtMs <= this.lateAtMs) continue;
      this.lateAtMs = lateAtMs;
      slowest = member;
    }
    if (slowest !== undefined) hedger.watch(slowest, this);
    this.#probe();
    this.#measured = this.#contacted;
  }

  /** Also sends the read to avoided members to detect their recovery, without waiting for them. */
  #probe(): void {
    const hedger = this.#hedger;
    const { view } = this.#context;
    for (let index = 0; index < this.#primaries.length; index++) {
      const member = this.#primaries[index] as MemberIndex;
      if ((this.#contacted & (1 << index)) !== 0 || member === view.self) continue;
      if (!this.#isWanted(member) || !hedger.maybeProbe(member, this.#requestedMs)) continue;
      this.#contacted |= 1 << index;
      hedger.times.recordRequest(member, this.#requestedMs);
      this.#contactMember(member);
    }
  }

  #isInClause(member: MemberIndex): boolean {
    return this.task.quorum.need.some((clause) =>
      countsTowardClause(clause, this.#context.view, member),
    );
  }

  /** Whether the member is in a data center that the read needs. */
  #isWanted(member: MemberIndex): boolean {
    const where = this.#context.view.dataCenterOf(member);
    return this.task.quorum.need.some(({ dataCenter = this.#home }) => dataCenter === where);
  }

  #recordResponseTime(member: MemberIndex, response: PeerResponse): void {
    if ((this.#measured & (1 << this.#primaries.indexOf(member))) === 0) return;
    const hedger = this.#hedger;
    if (response.kind === 'lost') {
      hedger.times.recordLoss(member);
    } else {
      const tookMs = this.#context.clock.monotonicMs() - this.#requestedMs;
      hedger.times.recordResponse(member, tookMs, this.#hedge !== undefined);
    }
  }

  /**
   * Contacts as many members as each quorum clause still needs. Returns whether the quorum is
   * decided.
   */
  #contactMissing(): boolean {
    const { quorum } = this.task;
    for (const clause of quorum.need) {
      const missingCount = quorum.missingResponses(clause);
      if (missingCount > 0)
        this.#contact(missingCount - this.#outstandingIn(clause), clause.dataCenter);
    }
    if (!quorum.isFull()) return false;
    // If the responses do not cover what the client has seen, another replica may have the missing
    // writes.
    const isBehind = quorum.isBehind();
    if (isBehind && this.#outstanding.length === 0) this.#contact(1, undefined);
    return !isBehind;
  }

  #outstandingIn(clause: Clause): number {
    let count = 0;
    for (const member of this.#outstanding)
      if (countsTowardClause(clause, this.#context.view, member)) count += 1;
    return count;
  }

  #contact(count: number, dataCenter: string | undefined): void {
    for (let i = 0; i < count; i++) {
      const member = this.#nextPrimary(dataCenter, ANY_MEMBER) ?? this.#nextFallback(dataCenter);
      if (member === undefined) return;
      this.#contactMember(member);
    }
  }

  #contactMember(member: MemberIndex): void {
    const { clock, peers } = this.#context;
    this.#outstanding.push(member);
    this.budgetMs = this.task.deadlineMs - clock.monotonicMs();
    this.slowAfterMs = this.#hedger.slowAfterMs(member);
    peers.sendRequest([member], this);
  }

  /**
   * Returns the next available fallback that has not been contacted. Used once all primaries have
   * been contacted.
   */
  #nextFallback(dataCenter: string | undefined): MemberIndex | undefined {
    if (this.hasMetIntent) return undefined;
    const { keyspace, at } = this.task;
    const fallbacks = availableFallbacks(this.#context.view, keyspace, at.slot, dataCenter);
    return takeFallback(fallbacks, (this.#contactedFallbacks ??= []));
  }

  /** Returns an additional, uncontacted member that could fill an unmet quorum clause. */
  #nextExtraMember(fitness: readonly MemberFilter[]): MemberIndex | undefined {
    const { quorum } = this.task;
    for (const clause of quorum.need) {
      if (quorum.missingResponses(clause) === 0) continue;
      const member = this.#nextPrimary(clause.dataCenter, fitness);
      if (member !== undefined) return member;
    }
    return quorum.isFull() ? this.#nextPrimary(undefined, fitness) : undefined;
  }

  /**
   * Returns the next uncontacted primary: in `dataCenter` if given, otherwise preferring the local
   * data center.
   */
  #nextPrimary(
    dataCenter: string | undefined,
    fitness: readonly MemberFilter[],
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

  /** Returns the next uncontacted primary in the rotation, excluding this node. */
  #nextInRotation(dataCenter: string | undefined, wanted: MemberFilter): MemberIndex | undefined {
    const hedger = this.#hedger;
    const { view } = this.#context;
    const count = this.#primaries.length;
    const self = this.#primaries.indexOf(view.self);
    const others = self < 0 ? count : count - 1;
    for (let i = 0; i < others; i++) {
      const index = (self + 1 + ((this.task.rotation + i) % others)) % count;
      const member = this.#primaries[index] as MemberIndex;
      const bit = 1 << index;
      if ((this.#contacted & bit) !== 0) continue;
      if (dataCenter !== undefined && view.dataCenterOf(member) !== dataCenter) continue;
      if (wanted !== 'any' && !view.isAlive(member)) continue;
      if (wanted === 'quick' && hedger.isLate(member, this.#requestedMs)) continue;
      this.#contacted |= bit;
      return member;
    }
    return undefined;
  }
}

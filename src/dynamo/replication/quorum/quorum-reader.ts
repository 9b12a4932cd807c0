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

import { logIfBug } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { isPagedString } from '../../../parts/datatypes/envelope.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { decodeObject, encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { VersionVector } from '../../causality/version-vector.ts';
import { mergeStored } from '../../crdt/active-merge.ts';
import { DISK_SLOW_MS } from '../../local-data/key-loads.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { areLocal, listNeighbours } from '../../protocol/cluster-view.ts';
import { availableFallbacks } from '../../protocol/fallbacks.ts';
import { applyConflictRule, type Keyspace } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages/messages.ts';
import { callPeer, type PeerResponse } from '../../protocol/peers.ts';
import {
  type Clause,
  countInClause,
  countsTowardClause,
  findRemoteClause,
  mayCountRebuilding,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';
import type { NoResponse } from '../../protocol/request.ts';
import { reportsUndecided, UNDECIDED_TRANSACTION } from '../../protocol/undecided.ts';
import type { ChangeSource } from '../register/change-source.ts';
import { isMajorityRead } from '../register/read-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type HedgeCounters, Hedger } from './hedger.ts';
import { takeFallback } from './located-key.ts';
import { ReadQuorum } from './read-quorum.ts';
import { type MemberFilter, ResponseCollector } from './response-collector.ts';
import { sendAcrossDataCenters } from './sloppy-quorum-write.ts';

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
      /** See objects/expiry-rules.ts. */
      readonly hasExpiryMark: boolean;
    }
  | NoResponse;

export interface QuorumReadOptions {
  /** The read quorum: the responses to wait for. */
  readonly need: QuorumRequirement;
  /** A context that the result must cover. If necessary, every replica is queried. */
  readonly after?: VersionVector | undefined;
  readonly deadlineMs: number;
  /**
   * Whether the read is part of a write. If so, it does not wait for tentative puts, because they
   * may be waiting for this read.
   */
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
    const collector = new VersionCollector(this.#context, this.hedger, task);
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
  #finish(collector: VersionCollector): MaybePromise<ReadResult> {
    if (collector.task.quorum.isDecided()) return this.#complete(collector);
    return collector.run().then(() => this.#readRemotely(collector) ?? this.#complete(collector));
  }

  /** Repeats the read in other data centers if its quorum is an only copy that is being rebuilt. */
  #readRemotely({ task }: VersionCollector): MaybePromise<ReadResult> | undefined {
    const { at, keyspace, options, quorum } = task;
    if (!quorum.hasRebuilding) return undefined;
    const { view } = this.#context;
    const remote = findRemoteClause(view, keyspace, view.primaries(keyspace, at.slot), quorum.need);
    return remote && this.read(keyspace, at, { ...options, need: [remote] });
  }

  /**
   * Turns the collected versions into the result. The _sources_ are the replicas with a write that
   * the local copy lacks. If there are none, the local copy is the result.
   */
  #complete(collector: VersionCollector): MaybePromise<ReadResult> {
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
    collector: VersionCollector,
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
      object = mergeStored(object, fetched);
    }
    return this.#buildResult(collector, applyConflictRule(task.keyspace, object));
  }

  #buildResult({ hasExpiryMark, own, task }: VersionCollector, object: StoredObject): ReadResult {
    const { quorum } = task;
    // A new head would leave a replica unable to serve the string whose older pages it has. The log
    // has put the head on a majority, so no later quorum needs the repair.
    const isHead = object.siblings.length === 1 && isPagedString(object.siblings[0]!);
    if (quorum.got > 1 && !isHead && !this.#mayBypassLeaseholder(task)) this.#repair(task, object);
    return { kind: 'read', object, isOwn: object === own, members: quorum.answered, hasExpiryMark };
  }

  /** A read that has not waited for tentative puts must not spread them (lease-rules.ts). */
  #mayBypassLeaseholder({ at, keyspace, options }: ReadTask): boolean {
    if (!options.isForWrite && isMajorityRead(keyspace, options.need)) return false;
    return this.#context.replica.leases.findActiveAt(at) !== undefined;
  }

  #fetch(member: MemberIndex, { at, deadlineMs, options }: ReadTask): Promise<PeerResponse> {
    const { clock, peers } = this.#context;
    const kind = options.isForWrite ? 'read-tentative' : 'read-object';
    return callPeer(peers, member, { ...at, kind }, deadlineMs - clock.monotonicMs());
  }

  /** Sends the merged object to the primaries that have responded with an older version. */
  #repair({ keyspace, at, quorum, deadlineMs }: ReadTask, object: StoredObject): void {
    const { clock, view } = this.#context;
    const primaries = view.primaries(keyspace, at.slot);
    // Only primaries are repaired, because a fallback may receive data only together with a hint.
    const stale = quorum.stale(object).filter((member) => primaries.includes(member));
    if (stale.length === 0) return;
    if (this.#repairsInFlight >= REPAIRS_MAX) {
      this.counters.repairsSkipped += stale.length;
      return;
    }
    const encoded = encodeObject(object);
    const others = this.#withFarNeighbours(stale, primaries).filter((each) => each !== view.self);
    this.counters.repairsSent += stale.length;
    this.#repairsInFlight += others.length;
    if (others.length > 0) {
      sendAcrossDataCenters(this.#context, others, {
        request: { kind: 'store-copy', ...at, object: encoded },
        budgetMs: deadlineMs - clock.monotonicMs(),
        priority: 'background',
        onResponse: () => {
          this.#repairsInFlight -= 1;
        },
      });
    }
    if (!stale.includes(view.self)) return;
    // A copy that only primaries have contributed to keeps a lease, like this node's own copy.
    const hasFallback = quorum.answered.some((member) => !primaries.includes(member));
    this.#repairLocal(at, encoded, hasFallback ? 'other-nodes' : view.self);
  }

  /** A copy that crosses a link also goes to the other primaries there, which may lack it too. */
  #withFarNeighbours(stale: readonly MemberIndex[], primaries: readonly MemberIndex[]) {
    const { view } = this.#context;
    const far = stale.filter((member) => !areLocal(view, [member]));
    const neighbours = far.flatMap((member) => listNeighbours(view, member, primaries));
    return [...new Set([...stale, ...neighbours])];
  }

  /**
   * Repairs the local copy. Errors are only counted, because a disk that rejects the repair also
   * rejects client writes, which reports the problem.
   */
  async #repairLocal(at: KeyAt, encoded: Buffer, source: ChangeSource): Promise<void> {
    const { replica, view } = this.#context;
    try {
      await replica.merge(view.keyspace(at.keyspace, at.slot), at, encoded, { source });
    } catch (error) {
      logIfBug(this.#context.log, 'repair of a key failed', error);
      this.counters.repairsSkipped += 1;
    }
  }
}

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
 * (hedger.ts) are contacted last. A slow local disk is treated like a slow replica.
 */
class VersionCollector extends ResponseCollector {
  readonly request: Request;
  /**
   * Whether the local mark was dropped during the wait. The other replicas may have responded
   * before they had its entry, so the read must begin again.
   */
  isOutdated = false;
  /** Whether a primary has waited in vain for an intent. No fallback may then take its place. */
  hasMetIntent = false;
  hasExpiryMark = false;
  readonly task: ReadTask;
  #own: StoredObject = EMPTY_OBJECT;
  /** Pending read of the local copy from disk. Never rejects. */
  #pendingLocal: Promise<void> | undefined;
  /**
   * The fallbacks that have been contacted. Allocated on first use, because few reads need
   * fallbacks.
   */
  #contactedFallbacks: MemberIndex[] | undefined;
  /** Resolves run(). Undefined before the read starts waiting and after it has finished. */
  #resolve: (() => void) | undefined;

  constructor(context: ReplicationContext, hedger: Hedger, task: ReadTask) {
    const { keyspace, slot, key } = task.at;
    super(context, hedger, context.view.primaries(task.keyspace, slot));
    this.rotation = task.rotation;
    this.task = task;
    this.request = { kind: 'read-version', keyspace, slot, key };
  }

  /**
   * Reads the local copy. The copy counts toward the quorum immediately if it is in memory
   * and not marked, otherwise after the wait.
   */
  readLocal(): void {
    const { replica } = this.context;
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
      this.outstanding.push(this.context.view.self);
      this.#pendingLocal = bytes
        .then((found) => this.#acceptLocal(found))
        .catch((error) => this.#failLocal(error));
    } catch (error) {
      this.#failLocal(error);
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
      this.#contactMissing();
      this.watch();
      for (const { dataCenter } of this.task.quorum.need) this.probe(dataCenter);
      if (this.outstanding.length === 0) this.#end();
    });
  }

  get isFinished(): boolean {
    return this.#resolve === undefined;
  }

  protected budgetAt(nowMs: number): number {
    return this.task.deadlineMs - nowMs;
  }

  protected addResponse(member: MemberIndex, response: PeerResponse): boolean {
    const { quorum } = this.task;
    this.hasMetIntent ||= reportsUndecided(response);
    this.hasExpiryMark ||= response.kind === 'version' && response.hasExpiryMark === true;
    if (response.kind !== 'version') quorum.addFailure(member);
    else if (!this.candidates.includes(member)) {
      const copy = { n: this.candidates.length, reachesPrimaries: response.isRebuilding === true };
      quorum.addFallback(member, response.version, copy);
    } else if (response.isRebuilding) quorum.addRebuilding(member, response.version);
    else quorum.addVersion(member, response.version);
    const wasFinished = this.isFinished;
    this.#conclude();
    return this.isFinished && !wasFinished;
  }

  override onSlow(): void {
    if (this.isFinished || this.askAnother()) return;
    for (const clause of this.task.quorum.need) this.#contactSubstitutes(clause);
  }

  /** Returns a primary for an unmet quorum clause. Fallbacks only replace unreachable members. */
  protected override chooseAnother({ isHedge = false } = {}): MemberIndex | undefined {
    const { quorum } = this.task;
    const filters = isHedge ? QUICK : ALIVE;
    for (const clause of quorum.need) {
      if (quorum.missingResponses(clause) === 0) continue;
      const member = this.#nextPrimary(clause.dataCenter, filters);
      if (member !== undefined) return member;
    }
    return quorum.isFull() ? this.#nextPrimary(undefined, filters) : undefined;
  }

  #acceptLocal(bytes: Buffer | undefined): void {
    const { keyspace, quorum, at } = this.task;
    const { rebuild, replica, view } = this.context;
    const isPrimary = this.candidates.includes(view.self);
    // A fallback without a copy does not count as a response.
    if (bytes === undefined && !isPrimary) return;
    this.#own = replica.objectOf(at, bytes);
    // The slot's primaries have changed since the request arrived. If any new primary is alive,
    // only the new primaries count.
    const isFormer = !isPrimary && view.replicas(keyspace, at.slot).includes(view.self);
    if (isFormer && view.firstLivePrimary(keyspace, at.slot) !== undefined) return;
    if (rebuild.isRebuilding(at)) quorum.addRebuilding(view.self, this.#own);
    else quorum.addVersion(view.self, this.#own);
  }

  /**
   * Counts this node as failed because the local copy is unreadable. Other replicas must respond
   * instead.
   */
  #failLocal(error: unknown): void {
    logIfBug(this.context.log, 'read of a copy failed', error);
    this.hasMetIntent ||= error === UNDECIDED_TRANSACTION;
    this.task.quorum.addFailure(this.context.view.self);
  }

  #awaitLocal(pending: Promise<void>): void {
    const { clock } = this.context;
    const slow = clock.after(DISK_SLOW_MS, () => this.onSlow());
    const late = clock.after(this.task.deadlineMs - clock.monotonicMs(), () => this.#end());
    this.#pendingLocal = undefined;
    pending.then(() => {
      slow.cancel();
      late.cancel();
      this.endWaitFor(this.context.view.self);
      this.#conclude();
    });
  }

  /** Replaces the members that have failed, or finishes the read. */
  #conclude(): void {
    if (this.#contactMissing() || this.outstanding.length === 0) this.#end();
  }

  /** Finishes the read, because it is decided or no member is left to contact. */
  #end(): void {
    const { quorum, keyspace } = this.task;
    if (quorum.rebuilding > 0 && !quorum.isFull()) {
      const others = this.candidates.filter((member) => !quorum.answered.includes(member));
      const areAllHere = !others.some((member) => this.#isInClause(member));
      if (areAllHere || mayCountRebuilding(quorum.rebuilding, keyspace)) quorum.countRebuilding();
    }
    this.#resolve?.();
    this.#resolve = undefined;
  }

  #isInClause(member: MemberIndex): boolean {
    return this.task.quorum.need.some((clause) =>
      countsTowardClause(clause, this.context.view, member),
    );
  }

  /**
   * Contacts as many members as each quorum clause still needs. Returns whether the quorum is
   * decided.
   */
  #contactMissing(): boolean {
    const { quorum } = this.task;
    for (const clause of quorum.need) {
      const missingCount = quorum.missingResponses(clause);
      if (missingCount === 0) continue;
      this.#contact(missingCount - this.#outstandingIn(clause), clause.dataCenter);
      if (missingCount > this.#outstandingIn(clause)) this.#contactSubstitutes(clause);
    }
    if (!quorum.isFull()) return false;
    // If the responses do not cover what the client has seen, another replica may have the missing
    // writes.
    const isBehind = quorum.isBehind();
    if (isBehind && this.outstanding.length === 0) this.#contact(1, undefined);
    return !isBehind;
  }

  /** Asks all other data centers, so that the nearest replicas complete the majority. */
  #contactSubstitutes({ orMajority }: Clause): void {
    if (orMajority === undefined || this.isFinished) return;
    for (const _ of this.candidates) {
      const member = this.takeCandidate('alive');
      if (member !== undefined) this.ask(member);
    }
  }

  #outstandingIn(clause: Clause): number {
    return countInClause(this.context.view, this.outstanding, clause);
  }

  #contact(count: number, dataCenter: string | undefined): void {
    for (let i = 0; i < count; i++) {
      const member = this.#nextPrimary(dataCenter, ANY_MEMBER) ?? this.#nextFallback(dataCenter);
      if (member === undefined) return;
      this.ask(member);
    }
  }

  /**
   * Returns the next available fallback that has not been contacted. Used once all primaries have
   * been contacted.
   */
  #nextFallback(dataCenter: string | undefined): MemberIndex | undefined {
    if (this.hasMetIntent) return undefined;
    const { keyspace, at } = this.task;
    const fallbacks = availableFallbacks(this.context.view, keyspace, at.slot, dataCenter);
    return takeFallback(fallbacks, (this.#contactedFallbacks ??= []));
  }

  /**
   * Returns the next uncontacted primary: in `dataCenter` if given, otherwise preferring the local
   * data center.
   */
  #nextPrimary(
    dataCenter: string | undefined,
    filters: readonly MemberFilter[],
  ): MemberIndex | undefined {
    for (const filter of filters) {
      const near = this.takeCandidate(filter, dataCenter ?? this.home);
      const member = near ?? this.takeCandidate(filter, dataCenter);
      if (member !== undefined) return member;
    }
    return undefined;
  }
}

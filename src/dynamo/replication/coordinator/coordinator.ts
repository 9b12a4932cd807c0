// Any node accepts any request, and one node coordinates it: it contacts the N replicas of the key,
// and replies when R of them have answered a read, or W have stored a write. If R + W > N, any R
// primaries include one of any W primaries. With N = 3 and R = W = 2:
//
//   PUT  n1 assigns a dot, stores the value, and sends it to n2 and n3. It replies when n2 has it.
//   GET  n3 has missed the write. It asks n2 as well, and so returns the new value.
//
// The coordinator is usually a primary of the key. Any other node forwards the request once, to the
// first primary that seems alive, in its own data center if possible. When no primary seems alive,
// fallbacks coordinate the requests that need no primary: reads of the copies that fallbacks hold,
// and unconditional puts, which they store with hints.
//
// In this file, `need` is the quorum requirement that results from R or W (write-quorum.ts).
//
// A write that depends on the old value goes to the replicated log
// (leader/replicated-log.ts). Without a majority it is a direct write: the first live
// primary reads whom it can, and continues like PUT, if register/split-rules.ts allows that. In an
// active-active keyspace, such writes are always direct (direct/direct-updates.ts).
//
// This file routes requests. request-placement.ts finds their replicas and quorums, and
// coordinated-writes.ts runs a write once it has reached its coordinator.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), sections 4.5 and 5.

import { formatErrorWithFix, KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { COMPARED_BYTES_MAX } from '../../../parts/datatypes/strings/comparisons.ts';
import type { Edit } from '../../../parts/datatypes/strings/edit.ts';
import { carriedBytesOf, extraMs } from '../../admission/admission.ts';
import { rejectFutureIncarnations } from '../../causality/context.ts';
import { hiddenSiblings } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { Merger } from '../../merge/merger.ts';
import { isUnconditionalPut, needsRead } from '../../objects/change.ts';
import { visibleSiblings } from '../../objects/expiring-head.ts';
import { judgeObject } from '../../objects/expiry-rules.ts';
import { mergedValues } from '../../objects/merged-values.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { localFirst } from '../../protocol/cluster-view.ts';
import { majority } from '../../protocol/consistency-level.ts';
import { availableFallbacks } from '../../protocol/fallbacks.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { LeaderClocks } from '../../protocol/leader-clocks.ts';
import {
  countAlive,
  noProgress,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';
import type {
  Failure,
  GetOutcome,
  GetRequest,
  IssuedWrite,
  Receipt,
  WriteOutcome,
} from '../../protocol/request.ts';
import { narrowToRanges } from '../../protocol/string-values.ts';
import { DeadlineSweep } from '../quorum/deadline-sweep.ts';
import { Forwarder } from '../quorum/forwarder.ts';
import { noHedges } from '../quorum/hedger.ts';
import type { LocatedKey } from '../quorum/located-key.ts';
import { QuorumReader, type ReadResult } from '../quorum/quorum-reader.ts';
import { RequestPlacement } from '../quorum/request-placement.ts';
import { isRequestError } from '../quorum/retry-rules.ts';
import { StoreBatches } from '../quorum/store-batches.ts';
import { isMajorityRead } from '../register/read-rules.ts';
import { findDirectKey } from '../register/split-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { hasPagedString } from '../strings/string-assembly.ts';
import { StringReads } from '../strings/string-reads.ts';
import { CoordinatedWrites } from './coordinated-writes.ts';
import { type MayEvict, type Tombstone, writeEviction } from './eviction-write.ts';
import type { LeaderPath, Routing } from './leader-path.ts';
import { editOptimistically } from './optimistic-edits.ts';

/** Delay before retrying a request that no node accepted. */
const RETRY_DELAY_MS = 20;

type Read = Extract<ReadResult, { kind: 'read' }>;

interface CoordinatorDependencies {
  readonly clocks: LeaderClocks;
  readonly log: LeaderPath;
  readonly merger: Merger;
}

export class Coordinator {
  readonly reader: QuorumReader;
  readonly hedges = noHedges();
  readonly #context: ReplicationContext;
  readonly #merger: Merger;
  readonly forwarder: Forwarder;
  readonly #placement: RequestPlacement;
  /** The clocks of other nodes, by which they time forwarded writes. */
  readonly leaderClocks: LeaderClocks;
  readonly ownDisk: DeadlineSweep;
  readonly #writer: CoordinatedWrites;
  readonly stores: StoreBatches;
  readonly #log: LeaderPath;
  readonly #strings: StringReads;

  constructor(context: ReplicationContext, { clocks, log, merger }: CoordinatorDependencies) {
    this.#context = context;
    this.#merger = merger;
    this.reader = new QuorumReader(context, this.hedges);
    this.leaderClocks = clocks;
    this.forwarder = new Forwarder(context, this.hedges, this.leaderClocks);
    this.#placement = new RequestPlacement(context);
    this.#log = log;
    this.#strings = new StringReads(context);
    this.ownDisk = new DeadlineSweep(context.clock);
    this.stores = new StoreBatches(context);
    const { ownDisk, reader, stores } = this;
    const dependencies = { merger, placement: this.#placement, reader, ownDisk, stores };
    this.#writer = new CoordinatedWrites(context, dependencies);
  }

  /** See writeEviction(). */
  evict(at: KeyAt, mayEvict: MayEvict): Promise<Tombstone | undefined> {
    const dependencies = { context: this.#context, ownDisk: this.ownDisk, batches: this.stores };
    return writeEviction(dependencies, at, mayEvict);
  }

  /** Call this when members have been added. */
  extend(): void {
    this.reader.hedger.extend();
    this.forwarder.hedger.extend();
  }

  /**
   * Reads a key. Throws or rejects only with NO_SUCH_KEYSPACE, BAD_OPTION and LEVEL_IMPOSSIBLE (for
   * R), and with CORRUPTION if a string has lost a page.
   */
  get(request: GetRequest, endMs?: number): MaybePromise<GetOutcome> {
    const located = this.#placement.locate(request);
    if (located.keyspace.isLinearizable) return this.#getLinearizable(request, located);
    if (request.stream !== undefined) return this.#log.get(request, located.at);
    const need = this.#placement.needOfRead(request, located);
    if (this.#placement.mayCoordinate(located)) return this.#getLocally(request, located, need);
    const near = localFirst(this.#context.view, this.#placement.coordinators(located));
    const sent = { home: this.#placement.home, ...request };
    const forwarded = this.forwarder.get(need, sent, near);
    return this.#retryIfMoved(forwarded, (untilMs) => this.get(request, untilMs), endMs);
  }

  /**
   * Runs a read that another node forwarded. Returns undefined if this node may not coordinate it,
   * because no request is forwarded twice.
   */
  getForwarded(request: GetRequest): MaybePromise<GetOutcome | undefined> {
    const located = this.#placement.locate(request);
    const { isLinearizable } = located.keyspace;
    if (isLinearizable) return this.#getLinearizable(request, located);
    const need = this.#placement.needOfRead(request, located);
    return this.#placement.acceptsForwarded(located)
      ? this.#getLocally(request, located, need)
      : undefined;
  }

  async #getLinearizable(request: GetRequest, { at, keyspace }: LocatedKey): Promise<GetOutcome> {
    rejectConsistencyLevel(keyspace, 'R', request.r);
    return await this.#log.get(request, { slot: at.slot });
  }

  #getLocally(
    request: GetRequest,
    located: LocatedKey,
    need: QuorumRequirement,
    isRepeated = false,
  ): MaybePromise<GetOutcome> {
    const { primarySwitch, view } = this.#context;
    const { keyspace, at } = located;
    const switching = primarySwitch.whenCompleted(at);
    if (switching !== undefined) return switching.then(() => this.get(request));
    const askedMs = view.wallMs();
    const terms = { need, after: request.after, deadlineMs: this.#placement.deadline() };
    const reading = thenOrNow(this.reader.read(keyspace, at, terms), (read) => {
      return this.#withPages(request, located, read);
    });
    return thenOrNow(reading, (read) => {
      // The old primaries may have shown a write that the new primaries do not have yet.
      if (this.#placement.hasOtherPrimaries(located)) return this.get(request);
      // Only the leader can tell whether a flush has erased the pages, or whether they are damaged.
      if (read === undefined) return this.#log.get(request, at);
      if (read.kind === 'no-answer') return read;
      const { hasExpiryMark, object } = read;
      if (object.siblings.length > 1) void this.#discardHidden(located, object);
      const answeredMs = view.wallMs();
      const verdict = judgeObject(object, { askedMs, answeredMs, hasExpiryMark });
      if (verdict === 'decided' || !this.#isAtomic(located, need)) {
        return this.#outcomeOf(located, read, { ranges: request.ranges, nowMs: answeredMs });
      }
      if (verdict === 'ask-leader' || isRepeated) return this.#log.get(request, at);
      return this.#getLocally(request, located, need, true);
    });
  }

  async #discardHidden(located: LocatedKey, object: StoredObject): Promise<void> {
    if (!this.#placement.isPrimary(located) || hiddenSiblings(object).length === 0) return;
    try {
      await this.#context.replica.discardHidden(located.at);
    } catch (error) {
      // A disk that rejects this write also rejects the writes of clients, which report the error.
      if (!(error instanceof KvorumError)) throw error;
    }
  }

  /**
   * Whether a read follows the rules of register/. Without a majority it stays available.
   * In an active-active keyspace, it never asks the leader.
   */
  #isAtomic({ keyspace, primaries }: LocatedKey, need: QuorumRequirement): boolean {
    if (keyspace.isActiveActive) return false;
    const clause = { needed: majority(keyspace.n) };
    const hasMajority = countAlive(this.#context.view, primaries, clause) >= clause.needed;
    return hasMajority && isMajorityRead(keyspace, need);
  }

  /** Replaces the head of a paged string with its bytes. Returns undefined if a page is missing. */
  #withPages(
    request: GetRequest,
    { at, keyspace }: LocatedKey,
    read: ReadResult,
  ): MaybePromise<ReadResult | undefined> {
    if (read.kind === 'no-answer' || !hasPagedString(read.object)) return read;
    const ranges = keyspace.merge === undefined ? request.ranges : undefined;
    const assembling = this.#strings.read(read.object, { keyspace, at, ranges });
    return assembling.then((object) => object && { ...read, object });
  }

  #outcomeOf(
    located: LocatedKey,
    read: Read,
    { nowMs, ranges }: Pick<GetRequest, 'ranges'> & { readonly nowMs: number },
  ): MaybePromise<GetOutcome> {
    const { keyspace, at } = located;
    const { context } = read.object;
    const receipt = this.#receiptOf(located, read.members);
    const values = visibleSiblings(read.object, nowMs);
    if (values.length === 0) return { kind: 'missing', context, receipt };
    const found = { kind: 'found', context, receipt, values } as const;
    if (keyspace.merge === undefined) {
      if (ranges === undefined) return found;
      return { ...found, values: values.map((live) => narrowToRanges(live, ranges)) };
    }
    const merged = mergedValues(this.#merger, keyspace, at, values);
    return thenOrNow(merged, (each) => ({ ...found, ...each }));
  }

  #receiptOf({ keyspace, primaries }: LocatedKey, members: readonly MemberIndex[]): Receipt {
    const { view } = this.#context;
    const nodes = members.map((member) => view.nodeId(member));
    const fallbacks = nodes.filter((_, i) => !primaries.includes(members[i] as number));
    return { nodes, fallbacks, durability: keyspace.durability, epoch: view.epoch };
  }

  /**
   * Writes a key. Throws or rejects only with NO_SUCH_KEYSPACE, BAD_OPTION and LEVEL_IMPOSSIBLE
   * (for W), BAD_CONTEXT, STALE_WRITE, TOO_MANY_SIBLINGS, VALUE_TOO_LARGE and MERGE_FAILED (for
   * changes that use the old value).
   *
   * A write whose outcome depends on the old value goes through the log while a majority of the
   * primaries seems alive.
   */
  write(request: IssuedWrite, endMs?: number): MaybePromise<WriteOutcome> {
    const located = this.#placement.locate(request);
    const { clock } = this.#context;
    if (request.context !== undefined) rejectFutureIncarnations(request.context, clock.wallMs());
    const { change } = request;
    if (change.kind === 'edit' && change.name === 'set-if') {
      const isTooLarge = carriedBytesOf(request) > COMPARED_BYTES_MAX;
      if (isTooLarge) return this.#editOptimistically(request, change, located);
    }
    if (!isLogged(request, located.keyspace)) return this.#writeUnlogged(request, located, endMs);
    const direct = () => this.#writeWithoutMajority(request);
    return this.#writeLogged(request, located, { direct });
  }

  /**
   * Like write(), for a write that needs the log and has neither a context nor a consistency level.
   * See ReplicatedLog.proposeWrite().
   */
  proposeWrite(request: IssuedWrite, onOutcome: (outcome: WriteOutcome | Failure) => void): void {
    const { at, keyspace } = this.#placement.locate(request);
    const direct = keyspace.isLinearizable ? undefined : () => this.#writeWithoutMajority(request);
    const directKey = findDirectKey(keyspace, request);
    this.#log.proposeWrite(request, { slot: at.slot, direct, directKey }, onOutcome);
  }

  async #writeLogged(
    request: IssuedWrite,
    { keyspace, at: { slot } }: LocatedKey,
    { direct, lateMs }: Pick<Routing<WriteOutcome>, 'direct' | 'lateMs'>,
  ): Promise<WriteOutcome> {
    if (keyspace.isLinearizable) {
      rejectConsistencyLevel(keyspace, 'W', request.w);
      return await this.#log.write(request, { slot, lateMs });
    }
    // This throws if the consistency level is impossible.
    this.#placement.needOfSide(request, keyspace);
    const directKey = findDirectKey(keyspace, request);
    return await this.#log.write(request, { slot, direct, directKey, lateMs });
  }

  /**
   * Runs a write for which too few primaries seem alive. A primary that needs a fallback for W
   * first offers the write to that fallback, which logs it if it sees a majority. Otherwise a node
   * that is just losing or regaining its links could overwrite what the majority has acknowledged.
   */
  async #writeWithoutMajority(request: IssuedWrite): Promise<WriteOutcome> {
    const { view } = this.#context;
    const located = this.#placement.locate(request, true);
    const { at, keyspace, primaries } = located;
    const need = this.#placement.needOfSide(request, keyspace);
    const short = need.find((clause) => countAlive(view, primaries, clause) < clause.needed);
    const [fallback] = short ? availableFallbacks(view, keyspace, at.slot, short.dataCenter) : [];
    const mayOffer = needsRead(request) && this.#placement.isPrimary(located);
    if (fallback === undefined || !mayOffer) return await this.#writeUnlogged(request, located);
    const offer = this.#placement.withHome(request);
    const outcome = await this.forwarder.write({ keyspace, need }, offer, [fallback]);
    const isDeclined = outcome.kind === 'not-applied' && outcome.why === undefined;
    if (!isDeclined || !view.isAlive(fallback)) return outcome;
    return await this.#writeUnlogged(request, this.#placement.locate(request, true));
  }

  /**
   * Writes a key without the log. A write that depends on the old value then runs on the first live
   * primary, so that such writes take turns among the nodes that agree on the topology and on
   * which of them are alive.
   */
  #writeUnlogged(
    request: IssuedWrite,
    located: LocatedKey,
    endMs?: number,
  ): MaybePromise<WriteOutcome> {
    const need = this.#placement.needOfWrite(request, located);
    if (
      !this.#placement.mayCoordinate(located) ||
      this.#placement.belongsToLeader(request, located)
    ) {
      const forwarded = this.#forward(request, located, need);
      const again = (deadlineMs: number) => {
        return this.#writeUnlogged(request, this.#placement.locate(request), deadlineMs);
      };
      const untilMs = endMs ?? this.#placement.deadline() + extraMs(request);
      return this.#retryIfMoved(forwarded, again, untilMs);
    }
    try {
      const outcome = this.#writer.write(request, located, need);
      if (!(outcome instanceof Promise)) return outcome;
      return outcome.catch((error) => this.#writeAtAnotherNode(request, located, need, error));
    } catch (error) {
      return this.#writeAtAnotherNode(request, located, need, error);
    }
  }

  #editOptimistically(
    request: IssuedWrite,
    change: Edit,
    { keyspace }: LocatedKey,
  ): Promise<WriteOutcome> {
    const deadlineMs = this.#placement.deadline() + extraMs(request);
    return editOptimistically(request, change, {
      keyspace,
      get: async (each) => this.get(each),
      write: async (each) => this.write({ ...each, stream: undefined }),
      isPastDeadline: () => this.#context.clock.monotonicMs() >= deadlineMs,
      nowMs: () => this.#context.view.wallMs(),
      hasRelease: (release) => this.#context.view.hasRelease(release),
    });
  }

  /**
   * Runs a write that another node forwarded, `lateMs` after its client began to wait. Returns
   * undefined if this node may not coordinate it.
   */
  writeForwarded(request: IssuedWrite, lateMs: number): MaybePromise<WriteOutcome | undefined> {
    const located = this.#placement.locate(request);
    const { keyspace, at } = located;
    const need = this.#placement.needOfWrite(request, located);
    // The sender sees no majority, but this node may.
    if (isLogged(request, keyspace) && this.#log.isAvailableFor(request, at.slot)) {
      return this.#writeLogged(request, located, { lateMs });
    }
    if (keyspace.isLinearizable) return undefined;
    return this.#placement.acceptsForwarded(located)
      ? this.#writer.write(request, located, need)
      : undefined;
  }

  resumePut: CoordinatedWrites['resumePut'] = (...put) => this.#writer.resumePut(...put);

  isExclusivePut: RequestPlacement['isExclusivePut'] = (...put) =>
    this.#placement.isExclusivePut(...put);

  readIntoCopy: CoordinatedWrites['readIntoCopy'] = (...read) => this.#writer.readIntoCopy(...read);

  learn: CoordinatedWrites['learn'] = (keyspace, at) => this.#writer.learn(keyspace, at);

  /**
   * Returns the outcome of a forwarded request, or that of `retry` if no node accepted the request
   * because the topology is changing. `retry` receives the deadline.
   */
  async #retryIfMoved<Outcome extends GetOutcome | WriteOutcome>(
    forwarded: Promise<Outcome>,
    retry: (endMs: number) => MaybePromise<Outcome>,
    endMs = this.#placement.deadline(),
  ): Promise<Outcome> {
    const { clock, view } = this.#context;
    const { epoch } = view;
    const outcome = await forwarded;
    const isUnhandled = outcome.kind === 'no-answer' || outcome.kind === 'not-applied';
    if (!isUnhandled || clock.monotonicMs() >= endMs) return outcome;
    if (view.epoch === epoch) {
      if (!view.isChanging || outcome.got > 0) return outcome;
      await sleep(clock, RETRY_DELAY_MS);
    }
    return retry(endMs);
  }

  async #forward(
    request: IssuedWrite,
    located: LocatedKey,
    need: QuorumRequirement,
  ): Promise<WriteOutcome> {
    const { view } = this.#context;
    const { keyspace } = located;
    const candidates = this.#placement.coordinators(located);
    // Conditional writes must meet at the same node, so they keep the order of the preference list.
    const inOrder = needsRead(request) ? candidates : localFirst(view, candidates);
    const outcome = await this.forwarder.write(
      { keyspace, need },
      this.#placement.withHome(request),
      inOrder,
    );
    if (outcome.kind !== 'not-applied' || candidates !== located.primaries) return outcome;
    // If the primaries have turned out to be down, retry with fallbacks as coordinators.
    return this.#placement.coordinators(located) === candidates
      ? outcome
      : this.write({ ...request, stream: undefined });
  }

  /**
   * Tries the other coordinators after the local disk has rejected a write without storing
   * anything.
   */
  async #writeAtAnotherNode(
    request: IssuedWrite,
    located: LocatedKey,
    need: QuorumRequirement,
    error: unknown,
  ) {
    if (!(error instanceof KvorumError) || isRequestError(error.code)) throw error;
    const { view } = this.#context;
    const { keyspace } = located;
    const why = { code: error.code, message: formatErrorWithFix(error) };
    // An overloaded leader still executes the writes that it has accepted, so no other node may
    // decide.
    if (error.code === 'OVERLOADED' && needsRead(request)) {
      return { kind: 'not-applied', ...noProgress(need), why } as const;
    }
    const available = localFirst(view, this.#placement.coordinators(located));
    const others = available.filter((member) => member !== view.self);
    const outcome = await this.forwarder.write(
      { keyspace, need },
      this.#placement.withHome(request),
      others,
    );
    return outcome.kind === 'not-applied' ? { why, ...outcome } : outcome;
  }
}

/**
 * Whether a write needs the leader. One that only replaces the siblings of its context does not,
 * because concurrent writes remain as siblings.
 */
function isLogged(request: IssuedWrite, { conflictRule, isLinearizable }: Keyspace): boolean {
  if (isLinearizable || request.stream !== undefined) return true;
  const isSiblingWrite = conflictRule !== 'latest' && isUnconditionalPut(request);
  return needsRead(request) && !isSiblingWrite;
}

function rejectConsistencyLevel({ name }: Keyspace, letter: 'R' | 'W', level: unknown): void {
  if (level === undefined) return;
  const why = `keyspace "${name}" is linearizable and does not accept the ${letter} option`;
  const fix = `Omit ${letter}, or use a keyspace that is not linearizable.`;
  throw new KvorumError('BAD_OPTION', why, fix);
}

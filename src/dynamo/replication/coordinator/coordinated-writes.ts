// Runs a write on the node that coordinates it. If the outcome depends on the old value, a quorum
// read first brings the local copy up to date. The write then gets a new dot in the local copy, the
// object goes to all other replicas, and the outcome is decided when W copies are durable.

import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { isPagedString } from '../../../parts/datatypes/envelope.ts';
import { carriedBytesOf, extraMs } from '../../admission/admission.ts';
import { encodeObject, readVersion } from '../../causality/object-format.ts';
import { liveSiblings } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { covers } from '../../causality/version-vector.ts';
import type { Merger } from '../../merge/merger.ts';
import {
  isUnconditionalPut,
  needsRead,
  resolveEdit,
  usesPreviousValue,
} from '../../objects/change.ts';
import { mergedValues, mergeFailed } from '../../objects/merged-values.ts';
import { coverageOf } from '../../objects/read-coverage.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { DISK_FULL } from '../../protocol/full-disks.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { LATE_WRITE_CAUSE } from '../../protocol/late-write.ts';
import {
  type Clause,
  fromAny,
  intersects,
  noProgress,
  type QuorumRequirement,
} from '../../protocol/quorum-requirement.ts';
import type {
  IssuedWrite,
  LiveValue,
  NoResponse,
  WriteOk,
  WriteOutcome,
} from '../../protocol/request.ts';
import { UNDECIDED_WRITE } from '../../protocol/undecided.ts';
import { STALE_WRITE } from '../../protocol/write-guard.ts';
import type { DeadlineSweep } from '../quorum/deadline-sweep.ts';
import { availableFor, type LocatedKey, lacksRoom, listAttainable } from '../quorum/located-key.ts';
import { type OverdueVerdicts, PutVerdicts } from '../quorum/put-verdicts.ts';
import type { QuorumReader, QuorumReadOptions, ReadResult } from '../quorum/quorum-reader.ts';
import { ReplicatedWrite, type ReplicatedWriteOptions } from '../quorum/replicated-write.ts';
import type { RequestPlacement } from '../quorum/request-placement.ts';
import type { StoreBatches } from '../quorum/store-batches.ts';
import { isSettledByOnePeer, planRepeat } from '../register/put-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { KeyLocks } from '../replica/key-locks.ts';
import type { TooLate } from '../replica/replica.ts';
import type { LocallyAppliedWrite, Refusal, VersionOptions } from '../replica/write-builder.ts';
import { hasPagedString, StringAssembly } from '../strings/string-assembly.ts';

export interface CoordinatedWriteDependencies {
  readonly merger: Merger;
  readonly placement: RequestPlacement;
  readonly reader: QuorumReader;
  readonly ownDisk: DeadlineSweep;
  readonly stores: StoreBatches;
}

interface CoordinatedWriteOptions
  extends Pick<ReplicatedWriteOptions, 'need' | 'deadlineMs' | 'firstAttempt'>,
    VersionOptions {
  /** Node numbers of all replicas if this node is a fallback coordinator, otherwise empty. */
  readonly targets: readonly number[];
}

interface SentPut extends Pick<ReplicatedWriteOptions, 'replicas' | 'need' | 'deadlineMs'> {
  readonly primaries: readonly MemberIndex[];
  /** An acknowledged put is never repeated, because it would replace the writes that follow it. */
  readonly isAcknowledged: boolean;
  readonly isExclusive: boolean;
}

interface MissedPut {
  readonly written: WriteOk;
  readonly verdicts: PutVerdicts;
  readonly minted: LocallyAppliedWrite;
}

const NO_TARGETS: readonly number[] = [];

export class CoordinatedWrites {
  readonly #context: ReplicationContext;
  readonly #merger: Merger;
  readonly #placement: RequestPlacement;
  readonly #reader: QuorumReader;
  readonly #ownDisk: DeadlineSweep;
  readonly #stores: StoreBatches;
  /** A merge function may run on another thread, for which the replica's own lock is too short. */
  readonly #mergeLocks = new KeyLocks();
  readonly #overdue: OverdueVerdicts = [];

  constructor(context: ReplicationContext, dependencies: CoordinatedWriteDependencies) {
    const { ownDisk, reader } = dependencies;
    this.#context = context;
    this.#merger = dependencies.merger;
    this.#placement = dependencies.placement;
    this.#reader = reader;
    this.#ownDisk = ownDisk;
    this.#stores = dependencies.stores;
  }

  /**
   * Runs a write. This method is not async, because most writes do not have to wait before they are
   * replicated.
   */
  write(
    request: IssuedWrite,
    located: LocatedKey,
    need: QuorumRequirement,
  ): MaybePromise<WriteOutcome> {
    const { clock, primarySwitch, requestMs } = this.#context;
    const deadlineMs = clock.monotonicMs() + requestMs + extraMs(request);
    const write = () => this.#write(request, located, { need, deadlineMs });
    if (located.replicas === located.primaries) return write();
    // A write that waits for the switch is not registered, because the switch would wait for it.
    const switching = primarySwitch.whenCompleted(located.at);
    if (switching !== undefined) return switching.then(write);
    const outcome = write();
    if (outcome instanceof Promise) primarySwitch.addWrite(outcome);
    return outcome;
  }

  #write(
    request: IssuedWrite,
    located: LocatedKey,
    { need, deadlineMs }: Pick<CoordinatedWriteOptions, 'need' | 'deadlineMs'>,
  ): MaybePromise<WriteOutcome> {
    const { view } = this.#context;
    for (const clause of listAttainable(view, located, need)) {
      const available = availableFor(view, located, clause);
      if (available.got < available.needed) return { kind: 'not-applied', ...available };
      if (request.change.kind !== 'delete' && lacksRoom(view, located, clause)) throw DISK_FULL;
    }
    if (!this.#placement.isPrimary(located)) {
      if (!isUnconditionalPut(request)) {
        return { kind: 'not-applied', ...noProgress(need), why: NO_PRIMARY };
      }
      const targets = located.replicas.map((member) => view.nodeNumber(member));
      return this.#put(request, located, { need, deadlineMs, targets });
    }
    const options = { need, deadlineMs, targets: NO_TARGETS };
    if (!needsRead(request)) {
      const isExclusive = this.#placement.isExclusivePut(located, need);
      return this.#put(request, located, { ...options, isExclusive });
    }
    const refusal = this.#placement.refuseDirectWrite(request, located, need);
    if (refusal !== undefined) return refusal;
    const mayCount = request.change.kind === 'edit';
    const run = () => this.#readAndWrite(request, located, { ...options, mayCount });
    const needsLock = located.keyspace.merge !== undefined && !isUnconditionalPut(request);
    const outcome = needsLock ? this.#mergeLocks.take(located.at, run) : run();
    return request.change.kind === 'delete' ? thenOrNow(outcome, asDeleteOutcome) : outcome;
  }

  /**
   * Continues a fast-path put that this node has applied locally and sent to `replicas` in
   * a batch. The caller passes the responses of the other replicas to `write`.
   */
  resumePut(
    request: IssuedWrite,
    minted: LocallyAppliedWrite,
    { replicas, primaries, need, deadlineMs, isAcknowledged, isExclusive }: SentPut,
  ): { write: ReplicatedWrite; outcome: Promise<WriteOutcome> } {
    // The slot may have migrated away from this node in the meantime.
    const located = { ...this.#placement.locate(request, true), primaries, replicas };
    const baseOptions = { need, deadlineMs, targets: NO_TARGETS, isExclusive };
    const options = isAcknowledged
      ? baseOptions
      : this.#withRepeatOnMiss(request, located, baseOptions);
    const write = new ReplicatedWrite(this.#context, minted, this.#writeOptions(located, options));
    return { write, outcome: write.resume() };
  }

  /**
   * Adds the handler that repeats a put if it missed an earlier write. A put with a context in a
   * keyspace that keeps siblings is not repeated: it replaces only what its context covers, so the
   * missed writes are its siblings, and its own first attempt would become a sibling too.
   */
  #withRepeatOnMiss(
    request: IssuedWrite,
    located: LocatedKey,
    options: CoordinatedWriteOptions,
  ): CoordinatedWriteOptions {
    const { conflictRule } = located.keyspace;
    if (conflictRule === 'siblings' && request.context !== undefined) return options;
    const { self } = this.#context.view;
    const peers = this.#isTentative(located, options) ? located.primaries : [];
    const verdicts = new PutVerdicts(
      peers.filter((member) => member !== self),
      this.#overdue,
    );
    const repeat = (written: WriteOk, minted: LocallyAppliedWrite) => {
      return this.#repeatPut(request, located, options, { written, verdicts, minted });
    };
    // A restore yields to later writes, and would take its first attempt for such a write.
    if (!options.isExclusive || request.before !== undefined) {
      return { ...options, firstAttempt: { verdicts, repeat } };
    }
    const putSibling = () => this.#put(request, located, { ...options, isExclusive: false });
    const repeatAsSibling = () => this.#repeat({ need: options.need, isHidden: false }, putSibling);
    return { ...options, firstAttempt: { verdicts, repeat, repeatAsSibling } };
  }

  #isTentative(located: LocatedKey, { isExclusive, need }: CoordinatedWriteOptions): boolean {
    if (!this.#placement.isPrimary(located)) return false;
    return isSettledByOnePeer(located.keyspace, need, isExclusive);
  }

  /** Runs an attempt of a put. Readers of the local copy wait for its outcome. */
  #attempt(
    request: IssuedWrite,
    located: LocatedKey,
    options: CoordinatedWriteOptions,
  ): MaybePromise<WriteOutcome> {
    if (!this.#isTentative(located, options))
      return this.#writeAndReplicate(request, located, options);
    const { promise, resolve } = Promise.withResolvers<WriteOutcome>();
    resolve(this.#writeAndReplicate(request, located, { ...options, tentativeUntil: promise }));
    return promise;
  }

  /**
   * Writes an unconditional put. Writes it a second time if a replica reports an acknowledged write
   * that the put missed.
   */
  #put(
    request: IssuedWrite,
    located: LocatedKey,
    options: CoordinatedWriteOptions,
  ): MaybePromise<WriteOutcome> {
    const write = () => {
      return this.#attempt(request, located, this.#withRepeatOnMiss(request, located, options));
    };
    if (!this.#context.rebuild.isRebuilding(located.at)) return write();
    return this.learn(located.keyspace, located.at).then(write);
  }

  /**
   * Brings the local copy of a key up to date before a write while its slot is being rebuilt,
   * because the lost disk may have held acknowledged writes. If the other replicas are unreachable,
   * the copy is left unchanged.
   */
  async learn(keyspace: Keyspace, at: KeyAt): Promise<void> {
    const located = this.#placement.locatedAt(keyspace, at);
    const need = this.#placement.limitedToAlive(this.#placement.needOfSide({}, keyspace), located);
    await this.readIntoCopy(located, { need, deadlineMs: this.#placement.deadline() });
  }

  /**
   * A put must replace every write that was acknowledged before it began, regardless of clocks. If
   * 2W > N, one of the W replicas that stored the put had each such write, and has reported it.
   */
  async #repeatPut(
    request: IssuedWrite,
    located: LocatedKey,
    options: CoordinatedWriteOptions,
    put: MissedPut,
  ): Promise<WriteOutcome> {
    const { keyspace } = located;
    const { need } = options;
    // A restore yields to later writes, so it must see them.
    const afterTime = request.before === undefined ? put.verdicts.verdict : undefined;
    if (!intersects(need, need, keyspace)) return put.written;
    const isHidden = afterTime !== undefined && this.#isTentative(located, options);
    return await this.#repeat({ need, isHidden }, async () => {
      if (afterTime === undefined) {
        const outcome = await this.#readMissed(located, options, put);
        if (outcome !== undefined) return outcome;
      }
      return await this.#attempt(request, located, { ...options, afterTime });
    });
  }

  /**
   * Runs a further attempt of a put, whose first attempt is stored. If that attempt `isHidden`, no
   * client has seen it, and a newer value outranks it. Rejects with STALE_WRITE only in that case.
   */
  async #repeat(
    { isHidden, need }: { readonly isHidden: boolean; readonly need: QuorumRequirement },
    attempt: () => MaybePromise<WriteOutcome>,
  ): Promise<WriteOutcome> {
    try {
      const again = await attempt();
      return again.kind === 'not-applied' ? indeterminateOutcome(need) : again;
    } catch (error) {
      // A disk may reject the second write, for example. The first write may still become visible.
      if (!(error instanceof KvorumError) || (isHidden && error === STALE_WRITE)) throw error;
      return indeterminateOutcome(need);
    }
  }

  /** Fetches the writes that a put has missed. Returns undefined if it must be written again. */
  async #readMissed(
    located: LocatedKey,
    options: CoordinatedWriteOptions,
    { written, verdicts: { missed }, minted }: MissedPut,
  ): Promise<WriteOutcome | undefined> {
    const { replica, view } = this.#context;
    const { at, keyspace } = located;
    const { deadlineMs, need } = options;
    const read = await this.readIntoCopy(located, { need: fromAny(1), after: missed, deadlineMs });
    if (read.kind === 'no-answer') return indeterminateOutcome(need);
    const put = { dot: minted.dot, version: readVersion(new ByteReader(minted.object)) };
    const repeat = planRepeat(keyspace, read.object, put, missed, view.wallMs());
    if (repeat.kind === 'none') return written;
    if (repeat.kind === 'write-again' || options.targets.length > 0) return undefined;
    const discarding = Promise.resolve(replica.discard(keyspace, at, repeat.dots));
    const discarded = await this.#beforeDeadline(discarding, deadlineMs);
    const outcome = discarded && (await this.#replicate(discarded, located, options));
    return outcome?.kind === 'ok' ? { ...written, context: outcome.context } : outcome;
  }

  /** Reads a quorum and merges the result into the local copy. */
  async readIntoCopy(
    { keyspace, at }: LocatedKey,
    options: QuorumReadOptions,
  ): Promise<ReadResult> {
    const read = await this.#reader.read(keyspace, at, { ...options, isForWrite: true });
    if (read.kind === 'no-answer' || read.isOwn) return read;
    const { replica, stalls } = this.#context;
    const object = encodeObject(read.object);
    const merge = () => replica.merge(keyspace, at, object, { source: 'other-nodes' });
    const merged = stalls.run(object.length, merge);
    if (merged instanceof Promise) await this.#beforeDeadline(merged, options.deadlineMs);
    return read;
  }

  async #readAndWrite(
    request: IssuedWrite,
    located: LocatedKey,
    baseOptions: CoordinatedWriteOptions,
  ): Promise<WriteOutcome> {
    const { keyspace } = located;
    const { deadlineMs } = baseOptions;
    const { home } = request;
    // The read must see every acknowledged write, so its quorum must intersect every write quorum.
    const r = this.#placement.needOfRead({ home }, located);
    const w = this.#placement.needOfSide({ home }, keyspace);
    const wanted = intersects(r, w, keyspace) ? r : w;
    // If too few replicas are alive, read from the live replicas. Writes known only to a dead
    // replica become concurrent.
    const need = this.#placement.limitedToAlive(wanted, located);
    const isDelete = request.change.kind === 'delete';
    const coverage = isDelete ? coverageOf(this.#context.view, located, need) : undefined;
    const options = { ...baseOptions, coverage, mayDerive: true };
    const isMerged = keyspace.merge !== undefined;
    if (request.condition === 'unchanged' && !isMerged) {
      // The write is ordered after the local copy, so that copy must include the version that the
      // client has read.
      const read = await this.readIntoCopy(located, { need, deadlineMs, after: request.context });
      if (read.kind === 'read') return this.#writeOver(request, located, read.object, options);
      if (!read.isBehind) return notAppliedAfter(read);
      options.mayDerive = false;
    }
    const read = await this.readIntoCopy(located, { need, deadlineMs });
    if (read.kind === 'no-answer') return notAppliedAfter(read);
    return this.#writeOver(request, located, read.object, options);
  }

  /** Runs a write after its read has found `object`. */
  #writeOver(
    request: IssuedWrite,
    located: LocatedKey,
    object: StoredObject,
    options: CoordinatedWriteOptions,
  ): MaybePromise<WriteOutcome> {
    if (this.#leavesPagedSibling(request, located, object)) {
      return this.#writeBesidePages(request, located, object, options);
    }
    if (!usesPreviousValue(request)) return this.#writeAndReplicate(request, located, options);
    if (hasPagedString(object)) return this.#writeOverPages(request, located, object, options);
    const isMerged = located.keyspace.merge !== undefined;
    if (isMerged) return this.#writeOverMerged(request, located, object, options);
    return this.#writeAndReplicate(request, located, options);
  }

  /**
   * Whether the write would add a sibling beside a paged string. A keyspace with siblings has paged
   * strings only after a change of its conflict rule or a restore.
   */
  #leavesPagedSibling(
    { condition, context }: IssuedWrite,
    { keyspace }: LocatedKey,
    object: StoredObject,
  ): boolean {
    if (keyspace.conflictRule === 'latest' || !context || condition !== undefined) return false;
    const [live, other] = liveSiblings(object, this.#context.view.wallMs());
    if (live === undefined || other !== undefined) return false;
    return isPagedString(live) && !covers(context, live.dot);
  }

  /**
   * Rewrites a paged string as one value and then runs the write, because siblings are compared,
   * merged and saved whole.
   */
  async #writeBesidePages(
    request: IssuedWrite,
    located: LocatedKey,
    object: StoredObject,
    options: CoordinatedWriteOptions,
  ): Promise<WriteOutcome> {
    const { deadlineMs, need } = options;
    const assembly = new StringAssembly(this.#context, object, { ...located, deadlineMs });
    const assembled = await assembly.run();
    if (assembled === undefined) return { kind: 'not-applied', ...noProgress(need) };
    const [live] = liveSiblings(assembled, this.#context.view.wallMs());
    if (live !== undefined) {
      const change = { kind: 'put', value: live.value, expiresAt: live.expiresAt } as const;
      const rewrite = {
        ...located.at,
        change,
        condition: 'unchanged',
        context: object.context,
        issuer: request.issuer,
      } as const;
      const outcome = await this.#writeAndReplicate(rewrite, located, { ...options, assembled });
      if (outcome.kind === 'not-applied') return outcome;
    }
    return await this.#writeOver(request, located, assembled, options);
  }

  /** Only the log writes pages, so a direct write stores a paged string as one value again. */
  async #writeOverPages(
    request: IssuedWrite,
    located: LocatedKey,
    object: StoredObject,
    options: CoordinatedWriteOptions,
  ): Promise<WriteOutcome> {
    const { deadlineMs, need } = options;
    const assembly = new StringAssembly(this.#context, object, { ...located, deadlineMs });
    const assembled = await assembly.run();
    if (assembled === undefined) return { kind: 'not-applied', ...noProgress(need) };
    return await this.#writeOver(request, located, assembled, { ...options, assembled });
  }

  /** Runs a write that uses the merged value of `object`, which no replica has stored. */
  async #writeOverMerged(
    request: IssuedWrite,
    located: LocatedKey,
    object: StoredObject,
    options: CoordinatedWriteOptions,
  ): Promise<WriteOutcome> {
    const value = await this.#mergedValue(located, object);
    let plain: IssuedWrite;
    if (request.change.kind === 'edit') {
      const nowMs = this.#context.view.wallMs();
      const change = resolveEdit(located.keyspace, request.change, value, nowMs);
      if (change === undefined) return { kind: 'condition-failed', previous: value };
      // With `returnPrevious`, a put counts as a derived write.
      plain = { ...request, change, returnPrevious: true };
    } else if (value === undefined) return this.#writeAndReplicate(request, located, options);
    else plain = asPutOf(request, value);
    // Writes that arrived after the read are not in the merged value, so they remain as siblings.
    const { context = object.context } = request;
    const outcome = await this.#writeAndReplicate({ ...plain, context }, located, options);
    const reportsPrevious = outcome.kind === 'ok' || outcome.kind === 'condition-failed';
    return reportsPrevious ? { ...outcome, previous: value } : outcome;
  }

  /** Returns the value that a read would return. Rejects with MERGE_FAILED. */
  async #mergedValue(
    { keyspace, at }: LocatedKey,
    object: StoredObject,
  ): Promise<LiveValue | undefined> {
    const { view } = this.#context;
    const live = liveSiblings(object, view.wallMs());
    if (live.length === 0) return undefined;
    const { values, merge } = await mergedValues(this.#merger, keyspace, at, live);
    if (merge?.kind === 'unmerged') throw mergeFailed(merge.why);
    return values[0];
  }

  /** Writes the local copy, which may have to wait for the old value from disk; then replicates. */
  #writeAndReplicate(
    request: IssuedWrite,
    located: LocatedKey,
    options: CoordinatedWriteOptions,
  ): MaybePromise<WriteOutcome> {
    const { deadlineMs } = options;
    const { replica, stalls } = this.#context;
    const write = () => replica.write(located.keyspace, located.at, request, options);
    const writing = stalls.run(carriedBytesOf(request), write);
    const applied =
      writing instanceof Promise ? this.#beforeDeadline(writing, deadlineMs) : writing;
    return thenOrNow(applied, (each) => {
      if (each?.kind === 'too-late' && each.isHeldUp) return lateOutcome(options.need);
      return this.#replicate(each, located, options);
    });
  }

  /** Resolves with undefined if the deadline passes first. */
  #beforeDeadline<T>(promise: Promise<T>, deadlineMs: number): Promise<T | undefined> {
    const { clock } = this.#context;
    return new Promise((resolve, reject) => {
      const timer = clock.after(deadlineMs - clock.monotonicMs(), () => resolve(undefined));
      promise.then(resolve, reject).finally(() => timer.cancel());
    });
  }

  /** Sends the object to all other primaries and waits for W durable copies. */
  #replicate(
    applied: LocallyAppliedWrite | Refusal | TooLate | undefined,
    located: LocatedKey,
    options: CoordinatedWriteOptions,
  ): MaybePromise<WriteOutcome> {
    if (applied === undefined || applied.kind === 'too-late') {
      return {
        kind: 'not-applied',
        ...availableFor(this.#context.view, located, options.need[0] as Clause),
        ...(this.#context.replica.marks.hasIntent(located.at) && { why: UNDECIDED_WRITE }),
      };
    }
    if (applied.kind === 'condition-failed') return applied;
    return new ReplicatedWrite(this.#context, applied, this.#writeOptions(located, options)).run();
  }

  #writeOptions(
    located: LocatedKey,
    { need, deadlineMs, firstAttempt, isExclusive = false }: CoordinatedWriteOptions,
  ): ReplicatedWriteOptions {
    const { keyspace, at, replicas } = located;
    const own = this.#placement.countedAs(located);
    const ownDisk = this.#ownDisk;
    const batches = this.#stores;
    const quorum = { keyspace, slot: at.slot, replicas, own, need, ownDisk };
    return { at, deadlineMs, batches, firstAttempt, isExclusive, ...quorum };
  }
}

/**
 * Turns an expiry change on a merged value into a put of that value, because no replica has stored
 * the merged value yet.
 */
function asPutOf(request: IssuedWrite, { value }: LiveValue): IssuedWrite {
  const { change } = request;
  if (change.kind !== 'expire') return request;
  const put = { kind: 'put', value, expiresAt: change.expiresAt } as const;
  return { ...request, change: put, condition: 'present' };
}

/** A delete that found no value has deleted nothing, even if it has written a tombstone. */
function asDeleteOutcome(outcome: WriteOutcome): WriteOutcome {
  const isMiss = outcome.kind === 'ok' && outcome.previous === undefined;
  return isMiss ? { kind: 'condition-failed', previous: undefined } : outcome;
}

function lateOutcome(need: QuorumRequirement): WriteOutcome {
  return { kind: 'not-applied', ...noProgress(need), why: LATE_WRITE_CAUSE };
}

/**
 * Returns the outcome of a write that only some replicas stored: it may or may not replace the old
 * value.
 */
function indeterminateOutcome(need: QuorumRequirement): WriteOutcome {
  return { kind: 'indeterminate', ...noProgress(need) };
}

function notAppliedAfter(read: NoResponse): WriteOutcome {
  return { ...read, kind: 'not-applied', ...(read.isUndecided && { why: UNDECIDED_WRITE }) };
}

const NO_PRIMARY = {
  code: 'NOT_ENOUGH_REPLICAS',
  message: 'no primary of the key is reachable, and fallback nodes accept only unconditional puts',
} as const;

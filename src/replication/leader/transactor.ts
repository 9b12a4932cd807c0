// A transaction changes several keys of one slot atomically, provided that no other client has
// written the keys that it read. The slot's leader executes transactions sequentially:
//
//   quorum reads of all keys → check that they are unchanged → store the intent on W replicas
//     → write all new values locally, and in one message per replica → wait for W replicas
//
// The intent (intent.ts) is a single value of a single key, so it is stored atomically, and a newer
// intent replaces an older intent. If a leader fails between the two write steps, the next leader
// finds the intent in its quorum read. If the keys are unchanged, or were changed only by that
// transaction, the new leader applies the missing writes under a new intent. It then replicates the
// current state of all keys to a quorum before continuing. Without the intent, some keys of a
// transaction that reached only a failed node could reappear after later transactions had replaced
// its other keys.
//
// If nodes disagree about the leader, only one node holds the slot's lease (leases.ts).

import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import { compareDots, type Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { latestOf } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { covers, EMPTY_VECTOR, type VersionVector } from '../../causality/version-vector.ts';
import { sleep, type Timer } from '../../host/host.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import { callPeer } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { noProgress, type QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import type {
  NotApplied,
  TransactionItem,
  TransactionRequest,
  WriteOutcome,
  WriteRequest,
} from '../../protocol/request.ts';
import { slotOf } from '../../ring/slot.ts';
import { errorOf, isRequestError } from '../quorum/forwarder.ts';
import { LeaderClocks } from '../quorum/leader-clocks.ts';
import { countAlive } from '../quorum/located-key.ts';
import type { QuorumReadOptions, ReadResult } from '../quorum/quorum-reader.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { MultiKeyLock, MultiKeyWriteResult } from '../replica/multi-key-lock.ts';
import {
  areUnchangedSinceRead,
  createStartedMarker,
  decodeIntent,
  encodeIntent,
  haveNoOtherWrites,
  INTENT_EXPIRY,
  type Intent,
  intentKeyOf,
} from './intent.ts';
import { Leases } from './leases.ts';
import { MultiKeyWrite, type MultiKeyWriteOptions } from './multi-key-write.ts';

/**
 * The coordinator operations that transactions share with single writes. They use the current
 * topology, because the topology at the transaction's arrival may have had a different replication
 * factor.
 */
export interface Coordination {
  /** Reads a quorum and merges the result into this node's copy. */
  readIntoCopy(at: TransactionTarget, key: Buffer, options: QuorumReadOptions): Promise<ReadResult>;
  /**
   * Writes a value. Calls `onMissed` if other nodes have writes of the key that this node has not
   * seen.
   */
  put(
    at: TransactionTarget,
    request: WriteRequest,
    options: IntentPutOptions,
  ): Promise<WriteOutcome>;
  /** Returns the write quorum and the read quorum. */
  needs(at: TransactionTarget): { readonly w: QuorumRequirement; readonly r: QuorumRequirement };
  /** Whether writes may carry origins (see VersionOptions). */
  mayDerive(): boolean;
  /** Whether this node is the only leader of the slot. */
  leadsAlone(at: TransactionTarget, deadlineMs: number): Promise<boolean>;
}

export interface TransactionTarget {
  readonly keyspace: Keyspace;
  readonly slot: Slot;
  readonly home: string;
}

export interface IntentPutOptions {
  readonly need: QuorumRequirement;
  readonly deadlineMs: number;
  readonly onMissed: (written: WriteOutcome, missed: VersionVector) => Promise<WriteOutcome>;
}

/** Milliseconds added to the leader's time limit to allow for delivery of its response. */
const GRACE_MS = 200;
const LEASE_RETRY_MS = 50;
/** Delay before retrying a transaction that no node has executed. */
const RETRY_MS = 20;
const NOTHING: MultiKeyWriteResult = { copies: [], own: { sequence: 0, durable: undefined } };
/**
 * Time for which the slot stays reserved for a retry. It lets a node reread a few keys and rerun a
 * few commands, even on a busy machine.
 */
const RESERVATION_MS = 50;
const CONFLICT: WriteOutcome = { kind: 'condition-failed', previous: undefined };

export class Transactor {
  readonly #context: ReplicationContext;
  readonly #coordination: Coordination;
  readonly #clocks: LeaderClocks;
  /**
   * Maps a keyspace and slot to a promise that resolves when the last queued transaction has
   * finished.
   */
  readonly #queueTails = new Map<string, Promise<unknown>>();
  /** Maps a keyspace and slot to the slot lock that is reserved for a node's retry. */
  readonly #reservations = new Map<string, SlotReservation>();
  /** Maps a keyspace and slot to the dot of the last intent whose writes reached W replicas. */
  readonly #completedIntents = new Map<string, Dot>();

  /** Maps a keyspace and slot to the lease that a quorum has granted to this node. */
  readonly #heldLeases = new Map<string, HeldLease>();
  /** The leases that this node has granted. */
  readonly leases: Leases;
  #isLeaving = false;

  constructor(context: ReplicationContext, coordination: Coordination) {
    this.leases = new Leases(context.clock, context.requestMs);
    this.#context = context;
    this.#coordination = coordination;
    this.#clocks = new LeaderClocks(context);
  }

  /**
   * Runs a transaction. The outcome `condition-failed` means that a conflicting write came first
   * and nothing was written. Rejects with BAD_OPTION if the keyspace or a node's release does not
   * support transactions, and with the errors of Coordinator.write.
   *
   * Nodes learn at different times that a leader has stopped or started, so a transaction may reach
   * a node that does not lead the slot. It is then retried until the deadline. After a topology
   * change, the caller retries it.
   */
  async run(request: TransactionRequest): Promise<WriteOutcome> {
    const { clock, requestMs, view } = this.#context;
    const { epoch } = view;
    const endMs = clock.monotonicMs() + requestMs;
    const at = this.#targetOf(request);
    for (;;) {
      const outcome = await this.#runAtLeader(request, at);
      const isLate = clock.monotonicMs() + RETRY_MS >= endMs;
      if (isLate || view.epoch !== epoch || !this.#mayRetry(outcome, at)) return outcome;
      await sleep(clock, RETRY_MS);
      if (view.epoch !== epoch) return outcome;
    }
  }

  /** Whether nothing was written although enough primaries seem alive, and no node has failed. */
  #mayRetry(outcome: WriteOutcome, at: TransactionTarget): boolean {
    if (outcome.kind !== 'not-applied') return false;
    if (outcome.why !== undefined && outcome.why.code !== 'NOT_ENOUGH_REPLICAS') return false;
    const { view } = this.#context;
    const primaries = view.primaries(at.keyspace, at.slot);
    const { w } = this.#coordination.needs(at);
    return w.every((share) => countAlive(view, primaries, share) >= share.needed);
  }

  async #runAtLeader(request: TransactionRequest, at: TransactionTarget): Promise<WriteOutcome> {
    const { view } = this.#context;
    const leader = view.leader(at.keyspace, at.slot);
    if (leader === undefined) return this.#notApplied(at);
    if (leader === view.self) return this.#enqueue(request, at);
    return this.#forward(leader, { ...request, home: at.home }, at);
  }

  /**
   * Runs a transaction that another node forwarded. Returns undefined if this node is not the
   * leader.
   */
  async runForwarded(request: TransactionRequest): Promise<WriteOutcome | undefined> {
    const { view } = this.#context;
    const at = this.#targetOf(request);
    const isLeader = view.leader(at.keyspace, at.slot) === view.self;
    return isLeader ? this.#enqueue(request, at) : undefined;
  }

  #targetOf({ keyspace: number, items, home }: TransactionRequest): TransactionTarget {
    const { view } = this.#context;
    const slot = slotOf((items[0] as TransactionItem).key);
    const keyspace = view.keyspace(number, slot);
    if (keyspace.conflictRule !== 'latest') {
      const message = `keyspace "${keyspace.name}" keeps siblings, so it has no transactions`;
      throw new KvorumError(
        'BAD_OPTION',
        message,
        'SELECT a keyspace whose conflict rule is latest.',
      );
    }
    return { keyspace, slot, home: home ?? view.dataCenterOf(view.self) };
  }

  async #forward(
    leader: MemberIndex,
    request: TransactionRequest,
    at: TransactionTarget,
  ): Promise<WriteOutcome> {
    const build = (sentMs: number) =>
      ({ kind: 'coordinate-together', sentMs, ...request }) as const;
    const response = await this.#clocks.forward(leader, build, this.#context.requestMs + GRACE_MS);
    if (response.kind === 'wrote') {
      const { outcome } = response;
      if (outcome.kind !== 'ok') return outcome;
      return { ...outcome, receipt: { ...outcome.receipt, settled: Promise.resolve() } };
    }
    if (response.kind === 'refused') {
      const error = errorOf(response);
      if (isRequestError(error.code)) throw error;
      const why = { code: error.code, message: formatErrorWithFix(error) };
      return { ...this.#notApplied(at), kind: 'not-applied', why };
    }
    const isUnknown = response.kind === 'lost' && response.wasSent && hasChanges(request);
    return isUnknown ? this.#indeterminate(at) : this.#notApplied(at);
  }

  /**
   * Queues a transaction, so that the transactions of a slot run sequentially. After a conflict,
   * the slot stays reserved for the sending node's retry. Otherwise this node's own clients, which
   * have lower latency, would starve the clients of other nodes.
   */
  async #enqueue(request: TransactionRequest, at: TransactionTarget): Promise<WriteOutcome> {
    const { clock, requestMs } = this.#context;
    const name = nameOf(at);
    const deadlineMs = clock.monotonicMs() + requestMs;
    const reservation = this.#reservations.get(name);
    if (reservation !== undefined && reservation.retrier === request.retrier) {
      this.#reservations.delete(name);
      reservation.timer.cancel();
      return this.#runWithSlotLock(request, at, { deadlineMs, end: reservation.end });
    }
    const before = this.#queueTails.get(name);
    const over = Promise.withResolvers<void>();
    this.#queueTails.set(name, over.promise);
    await before;
    const end = () => {
      if (this.#queueTails.get(name) === over.promise) this.#queueTails.delete(name);
      over.resolve();
    };
    return this.#runWithSlotLock(request, at, { deadlineMs, end });
  }

  async #runWithSlotLock(
    request: TransactionRequest,
    at: TransactionTarget,
    { deadlineMs, end }: SlotLock,
  ): Promise<WriteOutcome> {
    const { clock } = this.#context;
    let isReserved = false;
    try {
      if (clock.monotonicMs() >= deadlineMs) return this.#notApplied(at, deadlineMs);
      const outcome = await this.#execute(request, at, deadlineMs);
      const { retrier = 0 } = request;
      isReserved = outcome.kind === 'condition-failed' && retrier !== 0;
      if (isReserved) {
        const name = nameOf(at);
        const timer = clock.after(RESERVATION_MS, () => {
          this.#reservations.delete(name);
          end();
        });
        this.#reservations.set(name, { retrier, end, timer });
      }
      return outcome;
    } finally {
      if (!isReserved) end();
    }
  }

  async #execute(
    request: TransactionRequest,
    at: TransactionTarget,
    deadlineMs: number,
  ): Promise<WriteOutcome> {
    const { replica } = this.#context;
    if (!(await this.#coordination.leadsAlone(at, deadlineMs)))
      return this.#notApplied(at, deadlineMs);
    if (!(await this.#acquireLease(at, deadlineMs))) return this.#notApplied(at, deadlineMs);
    const keys = request.items.map(({ key }) => key);
    // The new writes supersede the local copies, so the local copies must include everything that
    // the commands have read.
    const wanted = [{ key: intentKeyOf(at.slot) }, ...request.items];
    const [last, ...others] = await this.#readAll(at, wanted, deadlineMs);
    const unread = [last, ...others].find((read) => read?.kind === 'no-answer');
    if (last?.kind !== 'read' || unread !== undefined) return this.#notApplied(at, deadlineMs);
    if (!(await this.#completeIntent(at, last.object, deadlineMs)))
      return this.#notApplied(at, deadlineMs);
    const act = async (turn: MultiKeyLock): Promise<WriteOutcome | StartedWrite> => {
      const { items } = request;
      if (!areUnchangedSinceRead(turn.objects, items)) return CONFLICT;
      if (!hasChanges(request)) return this.#readOnlyOutcome(at);
      const intent = { time: replica.nextTime(), items };
      return await this.#write(at, turn, { intent, changes: changesOf(items), deadlineMs });
    };
    const startedWrite = await this.#withKeyLocks(at, { keys, deadlineMs }, act);
    if (startedWrite === undefined) return this.#notApplied(at, deadlineMs);
    if (startedWrite.kind !== 'begun') return startedWrite;
    const write = this.#replicate(at, startedWrite, deadlineMs);
    if (!(await write.run())) return { kind: 'indeterminate', ...write.quorum.progress() };
    if (startedWrite.intentInfo !== undefined)
      this.#completedIntents.set(nameOf(at), startedWrite.intentInfo);
    const { receipt } = write;
    return {
      kind: 'ok',
      dot: startedWrite.dot,
      context: EMPTY_VECTOR,
      previous: undefined,
      receipt,
    };
  }

  /** Stores the intent on a quorum, then applies the changes to the local copies. */
  async #write(
    at: TransactionTarget,
    turn: MultiKeyLock,
    { intent, changes, deadlineMs, isRepeated }: WritePlan,
  ): Promise<WriteOutcome | StartedWrite> {
    const { actor } = this.#context;
    // A single-key write is already atomic and needs no intent.
    const isSingle = intent.items.length === 1;
    let intentInfo: WriteOutcome | undefined;
    let isOnlyIntentStored = false;
    try {
      // Other nodes detect a started transaction by later dots of the same actor
      // (findRemainingChanges). If this node has switched to a new actor meanwhile, the new actor
      // stores the intent again.
      do {
        const wasIntentStored = intentInfo !== undefined;
        intentInfo = isSingle ? undefined : await this.#storeIntent(at, intent, deadlineMs);
        isOnlyIntentStored = intentInfo?.kind === 'ok' || intentInfo?.kind === 'indeterminate';
        if (intentInfo !== undefined && intentInfo.kind !== 'ok') {
          return wasIntentStored ? this.#indeterminate(at) : intentInfo;
        }
        await turn.ready();
      } while (intentInfo !== undefined && intentInfo.dot.actor !== actor.current);
      if (!this.#holdsLease(at)) return this.#indeterminate(at);
      const mayDerive = this.#coordination.mayDerive();
      const written = turn.writeNow(intent.time, changes, { mayDerive, isRepeated });
      isOnlyIntentStored = false;
      return { kind: 'begun', intentInfo: intentInfo?.dot, dot: actor.last, ...written };
    } catch (error) {
      // The write failed, for example because the disk is full. The next transaction completes the
      // intent.
      if (isOnlyIntentStored && error instanceof KvorumError) return this.#indeterminate(at);
      throw error;
    } finally {
      // Retire the actor so that this node's later writes are not mistaken for the writes that the
      // intent describes.
      if (isOnlyIntentStored) actor.retire();
    }
  }

  /** Whether this node holds the slot's lease for more than `leftMs`. */
  #holdsLease(at: SlotRef, leftMs = 0): boolean {
    const untilMs = this.#heldLeases.get(nameOf(at))?.untilMs ?? 0;
    return untilMs > this.#context.clock.monotonicMs() + leftMs;
  }

  /**
   * Requests the lease, retrying until the deadline, unless the current lease has enough time left.
   * Stops retrying once the slot has another leader, which may be waiting for the same lease.
   */
  async #acquireLease(at: TransactionTarget, deadlineMs: number): Promise<boolean> {
    const { clock, view } = this.#context;
    const slotAt = { keyspace: at.keyspace.number, slot: at.slot };
    const self = view.nodeNumber(view.self);
    while (!this.#holdsLease(at, this.leases.leaseMs / 2)) {
      const requestedMs = clock.monotonicMs();
      if (requestedMs >= deadlineMs) return false;
      const isOwn = this.leases.promise(slotAt, self);
      const asked = isOwn ? NOTHING : { ...NOTHING, own: undefined };
      const isPromised =
        view.holders(at.keyspace, at.slot).length === 1 ||
        ((isOwn || this.leases.isSilent) &&
          (await this.#replicate(at, asked, deadlineMs, self).run()));
      if (isPromised)
        this.#heldLeases.set(nameOf(at), { at, untilMs: requestedMs + this.leases.leaseMs });
      else if (this.#isLeaving || view.leader(at.keyspace, at.slot) !== view.self) return false;
      else await sleep(clock, LEASE_RETRY_MS);
    }
    return true;
  }

  /**
   * Grants the slot's lease to node number `leader` at the request of `requester`. If this node
   * held the lease and has no transactions left, it transfers the lease, so that the new leader
   * need not wait for the lease to expire.
   */
  promise({ keyspace: number, slot }: SlotAt, leader: number, requester: number): boolean {
    const { view } = this.#context;
    const keyspace = view.keyspace(number, slot);
    const next = view.leader(keyspace, slot);
    const isNext = next !== undefined && next !== view.self && view.nodeNumber(next) === leader;
    if (isNext) this.#transferLease({ keyspace, slot }, next);
    return this.leases.promise({ keyspace: number, slot }, leader, requester);
  }

  /** Call this when the node announces its shutdown, because other nodes then lead its slots. */
  leave(): void {
    this.#isLeaving = true;
  }

  /** Transfers all leases to the nodes that will lead after this node shuts down. */
  async close(waitMs: number): Promise<void> {
    const { view } = this.#context;
    const passed = [...this.#heldLeases.values()].map(({ at }) => {
      const others = view.primaries(at.keyspace, at.slot).filter((each) => each !== view.self);
      const next = others.find((member) => view.isAlive(member));
      return next === undefined ? undefined : this.#transferLease(at, next, waitMs);
    });
    await Promise.all(passed);
  }

  /**
   * Transfers a slot's lease, unless the slot has transactions in progress. Members that run
   * earlier releases reject the transfer.
   */
  async #transferLease(
    at: SlotRef,
    next: MemberIndex,
    waitMs = this.leases.leaseMs,
  ): Promise<void> {
    const { peers, view } = this.#context;
    const [name, self] = [nameOf(at), view.nodeNumber(view.self)];
    if (this.#queueTails.has(name)) return;
    const isHeld = this.#holdsLease(at);
    this.#heldLeases.delete(name);
    const slotAt = { keyspace: at.keyspace.number, slot: at.slot };
    const leader = view.nodeNumber(next);
    this.leases.promise(slotAt, leader, self);
    if (!isHeld) return;
    const request = { kind: 'store-together', ...slotAt, copies: [], leader } as const;
    const others = view.holders(at.keyspace, at.slot).filter((member) => member !== view.self);
    await Promise.all(others.map((member) => callPeer(peers, member, request, waitMs)));
  }

  #readAll(at: TransactionTarget, keys: readonly KeyToRead[], deadlineMs: number) {
    const need = this.#coordination.needs(at).r;
    const reads = keys.map(({ key, context: after }) => {
      return this.#coordination.readIntoCopy(at, key, { need, after, deadlineMs });
    });
    return Promise.all(reads);
  }

  /** Stores the intent before any key changes. */
  #storeIntent(at: TransactionTarget, intent: Intent, deadlineMs: number): Promise<WriteOutcome> {
    const change = {
      kind: 'put',
      value: encodeIntent(intent),
      expiresAt: INTENT_EXPIRY,
    } as const;
    const request = { keyspace: at.keyspace.number, key: intentKeyOf(at.slot), change };
    return this.#coordination.put(at, request, {
      need: this.#coordination.needs(at).w,
      deadlineMs,
      onMissed: async (written, missed) => {
        const known = written.kind === 'ok' ? written.context : EMPTY_VECTOR;
        const isOthers = missed.some((entry) => !entry.isClosed && !covers(known, entry));
        return isOthers ? this.#indeterminate(at) : written;
      },
    });
  }

  /**
   * Completes the slot's last intent, unless this node has already completed it. Returns whether
   * the writes reached enough replicas. It first stores a new intent for the remaining writes,
   * because this node may also fail partway through and the old intent may have reached too few
   * replicas.
   */
  async #completeIntent(
    at: TransactionTarget,
    stored: StoredObject,
    deadlineMs: number,
  ): Promise<boolean> {
    const latest = latestOf(stored);
    const done = this.#completedIntents.get(nameOf(at));
    if (latest === undefined || latest.isTombstone) return true;
    if (done !== undefined && compareDots(done, latest.dot) === 0) return true;
    const intent = decodeIntent(latest.value);
    const changed = intent.items.filter(({ change }) => change !== undefined);
    const hasBegun = intent.items.some(({ key }) => key.equals(intentKeyOf(at.slot)));
    const keys = changed.map(({ key }) => key);
    const wanted = keys.map((key) => ({ key }));
    const reads = await this.#readAll(at, wanted, deadlineMs);
    if (reads.some(({ kind }) => kind === 'no-answer') || !this.#holdsLease(at)) return false;
    let intentInfo = latest.dot;
    const copies = await this.#withKeyLocks(at, { keys, deadlineMs }, async (turn) => {
      const changes = findRemainingChanges(
        { ...intent, dot: latest.dot, hasBegun },
        turn.objects,
        changed,
      );
      if (changes === undefined) return turn.currentCopies();
      const left = changed.filter((_, slotAt) => changes[slotAt] !== undefined);
      const isPart = hasBegun || left.length < changed.length;
      // The new intent omits the keys that are already written, so those keys must reach a quorum
      // first.
      if (isPart && !(await this.#replicate(at, turn.currentCopies(), deadlineMs).run()))
        return undefined;
      const items = isPart ? [...left, createStartedMarker(at.slot)] : intent.items;
      const toWrite = { intent: { time: intent.time, items }, changes, deadlineMs };
      const written = await this.#write(at, turn, { ...toWrite, isRepeated: true });
      if (written.kind !== 'begun') return undefined;
      intentInfo = written.intentInfo ?? intentInfo;
      return turn.currentCopies();
    });
    if (copies === undefined) return false;
    if (!(await this.#replicate(at, copies, deadlineMs).run())) return false;
    this.#completedIntents.set(nameOf(at), intentInfo);
    return true;
  }

  /**
   * Runs `act` through Replica.together(). Resolves with undefined, and never calls `act`, if the
   * copies have not been read from disk by the deadline.
   */
  #withKeyLocks<T>(
    at: TransactionTarget,
    { keys, deadlineMs }: { readonly keys: readonly Buffer[]; readonly deadlineMs: number },
    act: (turn: MultiKeyLock) => Promise<T>,
  ): Promise<T | undefined> {
    const { clock, replica } = this.#context;
    return new Promise((resolve, reject) => {
      let isFinished = false;
      const timer = clock.after(deadlineMs - clock.monotonicMs(), () => {
        isFinished = true;
        resolve(undefined);
      });
      const begin = async () => {
        return await replica.together(at, keys, (turn) => {
          timer.cancel();
          return isFinished ? undefined : act(turn);
        });
      };
      begin().then(resolve, reject);
    });
  }

  #replicate(
    at: TransactionTarget,
    written: Pick<MultiKeyWriteResult, 'copies'> & Pick<MultiKeyWriteOptions, 'own'>,
    deadlineMs: number,
    leader = 0,
  ): MultiKeyWrite {
    const { keyspace, slot } = at;
    const { copies, own } = written;
    return new MultiKeyWrite(this.#context, {
      keyspace,
      copies: { keyspace: keyspace.number, slot, copies, leader },
      holders: this.#context.view.holders(keyspace, slot),
      need: this.#coordination.needs(at).w,
      deadlineMs,
      own,
    });
  }

  /**
   * Returns the outcome of a read-only transaction whose keys are unchanged, which means that its
   * reads formed a consistent snapshot.
   */
  #readOnlyOutcome({ keyspace }: TransactionTarget): WriteOutcome {
    const { actor, view } = this.#context;
    const receipt = {
      nodes: [view.nodeId(view.self)],
      fallbacks: [],
      durability: keyspace.durability,
      epoch: view.epoch,
      settled: Promise.resolve(),
    };
    return { kind: 'ok', dot: actor.last, context: EMPTY_VECTOR, previous: undefined, receipt };
  }

  /**
   * Builds a `not-applied` outcome. After the deadline it reports the number of live replicas, so
   * that a timeout is not reported as missing replicas.
   */
  #notApplied(at: TransactionTarget, deadlineMs = Number.POSITIVE_INFINITY): NotApplied {
    const { clock, view } = this.#context;
    const share = noProgress(this.#coordination.needs(at).w);
    if (clock.monotonicMs() < deadlineMs) return { kind: 'not-applied', ...share };
    const got = countAlive(view, view.primaries(at.keyspace, at.slot), share);
    return { kind: 'not-applied', ...share, got };
  }

  #indeterminate(at: TransactionTarget): WriteOutcome {
    return { kind: 'indeterminate', ...noProgress(this.#coordination.needs(at).w) };
  }
}

type SlotRef = Pick<TransactionTarget, 'keyspace' | 'slot'>;

/** A key to read. The read must cover `context`, if it is given. */
type KeyToRead = Pick<TransactionItem, 'key'> & Partial<Pick<TransactionItem, 'context'>>;

interface HeldLease {
  readonly at: SlotRef;
  readonly untilMs: number;
}

interface SlotLock {
  readonly deadlineMs: number;
  /** Lets the next transaction of the slot begin. */
  readonly end: () => void;
}

interface SlotReservation extends Pick<SlotLock, 'end'> {
  readonly retrier: number;
  readonly timer: Timer;
}

interface WritePlan {
  readonly intent: Intent;
  /** The changes, in the order of the locked keys. */
  readonly changes: readonly TransactionItem['change'][];
  readonly deadlineMs: number;
  /** Whether this write completes the transaction of an earlier leader. */
  readonly isRepeated?: boolean;
}

interface StartedWrite extends MultiKeyWriteResult {
  readonly kind: 'begun';
  /** The dot of the intent, if there is one. */
  readonly intentInfo: Dot | undefined;
  /** The dot of the write to the last key. */
  readonly dot: Dot;
}

function nameOf({ keyspace, slot }: SlotRef): string {
  return `${keyspace.number}:${slot}`;
}

function changesOf(items: readonly TransactionItem[]) {
  return items.map(({ change }) => change);
}

/**
 * Returns the changes of a transaction that remain to be written: all changes, or only the missing
 * changes if a failed leader wrote some. Returns undefined if none remain or a conflicting write
 * came first. `intentInfo` holds the timestamp of the writes, the dot of the intent, and whether
 * the intent marks some keys as already written. The other keys get later dots of the same actor,
 * which retires if it fails before writing them. A key that covers such a dot has therefore
 * received its write, even if the value has since been replaced.
 */
function findRemainingChanges(
  intentInfo: { readonly time: HybridTime; readonly dot: Dot; readonly hasBegun: boolean },
  objects: readonly StoredObject[],
  items: readonly TransactionItem[],
): TransactionItem['change'][] | undefined {
  const { actor, counter } = intentInfo.dot;
  const areDone = objects.map((object) => {
    const hasHadIt = object.context.some((each) => each.actor === actor && each.counter > counter);
    return hasHadIt || latestOf(object)?.time === intentInfo.time;
  });
  const areOpen = items.map((item, slotAt) => {
    return !areDone[slotAt] && haveNoOtherWrites([objects[slotAt] as StoredObject], [item]);
  });
  const hasBegun = intentInfo.hasBegun || areDone.includes(true);
  if (!hasBegun && areOpen.includes(false)) return undefined;
  if (!areOpen.includes(true)) return undefined;
  return items.map(({ change }, slotAt) => (areOpen[slotAt] ? change : undefined));
}

function hasChanges({ items }: TransactionRequest): boolean {
  return items.some(({ change }) => change !== undefined);
}

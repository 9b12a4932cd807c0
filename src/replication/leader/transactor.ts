// Transactions: changes of several keys of one slot that take effect together, on the condition
// that nobody else has written the keys that were read. The leader of the slot carries out one
// after the other:
//
//   quorum reads of all keys → are they as they were read? → the intent, to W copies
//     → all new values, to this node and to the others in one piece each → W copies
//
// The intent (intent.ts) is one value of one key, so it is stored whole or not at all, and of two
// of them one replaces the other. When a leader is lost between the two steps, the next one finds
// the intent in its quorum read. If none of the keys has changed since, or only by the transaction
// itself, it carries out what is missing, with an intent of its own about that. Then it makes sure
// that all keys are as they are on a quorum before it goes on. Without the intent, some keys of a
// transaction that reached only a lost node could return when later transactions have replaced
// others.
//
// While the nodes disagree on who leads, only one of them has the lease of the slot (leases.ts).

import { KvorumError, lineOf } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import { compareDots, type Dot } from '../../causality/dot.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { latestOf } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { covers, EMPTY_VECTOR, type VersionVector } from '../../causality/version-vector.ts';
import type { Timer } from '../../host/host.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import { answerOf } from '../../protocol/cluster-view.ts';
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
import type { ReadResult, ReadTerms } from '../quorum/quorum-reader.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { JointlyWritten, JointTurn } from '../replica/joint-turn.ts';
import {
  areAsRead,
  begunItem,
  decodeIntent,
  EXPIRED_FROM_THE_START,
  encodeIntent,
  haveNoOtherWrites,
  type Intent,
  intentKeyOf,
} from './intent.ts';
import { JointWrite, type JointWriteTerms } from './joint-write.ts';
import { Leases } from './leases.ts';

/**
 * What the coordinator does for transactions as for single writes. It goes by the topology of the
 * moment: that in which the transaction arrived may have had another number of copies.
 */
export interface Coordination {
  /** Reads a quorum and merges the result into this node's copy. */
  readIntoCopy(at: TransactionPlace, key: Buffer, terms: ReadTerms): Promise<ReadResult>;
  /** Writes a value that `missed` tells about if other nodes knew more of the key. */
  put(at: TransactionPlace, request: WriteRequest, terms: PutTerms): Promise<WriteOutcome>;
  /** How many holders must have a write, and how many must answer a read. */
  needs(at: TransactionPlace): { readonly w: QuorumRequirement; readonly r: QuorumRequirement };
  /** See VersionOptions. */
  mayDerive(): boolean;
  /** Whether this node alone leads the slot. */
  leadsAlone(at: TransactionPlace, deadlineMs: number): Promise<boolean>;
}

export interface TransactionPlace {
  readonly keyspace: Keyspace;
  readonly slot: Slot;
  readonly home: string;
}

export interface PutTerms {
  readonly need: QuorumRequirement;
  readonly deadlineMs: number;
  readonly onMissed: (written: WriteOutcome, missed: VersionVector) => Promise<WriteOutcome>;
}

/** Added to the time limit of the leader, in milliseconds, for the way of its answer. */
const GRACE_MS = 200;
const ASK_AGAIN_MS = 50;
const NOTHING: JointlyWritten = { copies: [], own: { sequence: 0, durable: undefined } };
/** Time for a node to read some keys again and to run some commands, on a busy machine too. */
const KEPT_MS = 50;
const CONFLICT: WriteOutcome = { kind: 'condition-failed', previous: undefined };

export class Transactor {
  readonly #context: ReplicationContext;
  readonly #coordination: Coordination;
  readonly #clocks: LeaderClocks;
  /** By keyspace and slot: when the last transaction that has arrived will be over. */
  readonly #lines = new Map<string, Promise<unknown>>();
  /** By keyspace and slot: the turn that waits for the next attempt of a node. */
  readonly #kept = new Map<string, KeptTurn>();
  /** By keyspace and slot: the last intent that was carried out, down to W copies. */
  readonly #done = new Map<string, Dot>();

  /** By keyspace and slot: the leases that a quorum has promised to this node. */
  readonly #held = new Map<string, HeldLease>();
  /** What this node has promised to others. */
  readonly leases: Leases;

  constructor(context: ReplicationContext, coordination: Coordination) {
    this.leases = new Leases(context.clock, context.requestMs);
    this.#context = context;
    this.#coordination = coordination;
    this.#clocks = new LeaderClocks(context);
  }

  /**
   * `condition-failed`: another writer came first, and nothing was written. Rejects with BAD_OPTION
   * if the keyspace or the release of a node allows no transactions, and as Coordinator.write.
   */
  async run(request: TransactionRequest): Promise<WriteOutcome> {
    const { view } = this.#context;
    const at = this.#placeOf(request);
    const leader = view.leader(at.keyspace, at.slot);
    if (leader === undefined) return this.#notApplied(at);
    if (leader === view.self) return this.#inLine(request, at);
    return this.#forward(leader, { ...request, home: at.home }, at);
  }

  /** Runs a transaction that another node forwarded; undefined if this node does not lead. */
  async runForwarded(request: TransactionRequest): Promise<WriteOutcome | undefined> {
    const { view } = this.#context;
    const at = this.#placeOf(request);
    const isLeader = view.leader(at.keyspace, at.slot) === view.self;
    return isLeader ? this.#inLine(request, at) : undefined;
  }

  #placeOf({ keyspace: number, items, home }: TransactionRequest): TransactionPlace {
    const { view } = this.#context;
    const slot = slotOf((items[0] as TransactionItem).key);
    const keyspace = view.keyspace(number, slot);
    if (keyspace.conflictRule !== 'latest') {
      const message = `keyspace "${keyspace.name}" keeps siblings, and has no transactions`;
      throw new KvorumError('BAD_OPTION', message, 'SELECT one with the conflict rule latest.');
    }
    return { keyspace, slot, home: home ?? view.dataCenterOf(view.self) };
  }

  async #forward(
    leader: MemberIndex,
    request: TransactionRequest,
    at: TransactionPlace,
  ): Promise<WriteOutcome> {
    this.#refuseOld([leader]);
    const build = (sentMs: number) =>
      ({ kind: 'coordinate-together', sentMs, ...request }) as const;
    const answer = await this.#clocks.forward(leader, build, this.#context.requestMs + GRACE_MS);
    if (answer.kind === 'wrote') {
      const { outcome } = answer;
      if (outcome.kind !== 'ok') return outcome;
      return { ...outcome, receipt: { ...outcome.receipt, settled: Promise.resolve() } };
    }
    if (answer.kind === 'refused') {
      const error = errorOf(answer);
      if (isRequestError(error.code)) throw error;
      const why = { code: error.code, message: lineOf(error) };
      return { ...this.#notApplied(at), kind: 'not-applied', why };
    }
    const isUnknown = answer.kind === 'lost' && answer.wasSent && hasChanges(request);
    return isUnknown ? this.#indeterminate(at) : this.#notApplied(at);
  }

  /** Throws BAD_OPTION if one of the members is alive and knows no transactions. */
  #refuseOld(members: readonly MemberIndex[]): void {
    const { peers, view } = this.#context;
    const old = members.find((member) => {
      return view.isAlive(member) && peers.supports(member, 'transactions') === false;
    });
    if (old === undefined) return;
    const message = `node ${view.nodeId(old)} runs a release without transactions`;
    throw new KvorumError('BAD_OPTION', message, 'Nothing was written. Update that node.');
  }

  /**
   * Transactions of a slot run one after the other. When another writer came first and the node
   * that sent the transaction tries again, the turn is kept for it. Otherwise the clients of this
   * node, which have a shorter way, would leave no room for those of others.
   */
  async #inLine(request: TransactionRequest, at: TransactionPlace): Promise<WriteOutcome> {
    const { clock, requestMs } = this.#context;
    const name = nameOf(at);
    const deadlineMs = clock.monotonicMs() + requestMs;
    const kept = this.#kept.get(name);
    if (kept !== undefined && kept.retrier === request.retrier) {
      this.#kept.delete(name);
      kept.timer.cancel();
      return this.#turn(request, at, { deadlineMs, end: kept.end });
    }
    const before = this.#lines.get(name);
    const over = Promise.withResolvers<void>();
    this.#lines.set(name, over.promise);
    await before;
    const end = () => {
      if (this.#lines.get(name) === over.promise) this.#lines.delete(name);
      over.resolve();
    };
    return this.#turn(request, at, { deadlineMs, end });
  }

  async #turn(
    request: TransactionRequest,
    at: TransactionPlace,
    { deadlineMs, end }: Turn,
  ): Promise<WriteOutcome> {
    const { clock } = this.#context;
    let isKept = false;
    try {
      if (clock.monotonicMs() >= deadlineMs) return this.#notApplied(at, deadlineMs);
      const outcome = await this.#carryOut(request, at, deadlineMs);
      const { retrier = 0 } = request;
      isKept = outcome.kind === 'condition-failed' && retrier !== 0;
      if (isKept) {
        const name = nameOf(at);
        const timer = clock.after(KEPT_MS, () => {
          this.#kept.delete(name);
          end();
        });
        this.#kept.set(name, { retrier, end, timer });
      }
      return outcome;
    } finally {
      if (!isKept) end();
    }
  }

  async #carryOut(
    request: TransactionRequest,
    at: TransactionPlace,
    deadlineMs: number,
  ): Promise<WriteOutcome> {
    const { replica, view } = this.#context;
    this.#refuseOld(view.holders(at.keyspace, at.slot));
    if (!(await this.#coordination.leadsAlone(at, deadlineMs)))
      return this.#notApplied(at, deadlineMs);
    if (!(await this.#hold(at, deadlineMs))) return this.#notApplied(at, deadlineMs);
    const keys = request.items.map(({ key }) => key);
    // The writes are placed after the local copies, so these need what the commands have read.
    const wanted = [{ key: intentKeyOf(at.slot) }, ...request.items];
    const [last, ...others] = await this.#readAll(at, wanted, deadlineMs);
    const unread = [last, ...others].find((read) => read?.kind === 'no-answer');
    if (last?.kind !== 'read' || unread !== undefined) return this.#notApplied(at, deadlineMs);
    if (!(await this.#complete(at, last.object, deadlineMs)))
      return this.#notApplied(at, deadlineMs);
    const act = async (turn: JointTurn): Promise<WriteOutcome | Begun> => {
      const { items } = request;
      if (!areAsRead(turn.objects, items)) return CONFLICT;
      if (!hasChanges(request)) return this.#readOnly(at);
      const intent = { time: replica.nextTime(), items };
      return await this.#write(at, turn, { intent, changes: changesOf(items), deadlineMs });
    };
    const begun = await this.#together(at, { keys, deadlineMs }, act);
    if (begun === undefined) return this.#notApplied(at, deadlineMs);
    if (begun.kind !== 'begun') return begun;
    const write = this.#replicate(at, begun, deadlineMs);
    if (!(await write.run())) return { kind: 'indeterminate', ...write.quorum.progress() };
    if (begun.told !== undefined) this.#done.set(nameOf(at), begun.told);
    const { receipt } = write;
    return { kind: 'ok', dot: begun.dot, context: EMPTY_VECTOR, previous: undefined, receipt };
  }

  /** Stores the intent on a quorum, and then writes the changes to the copies of this node. */
  async #write(
    at: TransactionPlace,
    turn: JointTurn,
    { intent, changes, deadlineMs, isRepeated }: ToWrite,
  ): Promise<WriteOutcome | Begun> {
    const { actor } = this.#context;
    // A single key cannot be written in part.
    const isSingle = intent.items.length === 1;
    let told: WriteOutcome | undefined;
    let isOnlyTold = false;
    try {
      // By later dots of the same actor others see that this has begun (changesLeft). If this node
      // has become a new actor meanwhile, that one tells the intent once more.
      do {
        const wasTold = told !== undefined;
        told = isSingle ? undefined : await this.#tell(at, intent, deadlineMs);
        isOnlyTold = told?.kind === 'ok' || told?.kind === 'indeterminate';
        if (told !== undefined && told.kind !== 'ok') {
          return wasTold ? this.#indeterminate(at) : told;
        }
        await turn.ready();
      } while (told !== undefined && told.dot.actor !== actor.current);
      if (!this.#isHeld(at)) return this.#indeterminate(at);
      const mayDerive = this.#coordination.mayDerive();
      const written = turn.writeNow(intent.time, changes, { mayDerive, isRepeated });
      isOnlyTold = false;
      return { kind: 'begun', told: told?.dot, dot: actor.last, ...written };
    } catch (error) {
      // A full disk, for example. The next transaction carries out what the intent says.
      if (isOnlyTold && error instanceof KvorumError) return this.#indeterminate(at);
      throw error;
    } finally {
      // Later writes of this node must not look like those that the intent tells about.
      if (isOnlyTold) actor.retire();
    }
  }

  /** Whether nobody else carries out transactions of the slot for a while. */
  #isHeld(at: SlotPlace, leftMs = 0): boolean {
    const untilMs = this.#held.get(nameOf(at))?.untilMs ?? 0;
    return untilMs > this.#context.clock.monotonicMs() + leftMs;
  }

  /** Asks for a lease until the deadline, unless there is one with enough time left. */
  async #hold(at: TransactionPlace, deadlineMs: number): Promise<boolean> {
    const { clock, view } = this.#context;
    const place = { keyspace: at.keyspace.number, slot: at.slot };
    const self = view.nodeNumber(view.self);
    while (!this.#isHeld(at, this.leases.leaseMs / 2)) {
      const askedMs = clock.monotonicMs();
      if (askedMs >= deadlineMs) return false;
      const isOwn = this.leases.promise(place, self);
      const asked = isOwn ? NOTHING : { ...NOTHING, own: undefined };
      const isPromised =
        view.holders(at.keyspace, at.slot).length === 1 ||
        ((isOwn || this.leases.isSilent) &&
          (await this.#replicate(at, asked, deadlineMs, self).run()));
      if (isPromised) this.#held.set(nameOf(at), { at, untilMs: askedMs + this.leases.leaseMs });
      else await new Promise<void>((resolve) => void clock.after(ASK_AGAIN_MS, resolve));
    }
    return true;
  }

  /**
   * Promises the slot to the node numbered `leader`, for which `asker` asks. If this node has led
   * the slot and is done with it, that node need not wait until its lease has ended.
   */
  promise({ keyspace: number, slot }: SlotAt, leader: number, asker: number): boolean {
    const { view } = this.#context;
    const keyspace = view.keyspace(number, slot);
    const next = view.leader(keyspace, slot);
    const isNext = next !== undefined && next !== view.self && view.nodeNumber(next) === leader;
    if (isNext) this.#pass({ keyspace, slot }, next);
    return this.leases.promise({ keyspace: number, slot }, leader, asker);
  }

  /** Passes all leases on to those who lead when this node has ended. */
  async close(waitMs: number): Promise<void> {
    const { view } = this.#context;
    const passed = [...this.#held.values()].map(({ at }) => {
      const others = view.primaries(at.keyspace, at.slot).filter((each) => each !== view.self);
      const next = others.find((member) => view.isAlive(member));
      return next === undefined ? undefined : this.#pass(at, next, waitMs);
    });
    await Promise.all(passed);
  }

  /** Not while there are transactions of the slot. Members of earlier releases refuse it. */
  async #pass(at: SlotPlace, next: MemberIndex, waitMs = this.leases.leaseMs): Promise<void> {
    const { peers, view } = this.#context;
    const [name, self] = [nameOf(at), view.nodeNumber(view.self)];
    if (this.#lines.has(name)) return;
    const isHeld = this.#isHeld(at);
    this.#held.delete(name);
    const place = { keyspace: at.keyspace.number, slot: at.slot };
    const leader = view.nodeNumber(next);
    this.leases.promise(place, leader, self);
    if (!isHeld) return;
    const request = { kind: 'store-together', ...place, copies: [], leader } as const;
    const others = view.holders(at.keyspace, at.slot).filter((member) => member !== view.self);
    await Promise.all(others.map((member) => answerOf(peers, member, request, waitMs)));
  }

  #readAll(at: TransactionPlace, keys: readonly KeyToRead[], deadlineMs: number) {
    const need = this.#coordination.needs(at).r;
    const reads = keys.map(({ key, context: after }) => {
      return this.#coordination.readIntoCopy(at, key, { need, after, deadlineMs });
    });
    return Promise.all(reads);
  }

  /** Stores the intent before any key changes. */
  #tell(at: TransactionPlace, intent: Intent, deadlineMs: number): Promise<WriteOutcome> {
    const change = {
      kind: 'put',
      value: encodeIntent(intent),
      expiresAt: EXPIRED_FROM_THE_START,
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
   * Ends what the last intent of the slot has begun, unless this node has seen that through.
   * Returns whether that reached enough copies. This node may be lost on the way as well, and the
   * intent may have reached too few: so it first stores one of its own, about what is left.
   */
  async #complete(
    at: TransactionPlace,
    stored: StoredObject,
    deadlineMs: number,
  ): Promise<boolean> {
    const latest = latestOf(stored);
    const done = this.#done.get(nameOf(at));
    if (latest === undefined || latest.isTombstone) return true;
    if (done !== undefined && compareDots(done, latest.dot) === 0) return true;
    const intent = decodeIntent(latest.value);
    const changed = intent.items.filter(({ change }) => change !== undefined);
    const hasBegun = intent.items.some(({ key }) => key.equals(intentKeyOf(at.slot)));
    const keys = changed.map(({ key }) => key);
    const wanted = keys.map((key) => ({ key }));
    const reads = await this.#readAll(at, wanted, deadlineMs);
    if (reads.some(({ kind }) => kind === 'no-answer') || !this.#isHeld(at)) return false;
    let told = latest.dot;
    const copies = await this.#together(at, { keys, deadlineMs }, async (turn) => {
      const changes = changesLeft({ ...intent, dot: latest.dot, hasBegun }, turn.objects, changed);
      if (changes === undefined) return turn.asItIs();
      const left = changed.filter((_, place) => changes[place] !== undefined);
      const isPart = hasBegun || left.length < changed.length;
      // The next intent says nothing of the keys that are written, so these must be safe before.
      if (isPart && !(await this.#replicate(at, turn.asItIs(), deadlineMs).run())) return undefined;
      const items = isPart ? [...left, begunItem(at.slot)] : intent.items;
      const toWrite = { intent: { time: intent.time, items }, changes, deadlineMs };
      const written = await this.#write(at, turn, { ...toWrite, isRepeated: true });
      if (written.kind !== 'begun') return undefined;
      told = written.told ?? told;
      return turn.asItIs();
    });
    if (copies === undefined) return false;
    if (!(await this.#replicate(at, copies, deadlineMs).run())) return false;
    this.#done.set(nameOf(at), told);
    return true;
  }

  /**
   * See Replica.together(). Undefined if the disk has not told the copies at the deadline, and then
   * `act` is never called.
   */
  #together<T>(
    at: TransactionPlace,
    { keys, deadlineMs }: { readonly keys: readonly Buffer[]; readonly deadlineMs: number },
    act: (turn: JointTurn) => Promise<T>,
  ): Promise<T | undefined> {
    const { clock, replica } = this.#context;
    return new Promise((resolve, reject) => {
      let isOver = false;
      const timer = clock.after(deadlineMs - clock.monotonicMs(), () => {
        isOver = true;
        resolve(undefined);
      });
      const begin = async () => {
        return await replica.together(at, keys, (turn) => {
          timer.cancel();
          return isOver ? undefined : act(turn);
        });
      };
      begin().then(resolve, reject);
    });
  }

  #replicate(
    at: TransactionPlace,
    written: Pick<JointlyWritten, 'copies'> & Pick<JointWriteTerms, 'own'>,
    deadlineMs: number,
    leader = 0,
  ): JointWrite {
    const { keyspace, slot } = at;
    const { copies, own } = written;
    return new JointWrite(this.#context, {
      keyspace,
      copies: { keyspace: keyspace.number, slot, copies, leader },
      holders: this.#context.view.holders(keyspace, slot),
      need: this.#coordination.needs(at).w,
      deadlineMs,
      own,
    });
  }

  /** All keys are as they were read: the reads are of one moment. */
  #readOnly({ keyspace }: TransactionPlace): WriteOutcome {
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

  /** After the deadline it counts the live replicas, so that they are not blamed for a timeout. */
  #notApplied(at: TransactionPlace, deadlineMs = Number.POSITIVE_INFINITY): NotApplied {
    const { clock, view } = this.#context;
    const share = noProgress(this.#coordination.needs(at).w);
    if (clock.monotonicMs() < deadlineMs) return { kind: 'not-applied', ...share };
    const got = countAlive(view, view.primaries(at.keyspace, at.slot), share);
    return { kind: 'not-applied', ...share, got };
  }

  #indeterminate(at: TransactionPlace): WriteOutcome {
    return { kind: 'indeterminate', ...noProgress(this.#coordination.needs(at).w) };
  }
}

type SlotPlace = Pick<TransactionPlace, 'keyspace' | 'slot'>;

/** The read must cover `context`, if there is one. */
type KeyToRead = Pick<TransactionItem, 'key'> & Partial<Pick<TransactionItem, 'context'>>;

interface HeldLease {
  readonly at: SlotPlace;
  readonly untilMs: number;
}

interface Turn {
  readonly deadlineMs: number;
  /** Lets the next transaction of the slot begin. */
  readonly end: () => void;
}

interface KeptTurn extends Pick<Turn, 'end'> {
  readonly retrier: number;
  readonly timer: Timer;
}

interface ToWrite {
  readonly intent: Intent;
  /** In the order of the keys of the turn. */
  readonly changes: readonly TransactionItem['change'][];
  readonly deadlineMs: number;
  /** Whether this completes the transaction of an earlier leader. */
  readonly isRepeated?: boolean;
}

interface Begun extends JointlyWritten {
  readonly kind: 'begun';
  /** The dot of the intent, if there is one. */
  readonly told: Dot | undefined;
  /** Of the last key. */
  readonly dot: Dot;
}

function nameOf({ keyspace, slot }: SlotPlace): string {
  return `${keyspace.number}:${slot}`;
}

function changesOf(items: readonly TransactionItem[]) {
  return items.map(({ change }) => change);
}

/**
 * What is left to be written of a transaction: all of it, or what is missing if some have come from
 * a lost leader. Undefined if nothing is, or another writer came first. `told` are the time of its
 * writes, the dot of its intent, and whether that says that some keys were written before. The
 * others have later dots of the same actor, which retires if it does not come that far: so a key
 * that knows such a dot has had its write, even if somebody has replaced that.
 */
function changesLeft(
  told: { readonly time: HybridTime; readonly dot: Dot; readonly hasBegun: boolean },
  objects: readonly StoredObject[],
  items: readonly TransactionItem[],
): TransactionItem['change'][] | undefined {
  const { actor, counter } = told.dot;
  const areDone = objects.map((object) => {
    const hasHadIt = object.context.some((each) => each.actor === actor && each.counter > counter);
    return hasHadIt || latestOf(object)?.time === told.time;
  });
  const areOpen = items.map((item, place) => {
    return !areDone[place] && haveNoOtherWrites([objects[place] as StoredObject], [item]);
  });
  const hasBegun = told.hasBegun || areDone.includes(true);
  if (!hasBegun && areOpen.includes(false)) return undefined;
  if (!areOpen.includes(true)) return undefined;
  return items.map(({ change }, place) => (areOpen[place] ? change : undefined));
}

function hasChanges({ items }: TransactionRequest): boolean {
  return items.some(({ change }) => change !== undefined);
}

// Leads purge rounds (purge-round.ts) for slots with deleted or expired keys. It collects the slots
// that are due, and starts one round for all that have the same primaries. If a primary is away,
// the slot waits for it, however long. The first primary of a slot leads; the others do so only if
// it does not.

import { messageOf } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import type { Timer } from '../../host/host.ts';
import type { MemberIndex, SlotAt } from '../../protocol/addressing.ts';
import { fallbackCoordinators } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { PURGE_KEYSPACE } from '../../protocol/keyspace.ts';
import type { DigestSnapshots } from '../repair/digest-snapshots.ts';
import { PacedWindow } from '../repair/paced-window.ts';
import { SlotRepair } from '../repair/slot-repair.ts';
import type { BaseContext } from '../replica/base-context.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type DeadSlot, DeadSlots } from '../replica/dead-slots.ts';
import { ExpiringKeys } from '../replica/expiring-keys.ts';
import {
  type BystandersOf,
  PurgeWatermarks,
  readPurgeRecord,
} from '../replica/purge-watermarks.ts';
import { readableEntries } from '../replica/readable-entries.ts';
import { TermBook } from '../replica/term-store.ts';
import { type Ask, PurgeRound, type RoundDependencies, type RoundTask } from './purge-round.ts';
import type { RoundMember } from './round-member.ts';
import { SWEEP_KEYS_MAX } from './sweep-pace.ts';

/** Number of checks for due slots in the time that a slot rests. */
const CHECKS_PER_REST = 10;
/** Most of a round is waiting, and a slow round must not hold up the others. */
const ROUNDS_AT_ONCE = 4;
/** Each step of a round this large keeps a node busy for a millisecond or two. */
const ROUND_SLOTS_MAX = 1_024;
/** The same while the disk is full, and has little room for the watermarks. */
const FULL_ROUND_SLOTS_MAX = 64;
/** While the index of dead keys is nearly full, slots rest for this part of the usual time. */
const CROWDED_REST_SHARE = 1 / 5;
/** Each round that leaves only blocked keys behind doubles the rest of the slot, up to 16 times. */
const DOUBLINGS_MAX = 4;
/**
 * A slot keeps its mark for so many rests after its last dead key, because the write that needs a
 * new mark is slower than other writes.
 */
const MARK_RESTS = 12;
/** Number of marks that one check removes. */
const MARK_REMOVALS_MAX = 1_024;
/** Rests until the next check of a slot that cannot be purged at the moment, and of any slot. */
const RETRY_RESTS = 1;
const CHECK_RESTS_MAX = 4;
const SAY_MS = 60_000;

interface CollectorOptions {
  readonly ask: Ask;
  readonly member: RoundMember;
  readonly snapshots: DigestSnapshots;
  /** Milliseconds between the rounds of a slot, so that a round serves many deletes. */
  readonly restMs: number;
}

/** The slots that are due, and have the same primaries. */
interface Group extends RoundTask {
  readonly slots: Slot[];
  readonly isSweep: boolean;
}

/** The clocks and the state of the disk at one check. */
interface Moment {
  /** Monotonic time. */
  readonly nowMs: number;
  readonly wallMs: number;
  readonly erasableMs: number;
  readonly isFull: boolean;
}

export class TombstoneCollector {
  readonly #context: ReplicationContext;
  readonly #options: CollectorOptions;
  readonly #window = new PacedWindow();
  readonly #dependencies: RoundDependencies;
  /** The rounds that wait for their turn. */
  #queue: Group[] = [];
  readonly #running = new Set<Group>();
  #timer: Timer | undefined;
  #isClosed = false;
  /** Whether slots were due that no sweep has taken yet. */
  #hasWaitingSweeps = false;
  #wasCrowded = false;
  #saidMs = 0;
  #saidErased = 0;
  /** Members for which the log already says that slots wait. */
  #missed = new Set<MemberIndex>();

  constructor(context: ReplicationContext, options: CollectorOptions) {
    this.#context = context;
    this.#options = options;
    this.#dependencies = { ...options, context, repair: new SlotRepair(context, this.#window) };
  }

  start(): void {
    this.#checkLater(this.#options.restMs / CHECKS_PER_REST);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#window.close();
  }

  /** Number of slots that wait for each member that is away, or runs an earlier release. */
  waiting(): Map<MemberIndex, number> {
    const { dead, view } = this.#context;
    const waiting = new Map<MemberIndex, number>();
    let isAnyMissing = false;
    for (let member = 0; member < view.memberCount; member++) {
      if (view.isPresent(member) && !this.#takesPart(member)) isAnyMissing = true;
    }
    if (!isAnyMissing) return waiting;
    const erasableMs = view.erasableMs();
    for (const slot of dead.all()) {
      const keyspace = slot.deadFromMs <= erasableMs ? this.#keyspaceOf(slot) : undefined;
      if (keyspace === undefined) continue;
      for (const member of view.primaries(keyspace, slot.slot)) {
        if (!this.#takesPart(member)) waiting.set(member, (waiting.get(member) ?? 0) + 1);
      }
    }
    return waiting;
  }

  #takesPart(member: MemberIndex): boolean {
    const { peers, view } = this.#context;
    if (member === view.self) return true;
    return view.isAlive(member) && peers.supports(member, 'group-purge') === true;
  }

  #checkLater(ms: number): void {
    this.#timer?.cancel();
    if (!this.#isClosed) this.#timer = this.#context.clock.about(ms, () => this.#check());
  }

  #check(): void {
    const { clock, dead } = this.#context;
    this.#say(clock.monotonicMs());
    dead.tick();
    try {
      if (this.#queue.length === 0) this.#queue = this.#dueRounds();
    } catch (error) {
      this.#warn(error);
    }
    this.#startRounds();
    this.start();
  }

  #startRounds(): void {
    while (this.#running.size < ROUNDS_AT_ONCE && !this.#isClosed) {
      const group = this.#queue.shift();
      if (group === undefined) return;
      void this.#lead(group);
    }
  }

  async #lead(group: Group): Promise<void> {
    this.#running.add(group);
    try {
      await new PurgeRound(this.#dependencies, group).run();
    } catch (error) {
      this.#warn(error);
    }
    this.#running.delete(group);
    this.#startRounds();
    if (group.isSweep && this.#hasWaitingSweeps && this.#maySweep) this.#checkLater(0);
  }

  /** A disk that refuses this also refuses writes, which report it. */
  #warn(error: unknown): void {
    if (this.#isClosed) return;
    this.#context.log.warn('deleted keys not forgotten', { why: messageOf(error) });
  }

  get #maySweep(): boolean {
    if (this.#options.member.sweeps.isPaused) return false;
    return ![...this.#running].some(({ isSweep }) => isSweep);
  }

  /** Marks the due slots as tried. Throws as Engine.write. */
  #dueRounds(): Group[] {
    const { clock, engine, view } = this.#context;
    const isFull = engine.condition().state === 'disk-full';
    const [nowMs, wallMs, erasableMs] = [clock.monotonicMs(), view.wallMs(), view.erasableMs()];
    const due = this.#dueSlots({ nowMs, wallMs, erasableMs, isFull });
    const needsSweep = (slot: DeadSlot) => slot.index.unindexedFromMs <= erasableMs;
    const unindexed = due.filter(needsSweep);
    const swept = this.#maySweep ? this.#nextToSweep(unindexed) : [];
    if (this.#maySweep) this.#hasWaitingSweeps = false;
    if (swept.length < unindexed.length) this.#hasWaitingSweeps = true;
    const rounds: Group[] = [];
    const filling = new Map<string, Group>();
    for (const slot of [...due.filter((each) => !needsSweep(each)), ...swept]) {
      const keyspace = view.keyspace(slot.keyspace, slot.slot);
      const primaries = view.primaries(keyspace, slot.slot);
      const isSweep = needsSweep(slot);
      const name = `${slot.keyspace} ${isSweep} ${primaries}`;
      let group = filling.get(name);
      if (
        group === undefined ||
        group.slots.length >= (isFull ? FULL_ROUND_SLOTS_MAX : ROUND_SLOTS_MAX)
      ) {
        group = { keyspace, primaries, epoch: view.epoch, isSweep, slots: [] };
        filling.set(name, group);
        rounds.push(group);
      }
      group.slots.push(slot.slot);
      slot.triedMs = nowMs;
    }
    return rounds;
  }

  /** The slots that have waited longest, as many as one sweep takes. */
  #nextToSweep(unindexed: readonly DeadSlot[]): DeadSlot[] {
    const { engine } = this.#context;
    const chosen: DeadSlot[] = [];
    let keys = 0;
    for (const slot of unindexed.toSorted((one, other) => one.triedMs - other.triedMs)) {
      if (keys >= SWEEP_KEYS_MAX) break;
      chosen.push(slot);
      keys += engine.countOf(slot.keyspace, slot.slot);
    }
    return chosen;
  }

  /** Also removes the marks that are not needed any more. Throws as Engine.write. */
  #dueSlots(moment: Moment): DeadSlot[] {
    const { dead } = this.#context;
    const { nowMs } = moment;
    const { isCrowded } = dead;
    const restMs = this.#options.restMs * (isCrowded ? CROWDED_REST_SHARE : 1);
    const checksAll =
      (isCrowded && !this.#wasCrowded) || (this.#hasWaitingSweeps && this.#maySweep);
    this.#wasCrowded = isCrowded;
    const due: DeadSlot[] = [];
    let removals = 0;
    for (const slot of checksAll ? dead.all() : dead.toCheck(nowMs)) {
      if (slot.deadFromMs !== Number.POSITIVE_INFINITY) {
        const rests = this.#restsLeft(slot, moment, restMs);
        if (rests <= 0) due.push(slot);
        // The clocks may step, and the topology may change.
        dead.checkAt(slot, nowMs + restMs * (rests <= 0 ? 1 : Math.min(rests, CHECK_RESTS_MAX)));
        continue;
      }
      const unusedMs = slot.triedMs + MARK_RESTS * this.#options.restMs;
      if (nowMs < unusedMs) dead.checkAt(slot, unusedMs);
      else if (removals++ < MARK_REMOVALS_MAX) dead.clear(slot);
    }
    return due;
  }

  /** The number of rests before this node may lead a round of the slot. Throws as Engine.write. */
  #restsLeft(
    slot: DeadSlot,
    { erasableMs, isFull, nowMs, wallMs }: Moment,
    restMs: number,
  ): number {
    const { dead, view } = this.#context;
    const { deadFromMs } = slot;
    // Expired keys may have been written long ago, so their rest begins when they expire. Otherwise
    // all primaries would lead at once.
    const rests = Math.min(nowMs - slot.triedMs, wallMs - deadFromMs) / restMs;
    if (rests < 1) return 1 - rests;
    const keyspace = deadFromMs <= erasableMs ? this.#keyspaceOf(slot) : undefined;
    if (keyspace === undefined || this.#options.member.isBusy(slot)) return RETRY_RESTS;
    if (this.#options.member.isInRound(slot, nowMs)) return RETRY_RESTS;
    // A fallback removes its copies when their owners have them, so it purges nothing.
    if (!view.holders(keyspace, slot.slot).includes(view.self)) dead.clear(slot);
    const primaries = view.primaries(keyspace, slot.slot);
    const rank = primaries.indexOf(view.self);
    if (rank < 0 || view.otherSide(keyspace, slot.slot) !== undefined) return RETRY_RESTS;
    if (!primaries.every((each) => this.#takesPart(each))) return RETRY_RESTS;
    const doublings = isFull ? 0 : Math.min(Math.max(0, slot.tries - 1), DOUBLINGS_MAX);
    return (1 + 2 * rank) * 2 ** doublings - rests;
  }

  /** Undefined if the keyspace has been removed from the configuration. */
  #keyspaceOf({ keyspace: number, slot }: SlotAt): Keyspace | undefined {
    const { keyspaces, view } = this.#context;
    const isConfigured = keyspaces.some((keyspace) => keyspace.number === number);
    return isConfigured ? view.keyspace(number, slot) : undefined;
  }

  /** Logs the number of erased keys, and once each member for which slots wait. */
  #say(nowMs: number): void {
    if (nowMs - this.#saidMs < SAY_MS) return;
    this.#saidMs = nowMs;
    const { view, log } = this.#context;
    const { counters } = this.#options.member;
    const count = counters.erased - this.#saidErased;
    if (count > 0) log.info('deleted keys forgotten', { count });
    this.#saidErased = counters.erased;
    const waiting = this.waiting();
    for (const [member, slots] of waiting) {
      if (this.#missed.has(member)) continue;
      log.warn('deleted keys cannot be forgotten', { slots, 'waiting for': view.nodeId(member) });
    }
    this.#missed = new Set(waiting.keys());
  }
}

/** What a node knows of purging when it starts: its watermarks, and the slots with dead data. */
export interface PurgeState {
  readonly watermarks: PurgeWatermarks;
  readonly dead: DeadSlots;
  readonly expiring: ExpiringKeys;
  /** Their records lie beside those of purging. */
  readonly terms: TermBook;
  /** Slots of which some of this cannot be read. */
  readonly unreadable: ReadonlySet<Slot>;
}

const NOBODY: readonly number[] = [];

/** Call this once, before anything is read or written. Rejects as Engine.scan. */
export async function loadPurgeState(context: BaseContext): Promise<PurgeState> {
  const { engine } = context;
  const unreadable = new Set<Slot>();
  const watermarks = new PurgeWatermarks(engine, bystandersOf(context), unreadable);
  const dead = new DeadSlots(context);
  const terms = new TermBook(engine);
  for await (const entry of readableEntries(engine, PURGE_KEYSPACE, unreadable)) {
    const record = readPurgeRecord(entry);
    if (record === undefined) terms.load(entry);
    else if (record.kind === 'watermark') watermarks.load(record, record.watermark);
    else if (record.kind === 'mark') dead.load(record, record.sinceMs);
    else watermarks.loadKeyspace(record.keyspace, record.watermark);
  }
  return { watermarks, dead, expiring: new ExpiringKeys(context, dead), terms, unreadable };
}

/** The result is undefined for keyspaces that have been removed from the configuration. */
function bystandersOf({ view, keyspaces }: BaseContext): BystandersOf {
  // The slots of one preference list share the array of its holders.
  const known = new Map(keyspaces.map((each) => [each, new WeakMap<object, readonly number[]>()]));
  return ({ keyspace, slot }: SlotAt) => {
    const configured = keyspaces.find(({ number }) => number === keyspace);
    if (configured === undefined) return undefined;
    const holders = view.holders(configured, slot);
    if (!holders.includes(view.self)) return undefined;
    // After slots have moved, former primaries may have created dots too.
    if (view.epoch > 1) return NOBODY;
    let numbers = known.get(configured)?.get(holders);
    if (numbers === undefined) {
      const writers = [...holders, ...fallbackCoordinators(view, configured, slot)];
      const members = Array.from({ length: view.memberCount }, (_, member) => member);
      const others = members.filter((member) => !writers.includes(member));
      numbers = others.map((member) => view.nodeNumber(member));
      known.get(configured)?.set(holders, numbers);
    }
    return numbers;
  };
}

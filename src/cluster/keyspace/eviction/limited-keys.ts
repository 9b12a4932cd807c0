// Manages the keys under one size limit: the keys of all Redis databases, or of one keyspace that
// has its own limit. This file decides whether there is room for a write, and evicts from the slots
// that this node leads. Because a slot has one leader, each key is evicted and counted once.

import { KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { type Rank, rankOf } from '../../../dynamo/causality/rank.ts';
import type { Usage } from '../../../dynamo/protocol/messages/usage-messages.ts';
import {
  KEY_OVERHEAD_BYTES,
  NO_SIZE_LIMIT,
  type SizeLimit,
} from '../../../dynamo/protocol/size-limit.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { findLedSlots } from '../listing/key-counts.ts';
import type { AccessTable } from './access-table.ts';
import type { KeyEvictor } from './evict-key.ts';
import { allowance, pinnedBytes } from './fair-share.ts';
import type { KeyMetadata, ListBudget } from './key-lists.ts';
import { SlotLedger } from './slot-ledger.ts';
import { type Candidate, VictimSampler } from './victims.ts';
import { WriteRoom } from './write-room.ts';

export interface LimitedKeysDependencies {
  readonly context: ReplicationContext;
  readonly evictor: KeyEvictor;
  readonly budget: ListBudget;
  table(): AccessTable | undefined;
  /** Whether this node knows the current settings and which members are alive. */
  mayEvict(): boolean;
  /** Resolves when the other nodes have reported their usage and accesses, or have timed out. */
  refresh(): Promise<void>;
  /** Like refresh(), but waits as long as a poll of the other nodes takes. */
  exchange(): Promise<void>;
  onEvicted(keyspace: KeyspaceNumber, key: Buffer, rank: Rank): void;
}

const MIB = 1024 * 1024;
/** Eviction continues to this fraction below the allowance, so that keys are evicted in batches. */
const HEADROOM_SHARE = 0.01;
const HEADROOM_BYTES_MAX = MIB;
/** Writes wait while the keys exceed their limit by more than this fraction. */
const OVERSHOOT_SHARE = 0.05;
const OVERSHOOT_BYTES_MIN = MIB / 2;
/** Maximum number of evictions per event-loop tick, and of unacknowledged eviction batches. */
const BATCH_KEYS = 512;
const BATCHES_IN_FLIGHT = 8;
/**
 * Candidates older than this are discarded when eviction resumes, because better victims may have
 * been written since.
 */
const CANDIDATE_AGE_MS_MAX = 1_000;
/** Amount of work in one measuring step (SlotLedger.measure). */
const STEP_WORK = 16_384;
/**
 * Measuring continues, before any live key is evicted, as long as it finds at least this fraction
 * expired.
 */
const EXPIRED_SHARE_MIN = 0.05;
/** Interval at which an idle cluster looks for expired keys. */
const MEASURE_INTERVAL_MS = 250;

export class LimitedKeys {
  /** Identifies the limit in usage reports (see Usage.scope). */
  readonly scope: number;
  readonly keyspaces: readonly KeyspaceNumber[];
  readonly room: WriteRoom;
  /** Number of keys that this node has evicted since it started. */
  evictedKeys = 0;
  /** Whether the policy is LRU or LFU. */
  recordsAccesses = false;
  readonly #dependencies: LimitedKeysDependencies;
  readonly #context: ReplicationContext;
  readonly #sampler: VictimSampler;
  #limit = NO_SIZE_LIMIT;
  /** The ledger of each keyspace that has ever held a key. Empty if there is no limit. */
  readonly #ledgers = new Map<KeyspaceNumber, SlotLedger>();
  #ledSlots = 0;
  #others: readonly Usage[] = [];
  /** The whole cluster's usage at the last exchange. */
  readonly #total = { bytes: 0, pinnedBytes: 0 };
  /**
   * Growth of the local copies since the node started, and the part of that growth that `#total`
   * includes.
   */
  readonly #growth = { bytes: 0, pinnedBytes: 0 };
  #growthInTotal = { ...this.#growth };
  /** The lowest total that waiting writes have seen since the keys went far above their limit. */
  #lowestBytes = Number.POSITIVE_INFINITY;
  #candidates: Candidate[] = [];
  readonly #inFlight: Promise<unknown>[] = [];
  #isWorking = false;
  #measureDueMs = 0;
  #measureHand = 0;

  constructor(
    scope: number,
    keyspaces: readonly KeyspaceNumber[],
    dependencies: LimitedKeysDependencies,
  ) {
    this.scope = scope;
    this.keyspaces = keyspaces;
    this.#dependencies = dependencies;
    this.#context = dependencies.context;
    this.#sampler = new VictimSampler(this.#context);
    this.room = new WriteRoom({
      clock: this.#context.clock,
      isFull: () => this.isFull,
      freeBytes: () => this.#shareBelow(this.#ceilingBytes(1)),
      takeFreeBytes: () => this.#takeFreeBytes(),
      refresh: dependencies.exchange,
    });
  }

  get limit(): SizeLimit {
    return this.#limit;
  }

  set limit(limit: SizeLimit) {
    this.#limit = limit;
    this.recordsAccesses = /l[rf]u$/.test(limit.policy);
    this.#candidates = [];
    this.#lowestBytes = Number.POSITIVE_INFINITY;
    if (limit.bytes > 0) return;
    for (const ledger of this.#ledgers.values()) ledger.close();
    this.#ledgers.clear();
    this.#others = [];
    this.applyReports([], this.beginExchange());
  }

  get ledgerCount(): number {
    return this.#ledgers.size;
  }

  /** Estimated size of the keys in the whole cluster, or 0 if there is no limit. */
  get usedBytes(): number {
    return Math.max(0, this.#total.bytes + this.#growth.bytes - this.#growthInTotal.bytes);
  }

  /** Whether the keys that cannot be evicted leave no room for another key. */
  get isFull(): boolean {
    const growth = this.#growth.pinnedBytes - this.#growthInTotal.pinnedBytes;
    const { bytes } = this.#limit;
    return bytes > 0 && this.#total.pinnedBytes + growth + KEY_OVERHEAD_BYTES > bytes;
  }

  /** Whether usage is far above the limit because writes have outrun eviction. */
  get #isFarAbove(): boolean {
    return this.usedBytes >= this.#ceilingBytes(1);
  }

  /** Whether eviction must start before the next regular exchange, or writes will have to wait. */
  get isUrgent(): boolean {
    if (this.#isWorking || this.#limit.policy === 'noeviction') return false;
    return this.usedBytes > this.#ceilingBytes(1 / 4);
  }

  /**
   * Returns the limit plus the fraction `share` of the tolerated overshoot; Infinity if unlimited.
   */
  #ceilingBytes(share: number): number {
    const { bytes } = this.#limit;
    if (bytes === 0) return Number.POSITIVE_INFINITY;
    return bytes + share * Math.max(OVERSHOOT_BYTES_MIN, bytes * OVERSHOOT_SHARE);
  }

  /**
   * Returns how much of the room below a total this node may reserve. A node reserves again before
   * it has seen the writes of the other nodes, so together they take only half of the room.
   */
  #shareBelow(totalBytes: number): number {
    return (totalBytes - this.usedBytes) / 2 / (1 + this.#others.length);
  }

  /**
   * When usage is far above the limit, for example after the limit was lowered, writes may add what
   * eviction has freed below the lowest usage so far.
   */
  #takeFreeBytes(): number {
    if (!this.#isFarAbove) return this.#shareBelow(this.#ceilingBytes(1));
    const lowestBytes = this.#lowestBytes;
    this.#lowestBytes = Math.min(lowestBytes, this.usedBytes);
    return Number.isFinite(lowestBytes) ? this.#shareBelow(lowestBytes) : 0;
  }

  /** Records a write to a local copy. Call this only while there is a limit. */
  recordWrite(keyspace: KeyspaceNumber, slot: Slot, before: KeyMetadata, after: KeyMetadata): void {
    const pinnedGrowth = this.#pinned(after) - this.#pinned(before);
    const ledger = this.#ledgers.get(keyspace) ?? this.#openLedger(keyspace);
    this.#growth.bytes += ledger.recordWrite(slot, before, after);
    this.#growth.pinnedBytes += pinnedGrowth;
  }

  /**
   * Updates the set of slots that this node leads. Call this when the topology or the live members
   * have changed.
   */
  followLeaders(): void {
    const { view } = this.#context;
    // The average counts, because a node may lead no slot of an unpartitioned keyspace.
    const led = sumOf(this.keyspaces, (number) => {
      return findLedSlots(view, view.keyspace(number), view.self).size;
    });
    this.#ledSlots = Math.round(led / this.keyspaces.length);
    for (const ledger of this.#ledgers.values()) ledger.followLeaders();
  }

  /**
   * Detects changes that were not reported to the ledgers: a restart, a flush, or a slot migration.
   */
  reconcile(): void {
    if (this.#limit.bytes === 0) return;
    for (const keyspace of this.keyspaces) {
      const digests = this.#context.engine.digests(keyspace);
      if (digests === undefined) continue;
      const ledger = this.#ledgers.get(keyspace) ?? this.#openLedger(keyspace);
      if (ledger.reconcile(digests)) this.#measureDueMs = 0;
    }
  }

  /**
   * Returns the usage to report to other nodes. Expired keys are excluded first, because other
   * nodes would otherwise evict live keys to make up for them.
   */
  report(): Usage {
    for (const ledger of this.#ledgers.values()) ledger.dropExpired(STEP_WORK);
    return this.#ownUsage();
  }

  #ownUsage(): Usage {
    let bytes = 0;
    let volatileBytes = 0;
    for (const { led } of this.#ledgers.values()) {
      bytes += led.bytes;
      volatileBytes += led.volatileBytes;
    }
    return { scope: this.scope, slots: this.#ledSlots, bytes, volatileBytes };
  }

  /** Captures this node's state at the start of an exchange, to be passed to applyReports(). */
  beginExchange() {
    return { own: this.report(), growth: { ...this.#growth } };
  }

  /**
   * Applies the usage reports of the other nodes, and starts evicting or measuring if necessary.
   */
  applyReports(others: readonly Usage[], { own, growth }: ReturnType<typeof this.beginExchange>) {
    const { bytes, policy } = this.#limit;
    const all = bytes === 0 ? [] : [own, ...others];
    // While a slot changes its leader, two nodes may report it.
    const scale = Math.min(1, SLOT_COUNT / sumOf(all, ({ slots }) => slots));
    this.#total.bytes = Math.round(scale * sumOf(all, (usage) => usage.bytes));
    this.#total.pinnedBytes = Math.round(scale * sumOf(all, (usage) => pinnedBytes(policy, usage)));
    this.#growthInTotal = growth;
    this.#others = others;
    if (!this.#isFarAbove) this.#lowestBytes = Number.POSITIVE_INFINITY;
    if (bytes > 0 && !this.#isWorking) this.#runEvictionLoop();
  }

  #pinned({ bytes, expiresAt }: KeyMetadata): number {
    const { policy } = this.#limit;
    return policy === 'noeviction' || (expiresAt === 0 && policy[0] === 'v') ? bytes : 0;
  }

  #openLedger(keyspace: KeyspaceNumber): SlotLedger {
    const ledger = new SlotLedger(this.#context, keyspace, this.#dependencies.budget);
    ledger.followLeaders();
    this.#ledgers.set(keyspace, ledger);
    return ledger;
  }

  /**
   * Returns the number of bytes by which this node's slots exceed their allowance, reduced by the
   * headroom if requested.
   */
  #excessBytes(hasHeadroom: boolean): number {
    const { bytes, policy } = this.#limit;
    if (bytes === 0 || !this.#dependencies.mayEvict()) return 0;
    const own = this.#ownUsage();
    const allowed = allowance(this.#limit, own, this.#others);
    const headroom = hasHeadroom ? Math.min(HEADROOM_BYTES_MAX, allowed * HEADROOM_SHARE) : 0;
    return own.bytes - Math.max(allowed - headroom, pinnedBytes(policy, own));
  }

  /**
   * Runs the measure-and-evict loop. It is the only caller of SlotLedger.measure, so measurements
   * never overlap.
   */
  async #runEvictionLoop(): Promise<void> {
    const { budget, clock, log } = this.#context;
    this.#isWorking = true;
    try {
      const chosenMs = this.#candidates.at(-1)?.chosenMs ?? 0;
      if (clock.monotonicMs() - chosenMs > CANDIDATE_AGE_MS_MAX) this.#candidates = [];
      // Keys that were just read through other nodes must not look idle.
      if (this.#excessBytes(false) > 0) await this.#dependencies.refresh();
      let isEvicting = false;
      for (;;) {
        const needsRoom = this.#excessBytes(isEvicting) > 0;
        const isDue = clock.monotonicMs() >= this.#measureDueMs;
        const needsSample = needsRoom && this.#candidates.length === 0;
        const hasMoreToMeasure = (isDue || needsSample) && (await this.#measureStep());
        if (hasMoreToMeasure && !needsRoom) await budget.turn('expiry');
        else if (!needsRoom) return;
        else if (hasMoreToMeasure === 'expired') await sleep(this.#context.clock, 0);
        else if (await this.#evictBatch()) isEvicting = true;
        else return;
      }
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      if (error.code !== 'CLOSED') log.warn('keys not evicted', { why: error.message });
    } finally {
      this.#isWorking = false;
    }
  }

  /**
   * Measures the slots that are due. Returns the kind of slots for which measuring should continue,
   * or false.
   */
  async #measureStep(): Promise<'expired' | 'unknown' | false> {
    const { clock, view } = this.#context;
    const ledgers = [...this.#ledgers.values()];
    const positions = SLOT_COUNT * ledgers.length;
    const nowMs = view.wallMs();
    let work = 0;
    let hasUnknown = false;
    let expiredBytes = 0;
    let liveBytes = 0;
    const countLive = ({ bytes }: KeyMetadata) => {
      liveBytes += bytes;
    };
    this.#measureDueMs = clock.monotonicMs() + MEASURE_INTERVAL_MS;
    if (!ledgers.some((ledger) => ledger.isAnyDue(nowMs))) return false;
    for (let step = 0; step < positions && work < STEP_WORK; step++) {
      const position = this.#measureHand % positions;
      this.#measureHand = position + 1;
      const ledger = ledgers[position % ledgers.length] as SlotLedger;
      const slot = Math.floor(position / ledgers.length) as Slot;
      if (!ledger.isDue(slot, nowMs)) continue;
      const isUnknown = ledger.isUnknown(slot);
      hasUnknown ||= isUnknown;
      // A large slot that keeps growing always has an unknown subrange beside its expired keys.
      const showsExpiry = !isUnknown || ledger.largeSlots.has(slot);
      const expiredBefore = ledger.expiredBytes;
      const measured = ledger.measure(slot, showsExpiry ? countLive : undefined);
      work += measured instanceof Promise ? await measured : measured;
      if (showsExpiry) expiredBytes += ledger.expiredBytes - expiredBefore;
    }
    const hasExpired = expiredBytes > (expiredBytes + liveBytes) * EXPIRED_SHARE_MIN;
    if (work < STEP_WORK || !(hasExpired || hasUnknown)) return false;
    this.#measureDueMs = 0;
    return hasExpired ? 'expired' : 'unknown';
  }

  /**
   * Evicts one batch of keys. Returns whether eviction should continue. Rejects with the errors of
   * Engine.write.
   */
  async #evictBatch(): Promise<boolean> {
    const { evictor, table } = this.#dependencies;
    const limit = this.#limit;
    if (this.#excessBytes(true) <= 0) return false;
    if (this.#candidates.length === 0) {
      this.#candidates = await this.#sampler.sample([...this.#ledgers.values()], limit, table());
    }
    if (this.#limit !== limit) this.#candidates = [];
    if (this.#candidates.length === 0) return false;
    const evictions = this.#takeVictims(this.#excessBytes(true)).map(async (victim) => {
      return { victim, minted: await evictor.write(victim, limit.policy) };
    });
    const confirmed = evictions.map(async (eviction) => {
      const { victim, minted } = await eviction;
      if (minted === undefined || !(await minted.replicate())) return;
      this.evictedKeys += 1;
      const rank = rankOf(decodeObject(minted.object), 'write');
      this.#dependencies.onEvicted(victim.keyspace, victim.key, rank);
    });
    this.#inFlight.push(Promise.allSettled(confirmed));
    const written = await Promise.all(evictions);
    if (this.#inFlight.length > BATCHES_IN_FLIGHT) await this.#inFlight.shift();
    await sleep(this.#context.clock, 0);
    return written.some(({ minted }) => minted !== undefined) || this.#candidates.length > 0;
  }

  #takeVictims(excessBytes: number): Candidate[] {
    const nowMs = this.#context.clock.monotonicMs();
    const table = this.recordsAccesses ? this.#dependencies.table() : undefined;
    const victims: Candidate[] = [];
    for (let left = excessBytes; left > 0 && victims.length < BATCH_KEYS;) {
      const victim = this.#candidates.pop();
      if (victim === undefined) break;
      const idleMs = table?.lookUp(victim.hash, nowMs)?.idleMs ?? Number.POSITIVE_INFINITY;
      if (idleMs < Math.floor(nowMs - victim.chosenMs)) continue;
      victims.push(victim);
      left -= victim.bytes;
    }
    return victims;
  }
}

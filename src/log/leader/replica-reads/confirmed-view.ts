// Serves reads of collections without their leader. The reads of a look run at one instant on this
// node's copies, and afterwards a majority confirms each head and page that they have used,
// except for the pages that are known to belong to their head (proven-parts.ts).
//
//   look ──► all copies are there ──► confirm ──► replies
//    ▲  └──► load from disk or fetch ─┐   ├─────► a fetched copy was old ─┐
//    └────────────────────────────────┴───┼───────────────────────────────┘
//                                         └─────► the leader
//
// Only committed writes become copies. And a write that was committed before the look is applied or
// marked on a majority, as is the intent of a committed transaction across groups. So confirmed
// copies have exactly the transactions that were committed at the instant of the look.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import type { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import { isStillLive } from '../../../dynamo/objects/expiry-rules.ts';
import type { KeyView } from '../../../dynamo/protocol/execution.ts';
import type { ReplicaView } from '../../../dynamo/protocol/replica-reads.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { PAGE_SIZES } from '../../../parts/datatypes/tree/pages.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { FetchedCopies } from './fetched-copies.ts';
import { allowsLooks, locateCopies } from './look-conditions.ts';
import { LookKeys, NEEDS_LEADER, type ReadObjects } from './look-keys.ts';
import {
  type LookProgress,
  type LookSource,
  READ_BYTES_MAX,
  type ViewDependencies,
} from './look-source.ts';
import { OwnCopies } from './own-copies.ts';
import { ProvenParts } from './proven-parts.ts';

/** Limits the memory of the copies and replies of a look. */
const LOOK_BYTES_MAX = 512 * 1024;
/** The time slice of other long work. */
const LOOK_MS_MAX = 4;
/** Enough to load a head, and each level of the two trees of a very large sorted set. */
const LOADS_MAX = 12;
/** The first repetition replaces what was cached. A second one means that the key is busy. */
const REPETITIONS_MAX = 1;

const keySpan = new KeySpan();

export class ConfirmedView implements ReplicaView, ReadObjects, LookProgress {
  confirmedCount = 0;
  needsLeader = false;
  isRemote = false;
  readonly #dependencies: ViewDependencies;
  readonly #keyspace: KeyspaceNumber;
  readonly #openedMs: number;
  readonly #epoch: number;
  readonly #rebuilding: SlotSet;
  #own: OwnCopies | undefined;
  #fetched: FetchedCopies | undefined;
  #hasConfirmed = false;
  /** The number of looks that have had to load copies since a read was last confirmed. */
  #loadCount = 0;
  #repetitionCount = 0;

  /** This and the following fields belong to the current look. */
  #keys!: LookKeys;
  provenParts!: ProvenParts;
  #lookStartMs = 0;
  #readIds: number[] = [];
  #lookBytes = 0;
  #readBytes = 0;
  #missingCount = 0;
  #isFull = false;
  #isIncomplete = false;
  #isOutdated = false;
  #openCount = 0;
  #onFinished: (() => void) | undefined;

  constructor(dependencies: ViewDependencies, keyspace: KeyspaceNumber) {
    const { clock, rebuild, view } = dependencies.context;
    this.#dependencies = dependencies;
    this.#keyspace = keyspace;
    this.#openedMs = clock.monotonicMs();
    this.#epoch = view.epoch;
    this.#rebuilding = rebuild.slotsIn(keyspace);
  }

  get keys(): KeyView {
    return this.#keys;
  }

  get expiresAt(): number {
    return this.#keys.expiresAt;
  }

  get ageMsMax(): number {
    return this.isRemote ? this.#lookStartMs - this.#openedMs : 0;
  }

  beginLook(): void {
    const { context } = this.#dependencies;
    this.#keys = new LookKeys(context, this.#keyspace, this);
    this.#lookStartMs = context.clock.monotonicMs();
    this.provenParts = new ProvenParts(this.#dependencies.plain.hotKeys, this.#lookStartMs);
    this.#readIds = [];
    this.#lookBytes = 0;
    this.#missingCount = 0;
    this.#isFull = false;
    this.#isIncomplete = false;
    this.#isOutdated = false;
    if (!allowsLooks(this.#dependencies, this.#keyspace)) this.needsLeader = true;
  }

  beginRead(key: Buffer, readId: number): boolean {
    this.#isFull ||= this.#hasReachedLimit();
    if (this.needsLeader || this.#isFull) return false;
    const { context } = this.#dependencies;
    this.#readIds.push(readId);
    this.#readBytes = 0;
    keySpan.keyspace = this.#keyspace;
    keySpan.slot = slotOf(key);
    keySpan.pointAt(key);
    const place = locateCopies(this.#dependencies, keySpan);
    if (place === undefined) {
      this.refuse(this.#index);
      return false;
    }
    this.isRemote = place === 'remote';
    if (this.#loadCount === 0) context.traffic.note(this.#keyspace, keySpan.slot);
    try {
      if (!this.#keys.open(keySpan)) return false;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.endRead(undefined);
      return false;
    }
    if (this.#keys.peek(key) === undefined) this.#missingCount += 1;
    return true;
  }

  /** A look cannot pause, so it leaves further reads to the next look after one time slice. */
  #hasReachedLimit(): boolean {
    if (this.#readIds.length === 0) return false;
    if (this.#lookBytes >= LOOK_BYTES_MAX) return true;
    const tookMs = this.#dependencies.context.clock.monotonicMs() - this.#lookStartMs;
    return tookMs >= LOOK_MS_MAX;
  }

  find(key: KeySpan, copy: PlainObject) {
    const lookup = this.#source.find(key, this.#index, copy);
    if (lookup === 'pending') this.#isIncomplete = true;
    this.countBytes(lookup === 'found' ? copy.length : PAGE_SIZES.pageBytes);
    if (lookup === 'unusable') throw NEEDS_LEADER;
    return lookup;
  }

  countBytes(bytes: number): void {
    this.#readBytes += bytes;
    this.#lookBytes += bytes;
    if (this.#readBytes > READ_BYTES_MAX) throw NEEDS_LEADER;
  }

  endRead(replyBytes: number | undefined): void {
    this.#lookBytes += replyBytes ?? 0;
    const isTooLarge = this.#readBytes > READ_BYTES_MAX || (replyBytes ?? 0) > LOOK_BYTES_MAX;
    if (isTooLarge) {
      this.#fetched?.forgetHeads();
      this.refuse(this.#index);
    } else if (replyBytes === undefined && !this.#isIncomplete) {
      if (this.isRemote && this.#fetched?.distrustCache()) this.#isIncomplete = true;
      else this.refuse(this.#index);
    }
  }

  get #index(): number {
    return this.#readIds.length - 1;
  }

  get #source(): LookSource {
    if (this.isRemote) return (this.#fetched ??= new FetchedCopies(this.#dependencies, this));
    return (this.#own ??= new OwnCopies(this.#dependencies, this.#keyspace, this));
  }

  finishLook(isShared: boolean, onFinished: () => void): void {
    const { length } = this.#readIds;
    this.#onFinished = onFinished;
    for (let index = 0; index < length; index++) this.#dependencies.meters.gets.begin(0);
    if (this.#isIncomplete && ++this.#loadCount > LOADS_MAX) this.refuse(0);
    // If one read needs the leader, the reads before it go there too, which saves a round trip.
    this.confirmedCount = this.needsLeader || this.#isIncomplete ? 0 : length;
    this.beginRequest();
    if (this.confirmedCount > 0) {
      this.#own?.confirmAll();
      if (!this.#isProvenByFetch(isShared)) this.#fetched?.confirmAll();
      if (this.#openCount === 1 && this.#fetched === undefined) this.#finishAlone();
    } else if (!this.needsLeader) {
      this.#own?.load();
      this.#fetched?.load();
    }
    this.#own?.endLook();
    this.#fetched?.endLook();
    this.endRequest();
  }

  /** No round trip follows a look that a lease has proven, so a full look pauses by itself. */
  #finishAlone(): void {
    const { context, plain } = this.#dependencies;
    plain.counters.leases.localReads += this.confirmedCount;
    if (!this.#isFull) return;
    this.beginRequest();
    context.clock.after(0, () => this.endRequest());
  }

  /** The fetch of a head is atomic by itself, so it is enough where no other key needs an order. */
  #isProvenByFetch(isShared: boolean): boolean {
    const fetched = this.#fetched;
    if (!fetched?.hasOnlyFreshHeads || isShared || this.#hasConfirmed) return false;
    if (this.#dependencies.context.view.keyspace(this.#keyspace).order === 'key') return true;
    return fetched.usedCount === 1 && this.#own === undefined;
  }

  refuse(index: number): void {
    this.needsLeader = true;
    this.confirmedCount = Math.min(this.confirmedCount, index);
    this.#dependencies.backoff.noteFailure(this.#readIds[index] as number, this.#openedMs);
  }

  repeat(index: number): void {
    this.#isOutdated = true;
    this.confirmedCount = Math.min(this.confirmedCount, index);
    if (this.#repetitionCount >= REPETITIONS_MAX) this.refuse(index);
  }

  beginRequest(): void {
    this.#openCount += 1;
  }

  endRequest(): void {
    if (--this.#openCount > 0) return;
    if (this.#hasLostPremises()) {
      this.needsLeader = true;
      this.confirmedCount = 0;
    }
    if (this.#isOutdated) this.#repetitionCount += 1;
    if (this.confirmedCount > 0) {
      this.#hasConfirmed = true;
      this.#loadCount = 0;
    }
    if (this.confirmedCount === this.#readIds.length) this.provenParts.keepOffered();
    this.#count();
    this.#onFinished?.();
  }

  /**
   * A response may have revealed an expiry, a later topology, or that this disk is old. A
   * revocation may have revealed a pause of this machine, so that the copies are of two instants.
   */
  #hasLostPremises(): boolean {
    const { rebuild, view } = this.#dependencies.context;
    const { expiresAt } = this.#keys;
    if (expiresAt !== 0 && !isStillLive(expiresAt, view.wallMs())) return true;
    if (this.confirmedCount > 0 && this.#own?.hasLostLease) return true;
    if (view.isBehind || view.epoch !== this.#epoch) return true;
    return this.#own !== undefined && rebuild.slotsIn(this.#keyspace) !== this.#rebuilding;
  }

  #count(): void {
    const { backoff, meters, plain } = this.#dependencies;
    const { confirmedCount } = this;
    const otherCount = this.#readIds.length - confirmedCount;
    // Few looks are confirmed only in part, so it does not matter which of the keys were missing.
    const missingCount = Math.min(this.#missingCount, confirmedCount);
    for (let index = 0; index < confirmedCount; index++) backoff.noteSuccess(this.#readIds[index]!);
    meters.gets.end('found', confirmedCount - missingCount, 0, this.#lookStartMs);
    meters.gets.end('missing', missingCount, 0, this.#lookStartMs);
    meters.gets.end('forwarded', otherCount, 0, this.#lookStartMs);
    plain.counters.replicaReads.confirmed += confirmedCount;
    if (this.needsLeader) plain.counters.replicaReads.abandoned += otherCount;
  }
}

// Gossip between the members of a cluster: which of them are alive, how busy they are, and which
// topology is the newest. In each round a node increments its heartbeat and exchanges heartbeats
// with a few random members (gossip-message.ts). Updates therefore reach n members in O(log n)
// rounds, whichever members are down. Each node feeds what it receives to its own failure detector.
//
// Gossip influences which nodes receive requests, never which node owns a slot. The caller runs
// tick() at the interval given by nextTickMs() and delivers messages, which may be late,
// duplicated, reordered or lost.

import { assert } from '../base/assert.ts';
import { FailureDetector, TICK_MS_MAX } from './failure-detector.ts';
import {
  type GossipMessage,
  gapBetween,
  type Heartbeat,
  heartbeatBytes,
  IDLE,
  isLater,
  type Load,
  MESSAGE_OVERHEAD_BYTES,
  type Stamp,
  stampBytes,
} from './gossip-message.ts';
import { type GossipPreset, reachesAll } from './gossip-preset.ts';

/** Interval at which tick() must be called, in milliseconds, unless the cluster is idle. */
export const GOSSIP_TICK_MS = 100;

/**
 * The tick interval, and thus the usual time between rounds, while a small cluster is idle. It is
 * longer because wake-ups are the main cost of an idle node.
 */
const IDLE_TICK_MS = TICK_MS_MAX;

/**
 * If each round reaches every member, a member's heartbeat arrives with its next response anyway.
 * It is requested separately only if it is this many rounds ahead of the known heartbeat.
 */
const WANTED_GAP = 3;

/**
 * For this long after its start, a node gossips at every tick until it has heard from every member.
 */
const EAGER_MS = 5_000;

export interface GossipOptions {
  /** Node numbers in the order of the topology. Elsewhere a member is identified by its index. */
  readonly members: readonly number[];
  /** Index of this node. */
  readonly self: number;
  /**
   * This node's generation. It should be higher than in any earlier run; otherwise gossip raises
   * it.
   */
  readonly generation: number;
  readonly epoch: number;
  readonly preset: GossipPreset;
  /** Returns a random integer from 0 to `below` - 1. */
  readonly rng: (below: number) => number;
  readonly nowMs: number;
  /** Extra stamps that are added to every digest and do not represent members. */
  readonly beside?: readonly Stamp[];
}

export interface ClockReading {
  /** Monotonic clock. */
  readonly nowMs: number;
  /** Wall clock of this machine, in ms since 1970. */
  readonly wallMs: number;
}

export interface Outgoing {
  readonly to: number;
  /** Identifies the exchange, together with the node that started it. */
  readonly exchange: number;
  readonly message: GossipMessage;
}

interface PendingExchange {
  readonly to: number;
  readonly startedMs: number;
}

export class Gossip {
  readonly detector: FailureDetector;
  /** Members that have left permanently. No exchanges are started with them. */
  absent: ReadonlySet<number> = new Set();
  /**
   * Whether members are waiting for each other's next heartbeat, so that gossip must not be
   * reduced.
   */
  isAwaited = false;
  readonly #table: MemberTable;
  #options: GossipOptions;
  /** Exchanges started by this node that are awaiting a response, oldest first. */
  readonly #pendingExchanges = new Map<number, PendingExchange>();
  #lastExchange: number;
  #nextRoundMs: number;
  #exchangesLost = 0;

  constructor(options: GossipOptions) {
    const { members, preset, nowMs } = options;
    this.#options = options;
    this.detector = new FailureDetector(members.length, preset, nowMs);
    this.#table = new MemberTable({ ...options, messageBytesMax: preset.messageBytesMax });
    this.#lastExchange = options.rng(2 ** 32);
    this.#nextRoundMs = nowMs;
  }

  /** Number of exchanges started by this node that timed out. */
  get exchangesLost(): number {
    return this.#exchangesLost;
  }

  setPreset(preset: GossipPreset): void {
    this.#options = { ...this.#options, preset };
    this.detector.setPreset(preset);
    this.#table.setMessageBytesMax(preset.messageBytesMax);
  }

  /** Appends members to the list. Existing members keep their indexes. */
  extend(members: readonly number[]): void {
    this.#table.extend(members);
    this.detector.extend(this.#table.size);
  }

  /** Announces, from the next heartbeat on, that this node has applied the topology `epoch`. */
  setEpoch(epoch: number): void {
    this.#table.setEpoch(epoch);
  }

  /** Returns the latest heartbeat of `member`. Its generation is 0 if none has been received. */
  heartbeat(member: number): Heartbeat {
    return this.#table.of(member);
  }

  /**
   * Updates the failure detector and starts a round if one is due. `load` is called only for a new
   * round.
   */
  tick({ nowMs, wallMs }: ClockReading, load: () => Load): Outgoing[] {
    this.#expire(nowMs);
    this.detector.tick(nowMs);
    if (nowMs < this.#nextRoundMs && !this.#isEager(nowMs)) return [];
    this.#nextRoundMs = Math.max(this.#nextRoundMs + this.#options.preset.intervalMs, nowMs);
    this.#table.beat(load());
    const exchanges = this.#partners(nowMs).map((to) => this.#begin(to, { nowMs, wallMs }));
    return [...exchanges, ...this.#probeStopped(wallMs)];
  }

  /**
   * Returns the milliseconds until the next tick(). Idle nodes align their ticks to the wall clock,
   * so that each wakes up only once for its own round and the rounds of the others.
   */
  nextTickMs({ nowMs, wallMs }: ClockReading): number {
    if (!this.#isIdle(nowMs)) return GOSSIP_TICK_MS;
    return Math.max(IDLE_TICK_MS - (wallMs % IDLE_TICK_MS), IDLE_TICK_MS - GOSSIP_TICK_MS);
  }

  /** Processes a message from `from` and returns the messages to send in reply. */
  receive(from: number, exchange: number, message: GossipMessage, nowMs: number): Outgoing[] {
    if (message.kind === 'digest') {
      const isUsual = this.#isSmall && !this.isAwaited && this.#isUnsuspicious(from, nowMs);
      // The first stamp is the sender's.
      const [sender] = message.stamps;
      if (isUsual && sender !== undefined && isLater(sender, this.heartbeat(from))) {
        this.detector.recordActivity(from, nowMs);
      }
      // A suspected member is asked for any newer heartbeat, because its closing message clears the
      // suspicion.
      const compared = this.#table.compare(message.stamps, isUsual ? WANTED_GAP : 1);
      return [{ to: from, exchange, message: { kind: 'answer', ...compared } }];
    }
    for (const heartbeat of message.heartbeats) this.#merge(heartbeat, nowMs);
    const pending = message.kind === 'answer' ? this.#pendingExchanges.get(exchange) : undefined;
    const tookMs = pending?.to === from ? nowMs - pending.startedMs : undefined;
    if (tookMs !== undefined) this.#pendingExchanges.delete(exchange);
    this.detector.recordResponse(from, nowMs, tookMs);
    if (message.kind === 'closing' || message.wanted.length === 0) return [];
    const heartbeats = this.#table.toSend(message.wanted);
    return [{ to: from, exchange, message: { kind: 'closing', heartbeats } }];
  }

  /** Announces to enough members that this node is stopping. No message may be sent afterwards. */
  leave(): Outgoing[] {
    const last = this.#table.leave();
    const message = { kind: 'closing', heartbeats: [last] } as const;
    const alive = this.#others((member) => this.detector.isAlive(member));
    const toSend = this.#pickRandom(alive, 3 * this.#options.preset.fanOut);
    return toSend.map((to) => ({ to, exchange: 0, message }));
  }

  #merge(heartbeat: Heartbeat, nowMs: number): void {
    const index = this.#table.indexOf(heartbeat.member);
    const isFirst = index !== undefined && !this.#table.isKnown(index);
    const member = this.#table.merge(heartbeat);
    if (member === undefined) return;
    if (heartbeat.hasLeft) this.detector.recordLeave(member, nowMs);
    else this.detector.recordHeartbeat(member, isFirst, nowMs);
  }

  #begin(to: number, { nowMs, wallMs }: ClockReading): Outgoing {
    this.#lastExchange = (this.#lastExchange + 1) >>> 0;
    this.#pendingExchanges.set(this.#lastExchange, { to, startedMs: nowMs });
    return { to, exchange: this.#lastExchange, message: this.#digest(wallMs) };
  }

  /**
   * Sends a digest to one member that announced its shutdown, because it may not know any peer if
   * it returns with an empty disk. No response is expected, so no exchange is opened.
   */
  #probeStopped(wallMs: number): Outgoing[] {
    const stopped = this.#others((member) => this.detector.state(member) === 'left');
    return this.#pickRandom(stopped, 1).map((to) => {
      return { to, exchange: 0, message: this.#digest(wallMs) };
    });
  }

  #digest(wallMs: number): GossipMessage {
    const stamps = [...this.#table.digest(), ...(this.#options.beside ?? [])];
    return { kind: 'digest', sentMs: wallMs, stamps };
  }

  #expire(nowMs: number): void {
    for (const [exchange, { to, startedMs }] of this.#pendingExchanges) {
      if (nowMs - startedMs < this.#options.preset.answerMs) return;
      this.#pendingExchanges.delete(exchange);
      this.#exchangesLost += 1;
      this.detector.recordTimeout(to, startedMs, nowMs);
    }
  }

  #isEager(nowMs: number): boolean {
    if (nowMs - this.#options.nowMs > EAGER_MS) return false;
    return this.#others((member) => this.detector.state(member) === 'unheard').length > 0;
  }

  get #isSmall(): boolean {
    return reachesAll(this.#options.preset, this.#table.size);
  }

  /**
   * Returns whether the cluster is small and no live member serves requests or is under any
   * suspicion.
   */
  #isIdle(nowMs: number): boolean {
    if (!this.#isSmall || this.isAwaited || this.#isEager(nowMs)) return false;
    const isBusy = (member: number) => this.heartbeat(member).load.requestsPerSecond > 0;
    const alive = this.#others((member) => this.detector.isAlive(member));
    return (
      !isBusy(this.#options.self) &&
      alive.every((member) => this.#isUnsuspicious(member, nowMs) && !isBusy(member))
    );
  }

  #isUnsuspicious(member: number, nowMs: number): boolean {
    return this.detector.state(member) === 'alive' && this.detector.phi(member, nowMs) === 0;
  }

  /** Picks random live members, and at least one member that is down, in case it has recovered. */
  #partners(nowMs: number): number[] {
    const { fanOut } = this.#options.preset;
    const { detector } = this;
    const isEager = this.#isEager(nowMs);
    const isCandidate = (member: number) => {
      return detector.isAlive(member) || (isEager && detector.state(member) === 'unheard');
    };
    const chosen = this.#pickRandom(this.#others(isCandidate), fanOut);
    const missing = this.#others((member) => {
      return !isCandidate(member) && detector.state(member) !== 'left';
    });
    return [...chosen, ...this.#pickRandom(missing, Math.max(1, fanOut - chosen.length))];
  }

  #others(isWanted: (member: number) => boolean): number[] {
    const others: number[] = [];
    for (let member = 0; member < this.#table.size; member++) {
      if (member === this.#options.self || this.absent.has(member)) continue;
      if (isWanted(member)) others.push(member);
    }
    return others;
  }

  /** Picks `count` random entries, or all if there are fewer. Modifies `list`. */
  #pickRandom(list: number[], count: number): number[] {
    const picked: number[] = [];
    while (picked.length < count && list.length > 0) {
      const at = this.#options.rng(list.length);
      picked.push(list[at] as number);
      list[at] = list.at(-1) as number;
      list.pop();
    }
    return picked;
  }
}

export interface MemberTableOptions {
  /** Node numbers, in the order of the topology. */
  readonly members: readonly number[];
  /** Index of this node in `members`. */
  readonly self: number;
  readonly generation: number;
  readonly epoch: number;
  readonly messageBytesMax: number;
}

/**
 * The latest heartbeat of every member, including this node, and the selection of what to send in
 * digests and answers. Messages have a limited size, so a digest covers a window that rotates
 * through the members, and heartbeats are sent in the order of how outdated the receiver is
 * (Scuttlebutt's depth ordering). Every member is thus covered eventually, however small the limit
 * is.
 *
 * Gossip never adds members: heartbeats of unknown nodes are ignored.
 */
export class MemberTable {
  readonly #heartbeats: Heartbeat[];
  readonly #indexes = new Map<number, number>();
  readonly #self: number;
  #bytesMax = 0;
  /** Index of the member with which the next digest starts. */
  #cursor = 0;

  constructor({ members, self, generation, epoch, messageBytesMax }: MemberTableOptions) {
    assert(self >= 0 && self < members.length, 'a node must be a member of its own cluster');
    this.#self = self;
    this.setMessageBytesMax(messageBytesMax);
    this.#heartbeats = [];
    this.extend(members);
    this.#heartbeats[self] = { ...this.of(self), generation, epoch };
  }

  setMessageBytesMax(bytes: number): void {
    this.#bytesMax = bytes - MESSAGE_OVERHEAD_BYTES;
  }

  get size(): number {
    return this.#heartbeats.length;
  }

  extend(members: readonly number[]): void {
    for (const member of members) {
      this.#indexes.set(member, this.#heartbeats.length);
      const unknownMembers = { generation: 0, version: 0, hasLeft: false, epoch: 0, load: IDLE };
      this.#heartbeats.push({ member, ...unknownMembers });
    }
  }

  setEpoch(epoch: number): void {
    this.#heartbeats[this.#self] = { ...this.of(this.#self), epoch };
  }

  of(index: number): Heartbeat {
    return this.#heartbeats[index] as Heartbeat;
  }

  indexOf(member: number): number | undefined {
    return this.#indexes.get(member);
  }

  isKnown(index: number): boolean {
    return this.of(index).generation > 0;
  }

  /** Increments the heartbeat of this node. */
  beat(load: Load): void {
    const own = this.of(this.#self);
    this.#heartbeats[this.#self] = { ...own, version: own.version + 1, load };
  }

  /** Returns the final heartbeat of this generation. */
  leave(): Heartbeat {
    const own = this.of(this.#self);
    const last = { ...own, version: own.version + 1, hasLeft: true };
    this.#heartbeats[this.#self] = last;
    return last;
  }

  /**
   * Stores a heartbeat if it is newer than the known one, and then returns the index of the member,
   * otherwise undefined. A newer heartbeat of this node itself must come from an earlier run. This
   * node refutes it by taking a higher generation.
   */
  merge(heartbeat: Heartbeat): number | undefined {
    const index = this.#indexes.get(heartbeat.member);
    if (index === undefined || !isLater(heartbeat, this.of(index))) return undefined;
    if (index === this.#self) {
      this.refute(heartbeat);
      return undefined;
    }
    this.#heartbeats[index] = heartbeat;
    return index;
  }

  /** Moves to a higher generation than the one that other nodes have seen for this node. */
  refute({ generation }: Stamp): void {
    const own = this.of(this.#self);
    this.#heartbeats[this.#self] = { ...own, generation: generation + 1, version: 1 };
  }

  /**
   * Returns the stamp of this node and as many other stamps as fit, continuing where the last
   * digest ended.
   */
  digest(): Stamp[] {
    const count = this.#heartbeats.length;
    const stamps: Stamp[] = [stampOf(this.of(this.#self))];
    let left = this.#bytesMax - stampBytes(this.of(this.#self));
    for (let step = 0; step < count; step++) {
      const index = this.#cursor;
      const heartbeat = this.of(index);
      if (index !== this.#self) {
        left -= stampBytes(heartbeat);
        if (left < 0) break;
        stamps.push(stampOf(heartbeat));
      }
      this.#cursor = (index + 1) % count;
    }
    return stamps;
  }

  /**
   * Compares another node's stamps with the table. Returns the heartbeats that the other node is
   * missing, and the stamps of the heartbeats wanted from it, which are at least `wantedGap` rounds
   * newer than the known ones.
   */
  compare(stamps: readonly Stamp[], wantedGap = 1): { heartbeats: Heartbeat[]; wanted: Stamp[] } {
    const wants: Gap[] = [];
    const news: Gap[] = [];
    for (const theirs of stamps) {
      const index = this.#indexes.get(theirs.member);
      if (index === undefined) continue;
      const own = this.of(index);
      if (isLater(own, theirs)) news.push({ index, gap: gapBetween(own, theirs) });
      else if (isLater(theirs, own)) {
        const gap = gapBetween(theirs, own);
        if (index === this.#self) this.refute(theirs);
        else if (gap >= wantedGap) wants.push({ index, gap });
      }
    }
    // Wanted stamps get at most half of the bytes, so that there is always room for heartbeats.
    const wanted = this.#mostOutOfDate(wants, this.#bytesMax / 2, stampBytes).map(stampOf);
    const pending = wanted.reduce((sum, stamp) => sum + stampBytes(stamp), 0);
    return {
      wanted,
      heartbeats: this.#mostOutOfDate(news, this.#bytesMax - pending, heartbeatBytes),
    };
  }

  /** Returns the wanted heartbeats that are newer than the other node's, as many as fit. */
  toSend(wanted: readonly Stamp[]): Heartbeat[] {
    return this.compare(wanted).heartbeats;
  }

  #mostOutOfDate(
    gaps: Gap[],
    bytesMax: number,
    bytesOf: (heartbeat: Heartbeat) => number,
  ): Heartbeat[] {
    gaps.sort((a, b) => (a.gap === b.gap ? 0 : b.gap - a.gap));
    const chosen: Heartbeat[] = [];
    let left = bytesMax;
    for (const { index } of gaps) {
      const heartbeat = this.of(index);
      left -= bytesOf(heartbeat);
      if (left < 0) break;
      chosen.push(heartbeat);
    }
    return chosen;
  }
}

interface Gap {
  readonly index: number;
  readonly gap: number;
}

function stampOf({ member, generation, version, hasLeft }: Heartbeat): Stamp {
  return { member, generation, version, hasLeft };
}

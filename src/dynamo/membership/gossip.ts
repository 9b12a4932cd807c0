// Gossip tells every node which members are alive, how busy they are, and which topology is the
// newest, without a central monitor. In each round a node increments a counter, its heartbeat, and
// compares the heartbeats that it knows with a few random members. Both sides keep the newer:
//
//   A knows A7 B3 C5                                B knows A6 B4 C2
//           ── digest:  I have A7 B3 C5 ──────────►
//           ◄─ answer:  here is B4; send A and C ──
//           ── closing: here are A7 and C5 ───────►
//
// B has learned that C is alive without hearing from C. News reaches n members in O(log n) rounds.
// A member whose heartbeat has not risen for unusually long counts as down. Each node decides that
// by itself (failure-detector.ts).
//
// A digest contains only stamps, which are the versions of heartbeats (gossip-message.ts). A
// version includes a generation, which grows with each restart, so that the counter can start
// again.
//
// Source: DeCandia et al.: "Dynamo" (SOSP 2007), section 4.8.
//
// Gossip influences which nodes receive requests, never which node owns a slot. The caller runs
// tick() at the interval given by nextTickMs() and delivers messages, which may be late,
// duplicated, reordered or lost.

import { FailureDetector, TICK_MS_MAX } from './failure-detector.ts';
import {
  type GossipMessage,
  type Heartbeat,
  isLater,
  type Load,
  type Stamp,
} from './gossip-message.ts';
import { type GossipPreset, reachesAll } from './gossip-preset.ts';
import { MemberTable } from './member-table.ts';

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
  #nextFarRoundMs = 0;
  #exchangesLost = 0;
  /** The members of each other data center. */
  #farMembers: readonly (readonly number[])[] = [];

  constructor(options: GossipOptions) {
    const { members, preset, nowMs } = options;
    this.#options = options;
    this.detector = new FailureDetector(members.length, preset, nowMs);
    this.#table = new MemberTable({ ...options, messageBytesMax: preset.messageBytesMax });
    this.#lastExchange = options.rng(2 ** 32);
    this.#nextRoundMs = nowMs;
  }

  /**
   * Updates the failure detector and starts a round if one is due. `load` is called only for a new
   * round. A node that has just started runs additional _eager_ rounds, until it has heard of
   * every member.
   */
  tick({ nowMs, wallMs }: ClockReading, load: () => Load): Outgoing[] {
    this.#expireExchanges(nowMs);
    this.detector.tick(nowMs);
    if (nowMs < this.#nextRoundMs && !this.#isEager(nowMs)) return [];
    const { intervalMs, pauseMs } = this.#nearPreset ?? this.#options.preset;
    // Eager rounds run ahead of the schedule. The pause after them must not look like a failure.
    const dueMs = Math.min(this.#nextRoundMs + intervalMs, nowMs + pauseMs / 2);
    this.#nextRoundMs = Math.max(dueMs, nowMs);
    this.#table.beat(load());
    const exchanges = this.#choosePartners(nowMs).map((to) =>
      this.#beginExchange(to, { nowMs, wallMs }),
    );
    return [...exchanges, ...this.#probeStopped(wallMs)];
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
    const startedMs = message.kind === 'answer' ? this.startOf(from, exchange) : undefined;
    const tookMs = startedMs === undefined ? undefined : nowMs - startedMs;
    if (tookMs !== undefined) this.#pendingExchanges.delete(exchange);
    this.detector.recordResponse(from, nowMs, tookMs);
    if (message.kind === 'closing' || message.wanted.length === 0) return [];
    const { heartbeats } = this.#table.compare(message.wanted);
    return [{ to: from, exchange, message: { kind: 'closing', heartbeats } }];
  }

  /** Returns the monotonic time at which an exchange began, if it still awaits its answer. */
  startOf(member: number, exchange: number): number | undefined {
    const pending = this.#pendingExchanges.get(exchange);
    return pending?.to === member ? pending.startedMs : undefined;
  }

  /** Starts an exchange with every member that has not stopped, outside of the rounds. */
  askAll(moment: ClockReading): Outgoing[] {
    const members = this.#listOthers((member) => this.detector.state(member) !== 'left');
    return members.map((to) => this.#beginExchange(to, moment));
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

  /** Sets the data center of each member; undefined for members that have left permanently. */
  setDataCenters(dataCenters: readonly (string | undefined)[]): void {
    const home = dataCenters[this.#options.self];
    const far = [...dataCenters.keys()].filter((member) => {
      return dataCenters[member] !== undefined && dataCenters[member] !== home;
    });
    this.#farMembers = [...Map.groupBy(far, (member) => dataCenters[member]).values()];
    for (const [member, dataCenter] of dataCenters.entries()) {
      this.detector.setNear(member, far.length > 0 && dataCenter === home);
    }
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
   * Returns the milliseconds until the next tick(). Idle nodes align their ticks to the wall clock,
   * so that each wakes up only once for its own round and the rounds of the others.
   */
  nextTickMs({ nowMs, wallMs }: ClockReading): number {
    if (!this.#isIdle(nowMs)) return GOSSIP_TICK_MS;
    return Math.max(IDLE_TICK_MS - (wallMs % IDLE_TICK_MS), IDLE_TICK_MS - GOSSIP_TICK_MS);
  }

  /** Sends a new heartbeat to enough members without waiting for the next round. */
  announce(load: Load): Outgoing[] {
    this.#table.beat(load);
    return this.#spread(this.heartbeat(this.#options.self));
  }

  /** Announces to enough members that this node is stopping. No message may be sent afterwards. */
  leave(): Outgoing[] {
    return this.#spread(this.#table.leave());
  }

  #spread(heartbeat: Heartbeat): Outgoing[] {
    const message = { kind: 'closing', heartbeats: [heartbeat] } as const;
    const alive = this.#listOthers((member) => this.detector.isAlive(member));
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

  #beginExchange(to: number, { nowMs, wallMs }: ClockReading): Outgoing {
    this.#lastExchange = (this.#lastExchange + 1) >>> 0;
    this.#pendingExchanges.set(this.#lastExchange, { to, startedMs: nowMs });
    return { to, exchange: this.#lastExchange, message: this.#createDigest(wallMs) };
  }

  /**
   * Sends a digest to one member that announced its shutdown, because it may not know any peer if
   * it returns with an empty disk. No response is expected, so no exchange is opened.
   */
  #probeStopped(wallMs: number): Outgoing[] {
    const stopped = this.#listOthers((member) => this.detector.state(member) === 'left');
    return this.#pickRandom(stopped, 1).map((to) => {
      return { to, exchange: 0, message: this.#createDigest(wallMs) };
    });
  }

  #createDigest(wallMs: number): GossipMessage {
    const stamps = [...this.#table.digest(), ...(this.#options.beside ?? [])];
    return { kind: 'digest', sentMs: wallMs, stamps };
  }

  #expireExchanges(nowMs: number): void {
    for (const [exchange, { to, startedMs }] of this.#pendingExchanges) {
      if (nowMs - startedMs < this.detector.presetOf(to).answerMs) continue;
      this.#pendingExchanges.delete(exchange);
      this.#exchangesLost += 1;
      this.detector.recordTimeout(to, startedMs, nowMs);
    }
  }

  #isEager(nowMs: number): boolean {
    if (nowMs - this.#options.nowMs > EAGER_MS) return false;
    return this.#listOthers((member) => this.detector.state(member) === 'unheard').length > 0;
  }

  /** The preset of the rounds within the own data center, if they have their own pace. */
  get #nearPreset(): GossipPreset | undefined {
    return this.#farMembers.length > 0 ? this.#options.preset.near : undefined;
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
    const alive = this.#listOthers((member) => this.detector.isAlive(member));
    return (
      !isBusy(this.#options.self) &&
      alive.every((member) => this.#isUnsuspicious(member, nowMs) && !isBusy(member))
    );
  }

  #isUnsuspicious(member: number, nowMs: number): boolean {
    return this.detector.state(member) === 'alive' && this.detector.phi(member, nowMs) === 0;
  }

  /**
   * Distant data centers get fewer exchanges. One member of each is enough, because it spreads the
   * news there. A small cluster still reaches every member.
   */
  #choosePartners(nowMs: number): number[] {
    const { fanOut, intervalMs } = this.#options.preset;
    const others = this.#listOthers(() => true);
    if (this.#nearPreset === undefined || this.#isEager(nowMs)) {
      return this.#chooseAmong(others, fanOut, nowMs);
    }
    const far = this.#farMembers.flat();
    const near = others.filter((member) => !far.includes(member));
    const partners = this.#chooseAmong(near, fanOut, nowMs);
    if (nowMs < this.#nextFarRoundMs) return partners;
    this.#nextFarRoundMs = Math.max(this.#nextFarRoundMs + intervalMs, nowMs + intervalMs / 2);
    const count = this.#isSmall ? fanOut : 1;
    return [
      ...partners,
      ...this.#farMembers.flatMap((each) => this.#chooseAmong(each, count, nowMs)),
    ];
  }

  /** Picks random live members, and at least one member that is down, in case it has recovered. */
  #chooseAmong(members: readonly number[], fanOut: number, nowMs: number): number[] {
    const { detector } = this;
    const isEager = this.#isEager(nowMs);
    const isCandidate = (member: number) => {
      return detector.isAlive(member) || (isEager && detector.state(member) === 'unheard');
    };
    const chosen = this.#pickRandom(members.filter(isCandidate), fanOut);
    const missing = members.filter((member) => {
      return !isCandidate(member) && detector.state(member) !== 'left';
    });
    return [...chosen, ...this.#pickRandom(missing, Math.max(1, fanOut - chosen.length))];
  }

  #listOthers(isWanted: (member: number) => boolean): number[] {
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

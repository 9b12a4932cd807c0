// Runs gossip on this host: drives the pure core (membership/gossip.ts) with a timer and the load
// of this node, sends its messages, and logs changes in the health of the members. The messages
// also carry the clocks that steer cluster time.

import type { Clock, Log, Timer } from '../../base/host/host.ts';
import type { Outgoing } from '../../dynamo/membership/gossip.ts';
import type { GossipMessage, Load, SelfReport } from '../../dynamo/membership/gossip-message.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { memberHealth } from './cluster-info.ts';
import type { ClusterMap } from './cluster-map.ts';
import { LoadMeter } from './load-meter.ts';
import { findOutage } from './reachability.ts';
import type { MemberHealth } from './status.ts';
import { ClockInquiry } from './time/clock-inquiry.ts';

/**
 * Weight of a new sample in the smoothed timer lag, so that a lasting delay shows but one pause
 * does not.
 */
const LATENESS_WEIGHT = 1 / 16;

/** Tick interval of a single-node cluster, which has no peers and measures load only for itself. */
const SINGLE_NODE_TICK_MS = 1_000;

export interface GossipAgentDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly send: (outgoing: Outgoing) => void;
  /**
   * Returns the load of this node, except for the rates and times that the agent measures itself.
   */
  readonly loadFigures: () => LoadFigures;
  /** Called at least every second, with the monotonic time. */
  readonly onTick: (nowMs: number) => void;
}

export interface LoadFigures
  extends Pick<
    Load,
    'rejectsWrites' | 'freePercent' | 'dataPercent' | 'isRebuilding' | 'hints' | 'stalledGroups'
  > {
  /** Number of reads and writes coordinated since startup. */
  readonly requests: number;
  /** Number of reads and writes rejected for load since startup. */
  readonly refused: number;
  readonly report: SelfReport;
}

export class GossipAgent {
  readonly clockInquiry: ClockInquiry;
  readonly #dependencies: GossipAgentDependencies;
  /** The health that was last logged, by member. */
  readonly #loggedHealth: MemberHealth[] = [];
  readonly #meter: LoadMeter;
  #timer: Timer | undefined;
  #lateMs = 0;

  constructor(dependencies: GossipAgentDependencies) {
    this.#dependencies = dependencies;
    this.#meter = new LoadMeter(dependencies.clock);
    const { map, clock } = dependencies;
    this.clockInquiry = new ClockInquiry(map.time, clock, () => this.#askAll());
  }

  start(): void {
    this.#tick();
  }

  /** Tells the other members the current state of this node before the next round. */
  announce(): void {
    const { map, clock, send } = this.#dependencies;
    if (this.#timer === undefined) return;
    for (const outgoing of map.gossip.announce(this.#load(clock.monotonicMs()))) send(outgoing);
  }

  /** Announces that this node is stopping. It sends no gossip afterwards. */
  leave(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const outgoing of this.#dependencies.map.gossip.leave()) this.#dependencies.send(outgoing);
  }

  receive(member: MemberIndex, exchange: number, message: GossipMessage): void {
    const { map, clock, send } = this.#dependencies;
    if (this.#timer === undefined) return;
    for (const outgoing of map.gossip.receive(member, exchange, message, clock.monotonicMs())) {
      send(this.#withClock(outgoing));
    }
    void this.clockInquiry.check();
  }

  #withClock(outgoing: Outgoing): Outgoing {
    const { clock } = this.#dependencies;
    const { message } = outgoing;
    if (message.kind !== 'answer') return outgoing;
    return { ...outgoing, message: { ...message, sentMs: clock.wallMs() } };
  }

  #askAll(): void {
    const { map, clock, send } = this.#dependencies;
    if (this.#timer === undefined) return;
    const moment = { nowMs: clock.monotonicMs(), wallMs: clock.wallMs() };
    for (const outgoing of map.gossip.askAll(moment)) send(outgoing);
  }

  #tick(): void {
    const { map, clock, send } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    this.#dependencies.onTick(nowMs);
    const moment = { nowMs, wallMs: clock.wallMs() };
    const messages = map.gossip.tick(moment, () => this.#load(nowMs));
    for (const outgoing of messages) send(outgoing);
    const alive = map.listAlive();
    map.time.setLiveMachines(new Set(alive.map((member) => map.machineOf(member))));
    void this.clockInquiry.check();
    for (let member = 0; member < map.members.length; member++) {
      if (member !== map.self) this.#logChange(member);
    }
    const tickMs = map.members.length > 1 ? map.gossip.nextTickMs(moment) : SINGLE_NODE_TICK_MS;
    map.gossip.detector.expectTick(nowMs + tickMs);
    this.#timer = clock.after(tickMs, () => {
      const lateMs = Math.max(0, clock.monotonicMs() - nowMs - tickMs);
      this.#lateMs += (lateMs - this.#lateMs) * LATENESS_WEIGHT;
      this.#tick();
    });
  }

  #load(nowMs: number): Load {
    const { requests, refused, ...copies } = this.#dependencies.loadFigures();
    return {
      ...copies,
      lateMs: Math.round(this.#lateMs),
      roundTripMs: this.#measureRoundTripMs(),
      ...this.#meter.measure(nowMs, { requests, refused }),
    };
  }

  /** Takes the lower median, so that one slow peer of two does not count against this node. */
  #measureRoundTripMs(): number {
    const { map } = this.#dependencies;
    const times = map.present
      .filter((each) => each !== map.self && map.isAlive(each) && !map.isFar(each))
      .map((each) => map.gossip.detector.answerMs(each) ?? 0)
      .sort((a, b) => a - b);
    return Math.round(times[(times.length - 1) >> 1] ?? 0);
  }

  #logChange(member: MemberIndex): void {
    const { map, log } = this.#dependencies;
    const health = memberHealth(map, member);
    const logged = this.#loggedHealth[member];
    // The relayed heartbeats of a starting member may precede its first response, so it is only
    // reported if they keep arriving without a response.
    const isNew = health.state === 'down' && (logged?.state ?? 'unheard') === 'unheard';
    if (isNew && !map.gossip.detector.isHeardWhileDown(member, map.clock.monotonicMs())) return;
    this.#loggedHealth[member] = health;
    const { state, phi, silentMs } = health;
    const name = map.members[member]?.name;
    if (state !== (logged?.state ?? 'unheard')) {
      const change = {
        member: name,
        phi: round(phi),
        silentMs: round(silentMs ?? 0),
        was: logged?.state,
        cause: findOutage(map, member)?.cause,
      };
      if (state === 'alive' || state === 'left') log.info(`node ${state}`, change);
      else log.warn(`node ${state}`, change);
    }
    // A slow member that goes down loses its mark too, but it has not recovered.
    if (map.isAlive(member) && health.isSlow !== (logged?.isSlow ?? false)) {
      const fields = { member: name, answerMs: round(health.answerMs ?? 0) };
      if (health.isSlow) log.warn('node slow', fields);
      else log.info('node no longer slow', fields);
    }
    if (health.isDiskFull === (logged?.isDiskFull ?? false)) return;
    if (health.isDiskFull) log.warn('node disk-full', { member: name });
    else log.info('node no longer disk-full', { member: name });
  }
}

function round(value: number): number {
  return Math.round(value * 10) / 10;
}

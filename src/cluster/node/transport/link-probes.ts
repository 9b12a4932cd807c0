// Finds the members that are running, but whose links lose large frames, as with a wrong MTU.
// Gossip cannot tell, because its frames are small. So each pair of nodes exchanges a large frame
// over its data connections now and then, and as soon as a request is late:
//
//            due              no echo                     no echo, DOUBTS_MAX times
//   proven ───────> probing ───────────> doubted ─────────────────────────────────> stalled
//     ^               │  ^                  │                                          │
//     │               │  └── echo on the probe channel                                 │
//     └───────────────┴──────────────── echo on the data channel ──────────────────────┘
//
// A probe may merely wait behind a long transfer, so a doubted link is probed over new connections
// that carry nothing else. A probe has failed only if the member has shown a sign of life since,
// and pauses of this process do not count. The data connection to a stalled member is replaced for
// each probe, because TCP would take up to two minutes to notice the repair.
//
// Traffic between data centers is costly, and their pairs of nodes mostly share one path. So those
// pairs take turns, and a link that stalls causes probes of the others. A connection that is
// visibly working off its backlog is not doubted.
//
// A probe is an `is-alive` call with trailing bytes, and its echo has the same bytes:
//
//   u8 kind of call │ varint 0 │ u8 channel: 0 data, 1 probe │ padding

import type { Channel, Endpoint, Log } from '../../../base/host/host.ts';
import { TICK_MS_MAX } from '../../../dynamo/membership/failure-detector.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { CALL_KINDS } from '../../../dynamo/protocol/calls/peer-call.ts';
import type { Message } from '../../../dynamo/protocol/wire/wire.ts';
import type { ClusterMember } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';

/** The end of every probe and echo. It is longer than a jumbo packet of 9,000 bytes. */
export const PROBE_PADDING = Buffer.alloc(9_216, 'link probe ');

const PROBES = {
  data: Buffer.concat([Buffer.of(CALL_KINDS['is-alive'], 0, 0), PROBE_PADDING]),
  probe: Buffer.concat([Buffer.of(CALL_KINDS['is-alive'], 0, 1), PROBE_PADDING]),
} as const;

type ProbedChannel = keyof typeof PROBES;

const INTERVAL_MS = 12_000;
/** Between two data centers, one pair probes in each turn, and no pair waits longer than `max`. */
const FAR_INTERVAL_MS = { turn: 30_000, max: 600_000 };
/** Extra delay before the member with the higher index probes, so that one side usually probes. */
const GRACE_MS = 1_000;
/** Spreads the probes of a large cluster over its ticks. */
const FIRST_PROBES_PER_TICK = 4;
/** A request that waits for this long causes a probe, at most once in this time. */
export const LATE_REQUEST_MS = 900;
/** An echo is due after this time, plus some round trips for opening the connections. */
const ECHO_MS = 900;
const ECHO_ROUND_TRIPS = 4;
const DOUBTS_MAX = 3;
/**
 * The pause between the probes of a stalled link. It grows with the cluster, because each probe
 * leaves a connection behind that the other side may keep for a minute.
 */
const STALLED_RETRY_MS = { min: 2_000, perMember: 100 };

export interface LinkProbesDependencies {
  readonly map: ClusterMap;
  readonly log: Log;
  readonly getEndpoint: () => Endpoint | undefined;
  /** Returns a frame with only this message. */
  readonly frameOf: (message: Message) => Buffer;
  /** Returns an id that no pending request has. */
  readonly nextRequestId: () => number;
  readonly onStalled: (member: MemberIndex) => void;
  /** Whether a far member keeps acknowledging frames, all of which were sent before `sentMs`. */
  readonly isWorkingOff: (member: MemberIndex, sentMs: number, nowMs: number) => boolean;
}

interface Link {
  /** When the next probe is sent, unless one is awaited. */
  dueMs: number;
  /**
   * Whether hasten() has requested the next probe, so that an incoming probe does not postpone it.
   */
  isHastened: boolean;
  provenMs: number;
  /** Whether gossip showed the member as alive at the last tick. */
  wasAlive: boolean;
  awaited: AwaitedEcho | undefined;
}

interface AwaitedEcho {
  /** A repeated probe keeps its request id, so that a late echo counts. */
  readonly ids: Readonly<Record<ProbedChannel, number>>;
  sentMs: number;
  /** The time since `sentMs`, without the pauses of this process. */
  waitedMs: number;
  doubts: number;
  /**
   * How often the member has come back from being down. The gossip of a large cluster has large
   * frames too, so a member with a stalled link may be alive for only seconds at a time. Each
   * return counts as one doubt, in place of the probes that the outage may have swallowed.
   */
  returns: number;
}

export class LinkProbes {
  readonly #dependencies: LinkProbesDependencies;
  readonly #links: Link[] = [];
  #tickedMs = Number.NEGATIVE_INFINITY;

  constructor(dependencies: LinkProbesDependencies) {
    this.#dependencies = dependencies;
  }

  /** Sends the probes that are due, and judges the links. Call it at every tick of gossip. */
  tick(nowMs: number): void {
    const { map } = this.#dependencies;
    let firstProbes = 0;
    for (const member of map.present) {
      if (member === map.self) continue;
      const link = this.#linkTo(member);
      const { awaited, wasAlive } = link;
      link.wasAlive = map.gossip.detector.isAlive(member);
      if (!link.wasAlive) link.dueMs = nowMs;
      else if (awaited !== undefined && wasAlive) this.#wait(member, awaited, nowMs);
      else if (awaited !== undefined) {
        this.#resume(member, awaited, nowMs);
      } else if (nowMs >= link.dueMs && firstProbes < FIRST_PROBES_PER_TICK) {
        firstProbes += 1;
        this.#begin(member, nowMs);
      }
    }
    this.#tickedMs = nowMs;
  }

  /** Schedules an early probe of the link to `member`, because traffic on it is late. */
  hasten(member: MemberIndex): void {
    const link = this.#linkTo(member);
    link.isHastened = true;
    link.dueMs = Math.min(link.dueMs, link.provenMs + LATE_REQUEST_MS);
  }

  /** Handles a probe or its echo. Returns false for any other message. */
  handle(member: MemberIndex, message: Message): boolean {
    if (message.kind === 'reply') return this.#handleEcho(member, message.requestId);
    if (message.kind !== 'request' || message.request.kind !== 'ask-server') return false;
    const { call } = message.request;
    if (call.length !== PROBES.data.length || call[0] !== CALL_KINDS['is-alive']) return false;
    const channel = call.equals(PROBES.probe) ? 'probe' : 'data';
    const reply = { kind: 'server-says', response: PROBES[channel] } as const;
    this.#send(member, channel, { kind: 'reply', requestId: message.requestId, reply });
    const { map } = this.#dependencies;
    // A routine probe saves this node its own. If the echo is lost, the member's doubts follow.
    if (channel === 'probe' || map.gossip.detector.isStalled(member)) this.hasten(member);
    else if (member < map.self && !this.#linkTo(member).isHastened) this.#postpone(member);
    return true;
  }

  #handleEcho(member: MemberIndex, requestId: number): boolean {
    const link = this.#links[member];
    const awaited = link?.awaited;
    if (link === undefined || awaited === undefined) return false;
    if (requestId === awaited.ids.probe) {
      awaited.doubts = 0;
      awaited.returns = 0;
      return true;
    }
    if (requestId !== awaited.ids.data) return false;
    const { map, log } = this.#dependencies;
    link.awaited = undefined;
    link.isHastened = false;
    link.provenMs = map.clock.monotonicMs();
    this.#postpone(member);
    if (!map.gossip.detector.isStalled(member)) return true;
    map.gossip.detector.setStalled(member, false);
    log.info('link recovered', { member: map.nameOf(member) });
    return true;
  }

  #postpone(member: MemberIndex): void {
    const { map } = this.#dependencies;
    const graceMs = member < map.self ? GRACE_MS : 0;
    const intervalMs = map.isFar(member) ? this.#measureUntilTurnMs(member) : INTERVAL_MS;
    this.#linkTo(member).dueMs = map.clock.monotonicMs() + intervalMs + graceMs;
  }

  /** Both nodes of a pair find its turn by the cluster time. A turn that is imminent is skipped. */
  #measureUntilTurnMs(member: MemberIndex): number {
    const { map } = this.#dependencies;
    const ends = [map.self, member].sort((one, other) => one - other);
    let pairs = 1;
    let turn = 0;
    for (const end of ends) {
      const neighbors = this.#listNeighbors(end);
      turn += pairs * Math.max(0, neighbors.indexOf(end));
      pairs *= Math.max(1, neighbors.length);
    }
    const intervalMs = Math.min(FAR_INTERVAL_MS.max, pairs * FAR_INTERVAL_MS.turn);
    const sinceTurnMs = (map.wallMs() + INTERVAL_MS - (turn * intervalMs) / pairs) % intervalMs;
    return INTERVAL_MS + intervalMs - sinceTurnMs;
  }

  /** Returns the members of the member's data center, including itself. */
  #listNeighbors(member: MemberIndex): MemberIndex[] {
    const { map } = this.#dependencies;
    return map.listMembersIn(map.dataCenterOf(member));
  }

  /** Schedules early probes of the other links that share the path to a far member. */
  #hastenNeighbors(member: MemberIndex): void {
    if (!this.#dependencies.map.isFar(member)) return;
    for (const neighbor of this.#listNeighbors(member)) this.hasten(neighbor);
  }

  #begin(member: MemberIndex, nowMs: number): void {
    const { nextRequestId } = this.#dependencies;
    const link = this.#linkTo(member);
    const ids = { data: nextRequestId(), probe: nextRequestId() };
    link.awaited = { ids, sentMs: nowMs, waitedMs: 0, doubts: 0, returns: 0 };
    this.#probe(member, 'data', link.awaited);
  }

  #wait(member: MemberIndex, awaited: AwaitedEcho, nowMs: number): void {
    const { detector } = this.#dependencies.map.gossip;
    awaited.waitedMs += Math.min(nowMs - this.#tickedMs, TICK_MS_MAX);
    const silentMs = detector.silentMs(member, nowMs) ?? Number.POSITIVE_INFINITY;
    if (awaited.waitedMs < this.#patienceMs(member) || nowMs - silentMs <= awaited.sentMs) return;
    if (this.#dependencies.isWorkingOff(member, awaited.sentMs, nowMs)) return;
    this.#repeat(member, awaited, nowMs);
  }

  /** Probes a member that has come back while an echo was awaited. */
  #resume(member: MemberIndex, awaited: AwaitedEcho, nowMs: number): void {
    awaited.returns += 1;
    awaited.doubts = awaited.returns;
    if (awaited.returns > 1 || !this.#dependencies.map.isFar(member)) {
      this.#repeat(member, awaited, nowMs);
      return;
    }
    // After a cut, all pairs return at once, and the link is needed for catching up.
    awaited.sentMs = nowMs;
    awaited.waitedMs = 0;
    this.#probe(member, 'data', awaited);
  }

  /** Repeats an unanswered probe, and marks the link as stalled after DOUBTS_MAX repeats. */
  #repeat(member: MemberIndex, awaited: AwaitedEcho, nowMs: number): void {
    const { map, log, onStalled } = this.#dependencies;
    const { detector } = map.gossip;
    if (!detector.isStalled(member) && awaited.doubts >= DOUBTS_MAX) {
      detector.setStalled(member, true);
      log.warn('link stalled', { member: map.nameOf(member) });
      onStalled(member);
      this.#hastenNeighbors(member);
    }
    awaited.sentMs = nowMs;
    awaited.waitedMs = 0;
    // The earlier probe may have been dropped with its connection.
    this.#probe(member, 'data', awaited);
    if (detector.isStalled(member)) return;
    awaited.doubts += 1;
    this.#probe(member, 'probe', awaited);
  }

  #patienceMs(member: MemberIndex): number {
    const { map } = this.#dependencies;
    const echoMs = this.#echoMs(member);
    if (!map.gossip.detector.isStalled(member)) return echoMs;
    return Math.max(echoMs, STALLED_RETRY_MS.min, STALLED_RETRY_MS.perMember * map.present.length);
  }

  #echoMs(member: MemberIndex): number {
    const { detector } = this.#dependencies.map.gossip;
    return ECHO_MS + ECHO_ROUND_TRIPS * (detector.answerMs(member) ?? 0);
  }

  #probe(member: MemberIndex, channel: ProbedChannel, { ids }: AwaitedEcho): void {
    const request = { kind: 'ask-server', call: PROBES[channel] } as const;
    this.#send(member, channel, { kind: 'request', requestId: ids[channel], request });
  }

  #send(member: MemberIndex, channel: Channel, message: Message): void {
    const { map, getEndpoint, frameOf } = this.#dependencies;
    const endpoint = getEndpoint();
    if (endpoint === undefined) return;
    const { peerAddress } = map.members[member] as ClusterMember;
    const mayBeBlocked = channel === 'probe' || map.gossip.detector.isStalled(member);
    if (mayBeBlocked) endpoint.reconnect(peerAddress, channel, this.#echoMs(member));
    endpoint.send(peerAddress, frameOf(message), channel);
  }

  #linkTo(member: MemberIndex): Link {
    const never = Number.NEGATIVE_INFINITY;
    this.#links[member] ??= {
      dueMs: never,
      isHastened: false,
      provenMs: never,
      wasAlive: false,
      awaited: undefined,
    };
    return this.#links[member];
  }
}

// Tells a node of another data center which writes of this node its clients can read. That node
// holds back the messages of this data center until it can read the earlier writes
// (services/pubsub/held-publications.ts).
//
// The _read lag_ is the age of the oldest write that a read in that data center may miss, because
// all replicas that the read asks may lack it. A replica may lack the writes in each of its _gaps_:
//
//   gap                                                    ends when
//   since the oldest write that it has not acknowledged    it acknowledges, or gets a hint
//   since its oldest hint                                  the hints are delivered
//   since the oldest log entry that it lacks               it has the entry
//   the period of dropped hints or entries                 anti-entropy has repaired it
//   all writes before a crash in this data center          anti-entropy has repaired it
//
// The queues and hints of a node that is down are out of reach. But its neighbours have copies of
// its acknowledged writes, so they answer in its place, once they have repaired the far replicas.

import { type Clock, sleep } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { findLocalRead } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Replication } from '../../../dynamo/replication/replication.ts';
import type { FollowerLags } from '../../../log/leader/log/follower-lags.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { ServerLink } from '../server-link.ts';
import { findOldestUnreadableMs, type Gap } from './gaps.ts';
import { MEASURE_READ_LAG, type ReadLagReport, type ReadLagRequest } from './read-lag-call.ts';
import { REPORTED_LAG_MS_MIN } from './reported-lags.ts';

/** The time of a missed write is derived from its deadline, and is late by less than this. */
const ESTIMATE_MS = 1_000;
/** A longer read lag means that many writes are under way, which a repair would send again. */
const BACKLOG_MS = 3_000;
const STOP_POLL_MS = 10;
const ALWAYS = Number.NEGATIVE_INFINITY;
const ONGOING = Number.POSITIVE_INFINITY;

export interface ReadLagDependencies {
  readonly map: ClusterMap;
  readonly context: Pick<ReplicationContext, 'clock' | 'engine' | 'hints'>;
  readonly peers: { findOldestWriteMs(member: MemberIndex): number };
  readonly node: {
    readonly log: { readonly followerLags: FollowerLags };
    readonly replication: Pick<Replication, 'deliverableHints' | 'repairs'>;
    readonly servers: ServerLink;
  };
}

/** The end of a node that may have had writes for other data centers. */
interface Interruption {
  readonly wallMs: number;
  readonly monotonicMs: number;
}

export class ReadLag {
  readonly #dependencies: ReadLagDependencies;
  readonly #clock: Clock;
  /** By node number, the neighbours that are down, and this node if its last run has crashed. */
  readonly #interruptions = new Map<number, Interruption>();

  constructor(dependencies: ReadLagDependencies) {
    const { context, map, node } = dependencies;
    this.#dependencies = dependencies;
    this.#clock = context.clock;
    if (context.engine.identity.hasCrashed) this.#noteInterruption(map.selfNumber);
    node.servers.handle(MEASURE_READ_LAG, (request) => this.#respond(request));
  }

  /** Records which neighbours have gone down or returned. Call it at every tick of gossip. */
  tick(): void {
    const { map } = this.#dependencies;
    for (const member of this.#listNeighbours()) {
      const node = map.nodeNumber(member);
      // A node that has returned answers for its own writes.
      if (map.isRunning(member)) this.#interruptions.delete(node);
      else if (this.#isDown(member) && !this.#hasStoppedWithoutLag(member)) {
        this.#noteInterruption(node);
      }
    }
  }

  /**
   * Waits until the other data centers can read all earlier writes of this node, which is about to
   * stop. Resolves with false if that takes so long that a heartbeat would report the lag.
   */
  async awaitEarlierWrites(): Promise<boolean> {
    const { map } = this.#dependencies;
    const startMs = this.#clock.monotonicMs();
    const far = map.present.filter((member) => map.isFar(member));
    const dataCenters = new Set(far.map((member) => map.dataCenterOf(member)));
    const isBehind = (dataCenter: string) => {
      const gaps = map.listMembersIn(dataCenter).flatMap((member) => this.#listWriteGaps(member));
      return this.#findOldestMs(dataCenter, gaps, new Set()) <= startMs;
    };
    while (dataCenters.values().some(isBehind)) {
      if (this.#clock.monotonicMs() - startMs >= REPORTED_LAG_MS_MIN) return false;
      await sleep(this.#clock, STOP_POLL_MS);
    }
    return true;
  }

  #respond({ dataCenter, down }: ReadLagRequest): ReadLagReport {
    const { map, node } = this.#dependencies;
    const { followerLags } = node.log;
    const nowMs = this.#clock.monotonicMs();
    this.tick();
    followerLags.tick(nowMs);
    const members = map.listMembersIn(dataCenter);
    const dropped = members.flatMap((member) => this.#listDroppedGaps(member));
    const interrupted = members.flatMap((member) => this.#listInterruptionGaps(member));
    const underWay = members.flatMap((member) => [
      { member, fromMs: followerLags.findCompleteMs(member), toMs: ONGOING },
      ...this.#listWriteGaps(member),
    ]);
    const excused = new Set(members.filter((member) => down.includes(map.nodeNumber(member))));
    const knownMs = this.#findOldestMs(dataCenter, [...dropped, ...underWay], excused);
    const oldestMs = this.#findOldestMs(
      dataCenter,
      [...dropped, ...underWay, ...interrupted],
      excused,
    );
    this.#requestRepairs(dropped, oldestMs, { takesTurn: true });
    // Unless this node has a backlog too, a crash has probably left few differences or none.
    this.#requestRepairs(interrupted, oldestMs, { takesTurn: nowMs - knownMs >= BACKLOG_MS });
    const neighbours = this.#listNeighbours().filter((member) => this.#isDown(member));
    return {
      lagMs: oldestMs === ALWAYS ? undefined : Math.max(0, Math.ceil(nowMs - oldestMs)),
      down: neighbours.map((member) => map.nodeNumber(member)),
    };
  }

  /** Asks anti-entropy to close the gaps that cover the oldest unreadable write. */
  #requestRepairs(gaps: readonly Gap[], oldestMs: number, wanted: { takesTurn: boolean }): void {
    const { repairs } = this.#dependencies.node.replication;
    for (const { fromMs, member, toMs } of gaps) {
      if (fromMs <= oldestMs && oldestMs <= toMs) repairs.compareSoon(member, wanted);
    }
  }

  #findOldestMs(dataCenter: string, gaps: readonly Gap[], down: ReadonlySet<MemberIndex>): number {
    const { keyspaces } = this.#dependencies.map;
    const counts = keyspaces.flatMap((each) => findLocalRead(each, dataCenter)?.asked ?? []);
    return findOldestUnreadableMs(gaps, { askedCount: Math.min(...counts), down });
  }

  /** Returns the gaps of the requests that are under way, and of the hints. */
  #listWriteGaps(member: MemberIndex): Gap[] {
    const { context, map, node, peers } = this.#dependencies;
    const target = map.nodeNumber(member);
    // A copy that is too large for a frame never crosses.
    const pending =
      node.replication.deliverableHints > 0 ? context.hints.pending.get(target) : undefined;
    const hintedMs = Math.min(
      pending?.monotonicSinceMs ?? ONGOING,
      context.hints.findOldestUnstoredMs(target),
    );
    const fromMs = Math.min(peers.findOldestWriteMs(member), hintedMs - ESTIMATE_MS);
    return [{ member, fromMs, toMs: ONGOING }];
  }

  #listDroppedGaps(member: MemberIndex): Gap[] {
    const { context, map } = this.#dependencies;
    const dropped = context.hints.dropped.get(map.nodeNumber(member));
    if (dropped === undefined) return [];
    const offsetMs = this.#clock.monotonicMs() - this.#clock.wallMs();
    const fromMs = dropped.earliestMs + offsetMs - ESTIMATE_MS;
    return [{ member, fromMs, toMs: dropped.lastMs + offsetMs + ESTIMATE_MS }];
  }

  #listInterruptionGaps(member: MemberIndex): Gap[] {
    const { context, map } = this.#dependencies;
    const repairedMs = context.hints.findRepairedMs(map.nodeNumber(member));
    return [...this.#interruptions.values()]
      .filter(({ wallMs }) => wallMs >= repairedMs)
      .map(({ monotonicMs }) => ({ member, fromMs: ALWAYS, toMs: monotonicMs }));
  }

  #noteInterruption(node: number): void {
    const clock = this.#clock;
    this.#interruptions.getOrInsert(node, {
      wallMs: clock.wallMs(),
      monotonicMs: clock.monotonicMs(),
    });
  }

  #listNeighbours(): MemberIndex[] {
    const { map } = this.#dependencies;
    return map.present.filter((member) => member !== map.self && !map.isFar(member));
  }

  #isDown(member: MemberIndex): boolean {
    const { map } = this.#dependencies;
    return !map.isRunning(member) && !map.isUnknown(member);
  }

  #hasStoppedWithoutLag(member: MemberIndex): boolean {
    const { map } = this.#dependencies;
    if (map.gossip.detector.findAbsence(member) !== 'stopped') return false;
    return (map.loadOf(member).report?.lags ?? []).length === 0;
  }
}

// Makes the permission "this node may stop" exclusive. A node that has received it keeps running
// for a while, so without a record every node of a cluster could get the same permission at once.
//
// The node that receives the request records a reservation on all live members, and each replies
// with the reservations that it holds. Reserved members count as down. Of two concurrent requests
// at least one sees the other, because each member handles them in some order. A request that fails
// because of a reservation withdraws its own and retries after a random pause, so one of them
// succeeds.
//
// The node then asks each live member for its backlog. A heartbeat may be older than the hints for
// a node that has restarted quickly.
//
// Reservations are kept in memory only: the members that stay up remember them. A reservation ends
// when its member has restarted, or after RESERVATION_MS.

import { type Clock, type Random, sleep } from '../../../../base/host/host.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type {
  BacklogReply,
  ReservationReply,
  ReservationRequest,
} from '../../../../dynamo/protocol/messages/messages.ts';
import { callPeer, type Peers } from '../../../../dynamo/protocol/peers.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { Backlog, StopAdvice, StopReports } from './stop-advice.ts';

/**
 * Lifetime of a reservation: enough for a service manager to stop the node, which then counts as
 * down.
 */
export const RESERVATION_MS = 60_000;
const REPLY_TIMEOUT_MS = 1_000;
const ATTEMPTS_MAX = 5;
/** Maximum pause between two attempts: much longer than an attempt takes. */
const PAUSE_MS_MAX = 200;

export interface StopReservationsDependencies {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly random: Random;
  readonly peers: Pick<Peers, 'sendRequest'>;
  readonly ownBacklog: () => Backlog;
}

/** Decides whether a member may stop. */
export type StopJudge = (reports: StopReports) => StopAdvice;

interface Reservation {
  /** The gossip generation of the process that may stop. */
  readonly generation: number;
  /** Monotonic time at which the reservation ends. */
  readonly endMs: number;
}

export class StopReservations {
  readonly #dependencies: StopReservationsDependencies;
  /** The reservations, by node number and then by the token of the request. */
  readonly #reservations = new Map<number, Map<number, Reservation>>();

  constructor(dependencies: StopReservationsDependencies) {
    this.#dependencies = dependencies;
  }

  /** The members with a reservation, as far as this node knows. */
  get reserved(): ReadonlySet<MemberIndex> {
    return this.#membersNumbered(this.#listReserved());
  }

  /** Records or withdraws a reservation on behalf of the requesting node. */
  respond({ node, generation, token, forMs }: ReservationRequest): ReservationReply {
    const { clock, map } = this.#dependencies;
    if (map.memberNumbered(node) !== undefined) {
      const endMs = clock.monotonicMs() + Math.min(forMs, RESERVATION_MS);
      this.#reservations.getOrInsert(node, new Map()).set(token, { generation, endMs });
    }
    return { kind: 'reserved', nodes: this.#listReserved() };
  }

  /** Reports this node's backlog to the requesting node. */
  backlog(): BacklogReply {
    const { hints, isRebuilding } = this.#dependencies.ownBacklog();
    return { kind: 'backlog', hints, isRebuilding };
  }

  /** Requests permission for a member to stop. If it is granted, the member holds a reservation. */
  async reserve(member: MemberIndex, judge: StopJudge): Promise<StopAdvice> {
    const { clock, random } = this.#dependencies;
    for (let attempt = 1; ; attempt++) {
      const backlogs = new Map<MemberIndex, Backlog>();
      const advice = await this.#attempt(member, judge, backlogs);
      const isConflict =
        !advice.isSafe && advice !== NO_REPLY && judge({ reserved: new Set(), backlogs }).isSafe;
      if (!isConflict || attempt === ATTEMPTS_MAX) return advice;
      const pauseMs = (PAUSE_MS_MAX * random.u32()) / 2 ** 32;
      await sleep(clock, pauseMs);
    }
  }

  /** Adds the backlogs that it reads to `backlogs`. */
  async #attempt(
    member: MemberIndex,
    judge: StopJudge,
    backlogs: Map<MemberIndex, Backlog>,
  ): Promise<StopAdvice> {
    const { map, random } = this.#dependencies;
    const local = judge({ reserved: this.reserved });
    // A member that is down or has left needs no reservation, because stopping it changes nothing.
    if (!local.isSafe || !map.isPresent(member) || !map.isRunning(member)) return local;
    const { generation } = map.gossip.heartbeat(member);
    const node = map.nodeNumber(member);
    const request = { kind: 'reserve-stop', node, generation, token: random.u32() } as const;
    const replies = await this.#broadcast({ ...request, forMs: RESERVATION_MS });
    const reserved = this.#membersNumbered(replies.flatMap((nodes) => nodes ?? []));
    const isComplete = !replies.includes(undefined) && (await this.#readBacklogs(backlogs));
    const advice = isComplete ? judge({ reserved, backlogs }) : NO_REPLY;
    if (!advice.isSafe) await this.#broadcast({ ...request, forMs: 0 });
    return advice;
  }

  /** Resolves with false if a reply is missing. */
  async #readBacklogs(backlogs: Map<MemberIndex, Backlog>): Promise<boolean> {
    const { map, peers } = this.#dependencies;
    const asked = map.present.filter((member) => member !== map.self && map.isAlive(member));
    const replies = asked.map(async (member) => {
      const reply = await callPeer(peers, member, { kind: 'read-backlog' }, REPLY_TIMEOUT_MS);
      if (reply.kind === 'backlog') backlogs.set(member, reply);
    });
    await Promise.all(replies);
    backlogs.set(map.self, this.backlog());
    return asked.every((member) => backlogs.has(member));
  }

  /** Resolves with the reserved nodes of each live member; undefined for a missing reply. */
  #broadcast(request: ReservationRequest): Promise<(readonly number[] | undefined)[]> {
    const { map, peers } = this.#dependencies;
    const members = map.listAlive();
    const replies = members.map(async (member) => {
      if (member === map.self) return this.respond(request).nodes;
      const reply = await callPeer(peers, member, request, REPLY_TIMEOUT_MS);
      return reply.kind === 'reserved' ? reply.nodes : undefined;
    });
    return Promise.all(replies);
  }

  /** Removes expired reservations and returns the node numbers of the remaining reservations. */
  #listReserved(): number[] {
    const { clock, map } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    for (const [node, byToken] of this.#reservations) {
      const running = map.gossip.heartbeat(map.memberNumbered(node) as MemberIndex).generation;
      for (const [token, { endMs, generation }] of byToken) {
        if (endMs <= nowMs || running > generation) byToken.delete(token);
      }
      if (byToken.size === 0) this.#reservations.delete(node);
    }
    return [...this.#reservations.keys()];
  }

  #membersNumbered(nodes: readonly number[]): Set<MemberIndex> {
    return new Set(nodes.flatMap((node) => this.#dependencies.map.memberNumbered(node) ?? []));
  }
}

const NO_REPLY: StopAdvice = {
  isSafe: false,
  why: 'a live node has not confirmed the reservation',
};

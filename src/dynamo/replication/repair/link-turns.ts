// Lets one repair at a time cross the links between data centers. After a cut, each of the nine
// pairs of 3 + 3 replicas would find the same differences, and hints are about to bring most of
// them. So a node that finds a difference first asks the other replicas, and tries again later if
//
//   - one of them has hints for the nodes that it wants to repair, or writes that wait for a link,
//   - one of them has yet to be compared with a neighbour that was down, which costs no crossing,
//   - one of them is repairing across a link, or has been waiting longer for its turn.
//
// A repair passes each copy on to the neighbours, so the later pairs find nothing.
//
// A turn only saves traffic, and nothing depends on its being exclusive. It ends with its process,
// and a node that does not respond or makes no progress holds up the others only briefly.
//
// Source: Ricart and Agrawala: "An Optimal Algorithm for Mutual Exclusion in Computer Networks"
// (1981).

import { assert } from '../../../base/assert.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { areLocal } from '../../protocol/cluster-view.ts';
import type { LinkUse, TurnRequest } from '../../protocol/messages/catch-up-messages.ts';
import { callPeer } from '../../protocol/peers.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** Work without progress for this long is not awaited. A returning node is noticed well before. */
const STALL_MS = 15_000;
/** A node that has not asked for this long does not count as waiting. */
const CLAIM_MS = 3_000;
/**
 * A waiting node disregards hints that are younger than its request and than this time. They are no
 * backlog, and might never cease.
 */
const BACKLOG_MS = 3_000;
/** After this wait, hints and waiting writes are disregarded, because a link may stay full. */
const BACKLOG_WAIT_MS_MAX = 3_600_000;

export interface TurnOptions {
  /** The members whose copies would be repaired, including this node. */
  readonly repaired: readonly MemberIndex[];
  /** The other replicas of the slots. */
  readonly replicas: readonly MemberIndex[];
}

/** The work of a repair, as far as others wait for it. */
export interface Progress {
  /** Returns a count that grows while the work advances. */
  countSteps(): number;
}

export class LinkTurns {
  readonly #context: ReplicationContext;
  readonly #neighbourRepairs: Progress;
  /** The repair of this node that has the turn, or is asking for it. */
  #user: Progress | undefined;
  /** Defined while this node has the turn. */
  #turn: { readonly request: TurnRequest; readonly replicas: readonly MemberIndex[] } | undefined;
  /** The wait for the next turn: its start in cluster time, and its first and last request. */
  #claim: { readonly sinceMs: number; readonly firstMs: number; lastMs: number } | undefined;
  /** The member that has refused the last request. It is asked first, which saves messages. */
  #blocker: MemberIndex | undefined;
  /** The neighbours that have been compared since both they and this node were last down. */
  readonly #compared = new Set<MemberIndex>();
  #isAwaited = false;
  /** The count of each piece of work that others have waited for, and when it last changed. */
  readonly #watched = new Map<string, { readonly steps: number; readonly sinceMs: number }>();

  constructor(context: ReplicationContext, neighbourRepairs: Progress) {
    this.#context = context;
    this.#neighbourRepairs = neighbourRepairs;
  }

  /** Notes the neighbours that are down. Call it in each round of gossip. */
  tick(): void {
    for (const member of this.#compared) {
      if (!this.#context.view.isAlive(member)) this.#compared.delete(member);
    }
  }

  /** Call it after each attempt to compare all shared slots with the member. */
  noteCompared(member: MemberIndex): void {
    this.#compared.add(member);
    if (this.#isAwaited && this.#listUncompared().length === 0) this.#isAwaited = false;
  }

  /** Whether a repair across the link waits for the comparison of this node with the member. */
  needsMember(member: MemberIndex): boolean {
    return this.#isAwaited && this.#listUncompared().includes(member);
  }

  /** Resolves with whether the repair may begin. It must then call release(). Never rejects. */
  async take(user: Progress, { repaired, replicas }: TurnOptions): Promise<boolean> {
    if (this.#user !== undefined) return false;
    const { clock, view } = this.#context;
    const nowMs = clock.monotonicMs();
    this.#claim ??= { sinceMs: Math.floor(view.wallMs()), firstMs: nowMs, lastMs: nowMs };
    this.#claim.lastMs = nowMs;
    const { sinceMs, firstMs } = this.#claim;
    const nodes = repaired.map((member) => view.nodeNumber(member));
    const request = { kind: 'request-turn', nodes, waitedMs: Math.floor(nowMs - firstMs) } as const;
    if (this.respond(request).isBusy) return false;
    this.#user = user;
    const earlier = replicas.filter((member) => member === this.#blocker);
    this.#blocker =
      (await this.#findBlocker(earlier, request, sinceMs)) ??
      (await this.#findBlocker(replicas, request, sinceMs));
    if (this.#blocker !== undefined) {
      this.#user = undefined;
      return false;
    }
    this.#claim = undefined;
    this.#turn = { request, replicas };
    return true;
  }

  /**
   * Resolves with whether the other replicas are still not busy. A leader of the log, for example,
   * may have noticed the end of a cut later than this node. Never rejects.
   */
  async confirm(): Promise<boolean> {
    assert(this.#turn !== undefined, 'only a turn that has been taken is confirmed');
    const { request, replicas } = this.#turn;
    const again = { ...request, waitedMs: Math.max(BACKLOG_MS, request.waitedMs) };
    if (this.#hasBacklog(again)) return false;
    return (await this.#findBlocker(replicas, again, Number.NEGATIVE_INFINITY)) === undefined;
  }

  release(): void {
    this.#user = undefined;
    this.#turn = undefined;
    this.#watched.delete('turn');
  }

  respond(request: TurnRequest): LinkUse {
    const isRepairing = this.#isAdvancing('turn', this.#turn && this.#user?.countSteps());
    const isBusy = this.#hasBacklog(request) || isRepairing;
    const claim = this.#claim;
    const nowMs = this.#context.clock.monotonicMs();
    const isAsking = this.#user !== undefined;
    const isWaiting = claim !== undefined && (isAsking || nowMs - claim.lastMs < CLAIM_MS);
    return { kind: 'link-use', isBusy, waitsSinceMs: isWaiting ? claim.sinceMs : undefined };
  }

  /** Whether this node is about to pass on copies by other means than a repair across a link. */
  #hasBacklog({ nodes, waitedMs }: TurnRequest): boolean {
    this.#isAwaited = this.#listUncompared().length > 0;
    const steps = new Map<string, number | undefined>();
    steps.set('neighbours', this.#isAwaited ? this.#neighbourRepairs.countSteps() : undefined);
    if (waitedMs < BACKLOG_WAIT_MS_MAX) {
      steps.set('writes', this.#context.peers.measureBacklogProgress());
      for (const node of nodes) steps.set(`hints for ${node}`, this.#countHints(node, waitedMs));
    }
    return [...steps].map(([name, count]) => this.#isAdvancing(name, count)).includes(true);
  }

  /** Returns the number of delivered hints for the node, or undefined if none must be awaited. */
  #countHints(node: number, waitedMs: number): number | undefined {
    const { clock, hints } = this.#context;
    const pending = hints.pending.get(node);
    if (pending === undefined) return undefined;
    const ageMs = clock.monotonicMs() - pending.monotonicSinceMs;
    return ageMs >= Math.min(waitedMs, BACKLOG_MS) ? hints.deliveredTo(node) : undefined;
  }

  /** `steps` is undefined if there is no such work. */
  #isAdvancing(name: string, steps: number | undefined): boolean {
    if (steps === undefined) {
      this.#watched.delete(name);
      return false;
    }
    const nowMs = this.#context.clock.monotonicMs();
    const watched = this.#watched.get(name);
    if (watched?.steps === steps) return nowMs - watched.sinceMs < STALL_MS;
    this.#watched.set(name, { steps, sinceMs: nowMs });
    return true;
  }

  #listUncompared(): MemberIndex[] {
    const { view } = this.#context;
    return Array.from({ length: view.memberCount }, (_, member) => member).filter((member) => {
      const isNeighbour = member !== view.self && areLocal(view, [member]);
      return isNeighbour && view.isAlive(member) && !this.#compared.has(member);
    });
  }

  /** Returns a member that is busy, or has been waiting since before `sinceMs`. */
  async #findBlocker(members: readonly MemberIndex[], request: TurnRequest, sinceMs: number) {
    const { peers, requestMs, view } = this.#context;
    const blocking = members.map(async (member) => {
      const use = await callPeer(peers, member, request, requestMs);
      // The reply of a live member may wait behind its backlog.
      const isLate = use.kind === 'lost' && view.isAlive(member);
      if (this.#isAdvancing(`reply of ${member}`, isLate ? 0 : undefined)) return true;
      if (use.kind !== 'link-use') return false;
      const theirsMs = use.waitsSinceMs ?? Number.POSITIVE_INFINITY;
      return use.isBusy || theirsMs < sinceMs || (theirsMs === sinceMs && member < view.self);
    });
    return members[(await Promise.all(blocking)).indexOf(true)];
  }
}

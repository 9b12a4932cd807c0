// Hot-node rebalancing: reduces this node's share of the slots while some of its keys are hot
// (topology/relief.ts). It compares the node's utilization with that of the others, as reported by
// gossip, and proposes the change to the cluster.

import { messageOf } from '../../base/errors.ts';
import { SLOT_COUNT } from '../../base/ids.ts';
import type { Clock, Log, Timer } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { SlotTraffic } from '../../replication/load/slot-traffic.ts';
import { decideRelief, type Heat, type ReliefMemory } from '../../topology/relief.ts';
import { withRelief } from '../../topology/steps.ts';
import { contactOf } from '../cluster-info.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { Steward } from './controller.ts';

interface HeatParts {
  readonly map: ClusterMap;
  readonly clock: Clock;
  readonly log: Log;
  readonly steward: Steward;
  readonly traffic: SlotTraffic;
  /** How long the node must be hot before it sheds slots. */
  readonly afterMs: number;
}

/** Number of load checks within `afterMs`. */
const LOOKS = 60;
/** A slot is hot if it gets this share of a node's requests. A fair share is one in thousands. */
const HOT_SHARE = 0.05;

export class HeatWatch {
  readonly #parts: HeatParts;
  #memory: ReliefMemory = {};
  #timer: Timer | undefined;
  #looks = 0;
  #isClosed = false;

  constructor(parts: HeatParts) {
    this.#parts = parts;
  }

  start(): void {
    const { afterMs, clock } = this.#parts;
    if (!this.#isClosed) this.#timer = clock.after(afterMs / LOOKS, () => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    const { log, traffic } = this.#parts;
    try {
      await this.#look();
    } catch (error) {
      log.warn('share of slots not changed', { why: messageOf(error) });
    }
    this.#looks += 1;
    if (this.#looks % (LOOKS / 10) === 0) traffic.halve();
    this.start();
  }

  async #look(): Promise<void> {
    const { afterMs, clock, log, map, steward, traffic } = this.#parts;
    const { id, relief: known } = map.topology.members[map.self] ?? {};
    const { present, self } = map;
    // Compare only within this data center, because clients of other data centers use their own
    // nodes.
    const near = present.filter((member) => map.dataCenterOf(member) === map.dataCenterOf(self));
    if (id === undefined || near.length < 2) return;
    const loadOf = (member: MemberIndex) => map.gossip.heartbeat(member).load;
    const busyOf = (member: MemberIndex) => (loadOf(member).busyPercent ?? 0) / 100;
    const heat = {
      nowMs: clock.monotonicMs(),
      own: busyOf(self),
      mean: near.reduce((sum, member) => sum + busyOf(member), 0) / near.length,
      ...this.#ownShares(),
      relief: known?.share ?? 0,
      isChanging:
        steward.hasWork ||
        present.some((member) => loadOf(member).isRebuilding || !map.isAlive(member)),
    };
    const { relief: share, memory } = decideRelief(this.#memory, heat, afterMs);
    if (share === heat.relief) {
      this.#memory = memory;
      return;
    }
    const slots = traffic.above(HOT_SHARE);
    const { kind } = await steward.change((latest) => withRelief(latest, id, { share, slots }));
    if (kind !== 'decided') return;
    this.#memory = memory;
    log.info('share of slots changed', {
      by: -share,
      busy: heat.own,
      mean: heat.mean,
      hot: slots.join(),
    });
  }

  /**
   * Returns this node's share of requests and of slots, counting the slots that clients route to
   * it.
   */
  #ownShares(): Pick<Heat, 'ownRequests' | 'ownSlots'> {
    const { map, traffic } = this.#parts;
    const keyspace = map.topology.keyspaces[0] as Keyspace;
    const own = map.slotsWhere((slot) => contactOf(map, keyspace, slot) === map.self);
    return { ownRequests: traffic.shareOf(own), ownSlots: own.size / SLOT_COUNT };
  }
}

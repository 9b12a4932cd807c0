// Hot-node rebalancing: reduces this node's share of the slots while some of its keys are hot
// (topology/load-shedding.ts). It compares the node's utilization with that of the others, as
// reported by gossip, and proposes the change to the cluster.

import { messageOf } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import { SLOT_COUNT } from '../../../../base/ids.ts';
import type { SlotTraffic } from '../../../../dynamo/admission/slot-traffic.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Keyspace } from '../../../../dynamo/protocol/keyspace.ts';
import {
  decideLoadShedding,
  type LoadSheddingState,
  type NodeLoadSample,
} from '../../../topology/load-shedding.ts';
import { meanOf } from '../../../topology/load-trend.ts';
import { withCapacityReduction } from '../../../topology/steps.ts';
import { contactOf } from '../../cluster-info.ts';
import type { ControlContext } from '../decisions/controller.ts';
import type { RoomGuard } from '../members/room-guard.ts';

interface HotNodeDetectorDependencies extends ControlContext {
  readonly room: RoomGuard;
  readonly traffic: SlotTraffic;
  /** How long the node must be hot before it sheds slots. */
  readonly afterMs: number;
}

/** Number of load checks within `afterMs`. */
const CHECKS_PER_PERIOD = 60;
/** A slot is hot if it gets this share of a node's requests. A fair share is one in thousands. */
const HOT_SHARE = 0.05;

export class HotNodeDetector {
  readonly #dependencies: HotNodeDetectorDependencies;
  #memory: LoadSheddingState = {};
  #timer: Timer | undefined;
  #checks = 0;
  #isClosed = false;

  constructor(dependencies: HotNodeDetectorDependencies) {
    this.#dependencies = dependencies;
  }

  start(): void {
    const { afterMs, clock } = this.#dependencies;
    if (!this.#isClosed) this.#timer = clock.after(afterMs / CHECKS_PER_PERIOD, () => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    const { log, traffic } = this.#dependencies;
    try {
      await this.#check();
    } catch (error) {
      log.warn('share of slots not changed', { why: messageOf(error) });
    }
    this.#checks += 1;
    if (this.#checks % (CHECKS_PER_PERIOD / 10) === 0) traffic.halve();
    this.start();
  }

  async #check(): Promise<void> {
    const { afterMs, clock, log, map, controller, room, traffic } = this.#dependencies;
    const { id, relief: known } = map.topology.members[map.self] ?? {};
    const { present, self } = map;
    // Compare only within this data center, because clients of other data centers use their own
    // nodes.
    const localMembers = map.listMembersIn(map.dataCenterOf(self));
    if (id === undefined || localMembers.length < 2) return;

    const busyOf = (member: MemberIndex) => (map.loadOf(member).busyPercent ?? 0) / 100;
    const heat = {
      nowMs: clock.monotonicMs(),
      own: busyOf(self),
      mean: meanOf(localMembers, busyOf),
      ...this.#ownShares(),
      relief: known?.share ?? 0,
      isChanging:
        controller.hasWork ||
        present.some((member) => map.isRebuilding(member) || !map.isAlive(member)),
    };
    const { relief: share, memory } = decideLoadShedding(this.#memory, heat, afterMs);
    if (share === heat.relief) {
      this.#memory = memory;
      return;
    }
    const slots = traffic.above(HOT_SHARE);
    const shortages = await room.findShortages(
      withCapacityReduction(map.topology, id, { share, slots }),
    );
    if (shortages.length > 0) {
      // The next attempt waits as long as the first.
      this.#memory = {};
      return log.warn('share of slots not changed', { why: shortages.join('; ') });
    }
    const { kind } = await controller.change((latest) =>
      withCapacityReduction(latest, id, { share, slots }),
    );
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
  #ownShares(): Pick<NodeLoadSample, 'ownRequests' | 'ownSlots'> {
    const { map, traffic } = this.#dependencies;
    const keyspace = map.topology.served[0] as Keyspace;
    // Giving up slots would not move any request of an unpartitioned keyspace.
    if (map.movesAsOne(keyspace.number)) return { ownRequests: 0, ownSlots: 0 };
    const own = map.slotsWhere((slot) => contactOf(map, keyspace, slot) === map.self);
    return { ownRequests: traffic.shareOf(own), ownSlots: own.size / SLOT_COUNT };
  }
}

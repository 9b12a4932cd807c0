// Finishes the drop of keyspaces (topology/keyspace-steps.ts). Every node erases its own copies at
// once. When all members are up and have stopped serving a keyspace, the controller flushes it and
// frees its number.
//
// A node routes by a topology before it has saved it. So a drop that a node finds on its disk may
// have ended, and the number may have new keys. Only the flush erases the copies of such a drop.

import { messageOf } from '../../../../base/errors.ts';
import type { Timer } from '../../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../../base/ids.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../../dynamo/replication/replica/context.ts';
import { eraseCopies } from '../../../keyspace/flush/erase-copies.ts';
import { findRecord, type KeyspaceRecord } from '../../../topology/keyspace-records.ts';
import { withErasedKeyspace } from '../../../topology/keyspace-steps.ts';
import { withNextEpoch } from '../../../topology/steps.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { ControlContext } from '../decisions/controller.ts';

const PASS_INTERVAL_MS = 250;

interface EraserDependencies extends ControlContext {
  readonly context: ReplicationContext;
  /** Flushes a keyspace on all members, but sends nothing once `isWanted` returns false. */
  flush(keyspace: KeyspaceNumber, isWanted: () => boolean): Promise<boolean>;
}

export class KeyspaceEraser {
  readonly #dependencies: EraserDependencies;
  readonly #startEpoch: number;
  /** Set from when a pass is scheduled until it has ended. */
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(dependencies: EraserDependencies) {
    this.#dependencies = dependencies;
    this.#startEpoch = dependencies.map.epoch;
  }

  /**
   * Schedules a pass if there is work. Call it at startup and whenever the topology has changed.
   */
  follow(): void {
    const { context, map } = this.#dependencies;
    if (this.#timer !== undefined || this.#isClosed || findErasing(map).length === 0) return;
    this.#timer = context.clock.about(PASS_INTERVAL_MS, () => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    const { context, controller, map } = this.#dependencies;
    try {
      for (const { keyspace, since } of findErasing(map)) {
        if (since > this.#startEpoch) eraseCopies(context, keyspace.number);
      }
      const ready = findErasing(map).find((record) => findAwaited(map, record).length === 0);
      if (ready !== undefined && controller.isController) await this.#finish(ready);
    } catch (error) {
      context.log.warn('dropped keyspace not erased', { why: messageOf(error) });
    }
    this.#timer = undefined;
    this.follow();
  }

  async #finish({ erasing, keyspace: { number }, since }: KeyspaceRecord): Promise<void> {
    const { context, controller, flush, map } = this.#dependencies;
    if (map.epoch === this.#startEpoch) {
      // A decision reveals a later topology that the voters have accepted but no node has saved.
      await controller.change(withNextEpoch);
      return;
    }
    const members = String(map.present);
    // Another controller may have finished first, and the number may have new keys by now.
    const isWanted = () => {
      const isSameDrop = findRecord(map.topology.definitions, number)?.since === since;
      return isSameDrop && String(map.present) === members && !this.#isClosed;
    };
    if (!(await flush(number, isWanted)) || !isWanted()) return;
    const outcome = await controller.change((latest) => {
      return isWanted() ? withErasedKeyspace(map.topology, number) : latest;
    });
    if (outcome.kind === 'decided') context.log.info('keyspace erased', { keyspace: erasing });
  }
}

export function findErasing({ topology }: ClusterMap): KeyspaceRecord[] {
  return topology.definitions?.filter(({ erasing }) => erasing !== undefined) ?? [];
}

/** Returns the members that are down, or may still run requests from before the drop. */
function findAwaited(map: ClusterMap, { since }: KeyspaceRecord): MemberIndex[] {
  return map.present.filter((member) => {
    return !map.isAlive(member) || map.gossip.heartbeat(member).epoch < since;
  });
}

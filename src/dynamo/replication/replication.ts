// Constructs, starts and stops the components of replication on one node. The node reaches them
// through this class:
//
//   clients        fastPath, coordinator ──► replica, and the replicas of other nodes
//   other nodes    respond() ──► replica
//   background     hinted handoff, repairs, the repair of corruption, and purges

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Meters } from '../admission/request-meter.ts';
import { SlotTraffic } from '../admission/slot-traffic.ts';
import { WriteStalls } from '../admission/write-stalls.ts';
import type { Merger } from '../merge/merger.ts';
import type { MemberIndex, SlotAt } from '../protocol/addressing.ts';
import type { Keyspace } from '../protocol/keyspace.ts';
import type { LeaderClocks } from '../protocol/leader-clocks.ts';
import type { ReplicationRequest, Reply } from '../protocol/messages/messages.ts';
import type { SendRequest } from '../protocol/peers.ts';
import { Coordinator } from './coordinator/coordinator.ts';
import type { LeaderPath } from './coordinator/leader-path.ts';
import { DirectUpdates } from './direct/direct-updates.ts';
import { FastPath } from './fast-path/fast-path.ts';
import { Leases } from './leases/leases.ts';
import { CorruptionRepairer } from './repair/corruption-repair.ts';
import { HintDelivery } from './repair/hint-delivery.ts';
import { dropReleased } from './repair/released-slots.ts';
import { RepairScheduler } from './repair/repair-scheduler.ts';
import type { RebuiltSlots, ReplicationContext } from './replica/context.ts';
import { FullDiskNotice } from './replica/full-disk-notice.ts';
import type { PendingHints } from './replica/hint-store.ts';
import { PrimarySwitch } from './replica/primary-switch.ts';
import { FirstContacts } from './replica/recovery/first-contacts.ts';
import { TransferRoom } from './replica/recovery/transfer-room.ts';
import type { ReplicaContext } from './replica/replica-context.ts';
import type { ReplicationMetrics } from './replication-metrics.ts';
import { ReplicationResponder } from './replication-responder.ts';
import { type LogProgress, PurgeMember } from './tombstone-gc/purge-member.ts';
import { TombstoneCollector } from './tombstone-gc/tombstone-collector.ts';

const PURGE_PAUSE_MS = 5_000;
const ANTI_ENTROPY_INTERVAL_MS = 10_000;

export interface ReplicationOptions {
  /** Milliseconds between the latest delete in a slot and the purge that erases it. */
  readonly purgePauseMs?: number;
  /** Milliseconds between two comparisons with the other replicas. */
  readonly antiEntropyMs?: number | undefined;
  /** The simulator lowers this, so that its few keys move as tables. See TransferOptions. */
  readonly transferEntriesMin?: number | undefined;
}

/** What replication needs from the rest of the node. The constructor calls no function. */
export interface ReplicationDependencies {
  readonly log: LeaderPath & LogProgress;
  readonly clocks: LeaderClocks;
  readonly merger: Merger;
  readonly meters: Meters;
  /** Sends the requests of purges, which may take long. */
  readonly sendRequest: SendRequest;
  /** Lists the keyspaces that clients can use. */
  listServed(): readonly Keyspace[];
  /** Whether some members may have flushed the keyspace, and others not yet. */
  isFlushing(keyspace: KeyspaceNumber): boolean;
  /** Whether a consumer of changes needs the removals of the keyspace. */
  retainsRemovals(keyspace: Keyspace): boolean;
  /** See Comparison.beforeRebuilt. */
  beforeRebuilt(rebuilt: RebuiltSlots): Promise<boolean> | undefined;
  /** Sends a heartbeat ahead of the next round of gossip. */
  announce(): void;
}

type NodeServices = Pick<
  ReplicationContext,
  'admission' | 'intents' | 'partitioning' | 'peers' | 'replica'
>;

/** Performs the last of the startup steps in context.ts. See TransferRoom for `isShrinking`. */
export function completeContext<Loaded extends ReplicaContext>(
  loaded: Loaded,
  services: NodeServices,
  isShrinking: () => boolean,
): Loaded & ReplicationContext {
  return {
    ...loaded,
    ...services,
    stalls: new WriteStalls(loaded),
    traffic: new SlotTraffic(),
    contacts: new FirstContacts(loaded, services.peers),
    primarySwitch: new PrimarySwitch(loaded),
    transferRoom: new TransferRoom(loaded, isShrinking),
  };
}

export class Replication {
  readonly coordinator: Coordinator;
  readonly fastPath: FastPath;
  readonly directUpdates: DirectUpdates;
  readonly repairs: RepairScheduler;
  readonly #context: ReplicationContext;
  readonly #leases: Leases;
  readonly #delivery: HintDelivery;
  readonly #purges: PurgeMember;
  readonly #corruptionRepairer: CorruptionRepairer;
  readonly #tombstoneCollector: TombstoneCollector;
  readonly #fullDisk: FullDiskNotice;
  readonly #responder: ReplicationResponder;

  constructor(
    context: ReplicationContext,
    dependencies: ReplicationDependencies,
    options: ReplicationOptions,
  ) {
    this.#context = context;
    this.coordinator = new Coordinator(context, dependencies);
    this.fastPath = new FastPath(context, this.coordinator, dependencies.meters);
    this.directUpdates = new DirectUpdates(context, this.coordinator);
    this.#delivery = new HintDelivery(context);
    this.repairs = new RepairScheduler(context, {
      periodMs: options.antiEntropyMs ?? ANTI_ENTROPY_INTERVAL_MS,
      transferEntriesMin: options.transferEntriesMin,
      listServed: dependencies.listServed,
    });
    const { comparison } = this.repairs;
    comparison.beforeRebuilt = dependencies.beforeRebuilt;
    this.#purges = new PurgeMember(context, dependencies.log);
    this.#corruptionRepairer = new CorruptionRepairer(context, this.#purges);
    this.#corruptionRepairer.retainsRemovals = dependencies.retainsRemovals;
    this.#tombstoneCollector = new TombstoneCollector(context, {
      sendRequest: dependencies.sendRequest,
      member: this.#purges,
      baselines: comparison.baselines,
      turns: this.repairs.turns,
      restMs: options.purgePauseMs ?? PURGE_PAUSE_MS,
    });
    this.#leases = new Leases(context, { comparison, isFlushing: dependencies.isFlushing });
    this.#fullDisk = new FullDiskNotice(context.engine, dependencies.announce);
    this.#responder = new ReplicationResponder(context, {
      coordinator: this.coordinator,
      forwarded: this.fastPath.forwarded,
      leases: this.#leases,
      comparison,
      turns: this.repairs.turns,
      tables: this.repairs.tableSender,
      purges: this.#purges,
      fullDisk: this.#fullDisk,
    });
  }

  /** Whether a purge has begun that may still erase the dead keys of the slot. */
  isInPurge(at: SlotAt): boolean {
    return this.#purges.isInPurge(at, this.#context.clock.monotonicMs());
  }

  /** Starts the background work. */
  start(): void {
    this.#delivery.start();
    this.repairs.start();
    this.#corruptionRepairer.start();
    this.#tombstoneCollector.start();
  }

  /** Call this in each round of gossip. */
  tick(): void {
    this.#fullDisk.check();
    this.repairs.tick();
  }

  /** Ends the leases that the member has granted, because its revocation may have been lost. */
  endLeasesFrom(grantor: MemberIndex): void {
    this.#leases.endLeasesFrom(grantor);
  }

  /** Releases the leases and cached copies. Call this when the node's own clients have finished. */
  closeReads(): void {
    this.#leases.close();
    this.fastPath.hotKeys.close();
  }

  /** Stops the background work. The requests of other nodes are still served. */
  close(): void {
    this.#delivery.close();
    this.repairs.close();
    this.#corruptionRepairer.close();
    this.#tombstoneCollector.close();
    this.#context.expiring.close();
  }

  /**
   * Serves a request of the node numbered `senderNode`, whose client has already waited for
   * `lateMs`. Throws or rejects if the request must be refused.
   */
  respond(request: ReplicationRequest, lateMs: number, senderNode: number): MaybePromise<Reply> {
    return this.#responder.respond(request, lateMs, senderNode);
  }

  /** Leaves all open purges, whose members may differ in a new topology. */
  leavePurges(): void {
    this.#purges.leaveAll();
  }

  /** Sends the open batches. Call this before routing switches to a new topology. */
  closeBatches(): void {
    this.fastPath.renew();
    this.directUpdates.stores.sendAll();
  }

  /** Updates the components after routing has switched to a new topology. */
  followTopology(): void {
    this.#context.replica.leases.reset();
    this.repairs.comparison.follow();
    this.coordinator.extend();
  }

  /** See released-slots.ts. */
  dropReleasedSlots(): Promise<boolean> {
    return dropReleased(this.#context, this.#purges);
  }

  /** See HintDelivery.deliverable. */
  get deliverableHints(): number {
    return this.#delivery.deliverable;
  }

  metrics(): ReplicationMetrics {
    const { dead, hints, rebuild, replica, rollback } = this.#context;
    return {
      reads: this.coordinator.reader.counters,
      hedges: this.coordinator.hedges,
      staleWrites: replica.guard.dropCount,
      fastPath: this.fastPath.counters,
      objects: replica.observers.counters,
      antiEntropy: this.repairs.counters,
      sync: this.repairs.states,
      slotsRebuilding: rebuild.slotsWaiting,
      transferredBytes: this.repairs.transfer.bytesReceived,
      damagedSlotsDropped: this.#corruptionRepairer.counters.slotsDropped,
      rollbacks: rollback.detected,
      hints: hints.counters,
      hintsPending: this.#listPendingHints(),
      purging: { ...this.#purges.counters, slots: dead.size },
      purgeWaits: this.#listPurgeWaits(),
    };
  }

  #listPendingHints(): Map<string, PendingHints> {
    const { hints, view } = this.#context;
    const named = [...hints.pending].map(([target, pending]): [string, PendingHints] => {
      const member = view.memberNumbered(target);
      return [member === undefined ? `#${target}` : view.nameOf(member), pending];
    });
    return new Map(named);
  }

  #listPurgeWaits(): Map<string, number> {
    const { view } = this.#context;
    const waits = [...this.#tombstoneCollector.waiting()];
    return new Map(waits.map(([member, slots]) => [view.nameOf(member), slots]));
  }
}

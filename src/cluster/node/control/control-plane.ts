// The components of a node that change the topology: the proposer, the controller, and everything
// that requests changes from the controller. No client request passes through them.

import type { SendRequest } from '../../../dynamo/protocol/peers.ts';
import type { RepairScheduler } from '../../../dynamo/replication/repair/repair-scheduler.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Acceptor } from '../../consensus/acceptor.ts';
import { Proposer } from '../../consensus/proposer.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { HealthCondition } from '../conditions/condition.ts';
import type { ClusterIdentity } from '../identity/cluster-identity.ts';
import type { NodeOptions } from '../node-options.ts';
import type { ServerLink } from '../server-link.ts';
import { type ControlContext, Controller } from './decisions/controller.ts';
import { createEmptyClusterCheck } from './decisions/empty-cluster.ts';
import { ReleaseRecorder } from './decisions/release-recorder.ts';
import type { TopologyLearner } from './decisions/topology-learner.ts';
import type { KeyspaceSizes } from './keyspaces/keyspace-sizes.ts';
import { KeyspaceSurvey } from './keyspaces/keyspace-survey.ts';
import { LoadAdvice } from './keyspaces/load-advice.ts';
import { PartitionPolicy } from './keyspaces/partition-policy.ts';
import { AddressUpdater } from './members/address-updater.ts';
import { DiskSurvey } from './members/disk-survey.ts';
import { MemberChanges } from './members/member-changes.ts';
import { MoveProgress } from './members/move-progress.ts';
import { adviseAddition, adviseConversion } from './members/placement-advice.ts';
import { RoomGuard } from './members/room-guard.ts';
import type { StopReservations } from './members/stop-reservations.ts';
import { TransferSurvey } from './members/transfer-survey.ts';
import { HotNodeDetector } from './scaling/hot-node-detector.ts';
import { ScaleExchange } from './scaling/scale-exchange.ts';
import { type NodeRange, type ScaleReport, Scaler, scaleOf } from './scaling/scaler.ts';

export interface ControlPlaneDependencies {
  readonly context: ReplicationContext;
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly voter: Acceptor;
  readonly sizes: KeyspaceSizes;
  readonly learner: TopologyLearner;
  readonly reservations: StopReservations;
  readonly servers: ServerLink;
  readonly readTransfer: () => RepairScheduler['transfer'];
  /** Returns a function that sends requests to any member, this node included, with a timeout. */
  requestWithin(budgetMs: number): SendRequest;
}

/**
 * Default delay before hot-node rebalancing. It outlasts most load peaks, because moving slots away
 * and back costs more than it saves.
 */
const REBALANCE_HOT_NODE_AFTER_MS = 10 * 60_000;

export class ControlPlane {
  readonly proposer: Proposer;
  readonly controller: Controller;
  readonly context: ControlContext;
  readonly members: MemberChanges;
  readonly room: RoomGuard;
  readonly partitionPolicy: PartitionPolicy;
  readonly #releaseRecorder: ReleaseRecorder;
  readonly #loadAdvice: LoadAdvice;
  readonly #transfers: TransferSurvey;
  readonly #moves: MoveProgress;
  /** The autoscaler; undefined without autoscaling. */
  readonly #scaler: Scaler | undefined;
  readonly #hotNodeDetector: HotNodeDetector | undefined;
  readonly #addressUpdater: AddressUpdater | undefined;

  constructor(options: NodeOptions, dependencies: ControlPlaneDependencies) {
    const { context, map, voter, learner, requestWithin, servers, sizes } = dependencies;
    const { clock, engine, log, random, requestMs, traffic } = context;
    this.proposer = new Proposer({
      clock,
      random,
      number: map.selfNumber,
      answerMs: requestMs,
      sendRequest: (member, request, budgetMs) => requestWithin(budgetMs)(member, request),
    });
    const bytesPerSecondMax = options.moveBytesPerSecond;
    this.#transfers = new TransferSurvey({ ...dependencies, bytesPerSecondMax });
    const survey = new DiskSurvey({ ...dependencies, engine, transfers: this.#transfers });
    const room = new RoomGuard({ map, clock, survey, bytesMax: sizes.bytesMax });
    this.room = room;
    const controller = new Controller({
      map,
      clock,
      log,
      learner,
      proposer: this.proposer,
      sendRequest: requestWithin(requestMs),
      vote: () => voter.vote(),
      planTranches: () => this.#moves.planTranches(),
      checkPlan: (current, plan) => room.revisePlan(current, plan),
      isEmpty: createEmptyClusterCheck({ map, engine, servers }),
    });
    this.controller = controller;
    const control = { map, clock, log, controller };
    this.context = control;
    this.#releaseRecorder = new ReleaseRecorder(control);
    const { addresses, scaling, relieveAfterMs: afterMs = REBALANCE_HOT_NODE_AFTER_MS } = options;
    if (Number.isFinite(afterMs)) {
      this.#hotNodeDetector = new HotNodeDetector({ ...control, room, traffic, afterMs });
    }
    const { hostName: host } = options;
    this.#addressUpdater = addresses && new AddressUpdater({ ...control, addresses, host });
    this.#moves = new MoveProgress(map, clock, this.#transfers);
    this.members = new MemberChanges({ ...dependencies, controller, progress: this.#moves, room });
    const advice = new LoadAdvice({ clock, map, servers });
    this.#loadAdvice = advice;
    this.partitionPolicy = new PartitionPolicy({
      ...control,
      advice,
      room,
      survey: new KeyspaceSurvey({ map, clock, engine, servers, sizes, counts: traffic.keyspaces }),
      bytesMax: sizes.bytesMax,
      scaleRules: scaling?.rules,
    });
    if (scaling !== undefined) {
      const exchange = new ScaleExchange({ clock, servers, traffic });
      this.#scaler = new Scaler({
        ...control,
        exchange,
        survey,
        room,
        options: scaling,
        outlook: this.partitionPolicy,
      });
    }
  }

  /** The current and the target number of nodes. */
  get scale(): ScaleReport {
    return this.#scaler?.report ?? scaleOf(this.context.map);
  }

  listAdvice(): HealthCondition[] {
    const { topology } = this.context.map;
    const advice = [...adviseAddition(topology), ...adviseConversion(topology)];
    return [...advice, ...this.#loadAdvice.listAdvice(), ...(this.#scaler?.listAdvice() ?? [])];
  }

  setScaleRange(range: NodeRange): void {
    if (this.#scaler !== undefined) this.#scaler.range = range;
  }

  start(): void {
    this.controller.follow();
    this.#addressUpdater?.start();
    this.#hotNodeDetector?.start();
    this.#scaler?.start();
  }

  tick(nowMs: number): void {
    this.controller.tick(nowMs);
    this.#transfers.tick(nowMs);
    this.#releaseRecorder.tick();
  }

  /**
   * Notifies the control plane of a new topology. Must be called after the cluster map has switched
   * to it.
   */
  followTopology(): void {
    this.#moves.follow();
    this.#addressUpdater?.follow();
    this.controller.follow();
  }

  async close(): Promise<void> {
    this.controller.close();
    this.partitionPolicy.close();
    this.#addressUpdater?.close();
    this.#hotNodeDetector?.close();
    await this.#scaler?.close();
  }
}

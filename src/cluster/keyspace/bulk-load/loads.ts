// Loads the keys of an import or a restore as tables: the interface for the servers. No key passes
// a commit log, a memtable or a leader.
//
//   command ── batch ──► any node ── by replicas ──► a primary ── records ──► each replica
//                        loads.ts                   batch-coordinator.ts     load-replica.ts
//
// A load is only a time, by which later writes are recognized (load-stamp.ts). The nodes keep no
// progress, so any node takes any batch, and a batch may be repeated.

import { hasCode, KvorumError } from '../../../base/errors.ts';
import { drawId } from '../../../base/host/host.ts';
import { ALL_SLOTS, type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { SlotSpan } from '../../../base/slot-set.ts';
import { fromMillis, type HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import type { MemberIndex, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { PeerCalls } from '../../../dynamo/protocol/calls/peer-call.ts';
import { localFirst } from '../../../dynamo/protocol/cluster-view.ts';
import { refuseDropped } from '../../../dynamo/protocol/keyspace.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import {
  DEFAULT_ENCODING_LIMITS,
  type EncodingLimits,
} from '../../../parts/datatypes/encoding-limits.ts';
import type { Limits } from '../eviction/size-limits.ts';
import {
  BatchCoordinator,
  type CoordinatedBatch,
  type CoordinatorDependencies,
} from './batch-coordinator.ts';
import { listDeadSlots } from './deleted-slots.ts';
import { FinishedImports } from './finished-imports.ts';
import { type BatchResult, type LoadException, readSections } from './load-batch.ts';
import { askLiveMembers } from './load-link.ts';
import { findMissingCopies, nameReplicas } from './load-quorum.ts';
import { LoadReplica } from './load-replica.ts';
import { chooseLoadTime } from './load-stamp.ts';
import { LoadSteps, type RunStep } from './load-steps.ts';
import { PayloadMemory } from './payload-memory.ts';
import { StepPayloads, tooManyBatches } from './step-payloads.ts';
import { UnfinishedRestores } from './unfinished-restores.ts';

/** A node works on this many batches that commands have sent to it. A command sends two. */
const BATCHES_MAX = 4;
/** The time of a load comes from a node, so it cannot be far ahead of this node's clock. */
const TIME_AHEAD_MAX = fromMillis(5_000);

export interface LoadsDependencies
  extends Pick<CoordinatorDependencies, 'jobs' | 'runOnPages' | 'timeLeadMs'> {
  readonly calls: PeerCalls;
  readonly limits: Limits;
  readonly isInPurge: (at: SlotAt) => boolean;
  /** Resolves with a clause for each disk that lacks room for its share of the bytes. */
  findShortages(keyspace: KeyspaceNumber, bytes: number): Promise<readonly string[]>;
}

/** What the fullest live node has in a keyspace. */
interface Occupation {
  readonly keys: number;
  /** All slots from here on are empty. Batches go in order, so an interrupted load ended here. */
  readonly fromSlot: number;
}

export interface BegunLoad extends Occupation {
  /** Identifies the load in later calls. */
  readonly time: HybridTime;
  /** The size limit that applies to the keyspace, or 0, and what counts toward it. */
  readonly sizeLimitBytes: number;
  readonly usedBytes: number;
}

export interface RefusedLoad {
  readonly refusal: string;
  /** A caller that writes the keys one by one may renew() this time, so that purges wait. */
  readonly leaseTime?: HybridTime;
}

export interface LoadRequest {
  readonly keyspace: KeyspaceNumber;
  readonly time: HybridTime;
  readonly batch: Buffer;
  readonly encodingLimits?: EncodingLimits | undefined;
}

interface Lease {
  readonly keyspace: KeyspaceNumber;
  readonly time: HybridTime;
  readonly isRunning: boolean;
}

/** The sections of a batch whose slots have the same replicas. */
interface BatchPart extends SlotSpan {
  readonly bytes: Buffer;
}

interface Topics {
  survey(keyspace: KeyspaceNumber): Occupation & { hasDeadKeys: boolean };
  lease(lease: Lease): void;
  coordinate(batch: CoordinatedBatch): Promise<BatchResult>;
}

export class Loads {
  readonly restores: UnfinishedRestores;
  readonly imports: FinishedImports;
  /** A batch that is in this memory reaches the job without a copy. */
  readonly memory: PayloadMemory;
  readonly #context: ReplicationContext;
  readonly #dependencies: LoadsDependencies;
  readonly #payloads: StepPayloads;
  readonly #replicas: LoadReplica;
  readonly #runStep: RunStep<Topics>;
  #batchCount = 0;

  constructor(context: ReplicationContext, dependencies: LoadsDependencies) {
    const { calls, jobs } = dependencies;
    const memory = new PayloadMemory(context.clock, jobs);
    const link = { calls, context };
    const steps = new LoadSteps(link);
    const payloads = new StepPayloads(link, steps, memory);
    const replicas = new LoadReplica(context, steps, payloads);
    this.#context = context;
    this.#dependencies = dependencies;
    this.memory = memory;
    this.#payloads = payloads;
    this.#replicas = replicas;
    this.restores = new UnfinishedRestores(context, steps, dependencies.isInPurge);
    this.imports = new FinishedImports(context, steps);
    this.#runStep = steps.serve<Topics>({
      survey: (keyspace) => {
        const hasDeadKeys = listDeadSlots(context, keyspace).length > 0;
        return { ...this.#readOccupation(keyspace), hasDeadKeys };
      },
      lease({ isRunning, keyspace, time }) {
        if (isRunning) context.replica.loads.renew(keyspace, time);
        else context.replica.loads.end(keyspace, time);
      },
      coordinate(batch) {
        const parts = { context, memory, payloads, replicas };
        return new BatchCoordinator({ ...dependencies, ...parts }, batch).run();
      },
    });
  }

  close(): void {
    this.#replicas.close();
    this.#payloads.close();
  }

  /**
   * Begins a load, or says why the keys must be written one by one. The caller decides whether the
   * keyspace is empty enough: a load never replaces a live value that a majority has.
   */
  async begin(keyspace: KeyspaceNumber): Promise<BegunLoad | RefusedLoad> {
    const { replica, view } = this.#context;
    const { limits } = this.#dependencies;
    const reports = await askLiveMembers(view, (member) =>
      this.#runStep(member, 'survey', keyspace),
    );
    // The responses have brought the times of all earlier writes.
    const time = chooseLoadTime(replica.hybridClock.next());
    replica.hybridClock.observe(time);
    const shortage = findMissingCopies(view, { keyspace, ...ALL_SLOTS }, [...reports.keys()]);
    if (shortage !== undefined) return { refusal: shortage.message, leaseTime: time };
    const hasDeadKeys = reports.values().some((report) => report.hasDeadKeys);
    if (hasDeadKeys && view.keyspace(keyspace).isLinearizable) {
      const refusal = 'the linearizable keyspace has deleted keys that are not purged yet';
      return { refusal, leaseTime: time };
    }
    await this.renew(keyspace, time);
    await limits.refresh();
    const statuses = limits.statuses();
    const { usedBytes } = statuses.find((each) => each.keyspace === keyspace) ?? statuses[0];
    return {
      time,
      keys: Math.max(...reports.values().map(({ keys }) => keys)),
      fromSlot: Math.max(...reports.values().map(({ fromSlot }) => fromSlot)),
      sizeLimitBytes: limits.limitOf(keyspace).bytes,
      usedBytes,
    };
  }

  /** Tells the nodes that the load is running; see RunningLoads. */
  renew(keyspace: KeyspaceNumber, time: HybridTime): Promise<void> {
    return this.#setLease({ keyspace, time, isRunning: true });
  }

  /** Afterwards the live nodes add no further table of the load. */
  end(keyspace: KeyspaceNumber, time: HybridTime): Promise<void> {
    return this.#setLease({ keyspace, time, isRunning: false });
  }

  async #setLease(lease: Lease): Promise<void> {
    this.#checkLoad(lease.keyspace, lease.time);
    await askLiveMembers(this.#context.view, (member) => this.#runStep(member, 'lease', lease));
  }

  /** Rejects with DISK_FULL unless the disks have room for a load of this size. */
  async checkRoom(keyspace: KeyspaceNumber, bytes: number): Promise<void> {
    const shortages = await this.#dependencies.findShortages(keyspace, bytes);
    if (shortages.length === 0) return;
    const fix = 'Free or add disk space, or add nodes, and run the command again.';
    throw new KvorumError('DISK_FULL', shortages.join('; '), fix);
  }

  /**
   * Resolves when the keys of a batch are durable. Rejects with OVERLOADED, and
   * like BatchCoordinator.run(). Some keys may have been loaded then.
   */
  async load(request: LoadRequest): Promise<BatchResult> {
    const { replica, view } = this.#context;
    this.#checkLoad(request.keyspace, request.time);
    if (replica.loads.hasEnded(request.keyspace, request.time)) {
      throw new KvorumError('BAD_OPTION', 'the load has ended', 'Begin another load.');
    }
    if (this.#batchCount === BATCHES_MAX) throw tooManyBatches(view.nameOf(view.self));
    this.#batchCount += 1;
    try {
      let keys = 0;
      const exceptions: [number, LoadException][] = [];
      for (const part of this.#split(request)) {
        const result = await this.#loadPart(request, part);
        for (const [index, why] of result.exceptions) exceptions.push([keys + index, why]);
        keys += result.keys;
      }
      return { keys, exceptions };
    } finally {
      this.#batchCount -= 1;
    }
  }

  #checkLoad(keyspace: KeyspaceNumber, time: HybridTime): void {
    const { replica, view } = this.#context;
    refuseDropped(view.keyspace(keyspace));
    view.refuseOverruled(keyspace);
    const isPossible = time > 0 && time % fromMillis(1) === 0;
    if (isPossible && time <= replica.hybridClock.next() + TIME_AHEAD_MAX) return;
    const fix = 'Use the time that the node has returned when the load began.';
    throw new KvorumError('BAD_OPTION', `no load has begun at the time ${time}`, fix);
  }

  #readOccupation(keyspace: KeyspaceNumber): Occupation {
    const { engine } = this.#context;
    const keys = engine.countIn({ keyspace, ...ALL_SLOTS });
    let fromSlot = keys === 0 ? 0 : SLOT_COUNT;
    while (fromSlot > 0 && engine.countOf(keyspace, (fromSlot - 1) as Slot) === 0) fromSlot -= 1;
    return { keys, fromSlot };
  }

  /** A part has no gap in which other nodes have the slots, because its table spans the gap. */
  #split({ batch, keyspace }: LoadRequest): BatchPart[] {
    const { view } = this.#context;
    const starts: { readonly fromSlot: Slot; toSlot: Slot; readonly offset: number }[] = [];
    let replicas = '';
    for (const { offset, slot } of readSections(batch)) {
      const last = starts.at(-1);
      let reached = last?.toSlot ?? slot;
      while (reached < slot && nameReplicas(view, keyspace, (reached + 1) as Slot) === replicas) {
        reached++;
      }
      if (last !== undefined && reached === slot) last.toSlot = slot;
      else {
        starts.push({ fromSlot: slot, toSlot: slot, offset });
        replicas = nameReplicas(view, keyspace, slot);
      }
    }
    return starts.map(({ fromSlot, offset, toSlot }, at) => {
      return { fromSlot, toSlot, bytes: batch.subarray(offset, starts[at + 1]?.offset) };
    });
  }

  /** Tries the next primary if one has no room or a failing disk. */
  async #loadPart(request: LoadRequest, part: BatchPart): Promise<BatchResult> {
    const { encodingLimits = DEFAULT_ENCODING_LIMITS, keyspace, time } = request;
    const { bytes, fromSlot, toSlot } = part;
    const candidates = this.#listCoordinators(keyspace, fromSlot);
    for (const member of candidates) {
      const payload = drawId(this.#context.random);
      try {
        await this.#payloads.send(member, payload, bytes);
        const batch = { keyspace, time, fromSlot, toSlot, encodingLimits, parcel: payload };
        return await this.#runStep(member, 'coordinate', batch);
      } catch (error) {
        const isOwnFault = DISK_ERRORS.some((code) => hasCode(error, code));
        if (!isOwnFault || member === candidates.at(-1)) throw error;
      } finally {
        this.#payloads.drop(member, payload);
      }
    }
    const why = `no primary of slot ${fromSlot} is reachable`;
    throw new KvorumError('NOT_ENOUGH_REPLICAS', why, 'Start them, and run the command again.');
  }

  #listCoordinators(keyspace: KeyspaceNumber, slot: Slot): MemberIndex[] {
    const { view } = this.#context;
    const primaries = view.primaries(view.keyspace(keyspace, slot), slot);
    const others = localFirst(view, primaries).filter((member) => {
      return member !== view.self && view.isAlive(member);
    });
    return primaries.includes(view.self) ? [view.self, ...others] : others;
  }
}

const DISK_ERRORS = ['DISK_FULL', 'IO_ERROR', 'LOG_POISONED', 'CORRUPTION'] as const;

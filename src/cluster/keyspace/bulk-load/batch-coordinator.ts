// Loads a batch whose slots have the same replicas. One of their primaries coordinates it:
//
//   1. build   a job validates the batch, and sorts it into records (batch-builder.ts)
//   2. stamp   the coordinator takes new dots, and the replicas report which of the keys they have
//   3. pages   each replica adds a table with the pages
//   4. keys    each replica that has the pages adds a table with the keys
//
// Each step waits for all live replicas, so that they stay equal, and needs W of the primaries and
// a majority. So a head is never visible before a majority has its pages. The coordinator adds its
// heads last: if it were cut off as their only replica, the others would free their pages.
//
// A collection that spans batches has its pages in tables too, but its anchor and its head go
// through the leader, which knows whether the sweeper has freed the earlier pages meanwhile.
//
// Invariants: the coordinator joins no purge between taking the dots and the end of the batch,
// because the watermark would declare them obsolete. The dots cover its earlier writes, so it looks
// for its own keys after taking them.

import { asBuffer } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { drawId, type Jobs } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { SlotSpan } from '../../../base/slot-set.ts';
import type { Dot } from '../../../dynamo/causality/dot.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { covers, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Chunk } from '../../../dynamo/protocol/messages/collection-chunks.ts';
import type { RunOnPages } from '../../../dynamo/protocol/messages/page-commands.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { idOfLoadedChunk } from '../../../log/leader/maintenance/chunks.ts';
import { idOf } from '../../../log/leader/pages/anchor.ts';
import type { EncodingLimits } from '../../../parts/datatypes/encoding-limits.ts';
import { type BuildOrder, type BuiltBatch, copyChunk, OUTPUT_FACTOR } from './batch-builder.ts';
import type { BatchResult, LoadException } from './load-batch.ts';
import { findMissingCopies, listReplicas } from './load-quorum.ts';
import type { Records } from './load-records.ts';
import type { LoadReplica, SentRecords, StoreRequest } from './load-replica.ts';
import { combineFoundKeys, NO_PRESENT_KEYS, type Stamp } from './load-stamp.ts';
import { BATCH_MS_MAX } from './load-steps.ts';
import type { PayloadMemory } from './payload-memory.ts';
import type { PayloadReference, StepPayloads } from './step-payloads.ts';

/** The sweeper keeps the pages of a batch for this long, because their heads may still follow. */
export const PAGES_KEPT_MS = BATCH_MS_MAX + 60_000;

export interface CoordinatorDependencies {
  readonly context: ReplicationContext;
  readonly jobs: Jobs;
  readonly memory: PayloadMemory;
  readonly payloads: StepPayloads;
  readonly replicas: LoadReplica;
  readonly runOnPages: RunOnPages;
  readonly timeLeadMs: () => number;
}

export interface CoordinatedBatch extends SlotSpan, PayloadReference {
  readonly keyspace: KeyspaceNumber;
  /** The time at which the load began. */
  readonly time: HybridTime;
  readonly encodingLimits: EncodingLimits;
}

export class BatchCoordinator {
  readonly #dependencies: CoordinatorDependencies;
  readonly #context: ReplicationContext;
  readonly #batch: CoordinatedBatch;
  readonly #liveReplicas: readonly MemberIndex[];
  readonly #payloadIds: number[] = [];
  readonly #beganMs: number;
  /** The replicas that have completed all steps so far. */
  #members: readonly MemberIndex[];

  constructor(dependencies: CoordinatorDependencies, batch: CoordinatedBatch) {
    const { view } = dependencies.context;
    this.#dependencies = dependencies;
    this.#context = dependencies.context;
    this.#batch = batch;
    this.#beganMs = Math.ceil(view.wallMs());
    this.#liveReplicas = listReplicas(view, batch).filter((member) => view.isAlive(member));
    this.#members = this.#liveReplicas;
  }

  /**
   * Rejects with BAD_BYTES, VALUE_TOO_LARGE or NOT_ENOUGH_REPLICAS, with the error of a replica
   * that was needed, or with that of a leader.
   */
  async run(): Promise<BatchResult> {
    const { memory, payloads } = this.#dependencies;
    this.#requireQuorum(undefined);
    return await payloads.read(this.#batch.parcel, async (batch) => {
      const output = memory.take(OUTPUT_FACTOR * batch.length);
      try {
        return await this.#store(await this.#build(batch, output));
      } finally {
        memory.release(output);
      }
    });
  }

  async #store(built: BuiltBatch): Promise<BatchResult> {
    const partials = built.partialCollections.map((each) => {
      return { ...each, chunk: copyChunk(each.chunk) };
    });
    for (const { chunk } of partials) {
      await this.#logChunk({ ...chunk, isLast: false, value: undefined });
    }
    const kept = await this.#storeTables(built);
    for (const { chunk, index } of partials) {
      if (chunk.isLast && !(await this.#logHead(chunk))) kept.add(index);
    }
    const exceptions = new Map<number, LoadException>(built.exceptions);
    for (const index of kept) exceptions.set(index, 'kept');
    return { keys: built.keys, exceptions: [...exceptions].sort(([a], [b]) => a - b) };
  }

  async #build(batch: Buffer, output: Buffer): Promise<BuiltBatch> {
    const { jobs, timeLeadMs } = this.#dependencies;
    const { budget, random, view } = this.#context;
    const { encodingLimits, keyspace, time } = this.#batch;
    const order: BuildOrder = {
      batch,
      output,
      keyspace: view.keyspace(keyspace),
      time,
      nowMs: this.#beganMs,
      timeLeadMs: timeLeadMs(),
      encodingLimits,
      keptUntilMs: this.#beganMs + PAGES_KEPT_MS,
      idSeed: drawId(random),
    };
    const job = jobs.start('load', order);
    budget.pace('backup', job);
    const built = (await job.done) as BuiltBatch;
    const keyRecords = built.keyRecords && locateRecords(built.keyRecords, output);
    const pageRecords = built.pageRecords && locateRecords(built.pageRecords, output);
    return { ...built, keyRecords, pageRecords };
  }

  /** Resolves with the indexes of the keys that keep what they have. */
  async #storeTables({ keyRecords, pageRecords, siblingsMax }: BuiltBatch): Promise<Set<number>> {
    const { payloads, replicas } = this.#dependencies;
    const { keyspace, time } = this.#batch;
    const deadlineMs = this.#beganMs + BATCH_MS_MAX;
    const release = this.#context.replica.loads.hold(keyspace);
    try {
      const pages = pageRecords && (await this.#send(pageRecords));
      const keys = keyRecords && (await this.#send(keyRecords));
      const dot = await this.#takeDots(siblingsMax);
      const watermarks = this.#listWatermarks();
      const stamp: Stamp = { dot, time, watermarks, present: NO_PRESENT_KEYS };
      const found = keys
        ? await this.#step((at) => replicas.runStep(at, 'find', { ...keys, time }))
        : [];
      const present = combineFoundKeys(found);
      if (pages !== undefined) {
        const request = { ...pages, stamp, arePages: true, deadlineMs };
        await this.#step((member) => replicas.runStep(member, 'store', request));
      }
      if (keys === undefined) return new Set();
      const request = { ...keys, stamp: { ...stamp, present }, arePages: false, deadlineMs };
      const overtaken = await this.#storeKeys(request, pages !== undefined);
      this.#refuseFlushed(dot);
      return new Set([...present.kept, ...overtaken]);
    } finally {
      release();
      for (const payload of this.#payloadIds) {
        for (const member of this.#liveReplicas) payloads.drop(member, payload);
      }
    }
  }

  /** Resolves with the indexes of the keys that clients have written since they were looked for. */
  async #storeKeys(request: StoreRequest, hasPages: boolean): Promise<number[]> {
    const store = (at: MemberIndex) => this.#dependencies.replicas.runStep(at, 'store', request);
    if (!hasPages) return (await this.#step(store)).flat();
    const { self } = this.#context.view;
    const others = await this.#step(async (at) => (at === self ? [] : await store(at)));
    const own = await this.#step(async (at) => (at === self ? await store(at) : []));
    return [...others, ...own].flat();
  }

  async #send({ bytes, outline }: Records): Promise<SentRecords> {
    const { payloads } = this.#dependencies;
    const payload = drawId(this.#context.random);
    this.#payloadIds.push(payload);
    await this.#step(payloads.spread(this.#members, payload, asBuffer(bytes)));
    return { keyspace: this.#batch.keyspace, parcel: payload, outline };
  }

  /** Resolves with the last of the dots. */
  async #takeDots(count: number): Promise<Dot> {
    const { actor } = this.#context;
    while (actor.isStale) await actor.renewed();
    for (let taken = 0; taken < count; taken++) actor.nextCounter();
    return actor.last;
  }

  #listWatermarks(): Stamp['watermarks'] {
    const { fromSlot, keyspace, toSlot } = this.#batch;
    const listed: [Slot, VersionVector][] = [];
    for (let slot = fromSlot; slot <= toSlot; slot++) {
      const watermark = this.#context.watermarks.watermarkOf({ keyspace, slot });
      if (watermark !== listed.at(-1)?.[1]) listed.push([slot, watermark]);
    }
    return listed;
  }

  /** A batch that a flush has overtaken is loaded again, so that it follows the flush. */
  #refuseFlushed(dot: Dot): void {
    if (!covers(this.#context.watermarks.keyspaceWatermarkOf(this.#batch.keyspace), dot)) return;
    const why = 'the keyspace was flushed while a batch was loaded';
    throw new KvorumError('OVERLOADED', why, 'Send the batch again.');
  }

  /** Runs a step on the remaining replicas, and resolves with the results of those that succeed. */
  async #step<Result>(run: (member: MemberIndex) => Promise<Result>): Promise<Result[]> {
    const outcomes = await Promise.allSettled(this.#members.map(run));
    const results: Result[] = [];
    let failure: KvorumError | undefined;
    this.#members = this.#members.filter((member, at) => {
      const outcome = outcomes[at] as PromiseSettledResult<Result>;
      if (outcome.status === 'fulfilled') return results.push(outcome.value) > 0;
      if (!(outcome.reason instanceof KvorumError)) throw outcome.reason;
      // A coordinator that cannot store the batch leaves it to another primary.
      if (member === this.#context.view.self) throw outcome.reason;
      failure = outcome.reason;
      const fields = { member: this.#context.view.nameOf(member), why: failure.message };
      this.#context.log.info('table not loaded', fields);
      return false;
    });
    this.#requireQuorum(failure);
    return results;
  }

  /** Uses the current topology, so a migration that has advanced gets no batch that it misses. */
  #requireQuorum(failure: KvorumError | undefined): void {
    const { view } = this.#context;
    const shortage = findMissingCopies(view, this.#batch, this.#members);
    if (shortage !== undefined) throw failure ?? shortage;
    if (this.#members.includes(view.self)) return;
    const why = `${view.nameOf(view.self)} has no replica of the batch's slots`;
    throw new KvorumError('NOT_ENOUGH_REPLICAS', why, 'Send the batch again.');
  }

  /** Resolves with whether the leader has written the key. */
  async #logChunk(chunk: Chunk): Promise<boolean> {
    const { keyspace, time } = this.#batch;
    const task = { kind: 'load', chunk, time, keepsValue: true } as const;
    const command = { kind: 'pages', slot: slotOf(chunk.key), task } as const;
    const [isWritten] = await this.#dependencies.runOnPages(keyspace, command);
    return isWritten === 1;
  }

  /** Resolves with whether this attempt or an earlier attempt has written the key. */
  async #logHead(chunk: Chunk): Promise<boolean> {
    if (await this.#logChunk(chunk)) return true;
    const { engine, replica } = this.#context;
    const at = { keyspace: this.#batch.keyspace, slot: slotOf(chunk.key), key: chunk.key };
    const { siblings } = replica.objectOf(at, (await engine.get(at))?.value);
    return siblings.map(idOf).includes(idOfLoadedChunk(chunk, this.#batch.time));
  }
}

/** Shared memory returns from a job as another object, which PayloadMemory would not recognize. */
function locateRecords(records: Records, output: Buffer): Records {
  const { buffer, byteOffset, length } = records.bytes;
  if (!(buffer instanceof SharedArrayBuffer)) return records;
  return { ...records, bytes: Buffer.from(output.buffer, byteOffset, length) };
}

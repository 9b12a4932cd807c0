// Runs compactions one at a time. After every flush and every compaction, the compactor plans the
// next step, runs it as a background job, and installs the result with a single manifest update.
// This keeps the number of tables small and their disk usage bounded. The inputs are kept until the
// result is installed and no reader pins them.
//
// If an input cannot be read, the job fails with CORRUPTION, or with IO_ERROR for an unreadable
// sector. The compactor then verifies the inputs one by one, marks the corrupt tables as suspects
// and continues without them, so that intact tables need not wait for a repair. A result is
// discarded if the job has read a table that has become a suspect since, because the repair may
// have corrected the digests of slots to exclude that table.
//
// A compaction that may not fit on the disk is not started, because it would take the remaining
// space from the log and flushes, and then fail anyway. While space is low, or if no planned step
// fits, the compactor runs small steps that free space instead (freeing-plan.ts). Tables with many
// dead bytes are rewritten (reclaim-plan.ts) when nothing else is due, before a small store is
// merged, or with top priority while space is low. The steps that free dropped slots
// (drop-reclaimer.ts) come before these.

import { hasCode } from '../../../base/errors.ts';
import type { Host, Job } from '../../../base/host/host.ts';
import { sumBytes } from '../../../base/lists/sums.ts';
import { BackgroundLoop } from '../background-loop.ts';
import { faultOf } from '../disk-fault.ts';
import type { RemovalRetention } from '../engine.ts';
import type { DamageFinding } from '../health/damage-findings.ts';
import { AWAITED_JOB_PACE, type JobHost, startPacedJob } from '../paced-job.ts';
import { damageOf, type ScrubRequest, type ScrubVerdict } from '../scrub/scrub-job.ts';
import { fileOf } from '../storage-errors.ts';
import { hasEarlierFormat, restoreTableInfo, type TableInfo, tableName } from '../table-entry.ts';
import type { LiveTable } from '../tables/table-set.ts';
import type { TableStore } from '../tables/table-store.ts';
import type { CompactionDone, CompactionJob, CompactionResult } from './compaction-job.ts';
import {
  bytesWithValuesOf,
  type CompactionPlan,
  type PlanOptions,
  planCompaction,
  planRewrite,
} from './compaction-plan.ts';
import { planFreeing } from './freeing-plan.ts';
import type { Reclaimer } from './reclaimer.ts';
import {
  bytesToMove,
  type CompactionStep,
  hasMuchGarbage,
  movesOf,
  planRelocation,
  stepsOf,
} from './relocation.ts';
import { planRelease } from './removal-retention.ts';

export interface CompactorDependencies {
  readonly host: Pick<Host, 'clock' | 'log'> & JobHost;
  readonly tables: TableStore;
  readonly options: CompactorOptions;
  readonly reclaimer: Reclaimer;
  /** Values of this length or more are in value files. */
  readonly largeValueBytes: number;
  /** Returns the time up to which expired values are stripped (see Engine.setExpiryHorizon). */
  readonly horizonMs: () => number;
  readonly retention: () => RemovalRetention;
  /** Disk space that one compaction may use, in bytes. */
  readonly bytesMax: () => number;
  /** The same for a step that frees dropped slots. */
  readonly freeingBytesMax: () => number;
  /** Whether freeing space has priority. */
  readonly isSpaceLow: () => boolean;
  /** Returns the minimum rate of the compaction job, in bytes per second (see PacedJobRequest). */
  readonly leastPace: () => number;
  /** Called in the same event-loop tick in which the outputs replace the inputs. */
  readonly onCompacted: () => void;
}

export interface CompactorOptions extends PlanOptions {
  /** Which outputs a compaction reads back before its inputs are deleted: all or a sample. */
  readonly verifies: CompactionJob['verifies'];
}

/** While space is short, dropped slots are freed before merges that are less urgent than this. */
const DEFERRABLE_URGENCY = 2;
const SPACE_RETRY_MS = 1_000;
/** While space is low, conversions may use up this share of the room of one compaction in total. */
const CONVERSION_GROWTH_SHARE = 1 / 8;
/** Number of dropped tables that one step deletes, because it closes all of them in one tick. */
const DROPPED_TABLES_MAX = 256;
/**
 * Installing a step, finding dropped tables and planning each look at every table. With more tables
 * than this, they run in separate ticks.
 */
const TABLES_WITHOUT_PAUSE_MAX = 1_000;

interface FinishedCompaction {
  readonly plan: CompactionPlan;
  readonly job: CompactionJob;
  readonly result: CompactionDone;
  /** The sequence up to which all writes were in tables when the step was planned. */
  readonly flushedSequence: number;
}

/** Size of the value files that compaction writes, as a multiple of the target table size. */
const VALUE_FILE_TABLES = 4;

export class Compactor {
  readonly loop: BackgroundLoop;
  readonly #dependencies: CompactorDependencies;
  #current: { readonly compaction: Job; readonly plan: CompactionPlan } | undefined;
  /** The running job that verifies an input of a failed compaction. */
  #check: Job | undefined;
  /** A compaction whose outputs are durable but not installed yet. */
  #finished: FinishedCompaction | undefined;
  /** The callers of runBetweenSteps() that wait for their turn. */
  readonly #waitingWork: (() => Promise<unknown>)[] = [];
  #isWaitingForSpace = false;
  /** The bytes by which conversions have enlarged the data since space has been low. */
  #conversionGrowth = 0;
  readonly #counts = {
    compactions: 0,
    compactionBytesRead: 0,
    compactionBytesWritten: 0,
    valueBytesMoved: 0,
    expiredBytesStripped: 0,
    compactionBytesFreed: 0,
  };

  constructor(parts: CompactorDependencies) {
    this.#dependencies = parts;
    this.loop = new BackgroundLoop(parts.host, 'compaction', () => this.#compactOnce());
  }

  get counts() {
    return { compactionsRunning: this.#current === undefined ? 0 : 1, ...this.#counts };
  }

  /** Cancels the running compaction and resolves when it has finished. */
  async stop(): Promise<void> {
    const stopped = this.loop.stop();
    this.#current?.compaction.cancel();
    this.#check?.cancel();
    await stopped;
    await this.#runWaitingWork();
  }

  /** Runs `work` while no step is running or planned. Rejects as it does, or with CLOSED. */
  runBetweenSteps<Result>(work: () => Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      const run = async () => {
        this.loop.throwIfStopped();
        return await work();
      };
      this.loop.throwIfStopped();
      this.#waitingWork.push(() => run().then(resolve, reject));
      this.loop.poke();
    });
  }

  /**
   * Runs the queued work. Work queued meanwhile waits for the next step, so compactions continue.
   */
  async #runWaitingWork(): Promise<void> {
    for (const run of this.#waitingWork.splice(0)) await run();
  }

  /**
   * Signals that there may be work because of a new table or a new drop. Cancels a running
   * compaction if one of its inputs has been dropped completely.
   */
  poke(): void {
    const { settled } = this.#dependencies.tables.drops;
    if (this.#current?.plan.inputs.some((table) => settled.hidesTable(table))) {
      this.#current.compaction.cancel();
    }
    this.loop.poke();
  }

  async #compactOnce(): Promise<boolean> {
    if (this.#finished === undefined) {
      if (this.#waitingWork.length > 0) await this.#runWaitingWork();
      if (this.#hasManyTables) await this.#yieldToRequests();
      await this.#dependencies.reclaimer.prepare();
      if (await this.#removeDropped()) return true;
      if (this.#hasManyTables) await this.#yieldToRequests();
      const steps = this.#dueSteps();
      const step = this.#stepWithRoom(steps);
      if (step === undefined && steps.length === 0 && !this.#dependencies.isSpaceLow())
        return false;
      this.#logMissingSpace(step === undefined ? steps.at(-1) : undefined);
      if (step === undefined) {
        await this.loop.sleep(SPACE_RETRY_MS);
        return true;
      }
      this.#finished = await this.#run(step);
    }
    if (this.#finished !== undefined) await this.#install(this.#finished);
    return true;
  }

  #leastPaceOf({ kind }: CompactionPlan): number {
    const { leastPace, reclaimer } = this.#dependencies;
    const awaitedPace = this.#waitingWork.length > 0 ? AWAITED_JOB_PACE : 0;
    // A drop may cause the rewrite of all data, which must give way to reads too.
    return Math.max(leastPace(), awaitedPace, kind === 'dropped' ? 0 : reclaimer.leastPace);
  }

  get #hasManyTables(): boolean {
    return this.#dependencies.tables.set.all.length > TABLES_WITHOUT_PAUSE_MAX;
  }

  async #yieldToRequests(): Promise<void> {
    await this.loop.sleep(1);
    this.loop.throwIfStopped();
  }

  /**
   * Deletes tables whose entries are all dropped or abandoned, without reading them. Returns
   * whether any table was deleted.
   */
  async #removeDropped(): Promise<boolean> {
    const { host, onCompacted, tables } = this.#dependencies;
    const dropped = tables.droppedTables.slice(0, DROPPED_TABLES_MAX);
    const unneeded = dropped.length > 0 ? dropped : tables.abandonedTables;
    if (unneeded.length === 0) return false;
    const removed = unneeded.map(({ number }) => number);
    const droppedValues = dropped.flatMap(({ values }) => values);
    await tables.install({ added: [], removed, droppedValues }, onCompacted);
    host.log.info('dropped', { tables: removed.length });
    return true;
  }

  /**
   * Returns the steps that are due, best first. The remaining steps are alternatives that need less
   * space.
   */
  #dueSteps(): CompactionStep[] {
    const { isSpaceLow, options, reclaimer, retention, tables } = this.#dependencies;
    // Intact tables and suspects must come from the same table set. A removal is omitted where no
    // suspect overlaps it, so no suspect may be missing from the list.
    const { infos } = tables.set;
    const { sound, suspects } = infos;
    const plan = planCompaction(infos, options);
    const files = tables.values.readable;
    const mayRelocate = tables.isDamaged || hasMuchGarbage(sound, files);
    const relocation = mayRelocate ? planRelocation(sound, suspects, files) : undefined;
    const usual = [...stepsOf(reclaimer.planBefore(plan), undefined), ...stepsOf(plan, relocation)];
    const release = planRelease({ sound, suspects }, retention(), options.lastLevel);
    const reclaim = stepsOf(reclaimer.plan() ?? release, undefined);
    const repair = stepsOf(this.#planRepair(), undefined);
    const dropStep = reclaimer.drops.plan();
    const dropped = dropStep === undefined ? [] : [dropStep];
    if (isSpaceLow()) return [...dropped, ...reclaim, ...usual, ...repair];
    const goesFirst = reclaimer.drops.isSpaceShort && (plan?.urgency ?? 0) < DEFERRABLE_URGENCY;
    return goesFirst
      ? [...dropped, ...usual, ...repair, ...reclaim]
      : [...usual, ...repair, ...dropped, ...reclaim];
  }

  /** Plans to remove references to a damaged value file, which is deleted with the last of them. */
  #planRepair(): CompactionPlan | undefined {
    const { tables } = this.#dependencies;
    const table = tables.findTableWithLostValues();
    if (table === undefined) return undefined;
    const masks = tables.set.infos.levels.newerOverlapping(table);
    return { ...planRewrite('reclaim', table), masks };
  }

  /**
   * Selects the first step that fits on the disk. While space is low, a step that frees space is
   * preferred; otherwise it is used only if none of `steps` fits. A conversion may free dead bytes
   * or enlarge its table, so conversions continue on a full disk only while they cost little space.
   */
  #stepWithRoom(steps: readonly CompactionStep[]): CompactionStep | undefined {
    const { bytesMax, isSpaceLow, options, tables } = this.#dependencies;
    if (!isSpaceLow()) this.#conversionGrowth = 0;
    const mayConvert = this.#conversionGrowth <= CONVERSION_GROWTH_SHARE * bytesMax();
    const usual = steps.find((each) => {
      return this.#hasRoomFor(each) && (mayConvert || !isConversion(each.plan));
    });
    if (!isSpaceLow() && (usual !== undefined || steps.length === 0)) return usual;
    if (usual?.plan.kind === 'dropped') return usual;
    if (usual?.plan.kind === 'reclaim' && !isConversion(usual.plan)) return usual;
    const plan = planFreeing(tables.set.infos, options, bytesMax());
    return plan === undefined ? usual : { plan, filesToEvacuate: new Set() };
  }

  /**
   * Whether the step fits on the disk. Tables of earlier formats can grow by about 15 %, for which
   * `bytesMax` leaves enough room.
   */
  #hasRoomFor({ plan, filesToEvacuate }: CompactionStep): boolean {
    const { inputs, neededBytes = sumBytes(inputs) } = plan;
    const { bytesMax, freeingBytesMax } = this.#dependencies;
    const roomBytes = plan.kind === 'dropped' ? freeingBytesMax() : bytesMax();
    return neededBytes + bytesToMove(inputs, filesToEvacuate) <= roomBytes;
  }

  /**
   * Logs a warning when a step starts waiting for space. `waiting` is the step that does not fit on
   * the disk, if any.
   */
  #logMissingSpace(waiting: CompactionStep | undefined): void {
    if (waiting !== undefined && !this.#isWaitingForSpace) {
      const neededBytes = sumBytes(waiting.plan.inputs);
      this.#dependencies.host.log.warn('compaction-waits-for-space', { neededBytes });
    }
    this.#isWaitingForSpace = waiting !== undefined;
  }

  /**
   * Runs the step's job. Resolves with undefined if the job was cancelled or an input was corrupt,
   * in which case a new plan is needed.
   */
  async #run({ plan, filesToEvacuate }: CompactionStep): Promise<FinishedCompaction | undefined> {
    const { host, tables } = this.#dependencies;
    const job = this.#jobOf(plan, filesToEvacuate);
    const { flushedSequence } = tables.manifest;
    const compaction = startPacedJob(host, {
      name: 'compaction',
      kind: 'compaction',
      order: job,
      leastPace: () => this.#leastPaceOf(plan),
    });
    this.#current = { compaction, plan };
    try {
      const answer = (await compaction.done) as CompactionResult;
      this.loop.throwIfStopped();
      if (answer.kind === 'cancelled') return undefined;
      const result = { ...answer, tables: answer.tables.map(restoreTableInfo) };
      return { plan, job, result, flushedSequence };
    } catch (error) {
      if (hasCode(error, 'JOB_FAILED')) await this.#removeOutputs(job);
      if (!isInputError(error, plan) || !(await this.#markSuspects(plan))) throw error;
      return undefined;
    } finally {
      this.#current = undefined;
    }
  }

  #removeOutputs({ numbersFrom, moves }: CompactionJob): Promise<void> {
    const { tables } = this.#dependencies;
    return tables.removeUnfinished(numbersFrom, moves.numbersFrom + moves.numbersCount);
  }

  #jobOf(plan: CompactionPlan, givenUp: ReadonlySet<number>): CompactionJob {
    const { horizonMs, largeValueBytes, options, tables } = this.#dependencies;
    const { inputs, masks = [], numbersCount, outputs, tableBytesMax } = plan;
    const moves = movesOf(inputs, givenUp, VALUE_FILE_TABLES * options.tableBytesTarget);
    return {
      inputs,
      masks,
      outputs,
      tableBytesMax,
      numbersFrom: tables.takeNumbers(numbersCount),
      numbersCount,
      moves: { ...moves, largeValueBytes, numbersFrom: tables.takeNumbers(moves.numbersCount) },
      compressedFromLevel: options.lastLevel,
      verifies: options.verifies,
      drops: tables.drops.settled.drops(),
      droppedUpTo: tables.drops.settledUpTo,
      horizonMs: horizonMs(),
      retention: this.#dependencies.retention(),
    };
  }

  async #install({ plan, job, result, flushedSequence }: FinishedCompaction): Promise<void> {
    const { host, onCompacted, reclaimer, tables } = this.#dependencies;
    const removed = plan.inputs.map(({ number }) => number);
    const change = { added: result.tables, removed, droppedValues: result.droppedValues };
    const installed = (isInstalled: boolean) => {
      this.#finished = undefined;
      if (isInstalled && plan.masks?.length) {
        reclaimer.estimator.recordMasked(result.tables, flushedSequence);
      }
      onCompacted();
    };
    try {
      const isInstalled = await tables.installIfSound(tablesReadBy(plan), change, installed);
      if (!isInstalled) return await this.#removeOutputs(job);
    } catch (error) {
      // The outputs do not read back as they were written. The inputs still exist, so the step is
      // planned again.
      if (hasCode(error, 'CORRUPTION')) this.#finished = undefined;
      throw error;
    }
    const { bytesRead, bytesStripped, bytesWritten, entriesDropped, moved } = result;
    for (const number of moved.unreadable) {
      tables.values.quarantine(number, { why: 'a value cannot be read', foundBy: 'compaction' });
    }
    this.#counts.compactions += 1;
    this.#counts.valueBytesMoved += moved.bytesMoved;
    this.#counts.compactionBytesRead += bytesRead;
    this.#counts.compactionBytesWritten += bytesWritten;
    const { kind, inputs } = plan;
    this.#counts.expiredBytesStripped += bytesStripped;
    const bytesFreed = bytesWithValuesOf(inputs) - bytesWithValuesOf(result.tables);
    this.#counts.compactionBytesFreed += Math.max(0, bytesFreed);
    if (isConversion(plan)) this.#conversionGrowth -= bytesFreed;
    const counts = { inputs: inputs.length, outputs: result.tables.length, entriesDropped };
    const bytes = { bytesRead, bytesWritten, bytesStripped, valueBytesMoved: moved.bytesMoved };
    host.log.info('compacted', { kind, ...counts, ...bytes });
  }

  /**
   * Verifies the inputs and marks the corrupt tables as suspects. Returns whether any table was
   * corrupt.
   */
  async #markSuspects(plan: CompactionPlan): Promise<boolean> {
    const { tables } = this.#dependencies;
    const numbers = new Set(tablesReadBy(plan).map(({ number }) => number));
    const suspects: DamageFinding[] = [];
    for (const table of tables.set.all) {
      const { number } = table.info;
      const why = numbers.has(number) ? await this.#findDamage(table) : undefined;
      if (why !== undefined) suspects.push({ file: tableName(number), why, foundBy: 'compaction' });
    }
    if (suspects.length === 0) return false;
    await tables.install({ added: [], removed: [], suspects }, this.#dependencies.onCompacted);
    return true;
  }

  /** Resolves with what is wrong with the table, if anything. */
  async #findDamage({ content, info }: LiveTable): Promise<string | undefined> {
    this.loop.throwIfStopped();
    if (content instanceof Error) return content.message;
    const order: ScrubRequest = { kind: 'table', number: info.number };
    this.#check = this.#dependencies.host.jobs.start('scrub', order);
    return damageOf((await this.#check.done) as ScrubVerdict);
  }
}

/**
 * Whether the job failed because it could not read an input, rather than because of its outputs.
 */
function isInputError(error: unknown, plan: CompactionPlan): boolean {
  if (hasCode(error, 'CORRUPTION')) return true;
  if (!hasCode(error, 'IO_ERROR') || faultOf(error) !== 'failing') return false;
  return tablesReadBy(plan).some(({ number }) => tableName(number) === fileOf(error));
}

/** Whether the step rewrites a table of an earlier format, whose dead bytes are unknown. */
function isConversion({ kind, inputs }: CompactionPlan): boolean {
  return kind === 'reclaim' && inputs.some(hasEarlierFormat);
}

function tablesReadBy({ inputs, masks = [] }: CompactionPlan): TableInfo[] {
  return [...inputs, ...masks];
}

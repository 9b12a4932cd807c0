// Decides when the space of dropped slots is freed; drop-plan.ts decides how. A migration releases
// slots in tranches, and each tranche has a part of every value file and of the newer tables. So
// these files are rewritten once, after the last tranche, unless space is short.
//
// On an idle or crowded node, the same steps free the overwritten values in value files.

import type { SpaceWatch } from '../space-watch.ts';
import type { TableStore } from '../tables/table-store.ts';
import type { CompactionPlan, PlanOptions } from './compaction-plan.ts';
import type { DeadBytesEstimator } from './dead-bytes.ts';
import {
  chooseBatch,
  type DropLimits,
  estimateBatchBytes,
  findDroppedFiles,
  planDroppedTable,
  planEvacuation,
} from './drop-plan.ts';
import {
  type CompactionStep,
  findMovableFiles,
  hasMuchGarbage,
  type ValueFileInfo,
} from './relocation.ts';

export interface DropReclaimerDependencies {
  readonly tables: TableStore;
  readonly estimator: DeadBytesEstimator;
  readonly space: Pick<SpaceWatch, 'freeingBytesMax' | 'isLow' | 'isNearlyLowAfter'>;
  readonly options: PlanOptions;
}

/** A file is rewritten if this share of it is dropped, which writes 19 bytes per freed byte. */
const DROPPED_SHARE_MIN = 1 / 20;
/** While writes are rejected, this share is enough, because little space lets them resume. */
const LOW_SPACE_SHARE_MIN = 1 / 100;
/** The values that one step moves, in full-size tables. Other compactions wait for the step. */
const MOVED_TABLES_MAX = 8;

export class DropReclaimer {
  /** Whether further slots will be released (Engine.expectReleases). */
  expectsReleases = false;
  /** The sequence of the last drop of released slots. */
  releasedUpTo = 0;
  /** If set, value files are evacuated while more than this share of them is garbage. */
  garbageShare: number | undefined;
  readonly #dependencies: DropReclaimerDependencies;
  /** The value files that are being evacuated. They free space only when all values are gone. */
  #batch: ReadonlySet<number> = new Set();

  constructor(dependencies: DropReclaimerDependencies) {
    this.#dependencies = dependencies;
  }

  /** Estimated bytes of dropped slots in tables and value files. */
  get droppedBytes(): number {
    const { estimator, tables } = this.#dependencies;
    const { droppedValueBytes } = tables.manifest;
    let bytes = estimator.totals().dropped;
    for (const { number } of tables.values.readable) bytes += droppedValueBytes?.get(number) ?? 0;
    return bytes;
  }

  /** Whether the dropped bytes are significant for the space that is left. */
  get isSpaceShort(): boolean {
    return this.#dependencies.space.isNearlyLowAfter(this.droppedBytes);
  }

  /** Whether plan() may return a step. */
  get isDue(): boolean {
    if (this.#mustWait) return false;
    return this.#planTable() !== undefined || this.#findFiles().length > 0;
  }

  /** Returns the next step, if any is due. */
  plan(): CompactionStep | undefined {
    if (this.#mustWait) return undefined;
    const plan = this.#planTable();
    return plan === undefined ? this.#planEvacuation() : { plan, filesToEvacuate: new Set() };
  }

  get #mustWait(): boolean {
    const { tables } = this.#dependencies;
    // While a snapshot keeps the replaced files, each rewrite takes space instead of freeing it.
    if (this.isSpaceShort) return tables.hasPinnedObsoleteTables;
    return this.expectsReleases || this.releasedUpTo > tables.drops.settledUpTo;
  }

  get #limits(): DropLimits {
    const { freeingBytesMax, isLow } = this.#dependencies.space;
    return {
      roomBytes: freeingBytesMax,
      shareMin: isLow ? LOW_SPACE_SHARE_MIN : DROPPED_SHARE_MIN,
    };
  }

  #planTable(): CompactionPlan | undefined {
    const { estimator, tables } = this.#dependencies;
    const state = { ...tables.set.infos, dead: estimator.estimates, drops: tables.drops.settled };
    return planDroppedTable(state, this.#limits);
  }

  /** Returns the files that are worth evacuating, and those whose evacuation has begun. */
  #findFiles(): ValueFileInfo[] {
    const { manifest, set, values } = this.#dependencies.tables;
    const { readable } = values;
    const state = {
      sound: set.infos.sound,
      files: readable,
      droppedBytes: manifest.droppedValueBytes,
    };
    const due = findDroppedFiles(state, this.#limits);
    const begun = readable.filter(({ number }) => this.#batch.has(number));
    return [...new Set([...due, ...this.#findFilesWithGarbage(), ...begun])];
  }

  #findFilesWithGarbage(): ValueFileInfo[] {
    const { set, values } = this.#dependencies.tables;
    const { sound, suspects } = set.infos;
    const shareMin = this.garbageShare;
    if (shareMin === undefined || !hasMuchGarbage(sound, values.readable, shareMin)) return [];
    const files = findMovableFiles(sound, suspects, values.readable);
    const droppedBytes = new Map(files.map((file) => [file.number, file.bytes - file.liveBytes]));
    const due = findDroppedFiles({ sound, files, droppedBytes }, { ...this.#limits, shareMin });
    const numbers = new Set(due.map(({ number }) => number));
    return values.readable.filter(({ number }) => numbers.has(number));
  }

  #planEvacuation(): CompactionStep | undefined {
    const { options, tables } = this.#dependencies;
    const due = this.#findFiles();
    if (due.length === 0) return undefined;
    const { sound, suspects } = tables.set.infos;
    const files = findMovableFiles(sound, suspects, due);
    const { roomBytes } = this.#limits;
    let batch = files.filter(({ number }) => this.#batch.has(number));
    if (batch.length === 0 || estimateBatchBytes(sound, batch) > roomBytes) {
      batch = chooseBatch(sound, files, roomBytes);
      this.#batch = new Set(batch.map(({ number }) => number));
    }
    return planEvacuation(sound, batch, MOVED_TABLES_MAX * options.tableBytesTarget);
  }
}

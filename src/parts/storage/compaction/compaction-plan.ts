// Decides what to compact next. The strategy is lazy levelling: tiering at the top, where most
// writes happen, and one levelled run at the bottom, where most data is (Dayan & Idreos:
// "Dostoevsky", SIGMOD 2018). It works in regions of bounded size (Cassandra's unified strategy,
// CEP-26).
//
//   level 0      [--------------]  [--------------]  flushed tables, each over all keys
//   level 18     [ a   ][ b    ]                     a run merged from fanOut flushed tables
//   level 19     [  ][  ][ ][  ]                     an older one, merged from fanOut such runs
//   level 20     [][][][][][][][][][][][][][][][]    the last level: one run with most of the data
//
// There are four kinds of steps. Each works within one region, so it needs free space for only a
// few tables:
//
//   flushed   level 0 has fanOut tables: all of them are merged into one run
//   tier      fanOut runs of similar size overlap in a region: they are merged there into one run,
//             fanOut times as dense
//   bottom    the levels above the last one have 1/fanOut of its size: the region where most of
//             that data lies over the least data is merged into it; a small store is merged whole
//   split     a tier or bottom step would exceed STEP_TABLES_MAX: a wide table is divided first
//
// Each byte is therefore written once per tier, and finally once more together with about fanOut
// bytes of the last level. The tables take at most 1 + 1/fanOut times the size of the last level. A
// read checks at most fanOut - 1 tables per tier, and their filters rule out nearly all of them.
//
// Levels only express age: for one key, the entry at the lower level is newer. An output goes to
// the deepest level above all older data in its region, so that free level numbers do not run out.
//
// A removal is omitted from an output at the last level unless a suspect (a corrupt table that is
// left untouched) overlaps it. This is safe because no other table can have an older entry for the
// key: an intact table that is neither an input nor deeper is newer, as are memtables; a deeper
// table would have kept the output above the last level; and a table that becomes a suspect during
// the compaction was in one of those two groups.
//
// Data above the last level may make an equal amount of data in the last level obsolete. The weight
// that triggers the bottom step therefore includes the size of large values in value files, and
// counts each removal as an average last-level entry, because that is what the removal may free.

import { assert } from '../../../base/assert.ts';
import { sumBytes, sumOf } from '../../../base/lists/sums.ts';
import type { TableInfo, TableKey } from '../table-entry.ts';
import { type Level, TableLevels } from '../table-levels.ts';
import {
  bytesWithin,
  contains,
  distinctRegionsOf,
  halvesOf,
  intersects,
  keyAt,
  type Region,
  regionOf,
  type Span,
  spanOf,
  spansWithin,
  splitIntoRegions,
} from './key-region.ts';

export interface PlanOptions {
  /**
   * Number of runs that are merged per tier, and the size ratio of the last level to everything
   * above it. With 4, the tables take 1.25 times the size of the data, and reads check few runs.
   */
  readonly fanOut: number;
  /**
   * Approximate size of the output tables. It bounds the free space and the time that a step needs.
   */
  readonly tableBytesTarget: number;
  /**
   * Number of the deepest level, which holds most of the data. It is small, because readers visit
   * every level.
   */
  readonly lastLevel: number;
}

export const PLAN_DEFAULTS: PlanOptions = {
  fanOut: 4,
  tableBytesTarget: 64 * 1024 * 1024,
  lastLevel: 20,
};

export interface CompactionPlan {
  /**
   * The kind of step. `relocation` is planned in relocation.ts, `reclaim` in reclaim-plan.ts,
   * `dropped` in drop-plan.ts, and the other kinds in this file.
   */
  readonly kind: 'flushed' | 'tier' | 'bottom' | 'dropped' | 'split' | 'relocation' | 'reclaim';
  readonly inputs: readonly TableInfo[];
  /** Newer tables that are read but not rewritten. Input entries that they replace are omitted. */
  readonly masks?: readonly TableInfo[];
  /** Estimated size of the outputs, if it is known to be less than that of the inputs. */
  readonly neededBytes?: number;
  /** The key ranges of the output tables. A range without entries gets no table. */
  readonly outputs: readonly PlannedOutput[];
  /** Number of file numbers to reserve. */
  readonly numbersCount: number;
  /** Size at which an output table is closed and its range continues in a new table. */
  readonly tableBytesMax: number;
  /** How overdue the step is: 1 means just due, and fanOut means far behind. */
  readonly urgency: number;
}

export interface PlannedOutput {
  /** First key of the range, which ends where the next range begins. */
  readonly from: TableKey;
  readonly level: number;
  /**
   * Whether no other table can have an older entry for these keys, so that removals can be omitted.
   */
  readonly isBottom: boolean;
}

/** A step whose outputs are not planned yet. */
export interface Step {
  readonly kind: CompactionPlan['kind'];
  readonly inputs: readonly TableInfo[];
  readonly urgency: number;
  /** The region from which the inputs were chosen, if any. */
  readonly region?: Region;
}

/**
 * Preferred size of a step, in full-size tables. A split aims at it. If all data fits within this
 * size, everything is merged at once.
 */
const STEP_TABLES_PREFERRED = 8;
/**
 * Maximum size of a step within a region, in full-size tables. Only a region of a single slot can
 * exceed it. A lower limit costs more splits, each of which writes a table once more.
 */
const STEP_TABLES_MAX = 16;

export interface TablesToPlan {
  readonly sound: readonly TableInfo[];
  /** Corrupt tables. They are not compacted and may have older entries at any level. */
  readonly suspects: readonly TableInfo[];
  /** The index of `sound`, if the caller has one. */
  readonly levels?: TableLevels;
}

/**
 * Plans the most urgent compaction step for the intact tables. Returns undefined if no step is due.
 */
export function planCompaction(
  tables: TablesToPlan,
  options: PlanOptions = PLAN_DEFAULTS,
): CompactionPlan | undefined {
  const stacks = new TableStacks(tables, options.lastLevel);
  const steps = [
    flushedStep(stacks, options),
    tierStep(stacks, options),
    bottomStep(stacks, options),
  ];
  let maximum: Step | undefined;
  for (const step of steps) {
    if (step !== undefined && step.urgency > (maximum?.urgency ?? 0)) maximum = step;
  }
  if (maximum === undefined) return undefined;
  const plan = planSplit(maximum, stacks, options) ?? planOutputs(maximum, stacks, options);
  if (plan.outputs.every(({ level }) => level > 0)) return plan;
  // No level is free for the output. Merging everything above the last level into one run frees
  // levels.
  return planOutputs({ ...maximum, inputs: stacks.above }, stacks, options);
}

function flushedStep({ flushed }: TableStacks, { fanOut }: PlanOptions): Step | undefined {
  if (flushed.length < fanOut) return undefined;
  // The urgency is squared so that this step does not wait for other kinds, because every read must
  // check every level-0 table.
  return { kind: 'flushed', inputs: flushed, urgency: (flushed.length / fanOut) ** 2 };
}

/**
 * Returns the step for the region in which the most runs of similar density overlap. Ties go to the
 * smallest step.
 */
function tierStep(stacks: TableStacks, { fanOut }: PlanOptions): Step | undefined {
  let best: Step | undefined;
  for (const { region, column } of stacks.upperColumns) {
    if (column.length < fanOut) continue;
    for (const runs of groupSimilarRuns(column, region, fanOut)) {
      if (runs.length < fanOut) continue;
      const inputs = tablesOf(runs);
      const urgency = stacks.heightOf(runs) / fanOut;
      const step: Step = { kind: 'tier', inputs, urgency, region };
      if (step.urgency >= 1 && isBetter(step, best)) best = step;
    }
  }
  return best;
}

function isBetter(step: Step, other: Step | undefined): boolean {
  if (other === undefined || step.urgency > other.urgency) return true;
  return step.urgency === other.urgency && sumBytes(step.inputs) < sumBytes(other.inputs);
}

/**
 * Groups consecutive runs whose sizes round to the same power of `fanOut`. A column of 2 × `fanOut`
 * runs forms one group regardless of their sizes.
 */
function groupSimilarRuns(
  column: Column,
  region: Region,
  fanOut: number,
): (readonly TableInfo[])[][] {
  if (column.length >= 2 * fanOut) return [[...column]];
  const groups: (readonly TableInfo[])[][] = [];
  let tierBefore: number | undefined;
  for (const run of column) {
    const bytes = sumOf(run, (table) => bytesWithin(table, region));
    const tier = Math.round(Math.log(bytes) / Math.log(fanOut));
    if (tier === tierBefore) groups.at(-1)?.push(run);
    else groups.push([run]);
    tierBefore = tier;
  }
  return groups;
}

function bottomStep(stacks: TableStacks, options: PlanOptions): Step | undefined {
  const { fanOut, tableBytesTarget } = options;
  const { above, aboveBytes, flushed, last, lastBytes } = stacks;
  if (lastBytes === 0) return firstBottomStep(stacks, options);
  const urgency = (stacks.weightOf(above) / stacks.weightOf(last)) * fanOut;
  if (urgency < 1) return undefined;
  const small = STEP_TABLES_PREFERRED * tableBytesTarget;
  if (aboveBytes + lastBytes <= small) return { kind: 'bottom', inputs: stacks.all, urgency };
  let best: { readonly step: Step; readonly share: number } | undefined;
  for (const { region, column } of stacks.upperColumns) {
    const above = tablesOf(column);
    if (above.length === 0) continue;
    const inputs = [...above, ...stacks.lastIn(region)];
    // Prefer regions with much data above the last level and little data in it.
    const share = stacks.weightOf(above) / sumBytes(inputs);
    const step: Step = { kind: 'bottom', inputs, urgency, region };
    if (share > (best?.share ?? 0)) best = { step, share };
  }
  // If all data above the last level is at level 0, merge it into a run first.
  return best?.step ?? { kind: 'flushed', inputs: flushed, urgency };
}

/**
 * Returns the step that merges all tables into the last level while that level is still empty. A
 * single table without removals can serve as the last level, so it is left unchanged.
 */
function firstBottomStep(stacks: TableStacks, { fanOut }: PlanOptions): Step | undefined {
  const isAtRest = stacks.all.every(({ removals }) => removals === 0);
  if (stacks.all.length < 2 && isAtRest) return undefined;
  return { kind: 'bottom', inputs: stacks.all, urgency: Math.max(1, stacks.all.length / fanOut) };
}

/**
 * Returns the split that must precede a step that is too large. It divides the oldest table that
 * spans both halves of the step's region, because no newer table there can be merged without it.
 */
function planSplit(
  { inputs, region, urgency }: Step,
  stacks: TableStacks,
  options: PlanOptions,
): CompactionPlan | undefined {
  const { tableBytesTarget } = options;
  if (region === undefined || region.to - region.from === 1) return undefined;
  if (sumBytes(inputs) <= STEP_TABLES_MAX * tableBytesTarget) return undefined;
  const table = stacks.oldestAcross(region);
  const tables = [...new Set([table, ...inputs])];
  const regions = halvesOf(region)
    .flatMap((half) => splitIntoRegions(tables, STEP_TABLES_PREFERRED * tableBytesTarget, half))
    .filter((each) => intersects(each, spanOf(table)));
  return planOutputs({ kind: 'split', inputs: [table], urgency }, stacks, options, regions);
}

/**
 * Plans the outputs of a step. `regions` are the output ranges, which by default yield tables of
 * the target size.
 */
export function planOutputs(
  { kind, inputs, urgency }: Step,
  stacks: TableStacks,
  { tableBytesTarget, lastLevel }: PlanOptions,
  regions: readonly Region[] = splitIntoRegions(inputs, tableBytesTarget),
): CompactionPlan {
  // A table that is not an input is newer than all inputs, or at a deeper level.
  const deepest = inputs.reduce((most, { level }) => Math.max(most, level), 0);
  const spans = spansWithin(inputs, regions);
  const outputs = regions.map((region, index) => {
    const span = spans[index] as Span;
    const level = stacks.deepestOver(span, deepest);
    const isBottom = level === lastLevel && !stacks.hasSuspectOver(span);
    return { from: keyAt(region.from), level, isBottom };
  });
  const tableBytesMax = 2 * tableBytesTarget;
  const spare = 2 * Math.ceil(sumBytes(inputs) / tableBytesMax);
  return {
    kind,
    inputs,
    outputs,
    numbersCount: outputs.length + spare,
    tableBytesMax,
    urgency,
  };
}

/** Plans a step that rewrites one table at its current level. */
export function planRewrite(kind: CompactionPlan['kind'], table: TableInfo): CompactionPlan {
  const outputs = [{ from: table.firstKey, level: table.level, isBottom: false }];
  const tableBytesMax = Number.POSITIVE_INFINITY;
  return { kind, inputs: [table], outputs, numbersCount: 1, tableBytesMax, urgency: 1 };
}

/** The runs above the last level that lie within a region, newest first; see columnOf(). */
export type Column = readonly (readonly TableInfo[])[];

export interface RegionColumn {
  readonly region: Region;
  readonly column: Column;
}

/** Shows how the current tables overlap in a region. */
export class TableStacks {
  readonly all: readonly TableInfo[];
  readonly flushed: readonly TableInfo[];
  /** Tables of the last level, in the order of their keys. */
  readonly last: readonly TableInfo[];
  readonly lastBytes: number;
  /** Tables above the last level. */
  readonly above: readonly TableInfo[];
  readonly aboveBytes: number;
  /** The columns of the distinct regions of all tables between level 0 and the last level. */
  readonly upperColumns: readonly RegionColumn[];
  /** The non-empty levels from 1 on, in ascending order. */
  readonly #levels: readonly Level[];
  /** The non-empty levels between level 0 and the last level, oldest first. */
  readonly #upperLevels: readonly Level[];
  readonly #last: Level | undefined;
  readonly #lastLevel: number;
  /** Average size of an entry of the last level, large values included. */
  readonly #lastEntryBytes: number;
  readonly #suspectSpans: readonly Span[];

  /** The corrupt tables in `suspects` are not part of any level. */
  constructor(tables: TablesToPlan, lastLevel: number) {
    const { sound, suspects, levels = TableLevels.of(sound) } = tables;
    this.all = sound;
    this.#suspectSpans = suspects.map(spanOf);
    this.flushed = levels.flushed;
    this.#lastLevel = lastLevel;
    this.#levels = levels.levels;
    this.#upperLevels = this.#levels.filter(({ level }) => level < lastLevel).reverse();
    this.#last = this.#levels.find(({ level }) => level === lastLevel);
    this.last = this.#last?.tables ?? [];
    this.lastBytes = sumBytes(this.last);
    const lastEntries = sumOf(this.last, ({ entries }) => entries);
    this.#lastEntryBytes = bytesWithValuesOf(this.last) / Math.max(1, lastEntries);
    this.above = sound.filter(({ level }) => level < lastLevel);
    this.aboveBytes = sumBytes(this.above);
    const upperRegions = distinctRegionsOf(this.above.filter(({ level }) => level > 0));
    this.upperColumns = upperRegions.map((region) => ({ region, column: this.columnOf(region) }));
  }

  /** Returns the last-level tables that overlap the region. */
  lastIn(region: Region): readonly TableInfo[] {
    return this.#last?.within(region) ?? [];
  }

  /**
   * Returns the runs above the last level that lie completely within the region, newest first. Runs
   * are collected from the oldest upwards, stopping at the first run that extends beyond the
   * region. The returned runs can be merged with each other, or with the last level below them.
   */
  columnOf(region: Region): Column {
    const column: (readonly TableInfo[])[] = [];
    for (const level of this.#upperLevels) {
      if (level.crosses(region)) break;
      const run = level.within(region);
      if (run.length > 0) column.unshift(run);
    }
    return column;
  }

  /**
   * Returns the deepest table above the last level with exactly this region (see `upperColumns`).
   */
  oldestAcross(region: Region): TableInfo {
    const table = this.#levels
      .filter(({ level }) => level < this.#lastLevel)
      .flatMap((level) => level.within(region))
      .findLast((each) => contains(region, regionOf(each)) && contains(regionOf(each), region));
    assert(table !== undefined, 'an upper region is the region of a table');
    return table;
  }

  /**
   * Returns the deepest level at which an output with this span is still above all overlapping
   * tables that are deeper than `level`.
   */
  deepestOver(span: Span, level: number): number {
    const below = this.#levels.find((each) => each.level > level && each.intersects(span));
    return below === undefined ? this.#lastLevel : below.level - 1;
  }

  hasSuspectOver(span: Span): boolean {
    return this.#suspectSpans.some((suspect) => intersects(suspect, span));
  }

  /**
   * Returns the size of the tables and their large values, plus the average size of a last-level
   * entry for each removal.
   */
  weightOf(tables: readonly TableInfo[]): number {
    const removals = sumOf(tables, (table) => table.removals);
    return bytesWithValuesOf(tables) + removals * this.#lastEntryBytes;
  }

  /**
   * Returns the maximum number of these runs that overlap at any slot. Counting levels would be
   * wrong, because levels have gaps. A large slot may have many tables of one run. They count once,
   * or the run would be merged with itself forever.
   */
  heightOf(runs: Column): number {
    const starts: number[] = [];
    const ends: number[] = [];
    for (const run of runs) {
      let reached = 0;
      for (const table of run) {
        const { from, to } = spanOf(table);
        if (to === reached) continue;
        starts.push(Math.max(from, reached));
        ends.push(to);
        reached = to;
      }
    }
    starts.sort((a, b) => a - b);
    ends.sort((a, b) => a - b);
    let maximum = 0;
    let ended = 0;
    starts.forEach((start, begun) => {
      while ((ends[ended] as number) <= start) ended += 1;
      maximum = Math.max(maximum, begun + 1 - ended);
    });
    return maximum;
  }
}

export function tablesOf(runs: Column): TableInfo[] {
  // This is several times faster than flat().
  return ([] as TableInfo[]).concat(...runs);
}

/** Returns the size of the tables plus the large values that they refer to. */
export function bytesWithValuesOf(tables: readonly TableInfo[]): number {
  return sumBytes(tables) + valueBytesOf(tables);
}

/** A table may refer to thousands of value files, so its sum is computed once. */
const valueBytesByTable = new WeakMap<TableInfo, number>();

/** Returns the size of the large values that the tables refer to. */
export function valueBytesOf(tables: readonly TableInfo[]): number {
  let sum = 0;
  for (const table of tables) {
    if (table.values.length === 0) continue;
    sum += valueBytesByTable.getOrInsertComputed(table, ({ values }) => sumBytes(values));
  }
  return sum;
}

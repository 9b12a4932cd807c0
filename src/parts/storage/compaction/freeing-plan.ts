// Decides what to compact while disk space is low. The normal planner waits until the upper levels
// reach a quarter of the last level's size, and then merges a large table with everything below it.
// A nearly full disk has no room for that, and because writes are rejected, the normal plan would
// never become due.
//
// This planner therefore assumes that every entry above the last level makes one last-level entry
// obsolete, as a removal does, and keeps its steps as small as possible. To do so, it splits tables
// along a grid of regions, each small enough that all its data can be merged in one step:
//
//   merge   merges a region into the last level if that frees enough, or if too many runs overlap;
//           the region with the largest share of entries above the last level comes first
//   flush   merges the oldest tables of level 0 into a run that is cut along the grid
//   split   rewrites a larger table, cut along the grid
//
// Each step leaves less data or smaller tables above the last level, so the process terminates.

import { sumBytes, sumOf } from '../../../base/lists/sums.ts';
import type { TableInfo } from '../table-entry.ts';
import {
  type CompactionPlan,
  type PlanOptions,
  planOutputs,
  type Step,
  TableStacks,
  type TablesToPlan,
  tablesOf,
} from './compaction-plan.ts';
import {
  distinctRegionsOf,
  indexesOverlapping,
  type Region,
  spanOf,
  spansWithin,
  splitIntoRegions,
} from './key-region.ts';

/**
 * Maximum ratio of last-level entries to entries above them at which a merge is due. At this ratio,
 * the merge frees 3 % of what it reads.
 */
const ENTRIES_BELOW_MAX = 32;
/**
 * Number of overlapping runs above the last level at which they are merged even if that frees
 * nothing, so that free level numbers do not run out.
 */
const RUNS_MAX = 4;
/** Size of a grid region, as a multiple of the target table size. */
const TABLES_PER_GRID_REGION = 2;
/**
 * Maximum number of outputs of a step. The grid of a terabyte has 8,000 regions, and installing so
 * many tables at once would delay requests. Later steps split the outputs further.
 */
const OUTPUTS_MAX = 128;

/**
 * Plans the next step that needs at most `roomBytes` and frees space, either directly or by
 * enabling later steps. Returns undefined if there is no such step.
 */
export function planFreeing(
  tables: TablesToPlan,
  options: PlanOptions,
  roomBytes: number,
): CompactionPlan | undefined {
  const stacks = new TableStacks(tables, options.lastLevel);
  const merge = mergeStep(stacks, roomBytes);
  if (merge !== undefined) return planOutputs(merge, stacks, options);
  const grid = splitIntoRegions(stacks.all, TABLES_PER_GRID_REGION * options.tableBytesTarget);
  for (const step of [flushedStep(stacks, roomBytes), splitStep(stacks, roomBytes, grid)]) {
    if (step === undefined) continue;
    const plan = planOutputs(step, stacks, options, coarsen(overlappedRegions(grid, step.inputs)));
    // An output at level 0 means that no level is free, so other tables must be merged first.
    if (plan.outputs.every(({ level }) => level > 0)) return plan;
  }
  return undefined;
}

function mergeStep(stacks: TableStacks, roomBytes: number): Step | undefined {
  let best: { readonly inputs: readonly TableInfo[]; readonly share: number } | undefined;
  // A last-level table may cover a larger region than the tables above it.
  const lastColumns = distinctRegionsOf(stacks.last).map((region) => {
    return { region, column: stacks.columnOf(region) };
  });
  for (const { region, column } of [...stacks.upperColumns, ...lastColumns]) {
    if (column.length === 0) continue;
    const above = tablesOf(column);
    const below = stacks.lastIn(region);
    const isDue = column.length >= RUNS_MAX || mayFree(above, below);
    if (!isDue) continue;
    const inputs = [...above, ...below];
    const share = entriesOf(above) / entriesOf(inputs);
    if (sumBytes(inputs) <= roomBytes && share > (best?.share ?? 0)) best = { inputs, share };
  }
  return best && { kind: 'bottom', inputs: best.inputs, urgency: 1 };
}

/**
 * Returns a step for the oldest level-0 tables that fit. Choosing newer tables would put them below
 * older tables.
 */
function flushedStep({ flushed }: TableStacks, roomBytes: number): Step | undefined {
  const inOrder = flushed.toSorted((a, b) => a.sequenceMax - b.sequenceMax);
  let bytes = 0;
  const isBeyond = ({ bytes: more }: TableInfo) => {
    bytes += more;
    return bytes > roomBytes;
  };
  const end = inOrder.findIndex(isBeyond);
  const inputs = end < 0 ? inOrder : inOrder.slice(0, end);
  return inputs.length === 0 ? undefined : { kind: 'flushed', inputs, urgency: 1 };
}

function splitStep(
  { above }: TableStacks,
  roomBytes: number,
  grid: readonly Region[],
): Step | undefined {
  const coarse = above.find((table) => {
    if (table.level === 0 || table.bytes > roomBytes) return false;
    const { first, end } = indexesOverlapping(grid, spanOf(table));
    return end - first > 1;
  });
  return coarse && { kind: 'tier', inputs: [coarse], urgency: 1 };
}

/** Returns the grid regions that any of the tables overlaps. */
function overlappedRegions(grid: readonly Region[], tables: readonly TableInfo[]): Region[] {
  const spans = spansWithin(tables, grid);
  return grid.filter((_, index) => spans[index]!.from < spans[index]!.to);
}

/** Replaces the narrowest regions with the regions around them, until few enough are left. */
function coarsen(regions: readonly Region[]): readonly Region[] {
  let left = regions;
  for (let width = 2; left.length > OUTPUTS_MAX; width *= 2) {
    const widened = left.map((region) => {
      const from = region.from - (region.from % width);
      return region.to - region.from < width ? { from, to: from + width } : region;
    });
    left = widened.filter(({ from }, index) => from !== widened[index - 1]?.from);
  }
  return left;
}

function mayFree(above: readonly TableInfo[], below: readonly TableInfo[]): boolean {
  return above.length > 0 && entriesOf(above) * ENTRIES_BELOW_MAX >= entriesOf(below);
}

function entriesOf(tables: readonly TableInfo[]): number {
  return sumOf(tables, ({ entries }) => entries);
}

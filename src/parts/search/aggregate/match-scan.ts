// The first stage of an aggregation, which turns the matches of the query into rows.
//
// A query sees a snapshot, for which the index keeps replaced documents. So the scan never waits
// for a document or a client: it holds such rows back until it has ended. Other rows go straight
// into the first GROUPBY or SORTBY, so that a facet takes no memory for its matches.

import { type Steps, sortInSteps } from '../../datatypes/steps.ts';
import type { DocumentStore } from '../document-store.ts';
import { type CollectOptions, compareKeys, findHits } from '../hits.ts';
import type { Visibility } from '../selection/matches.ts';
import { COSTS } from '../work-meter.ts';
import type { Plan } from './plan.ts';
import type { RowLoader } from './row-loader.ts';
import { ROW_BYTES, Row, type RowStream, type StageContext } from './rows.ts';
import { UNREAD } from './values.ts';

/** The strings in these cells belong to the index. */
const CELL_BYTES = 16;

export interface ScanOptions extends Visibility {
  readonly plan: Plan;
  readonly loader: RowLoader;
  onMatch(key: string): void;
}

interface Scan {
  /** Even finished steps refer to the index, which a waiting cursor must not keep in memory. */
  steps: Steps<void> | undefined;
  /** Each step adds rows to this list. */
  readonly found: Row[];
}

export function scanMatches(
  store: DocumentStore,
  options: ScanOptions,
  context: StageContext,
): RowStream {
  const { plan, loader, onMatch, mayRead, nowMs, snapshot } = options;
  const { search } = plan.request;
  const found: Row[] = [];
  const hitOptions: CollectOptions = {
    nowMs,
    mayRead,
    snapshot,
    isScored: search.hasScores,
    collect(hit, document) {
      onMatch(hit.key);
      found.push(new Row(hit.key, hit.digest, loader.takeFromIndex(store, hit, document)));
    },
  };
  function* scan(): Steps<void> {
    // Documents that earlier snapshots have kept would otherwise count in the scores.
    yield* store.reclaim();
    yield* findHits(store, search, hitOptions);
  }
  return emitMatches(plan, { steps: scan(), found }, context);
}

/** Without a later order, rows are ordered by key. */
function* emitMatches(plan: Plan, scan: Scan, context: StageContext): RowStream {
  const { found } = scan;
  const { meter, memory } = context;
  const { needsOrder, readSlots } = inspectFirstStages(plan);
  const isNearest = plan.request.search.query.nearest !== undefined;
  const rowBytes = ROW_BYTES + CELL_BYTES * plan.width;
  let waiting: Row[] = [];
  try {
    for (let isDone = false; !isDone; yield) {
      isDone = scan.steps?.next().done !== false;
      context.total += found.length;
      for (const row of found.splice(0)) {
        if (needsOrder || readSlots.some((slot) => row.cells[slot] === UNREAD)) {
          memory.add(rowBytes);
          waiting.push(row);
        } else yield row;
        meter.charge(COSTS.visit);
        if (meter.isStepOver()) yield;
      }
    }
  } finally {
    scan.steps?.return();
    scan.steps = undefined;
  }
  if (isNearest || !needsOrder) waiting.reverse();
  else waiting = yield* sortInSteps(waiting, (one, other) => compareKeys(other, one));
  while (waiting.length > 0) {
    memory.add(-rowBytes);
    yield waiting.pop();
    meter.charge(COSTS.visit);
    if (meter.isStepOver()) yield;
  }
}

/** Looks at the stages up to the first that takes all rows before it passes on any. */
function inspectFirstStages({ stages }: Plan): { needsOrder: boolean; readSlots: number[] } {
  const readSlots: number[] = [];
  for (const stage of stages) {
    if (stage.kind === 'compute') continue;
    if (stage.kind === 'read') {
      if (stage.count > 0) readSlots.push(...stage.slots);
    } else if (stage.kind === 'group') {
      return { needsOrder: stage.reducers.some(({ needsOrder }) => needsOrder), readSlots };
    } else return { needsOrder: stage.kind !== 'sort' && stage.count > 0, readSlots };
  }
  return { needsOrder: true, readSlots };
}

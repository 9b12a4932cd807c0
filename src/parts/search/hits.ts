// Runs the filter of a query on a snapshot of an index, and defines the order of its hits.

import type { Steps } from '../datatypes/steps.ts';
import type { Value } from './analysis.ts';
import type { KeyFilter } from './clause-binder.ts';
import { ClauseBinder } from './clause-binder.ts';
import type { Document, DocumentStore } from './document-store.ts';
import { findCandidates, measureProbe, NO_MATCH } from './matchers.ts';
import type { SearchRequest } from './search-request.ts';
import { COSTS, WorkMeter } from './work-meter.ts';

const NO_DISTANCES: readonly number[] = [];

export interface Hit {
  readonly key: string;
  readonly digest: number;
  readonly score: number;
  /** One distance for each probe of the request. */
  readonly distances: readonly (number | undefined)[];
  readonly sortValue: Value | undefined;
}

export interface Visibility {
  /** Documents that have expired by this time are left out. */
  readonly nowMs: number;
  /**
   * Leaves out the other keys, which then affect neither the scores nor the limit of expansions. So
   * all words count as equally rare, and all documents as equally long.
   */
  readonly mayRead?: KeyFilter | undefined;
}

/** Calls `collect` for each document that passes the filter, in no particular order. */
export function* findHits(
  store: DocumentStore,
  request: SearchRequest,
  { nowMs, mayRead, collect }: Visibility & { collect(hit: Hit): void },
): Steps<void> {
  const { keys, probes, query } = request;
  const snapshot = store.openSnapshot();
  try {
    const meter = new WorkMeter();
    const binder = new ClauseBinder(store, meter, { mayRead, scoring: query.scoring });
    const root = yield* binder.bind(query.filter);
    const lists = yield* findCandidates(store, root);
    const seen = lists.length > 1 ? new Set<Document>() : undefined;
    for (const { documents } of lists) {
      // Later entries are newer than the snapshot.
      const { length } = documents;
      for (let at = 0; at < length; at++) {
        meter.charge(COSTS.visit);
        if (meter.isStepOver()) yield;
        const document = documents[at] as Document;
        if (!snapshot.contains(document) || document.expiresAtMs <= nowMs) continue;
        if (seen?.has(document) || keys?.has(document.key) === false) continue;
        seen?.add(document);
        binder.watches.scan(document);
        const score = root.score(document);
        if (score === NO_MATCH) continue;
        meter.charge(4 * COSTS.visit);
        if (mayRead?.(document.key) === false) continue;
        const distances =
          probes.length === 0
            ? NO_DISTANCES
            : probes.map((each) => measureProbe(meter, each, document));
        if (query.nearest !== undefined && distances[0] === undefined) continue;
        const column = request.sortOrder?.column;
        collect({
          key: document.key,
          digest: document.digest,
          score: binder.finishScore(root, score, document),
          distances,
          sortValue:
            column?.kind === 'distance'
              ? distances[column.probe]
              : column && store.getSortValue(document, column.field.ordinal),
        });
      }
    }
  } finally {
    snapshot.close();
  }
}

export type HitOrder = (one: Hit, other: Hit) => number;

/**
 * Returns the order of the results: that of SORTBY, else by distance for KNN, else by score.
 * Documents without the sorted field come last in both directions.
 */
export function chooseOrder({ sortOrder, query }: SearchRequest): HitOrder {
  if (sortOrder !== undefined) {
    const sign = sortOrder.isDescending ? -1 : 1;
    return (one, other) =>
      compareValues(one.sortValue, other.sortValue, sign) || sign * compareKeys(one, other);
  }
  if (query.nearest !== undefined) return compareDistances;
  return (one, other) => compareValues(one.score, other.score, -1) || compareKeys(one, other);
}

export function compareDistances(one: Hit, other: Hit): number {
  return compareValues(one.distances[0], other.distances[0], 1) || compareKeys(one, other);
}

function compareValues(one: Value | undefined, other: Value | undefined, sign: number): number {
  const lacksOne = one === undefined || Number.isNaN(one);
  const lacksOther = other === undefined || Number.isNaN(other);
  if (lacksOne || lacksOther) return Number(lacksOne) - Number(lacksOther);
  return one === other ? 0 : one < other ? -sign : sign;
}

/**
 * Ties are broken by key, so that all nodes return the same pages. Shorter keys come first, which
 * puts numbered keys in the order of their creation, as Redis does.
 */
function compareKeys({ key: one }: Hit, { key: other }: Hit): number {
  return one.length - other.length || (one < other ? -1 : Number(one > other));
}

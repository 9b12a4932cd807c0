// Asks the other nodes whether they have built an index, so that FT.INFO calls it complete only if
// a query through any node finds it built.

import { sleep } from '../../../base/host/host.ts';
import { BOOLEAN } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import { optional, record, TEXT } from '../../../dynamo/protocol/field-codec.ts';
import { formatIndexRecord, type IndexRecord } from '../../topology/index-records.ts';
import type { SearchDependencies } from './search-context.ts';

/** The first release that builds an index without a query, and knows this call. */
const INDEX_SURVEY_RELEASE = 8;
/** A node that does not respond within this time is left out, like a node that is down. */
const RESPONSE_MS_MAX = 2_000;
const POLL_MS = 100;

export interface BuildState {
  readonly isBuilding: boolean;
  /** The reason if the index does not fit. */
  readonly overflow: string | undefined;
}

const COMPLETE: BuildState = { isBuilding: false, overflow: undefined };

/** The request is a formatted record. The receiver begins to build that index if it has not yet. */
export const BUILD_INDEX = new PeerCall('build-index', {
  request: TEXT,
  response: record<BuildState>({ isBuilding: BOOLEAN, overflow: optional(TEXT) }),
});

export interface Survey {
  /** Returns the latest definition of the index, which may change during the survey. */
  readonly findRecord: () => IndexRecord | undefined;
  /** The monotonic time until which the survey waits for builds. */
  readonly endMs: number;
}

/** Returns the state of the other live nodes together. */
export async function surveyBuilds(
  { clock, map, servers }: SearchDependencies,
  { findRecord, endMs }: Survey,
): Promise<BuildState> {
  for (; ; await sleep(clock, POLL_MS)) {
    const latest = findRecord();
    if (latest === undefined || !map.hasRelease(INDEX_SURVEY_RELEASE)) return COMPLETE;
    const request = BUILD_INDEX.encode(formatIndexRecord(latest));
    const states = (await servers.broadcast(request, { budgetMs: RESPONSE_MS_MAX })) ?? [];
    const overflowed = states.find(({ overflow }) => overflow !== undefined);
    const state = overflowed ?? states.find(({ isBuilding }) => isBuilding) ?? COMPLETE;
    if (!state.isBuilding || clock.monotonicMs() >= endMs) return state;
  }
}

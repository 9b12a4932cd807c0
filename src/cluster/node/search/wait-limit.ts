// Refuses a query whose index cannot catch up soon. While writes to its keys keep arriving, each
// pass may take longer than the previous pass, and waiting clients would only pile up. Otherwise a
// wait has an end, as after an import or a restart, so only the query's own timeout limits it.

import { printable } from '../../../base/byte-text.ts';
import { KvorumError } from '../../../base/errors.ts';
import { ALL_SLOTS } from '../../../base/ids.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import { isPage } from '../../../dynamo/protocol/page-keys.ts';
import { PrefixSet } from '../feed/prefix-set.ts';
import type { HeldIndex } from './held-index.ts';
import type { SearchContext } from './search-context.ts';

const WAIT_MS_MAX = 4_000;
/** An interval counts toward the limit if this node has stored a key of the index in it. */
const SAMPLE_MS = 500;
/** Beyond this restraint of background work, a build gets only a small share of the node. */
const OVERLOAD_RESTRAINT = 0.5;

interface Wait {
  readonly checkActive: () => void;
  readonly isReady: () => boolean;
}

/** Returns a function like `checkActive` that also throws OVERLOADED and OUT_OF_MEMORY. */
export function limitWait(context: SearchContext, index: HeldIndex, wait: Wait): () => void {
  const { budget, clock, engine } = context;
  let sampledMs = clock.monotonicMs();
  let sequence = engine.lastSequence();
  let countedMs = 0;
  return () => {
    wait.checkActive();
    const nowMs = clock.monotonicMs();
    if (nowMs - sampledMs < SAMPLE_MS) return;
    const hasWrites = hasCoveredWrites(context, index, sequence);
    const isBehind = hasWrites && (wait.isReady() || budget.restraint >= OVERLOAD_RESTRAINT);
    // The build of an index that has overflowed will probably fail again.
    if (isBehind || index.overflow !== undefined) countedMs += nowMs - sampledMs;
    sampledMs = nowMs;
    sequence = engine.lastSequence();
    if (countedMs >= WAIT_MS_MAX) throw index.overflow?.error ?? describeLag(context, index);
  };
}

/** Whether this node may have written a key with a prefix of the index after the sequence. */
function hasCoveredWrites({ engine, map }: SearchContext, index: HeldIndex, since: number) {
  if (engine.lastSequence() === since) return false;
  const keyspace = map.topology.keyspaces.find(
    (each) => databaseOf(each) === index.record.database,
  );
  if (keyspace === undefined) return false;
  const prefixes = new PrefixSet(index.definition.prefixes);
  const range = { keyspace: keyspace.number, ...ALL_SLOTS };
  const keys = engine.recentKeys(range, since, (key) => prefixes.covers(key));
  // The engine remembers only so many keys.
  return keys === undefined || Iterator.from(keys).some((at) => !isPage(at));
}

function describeLag({ map }: SearchContext, { definition }: HeldIndex): KvorumError {
  const name = printable(Buffer.from(definition.name, 'latin1'));
  const why =
    `the index ${name} on node ${map.nameOf(map.self)} has not caught up with the writes ` +
    `within ${WAIT_MS_MAX / 1000} seconds`;
  const fix = 'Try again, and write to the indexed keys more slowly if the error persists.';
  return new KvorumError('OVERLOADED', why, fix);
}

// Refuses a query whose index cannot catch up soon. While writes keep arriving, each pass may take
// longer than the previous pass, and waiting clients would only pile up. Without writes, a wait has
// an end, as after an import, so only the query's own timeout limits it.

import { printable } from '../../../base/byte-text.ts';
import { KvorumError } from '../../../base/errors.ts';
import type { HeldIndex } from './held-index.ts';
import type { SearchContext } from './search-context.ts';

const WAIT_MS_MAX = 4_000;
/** An interval counts toward the limit if this node has stored a write in it. */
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
    const hasWrites = engine.lastSequence() > sequence;
    const isBehind = hasWrites && (wait.isReady() || budget.restraint >= OVERLOAD_RESTRAINT);
    // The build of an index that has overflowed will probably fail again.
    if (isBehind || index.overflow !== undefined) countedMs += nowMs - sampledMs;
    sampledMs = nowMs;
    sequence = engine.lastSequence();
    if (countedMs >= WAIT_MS_MAX) throw index.overflow?.error ?? describeLag(context, index);
  };
}

function describeLag({ map }: SearchContext, { definition }: HeldIndex): KvorumError {
  const name = printable(Buffer.from(definition.name, 'latin1'));
  const why =
    `the index ${name} on node ${map.nameOf(map.self)} has not caught up with the writes ` +
    `within ${WAIT_MS_MAX / 1000} seconds`;
  const fix = 'Try again, and write to the indexed keys more slowly if the error persists.';
  return new KvorumError('OVERLOADED', why, fix);
}

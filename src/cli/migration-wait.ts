// Waits for a slot migration and prints its progress, for the commands that have `--wait`.

import { fetchJson, type HttpFlags } from '../admin/http-request.ts';
import type { TopologyReport } from '../node/store.ts';
import { formatBlockingNodes, formatMigration } from './migration-format.ts';
import { printNote } from './output.ts';

/**
 * Default timeout of a topology change. It exceeds the 10 seconds that the voters have to decide.
 */
export const CHANGE_TIMEOUT = '15s';
/** Interval between progress polls. */
const POLL_MS = 500;
const RETRY_MS = 5_000;
/** Interval between progress messages. */
const PROGRESS_PERIOD_MS = 2_000;

/** Polls the topology until it satisfies `isFinished`, and returns it. */
export async function waitForMigration(
  flags: HttpFlags,
  initial: TopologyReport,
  isFinished: (topology: TopologyReport) => boolean,
): Promise<TopologyReport> {
  return await pollWithProgress(flags, initial, {
    fetch: () => fetchJson(flags, '/v1/topology') as Promise<TopologyReport>,
    isFinished,
    describe: ({ moves }) =>
      moves && [formatMigration(moves), ...formatBlockingNodes(moves)].join('\n'),
  });
}

interface Polling<State> {
  fetch(): Promise<State>;
  isFinished(state: State): boolean;
  /** Returns the progress message, or undefined if there is nothing to report. */
  describe(state: State): string | undefined;
}

/** Polls a state until it is finished, and returns it. */
export async function pollWithProgress<State>(
  flags: HttpFlags,
  initial: State,
  { describe, fetch, isFinished }: Polling<State>,
): Promise<State> {
  let state = initial;
  let printedMs = performance.now();
  while (!isFinished(state)) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    state = await retryOnce(fetch);
    const message = describe(state);
    if (flags.json || message === undefined) continue;
    if (performance.now() - printedMs < PROGRESS_PERIOD_MS) continue;
    printedMs = performance.now();
    printNote(message);
  }
  return state;
}

/** Retries a failed request once, because the node may be overloaded or restarting. */
async function retryOnce<Answer>(request: () => Promise<Answer>): Promise<Answer> {
  try {
    return await request();
  } catch {
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    return await request();
  }
}

// A closed-loop load generator: each connection sends a batch of requests, waits for all replies,
// and then sends the next batch. It measures the peak rate at a given concurrency.

import { type Endpoint, LoadConnection } from './load-connection.ts';
import { LoadFigures } from './load-figures.ts';
import type { Workload } from './request.ts';

export interface ClosedLoopOptions {
  readonly connections: number;
  /** The number of requests in a batch. */
  readonly pipeline: number;
  /** Duration of the load in seconds. By default the load runs until the workload is complete. */
  readonly seconds?: number;
}

export interface ClosedLoopResult {
  readonly figures: LoadFigures;
  /** Seconds from the start of the load until the last reply. */
  readonly seconds: number;
}

/** A load ends if no operation succeeds for this long. */
const STALL_MS_MAX = 60_000;

/**
 * Runs the closed-loop load. Rejects if a connection breaks or the server stops making progress.
 */
export async function runClosedLoop(
  endpoint: Endpoint,
  workload: Workload,
  { connections: count, pipeline, seconds = Number.POSITIVE_INFINITY }: ClosedLoopOptions,
): Promise<ClosedLoopResult> {
  const connections = await LoadConnection.openAll(endpoint, count);
  const figures = new LoadFigures();
  const startMs = performance.now();
  const endMs = startMs + seconds * 1_000;
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const fail = (problem: string) => {
    const detail = figures.lastWrongReply || figures.lastError;
    reject(new Error(`${problem} (ports ${endpoint.ports.join(', ')}): ${detail}`));
  };
  let doneBefore = 0;
  const watchdog = setInterval(() => {
    if (figures.done === doneBefore) fail(`no operation succeeded for ${STALL_MS_MAX} ms`);
    doneBefore = figures.done;
  }, STALL_MS_MAX);
  let activeCount = count;
  const sendBatch = (connection: LoadConnection, untilMs = endMs) => {
    if (connection.isClosed) return fail('the server closed a connection');
    const nowMs = performance.now();
    while (nowMs < untilMs && connection.pendingCount < pipeline) {
      const request = workload();
      if (request === undefined) break;
      figures.due += 1;
      connection.add(request, nowMs, figures);
    }
    connection.flush();
    if (connection.pendingCount === 0 && --activeCount === 0) resolve();
  };
  try {
    for (const connection of connections) {
      connection.onProgress = () => sendBatch(connection);
      // The first batch is sent even if a busy machine has delayed it beyond the end.
      sendBatch(connection, Number.POSITIVE_INFINITY);
    }
    await promise;
    return { figures, seconds: (performance.now() - startMs) / 1_000 };
  } finally {
    clearInterval(watchdog);
    for (const connection of connections) connection.close();
  }
}

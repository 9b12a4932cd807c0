// An open-loop load generator: operations are due at a fixed rate, regardless of earlier replies,
// as with many independent users. Latency counts from the time at which an operation was due, so a
// stalled server cannot hide its stall by slowing the generator (coordinated omission).

import { setTimeout as sleep } from 'node:timers/promises';
import { type Endpoint, LoadConnection } from './load-connection.ts';
import type { LoadFigures } from './load-figures.ts';
import type { Request, Workload } from './request.ts';

export interface OpenLoopOptions {
  readonly connections: number;
  readonly perSecond: number;
  readonly seconds: number;
  /** Ends the load before its time. */
  readonly signal?: AbortSignal;
  /** The interval at which due requests are sent. It adds to their latency but saves CPU time. */
  readonly tickMs: number;
  /** The maximum wait for pending operations after the last one was sent. */
  readonly drainMs: number;
  /** Selects the figures that record an operation which is due `offsetMs` after the start. */
  figuresFor(request: Request, offsetMs: number): LoadFigures;
}

/** Operations beyond this backlog on one connection are not sent, and count as unanswered. */
const PENDING_MAX = 2_000;

export async function runOpenLoop(
  endpoint: Endpoint,
  workload: Workload,
  options: OpenLoopOptions,
): Promise<void> {
  const { perSecond, seconds, tickMs, drainMs } = options;
  const connections = await LoadConnection.openAll(endpoint, options.connections);
  for (const connection of connections) connection.onProgress = () => connection.flush();
  const startMs = performance.now();
  const total = perSecond * seconds;
  for (let issued = 0; issued < total && !options.signal?.aborted;) {
    await sleep(tickMs);
    const due = Math.min(total, ((performance.now() - startMs) / 1_000) * perSecond);
    for (; issued < due; issued++) {
      const request = workload();
      if (request === undefined) continue;
      const offsetMs = (issued * 1_000) / perSecond;
      const figures = options.figuresFor(request, offsetMs);
      const connection = connections[issued % connections.length] as LoadConnection;
      figures.due += 1;
      if (connection.pendingCount < PENDING_MAX && !connection.isClosed) {
        connection.add(request, startMs + offsetMs, figures);
      } else {
        figures.unanswered += 1;
        request.onFailure?.();
      }
    }
    for (const connection of connections) connection.flush();
  }
  const endMs = performance.now() + drainMs;
  while (performance.now() < endMs && connections.some((each) => each.pendingCount > 0)) {
    await sleep(tickMs);
  }
  for (const connection of connections) connection.close();
}

// The interface and helpers shared by the workloads of a Redis run (redis-run.ts).

import { ReplyError, type Value } from './redis-client.ts';

export interface Workload {
  /** Violated guarantees, each beginning with the name of its oracle. */
  readonly findings: readonly string[];
  /** Prepares the workload before fault injection begins. */
  prepare(): Promise<void>;
  /** Runs clients during fault injection, until `isFinished` returns true. */
  run(isFinished: () => boolean): Promise<void>;
  /**
   * After the cluster has recovered, checks the outcome and the guarantees of a healthy cluster.
   */
  check(): Promise<void>;
}

/** The outcome of a command. `refused` means that the reply guarantees that nothing was written. */
export type Outcome = 'ok' | 'refused' | 'unknown';

const REFUSED = /^(NOTSENT|NOREPLICAS|TRYAGAIN|CLUSTERDOWN|NOSCRIPT|EXECABORT) /;
const UNKNOWN = /^LOST |\[INDETERMINATE\]$/;

/** Classifies a reply. Throws for an error that no injected fault explains. */
export function outcomeOf(reply: Value): Outcome {
  if (!(reply instanceof ReplyError)) return 'ok';
  if (REFUSED.test(reply.text)) return 'refused';
  if (UNKNOWN.test(reply.text)) return 'unknown';
  throw new Error(`unexpected reply: ${reply.text}`);
}

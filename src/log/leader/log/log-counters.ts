// What the replicated log counts and lists for the metrics of its node.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Command } from '../../../dynamo/protocol/messages/log-commands.ts';

/** A large transaction that has not ended, for operators. */
export interface RunningTransaction {
  readonly keyspace: KeyspaceNumber;
  readonly command: Command;
  readonly runningMs: number;
  /** Number of proposals that wait for the large transactions of its replica group. */
  readonly waiting: number;
}

export interface LogCounters {
  /** Number of elections that this node has won. */
  electionsWon: number;
  /** Number of leaderships that this node has transferred to another member. */
  transfers: number;
  /** Number of groups whose leader on this node makes no progress (leadership/watchdog.ts). */
  stalledGroups: number;
  /** Number of times that a leader on this node has stepped down for lack of progress. */
  stalls: number;
  /** Number of batches that this node has executed as a leader, and of their commands. */
  batches: number;
  commands: number;
  /** Number of times that a batch has looked at a key for its blocked commands (blocking/). */
  probes: number;
  /** Number of times that this node has begun a large transaction (locking/). */
  largeTransactions: number;
  /** Number of times that a batch ran again, by the reason. */
  readonly reruns: { disk: number; newer: number; refused: number };
  /** Number of commands that ran without the log, because it was not available. */
  direct: number;
  readonly acrossGroups: CoordinationCounters;
}

export interface CoordinationCounters {
  /** Number of batches that this node has committed as their coordinator. */
  commits: number;
  /**
   * Number of attempts of commands in such batches, by outcome. The last two kinds are repeated.
   */
  committed: number;
  unknown: number;
  conflict: number;
  failure: number;
  /** Number of records that this node has ended as a leader, in place of their coordinators. */
  recovered: number;
}

export function createLogCounters(): LogCounters {
  return {
    electionsWon: 0,
    transfers: 0,
    stalledGroups: 0,
    stalls: 0,
    batches: 0,
    commands: 0,
    probes: 0,
    largeTransactions: 0,
    reruns: { disk: 0, newer: 0, refused: 0 },
    direct: 0,
    acrossGroups: { commits: 0, committed: 0, unknown: 0, conflict: 0, failure: 0, recovered: 0 },
  };
}

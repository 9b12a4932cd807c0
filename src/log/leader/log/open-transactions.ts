// Reports the open transactions across groups, for the metrics and for `explain`.

import type { IntentSummary } from '../../../dynamo/protocol/messages/log-messages.ts';
import { findOpenRecords } from '../../commit/open-records.ts';
import type { LogState } from '../../raft/log-state.ts';
import type { Group } from './group.ts';

export interface OpenTransactionFigures {
  /** Number of intents and decisions in the logs of this node, as a leader or a follower. */
  readonly records: number;
  /** The age of the oldest record, or 0. */
  readonly oldestMs: number;
  /** Number of keys and pages that are locked on the leaders of this node. */
  readonly lockedKeys: number;
}

export function summarizeOpenTransactions(
  groups: Iterable<Group>,
  nowMs: number,
): OpenTransactionFigures {
  const figures = { records: 0, oldestMs: 0, lockedKeys: 0 };
  for (const { leadership, log } of groups) {
    figures.lockedKeys += leadership?.lockCount ?? 0;
    for (const { record } of findOpenRecords(log.entries)) {
      figures.records += 1;
      figures.oldestMs = Math.max(figures.oldestMs, nowMs - record.loggedMs);
    }
  }
  return figures;
}

/** For a parallel commit, `home` has the members of all other groups, since each group votes. */
export function findIntentOfKey({ entries }: LogState, key: Buffer): IntentSummary | undefined {
  for (const { record } of findOpenRecords(entries)) {
    if (record.kind !== 'intent' || !record.keys.some((each) => each.key.equals(key))) continue;
    const { home, id, loggedMs, peers = [home] } = record;
    const members = [...new Set(peers.flatMap((peer) => peer.members))].sort((a, b) => a - b);
    return { id, loggedMs, home: { ...home, members } };
  }
  return undefined;
}

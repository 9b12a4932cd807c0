// Ends the intents and decisions that their coordinators have left in the log of a leader.

import { printable } from '../../../base/byte-text.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import type { GroupId } from '../../../dynamo/protocol/group-id.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type {
  Decision,
  Intent,
  TransactionId,
} from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import { isPageSpan } from '../../../dynamo/protocol/page-keys.ts';
import { recover } from '../../commit/coordinator.ts';
import { findOpenRecords } from '../../commit/open-records.ts';
import type { LeaderState } from '../execution/leader-state.ts';
import { runProcedure } from '../proposals/commit-calls.ts';

/** The time that a record is left to its coordinator, and the pause between two attempts. */
const FIRST_ATTEMPT_MS = 1_000;
const PAUSE_MS = 200;
/** A warning names at most this many keys, so that it fits into a line of the log. */
const LOGGED_KEYS_MAX = 100;

interface Recovery {
  /** The monotonic time of the next attempt; Infinity during an attempt. */
  dueMs: number;
  /** A group that decides the intent, and has not answered the last inquiry. */
  unreachableHome: GroupId | undefined;
}

export class RecordRecovery {
  readonly #leader: LeaderState;
  #recoveries = new Map<TransactionId, Recovery>();

  constructor(leader: LeaderState) {
    this.#leader = leader;
  }

  unreachableHomeOf(id: TransactionId): GroupId | undefined {
    return this.#recoveries.get(id)?.unreachableHome;
  }

  /** Begins the attempts that are due. A decision counts only once it is committed. */
  review(): void {
    const { context, group } = this.#leader;
    const nowMs = context.clock.monotonicMs();
    const known = this.#recoveries;
    this.#recoveries = new Map();
    for (const { record } of findOpenRecords(group.log.entries, group.raft.committed)) {
      const ageMs = Math.max(0, context.view.wallMs() - record.loggedMs);
      const dueMs = nowMs + FIRST_ATTEMPT_MS - ageMs;
      if (!known.has(record.id) && dueMs <= nowMs) this.#warnOfLoss(record);
      const recovery = known.get(record.id) ?? { dueMs, unreachableHome: undefined };
      this.#recoveries.set(record.id, recovery);
      if (recovery.dueMs <= nowMs) void this.#attempt(record, recovery);
    }
  }

  /**
   * If a majority of one of its groups is lost, a transaction may have ended in one group while the
   * survivors of another have no trace of it. No answer can tell that from an ordinary outcome.
   */
  #warnOfLoss(record: Intent | Decision): void {
    const { context, group } = this.#leader;
    const { log, view } = context;
    const others = record.kind === 'intent' ? (record.peers ?? [record.home]) : record.participants;
    const hasLostMajority = ({ members }: GroupId) => {
      return members.filter((member) => !view.isPresent(member)).length >= majority(members.length);
    };
    if (![group.id, ...others].some(hasLostMajority)) return;
    const entry = group.log.entries.find(({ records }) => records?.includes(record)) as LogEntry;
    const items = record.kind === 'intent' ? record.writes : entry.items;
    const keys: string[] = [];
    for (const reader = new ItemReader(group.id.keyspace, items); reader.next();) {
      if (!isPageSpan(reader.key)) keys.push(printable(reader.key.view()));
    }
    const keyspace = view.keyspace(group.id.keyspace).name;
    const named = keys.slice(0, LOGGED_KEYS_MAX).join(' ');
    log.warn('transaction may be incomplete', { keyspace, count: keys.length, keys: named });
  }

  async #attempt(record: Intent | Decision, recovery: Recovery): Promise<void> {
    const { calls, context, counters, group } = this.#leader;
    recovery.dueMs = Number.POSITIVE_INFINITY;
    await runProcedure(recover(group.id, record), async (call) => {
      const { response } = await calls.call(call);
      if (call.request.kind === 'inquire') {
        const isUnreachable = response === 'unexecuted' || response === 'unknown';
        if (isUnreachable) recovery.unreachableHome = call.group;
        else if (recovery.unreachableHome === call.group) recovery.unreachableHome = undefined;
      }
      if (call.group === group.id && response === 'yes') counters.acrossGroups.recovered += 1;
      return response;
    });
    recovery.dueMs = context.clock.monotonicMs() + PAUSE_MS;
  }
}

// Remembers where the recent transactions across groups stand in this member's log of one group.
// The log forgets a transaction as soon as it has ended, but the choice of a cut must know whether
// a group has ended a transaction or has not begun it (feed/cut-choice.ts).

import { termOf } from '../../../dynamo/causality/position.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type {
  CommitRecord,
  Intent,
  TransactionId,
} from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { GroupId, LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import type {
  LoggedTransaction,
  LogSample,
} from '../../../dynamo/protocol/messages/log-samples.ts';
import { countUpTo, type LogState, lastOf } from '../../raft/log-state.ts';

/** A reader that needs more transactions samples the logs again, which takes less time. */
const ENDED_MAX = 1_024;

interface OpenTransaction extends LoggedTransaction {
  /** Defined until its intent ends. */
  readonly intent: Intent | undefined;
}

interface EndedTransaction extends LoggedTransaction {
  readonly ended: number;
}

export class TransactionHistory {
  readonly #id: GroupId;
  readonly #open = new Map<TransactionId, OpenTransaction>();
  /** In the order of their ends. */
  #ended: EndedTransaction[] = [];
  /** The history has every transaction that has had an open record after this position. */
  #completeAfter = 0;
  /** The position of the last entry that the history has seen. */
  #last: number | undefined;

  constructor(id: GroupId) {
    this.#id = id;
  }

  /** Takes in the new entries of the log. Call it before an entry is applied. */
  follow(log: LogState): void {
    const last = lastOf(log);
    // An election may have replaced entries, and a member may have skipped entries.
    if (this.#last === undefined || this.#last < log.base || termOf(this.#last) !== termOf(last)) {
      this.#open.clear();
      this.#ended = [];
      this.#completeAfter = last;
      this.#last = log.base;
    }
    for (const entry of log.entries.slice(countUpTo(log.entries, this.#last))) {
      if (entry.records !== undefined) this.#addEntry(entry, entry.records);
      this.#last = entry.position;
    }
    if (this.#ended.length < 2 * ENDED_MAX) return;
    const { ended } = this.#ended.splice(0, ENDED_MAX).at(-1) as EndedTransaction;
    this.#completeAfter = Math.max(this.#completeAfter, ended);
  }

  /** Lists the transactions that have had an open record after a position. */
  listAfter(position: number): Pick<LogSample, 'transactions' | 'isComplete'> {
    if (position < this.#completeAfter) return { transactions: [], isComplete: false };
    const from = this.#ended.findLastIndex(({ ended }) => ended <= position) + 1;
    return { transactions: [...this.#ended.slice(from), ...this.#open.values()], isComplete: true };
  }

  #addEntry({ items, position }: LogEntry, records: readonly CommitRecord[]): void {
    const previous = this.#last as number;
    let written: Set<string> | undefined;
    // A commit and an abort have the same record. The keys of an intent stay locked until its end
    // is logged, so the entry has one of them only if it commits the intent.
    const isCommitOf = ({ writes }: Intent) => {
      const [name] = listKeyNames(this.#id, writes).take(1);
      written ??= new Set(listKeyNames(this.#id, items));
      return name !== undefined && written.has(name);
    };
    // A parallel commit ends its intent and opens a decision in the same entry.
    const lastRecords = new Map(records.map((record) => [record.id, record]));
    for (const [id, record] of lastRecords) {
      const known = this.#open.get(id);
      const opened = known?.opened ?? position;
      if (record.kind === 'intent') {
        const others = record.peers ?? [record.home];
        this.#open.set(id, { id, others, opened, committedAfter: undefined, intent: record });
      } else if (record.kind === 'decision') {
        const others = record.participants;
        const committedAfter = known?.committedAfter ?? previous;
        this.#open.set(id, { id, others, opened, committedAfter, intent: undefined });
      } else if (known !== undefined) {
        const { intent, others } = known;
        const committedAfter = intent && isCommitOf(intent) ? previous : known.committedAfter;
        this.#open.delete(id);
        this.#ended.push({ id, others, opened, committedAfter, ended: position });
      }
    }
  }
}

/** Returns a name for each key or page among the items, which is unique in its keyspace. */
export function* listKeyNames({ keyspace }: GroupId, items: Buffer): Generator<string, undefined> {
  for (const reader = new ItemReader(keyspace, items); reader.next();) yield nameOfItem(reader);
}

export function nameOfItem({ key }: ItemReader): string {
  return `${key.slot}:${key.bytes.toString('latin1', key.from, key.from + key.length)}`;
}

// The log as its leader uses it. The Raft core replicates the entries. This file decides when the
// log is too long, and releases an applied entry for trimming once its objects have reached the
// other side of a migration or are also in a later committed entry (unmigrated-entries.ts), and
// once its records have ended or are also in a later entry (record-repeater.ts).

import { KvorumError } from '../../../base/errors.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import { termOf } from '../../../dynamo/causality/position.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import { sizeOfCommitPart } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { EntryCheck, LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { LogPositions } from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import type { SpaceUse } from '../../../parts/storage/engine-key.ts';
import { findOpenRecords, findSettleLimit } from '../../commit/open-records.ts';
import { mayExecute } from '../../raft/leader.ts';
import { bytesOf, epochOf, LOG_BYTES_MAX, lastOf } from '../../raft/log-state.ts';
import type { Driver } from './driver.ts';
import type { Group } from './group.ts';
import type { HandOver } from './hand-over.ts';
import type { LogContext } from './log-context.ts';
import { RecordRepeater } from './record-repeater.ts';
import { RetainedEntries } from './retention.ts';
import { UnmigratedEntries } from './unmigrated-entries.ts';

/** Number of unsettled entries beyond which the leader waits. */
const UNSETTLED_MAX = 512;
/** The pause after the disk has refused an entry that repeats records, which may be large. */
const RETRY_MS = 500;
const NO_ITEMS = Buffer.alloc(0);

export interface LeaderLogDependencies {
  readonly context: LogContext;
  readonly driver: Driver;
  readonly handOver: HandOver;
}

export class LeaderLog {
  readonly copies: UnmigratedEntries;
  readonly retained: RetainedEntries;
  /** The entries up to here are visible, as of the last call of settle(). */
  visible: number;
  /** The entries up to here are settled, or would be without the open records among them. */
  finished: number;
  readonly repeater = new RecordRepeater();
  readonly #context: LogContext;
  readonly #driver: Driver;
  readonly #group: Group;
  /** The entries up to here are applied by a majority, as of the last call of settle(). */
  #applied: number;
  /** When `#applied` last advanced or had nothing to wait for. */
  #progressMs: number;
  /** The position that precedes the first open record, or `#applied`. */
  #settleLimit: number;
  /** The monotonic time before which no records are repeated. */
  #retryMs = Number.NEGATIVE_INFINITY;

  /** `onCopied` is called when an attempt to reach the other side of a migration has ended. */
  constructor(dependencies: LeaderLogDependencies, group: Group, onCopied: () => void) {
    const { context, driver, handOver } = dependencies;
    this.#context = context;
    this.#driver = driver;
    this.#group = group;
    this.copies = new UnmigratedEntries(group, handOver, onCopied);
    this.retained = new RetainedEntries(context.logs.retention, group.log);
    this.visible = group.raft.settled;
    this.finished = group.raft.settled;
    this.#applied = group.raft.settled;
    this.#settleLimit = group.raft.settled;
    this.#progressMs = context.clock.monotonicMs();
  }

  /** Appends an entry. Throws the errors of Engine.write, in which case nothing has changed. */
  append(content: Omit<LogEntry, 'epoch'>, use: SpaceUse): void {
    const entry = this.#beginEntry(content);
    this.#driver.step(this.#group, { kind: 'propose', entry }, use);
    this.retained.add(entry);
  }

  /** Offers an entry (raft/offer.ts). */
  offer(
    content: Omit<LogEntry, 'epoch'>,
    check: EntryCheck,
    checkers: readonly MemberIndex[],
  ): void {
    const entry = this.#beginEntry(content);
    this.#driver.step(this.#group, { kind: 'offer', entry, check, checkers });
  }

  #beginEntry(content: Omit<LogEntry, 'epoch'>): LogEntry {
    const { position, items, replies, records, repeated } = content;
    const { clock, view } = this.#context;
    const { log } = this.#group;
    if (this.#applied >= lastOf(log)) this.#progressMs = clock.monotonicMs();
    const epoch = Math.max(view.epoch, epochOf(log));
    return { position, epoch, items, replies, records, repeated };
  }

  /** Sends newly committed objects to the other side, and settles the entries that need no copy. */
  settle(): void {
    const { leader, log, settled } = this.#group.raft;
    if (leader === undefined) return;
    if (leader.applied > this.#applied) this.#progressMs = this.#context.clock.monotonicMs();
    this.visible = leader.visible;
    this.#applied = leader.applied;
    this.#settleLimit = findSettleLimit(log.entries, this.#applied);
    this.finished = Math.min(this.#applied, this.copies.advance() - 1);
    const position = Math.min(this.finished, this.#settleLimit);
    if (position > settled) this.#driver.step(this.#group, { kind: 'release', position });
  }

  /** Whether a majority has applied an end or a repetition of each record up to the position. */
  isFreeOfRecordsUpTo(position: number): boolean {
    return position <= this.#settleLimit;
  }

  /** Whether nothing but open records keeps the whole log from being settled. */
  get awaitsOnlyRecords(): boolean {
    return this.#settleLimit < this.#applied && this.finished === lastOf(this.#group.log);
  }

  /**
   * Returns the positions for the cut of a snapshot. They precede all open intents, because other
   * groups may have applied the writes of those transactions. An open decision is harmless.
   */
  findCut(): Pick<LogPositions, 'applied' | 'settled'> {
    let applied = this.#applied;
    for (const { position, record } of findOpenRecords(this.#group.log.entries, this.#applied)) {
      if (record.kind === 'intent') applied = Math.min(applied, position - 1);
    }
    return { applied, settled: Math.min(applied, this.finished) };
  }

  /** Whether no majority has applied the next entry in time. */
  get isStalled(): boolean {
    const { clock, requestMs } = this.#context;
    const { log } = this.#group;
    const limitMs = requestMs + transferMs(bytesOf(log.entries));
    return this.#applied < lastOf(log) && clock.monotonicMs() - this.#progressMs > limitMs;
  }

  /** Whether the log is too long for another batch of commands. */
  get isFull(): boolean {
    return this.#exceeds(this.#group.log.entries, 1);
  }

  /**
   * Open records stay, and do not count. Nor do the objects that the other side of a migration has
   * failed to store.
   */
  #exceeds(entries: readonly LogEntry[], share: number): boolean {
    let count = entries.length;
    let bytes = bytesOf(entries) - this.copies.failedBytes;
    if (count < share * UNSETTLED_MAX && bytes < share * LOG_BYTES_MAX) return false;
    const open = findOpenRecords(entries, this.#applied);
    count -= new Set(open.map(({ position }) => position)).size;
    for (const { record } of open) bytes -= sizeOfCommitPart(record);
    return count >= share * UNSETTLED_MAX || bytes >= share * LOG_BYTES_MAX;
  }

  /** Logs again what keeps the log from being trimmed. No batch may be running. */
  repeatDue(): void {
    if (!mayExecute(this.#group.raft)) return;
    if (!this.copies.isEmpty && this.#context.view.isMigrating) this.#repeatFailedCopies();
    if (this.#settleLimit !== this.#applied) this.#repeatOpenRecords();
  }

  #repeatOpenRecords(): void {
    const { raft } = this.#group;
    const nowMs = this.#context.clock.monotonicMs();
    const position = lastOf(raft.log) + 1;
    if (nowMs < this.#retryMs || termOf(position) !== raft.log.term) return;
    const unsettled = raft.log.entries.filter((entry) => entry.position > raft.settled);
    try {
      this.repeater.repeat(raft, this.#exceeds(unsettled, 1 / 2), (records) => {
        this.append({ position, items: NO_ITEMS, records }, 'upkeep');
        return position;
      });
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#retryMs = nowMs + RETRY_MS;
    }
  }

  /** The objects of failed copies are due if the log is half full. */
  #repeatFailedCopies(): void {
    const { raft } = this.#group;
    const unsettled = raft.log.entries.filter(({ position }) => position > raft.settled);
    const position = lastOf(raft.log) + 1;
    if (!this.#exceeds(unsettled, 1 / 2) || termOf(position) !== raft.log.term) return;
    try {
      this.copies.repeat(unsettled[0] as LogEntry, (items) => {
        this.append({ position, items }, 'upkeep');
        return position;
      });
    } catch (error) {
      // The next tick tries again.
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}

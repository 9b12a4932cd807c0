// One member's copy of a group's log, and Raft's rules for changing it. All functions are pure.
//
//   … trimmed … base │ entry │ entry │ entry
//
// The log is short, because an entry is trimmed as soon as it is settled (a majority has durably
// applied it) and this member has applied it. An entry holds complete objects, so a member that has
// missed trimmed entries can skip them: its copies are then stale like those of any replica that
// was down, and repair brings them up to date. That takes the place of Raft's snapshots.
//
// Source: Ongaro, Ousterhout: "In Search of an Understandable Consensus Algorithm" (ATC 2014).
// A position contains its term and is never used twice, so it replaces Raft's pair (term, index).

import { assert } from '../../base/assert.ts';
import { termOf } from '../../dynamo/causality/position.ts';
import { sizeOfCommitPart } from '../../dynamo/protocol/messages/commit-messages.ts';
import type { AppendRequest, LogEntry } from '../../dynamo/protocol/messages/log-messages.ts';

export interface LogState {
  /** The highest term that this member has promised. It rejects the leaders of earlier terms. */
  readonly term: number;
  /** The position of the last trimmed entry. */
  readonly base: number;
  /** At least the epoch of the last trimmed entry. */
  readonly baseEpoch: number;
  /** In ascending order of position. */
  readonly entries: readonly LogEntry[];
  /** After the loss of a disk, a position that the lost log may have reached; otherwise 0. */
  readonly lost: number;
}

type SentEntries = Pick<AppendRequest, 'previous' | 'entries' | 'maySkip' | 'epoch' | 'settled'>;

/** Size of the unsettled entries beyond which a leader waits. A follower takes twice as much. */
export const LOG_BYTES_MAX = 64 * 1024 * 1024;
/** A request takes no further entry once it has this size. */
const REQUEST_BYTES = 1024 * 1024;

export const EMPTY_LOG: LogState = { term: 0, base: 0, baseEpoch: 0, entries: [], lost: 0 };

export function lastOf({ base, entries }: LogState): number {
  return entries.length > 0 ? entries[entries.length - 1]!.position : base;
}

export function epochOf({ baseEpoch, entries }: LogState): number {
  return Math.max(entries.at(-1)?.epoch ?? 0, baseEpoch);
}

/** An entry may have hundreds of records, and is measured at every step until it is trimmed. */
const recordBytes = new WeakMap<object, number>();

export function bytesOfEntry({ items, replies, records }: LogEntry): number {
  const bytes = items.length + (replies?.length ?? 0);
  if (records === undefined) return bytes;
  if (!recordBytes.has(records)) {
    recordBytes.set(
      records,
      records.reduce((sum, record) => sum + sizeOfCommitPart(record), 0),
    );
  }
  return bytes + recordBytes.get(records)!;
}

export function bytesOf(entries: readonly LogEntry[]): number {
  return entries.reduce((sum, entry) => sum + bytesOfEntry(entry), 0);
}

/** Returns the number of entries up to `position`. */
export function countUpTo(
  entries: readonly Pick<LogEntry, 'position'>[],
  position: number,
): number {
  let count = entries.length;
  while (count > 0 && entries[count - 1]!.position > position) count -= 1;
  return count;
}

/** Returns as many of the entries after `position` as one request takes. */
export function entriesAfter(entries: readonly LogEntry[], position: number): LogEntry[] {
  const from = countUpTo(entries, position);
  let to = from;
  let bytes = 0;
  while (to < entries.length && bytes < REQUEST_BYTES) bytes += bytesOfEntry(entries[to++]!);
  return entries.slice(from, to);
}

/** Whether a log that ends at `last` has every entry that this member may have helped to commit. */
export function isUpToDate(log: LogState, last: number): boolean {
  return last >= Math.max(lastOf(log), log.lost);
}

export function withTerm(log: LogState, term: number): LogState {
  return term > log.term ? { ...log, term } : log;
}

/** Appends an entry on the leader. */
export function withEntry(log: LogState, entry: LogEntry): LogState {
  assert(termOf(entry.position) === log.term, 'a leader appends only in its own term');
  assert(entry.position > lastOf(log), 'positions ascend');
  assert(entry.epoch >= epochOf(log), 'the epochs of a log never decrease');
  return { ...log, entries: log.entries.concat(entry) };
}

/** Removes the entries up to `position`. */
export function trimmedTo(log: LogState, position: number): LogState {
  const count = countUpTo(log.entries, position);
  if (count === 0) return log;
  const { position: base, epoch } = log.entries[count - 1] as LogEntry;
  const baseEpoch = Math.max(log.baseEpoch, epoch);
  return { ...log, base, baseEpoch, entries: log.entries.slice(count) };
}

/**
 * Returns a follower's log with the entries of the leader, or undefined if it is missing what
 * precedes them. `committed` is the position up to which the follower knows its log to be final.
 */
export function withLeadersEntries(
  log: LogState,
  { previous, entries, maySkip, epoch, settled }: SentEntries,
  committed: number,
): LogState | undefined {
  const count = countUpTo(log.entries, previous);
  const start = count > 0 && log.entries[count - 1]!.position === previous ? count : 0;
  if (start === 0 && previous > log.base) {
    if (!maySkip) return undefined;
    assert(previous <= settled, 'only settled entries are skipped');
    return { ...log, base: previous, baseEpoch: epoch, entries };
  }
  const sent = previous < log.base ? entries.slice(countUpTo(entries, log.base)) : entries;
  const known = sent.findIndex(({ position }, i) => log.entries[start + i]?.position !== position);
  // A late or repeated message must not remove the entries that followed it.
  if (known < 0) return log;
  const replaced = log.entries[start + known];
  assert(replaced === undefined || replaced.position > committed, 'a committed entry is final');
  return { ...log, entries: log.entries.slice(0, start + known).concat(sent.slice(known)) };
}

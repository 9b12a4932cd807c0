// The messages of the replicated log (leader/), with the encoding of their fields.
// message-codec.ts encodes their kinds.
//
//   log-vote      group │ term, or 0 for a pre-vote │ last position
//   log-voted     term │ u8 trusted │ u8 granted │ leader
//   log-nominate  group │ term │ blocked commands
//   log-nominated nothing
//   log-append    group │ term │ previous │ u8 flags │ epoch │ committed │ settled
//                 │ count │ entry* │ check
//   log-appended  term │ u8 trusted │ u8 matched │ applied
//   log-check     group │ term │ bytes items, each with a vector
//   log-checked   term │ u8 trusted │ items checked │ bytes items, each with a newer object
//   log-execute   group │ sent │ u8 hops │ bytes commands
//   log-results   u32 token
//   log-executed  term │ leader │ u32 token, or 0 │ bytes results, at most 8 MiB of them
//   log-state     nothing
//   log-states    count │ (group │ term │ last position)*
//   log-fence     u8 keyspace │ term, or 0
//   log-fenced    highest term
//   log-renew     sent │ sender │ count, or 0 if unchanged │ attempt*
//   log-renewed   u8 renewed │ count │ attempt that is not held*
//   log-progress  group
//   log-applied   applied │ skipped
//   log-inspect   group │ bytes key
//   log-inspected u8 has an intent │ text id │ logged ms │ home group
//
//   group   see group-id.ts
//   entry   position │ epoch, + 2^32 with replies, + 2^33 with records, + 2^34 if abridged
//           │ bytes items │ bytes replies │ records (commit-codec.ts)
//           │ omitted (repeated-values.ts)
//   flags   1 if the follower may skip entries, 2 if a check follows
//   check   bytes items, each with a vector │ expiry time
//   leader  0 for none, or its member index + 1
//
// Numbers without a type are varints.

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MemberIndex } from '../addressing.ts';
import { readKeyspace, readMany } from '../field-codec.ts';
import { type GroupId, readGroupId, writeGroupId } from '../group-id.ts';
import { COMMIT_RECORDS, INTENT_SUMMARY } from './commit-codec.ts';
import type { CommitRecord, Intent } from './commit-messages.ts';
import { type EntryContent, readOmitted, writeOmitted } from './repeated-values.ts';

export type { GroupId };

/** The entries of a group's log that hold an acknowledged write. There may be others among them. */
export interface EntryRange {
  readonly group: GroupId;
  /** The position that precedes the entries. */
  readonly previous: number;
  readonly last: number;
}

export interface LogEntry extends EntryContent {
  /** The position of the entry's last write. An entry without writes has a position of its own. */
  readonly position: number;
  /** The epoch of the topology in which the group had the entry's slots. It never decreases. */
  readonly epoch: number;
  /** The records of transactions across groups. */
  readonly records?: readonly CommitRecord[] | undefined;
}

export type LogRequest =
  | VoteRequest
  | AppendRequest
  | CheckRequest
  | ExecuteRequest
  | RenewRequest
  /** The leader of `term` has stepped down in favor of the receiver. Reply: `log-nominated`. */
  | ({
      readonly kind: 'log-nominate';
      readonly term: number;
      readonly waiterCount: number;
    } & GroupId)
  /**
   * Asks how far the receiver has applied the group's log, and thereby for the commits that its
   * leader holds back. Reply: `log-applied`.
   */
  | ({ readonly kind: 'log-progress' } & GroupId)
  /** Asks for the open intent that has locked a key. Reply: `log-inspected`. */
  | ({ readonly kind: 'log-inspect'; readonly key: Buffer } & GroupId)
  /** Fetches the next part of a long `log-executed`. Reply: `log-executed`. */
  | { readonly kind: 'log-results'; readonly token: number }
  /** Reads the state of the groups that sender and receiver share. Reply: `log-states`. */
  | { readonly kind: 'log-state' }
  /**
   * Ends all terms of the keyspace up to `term` on the receiver, and its leaderships. Reply:
   * `log-fenced`, once the receiver durably refuses these terms and leads in none of them.
   */
  | { readonly kind: 'log-fence'; readonly keyspace: KeyspaceNumber; readonly term: number };

/** Requests a vote, or asks whether the receiver would give it. Reply: `log-voted`. */
export interface VoteRequest extends GroupId {
  readonly kind: 'log-vote';
  /** 0 for a pre-vote, which changes nothing. */
  readonly term: number;
  /** The last position in the candidate's log. */
  readonly last: number;
}

/** Replicates entries. Reply: `log-appended`, once they and all applied objects are durable. */
export interface AppendRequest extends GroupId {
  readonly kind: 'log-append';
  readonly term: number;
  /** The position that precedes the entries. */
  readonly previous: number;
  /** Whether the leader has trimmed what precedes the entries, so that the follower may skip it. */
  readonly maySkip: boolean;
  /** The epoch of the leader's last entry, which a follower that skips entries must not miss. */
  readonly epoch: number;
  readonly committed: number;
  /** The position up to which a majority has durably applied the log. */
  readonly settled: number;
  readonly entries: readonly LogEntry[];
  /** Makes the request an offer of its only entry (raft/offer.ts). */
  readonly check?: EntryCheck | undefined;
}

/** What a follower must confirm before it logs an offered entry. */
export interface EntryCheck {
  /** As in a CheckRequest. */
  readonly items: Buffer;
  /** The earliest expiry time of a value that the commands have found live, or 0. */
  readonly expiresAt: number;
}

/** Confirms the term, and asks for writes that the leader is missing. Reply: `log-checked`. */
export interface CheckRequest extends GroupId {
  readonly kind: 'log-check';
  readonly term: number;
  /** Keys with the contexts that the leader has read, in the format of batch-items.ts. */
  readonly items: Buffer;
}

/** Forwards commands towards the leader. It is executed at most once. Reply: `log-executed`. */
export interface ExecuteRequest extends GroupId {
  readonly kind: 'log-execute';
  /** See Sent in messages.ts. */
  readonly sentMs: number;
  /** How many nodes have relayed the commands so far. */
  readonly hops: number;
  /** The encoding is in log-commands.ts. */
  readonly commands: Buffer;
}

/**
 * Renews the lease on the sender's waiters (leader/proposals/wait-leases.ts). Reply: `log-renewed`.
 */
export interface RenewRequest {
  readonly kind: 'log-renew';
  /** See Sent in messages.ts. */
  readonly sentMs: number;
  /** The sender and the numbers of the attempts that wait; no numbers if they have not changed. */
  readonly sender: number;
  readonly numbers: readonly number[];
}

export type LogReply =
  | VoteReply
  | AppendReply
  | CheckReply
  | ExecuteReply
  | RenewReply
  | { readonly kind: 'log-inspected'; readonly intent: IntentSummary | undefined }
  | AppliedReply
  | { readonly kind: 'log-states'; readonly groups: readonly GroupState[] }
  /** `term` is the highest term of the keyspace that the node knows. */
  | { readonly kind: 'log-fenced'; readonly term: number };

interface MemberReply {
  /** The highest term that the member has promised. */
  readonly term: number;
  /** False if the member may have lost promises or data; see raft/majority.ts. */
  readonly isTrusted: boolean;
}

export interface VoteReply extends MemberReply {
  readonly kind: 'log-voted';
  readonly isGranted: boolean;
  /** The live leader, as far as the member knows. */
  readonly leader: MemberIndex | undefined;
}

export interface AppendReply extends MemberReply {
  readonly kind: 'log-appended';
  /** Whether the follower's log agrees with the leader's up to the last of the sent entries. */
  readonly isMatched: boolean;
  readonly applied: number;
}

export interface CheckReply extends MemberReply {
  readonly kind: 'log-checked';
  /** How many of the items were checked. The leader sends the others again. */
  readonly count: number;
  /** The objects whose contexts the leader's do not cover, in the format of batch-items.ts. */
  readonly newer: Buffer;
}

export interface ExecuteReply {
  readonly kind: 'log-executed';
  /** The leader and its term, as far as the node knows. */
  readonly leader: MemberIndex | undefined;
  readonly term: number;
  /** The results (log-commands.ts), or a part of them. */
  readonly results: Buffer;
  /** The token with which `log-results` fetches the next part; 0 after the last part. */
  readonly token: number;
}

export interface RenewReply {
  readonly kind: 'log-renewed';
  /** False if the request must be repeated with its numbers. */
  readonly isRenewed: boolean;
  /** The listed attempts that do not wait on the receiver. */
  readonly missing: readonly number[];
}

export type IntentSummary = Pick<Intent, 'id' | 'loggedMs' | 'home'>;

export interface AppliedReply {
  readonly kind: 'log-applied';
  /** The position up to which the member has durably applied or skipped the log. */
  readonly applied: number;
  /** The member has skipped no entry after this position. */
  readonly skipped: number;
}

export interface GroupState extends GroupId {
  readonly term: number;
  readonly last: number;
}

const MAY_SKIP = 1;
const HAS_CHECK = 2;

export function writeLogRequest(w: ByteWriter, request: LogRequest): void {
  if (request.kind === 'log-state') return;
  if (request.kind === 'log-results') {
    w.u32(request.token);
    return;
  }
  if (request.kind === 'log-fence') {
    w.u8(request.keyspace);
    w.varint(request.term);
    return;
  }
  if (request.kind === 'log-renew') {
    const { numbers, sender, sentMs } = request;
    for (const number of [sentMs, sender, numbers.length].concat(numbers)) w.varint(number);
    return;
  }
  writeGroupId(w, request);
  if (request.kind === 'log-progress') return;
  if (request.kind === 'log-inspect') {
    w.bytes(request.key);
    return;
  }
  if (request.kind === 'log-execute') {
    w.varint(request.sentMs);
    w.u8(request.hops);
    w.bytes(request.commands);
    return;
  }
  w.varint(request.term);
  if (request.kind === 'log-nominate') {
    w.varint(request.waiterCount);
    return;
  }
  if (request.kind === 'log-vote') {
    w.varint(request.last);
    return;
  }
  if (request.kind === 'log-check') {
    w.bytes(request.items);
    return;
  }
  w.varint(request.previous);
  w.u8((request.maySkip ? MAY_SKIP : 0) | (request.check ? HAS_CHECK : 0));
  w.varint(request.epoch);
  w.varint(request.committed);
  w.varint(request.settled);
  w.varint(request.entries.length);
  for (const entry of request.entries) writeEntry(w, entry);
  if (request.check === undefined) return;
  w.bytes(request.check.items);
  w.varint(request.check.expiresAt);
}

export function readLogRequest(r: ByteReader, kind: LogRequest['kind']): LogRequest {
  if (kind === 'log-state') return { kind };
  if (kind === 'log-results') return { kind, token: r.u32() };
  if (kind === 'log-fence') return { kind, keyspace: readKeyspace(r), term: r.varint() };
  if (kind === 'log-renew') {
    return { kind, sentMs: r.varint(), sender: r.varint(), numbers: readMany(r, () => r.varint()) };
  }
  const { keyspace, members } = readGroupId(r);
  if (kind === 'log-inspect') return { kind, keyspace, members, key: r.bytes() };
  if (kind === 'log-progress') return { kind, keyspace, members };
  if (kind === 'log-execute') {
    return { kind, keyspace, members, sentMs: r.varint(), hops: r.u8(), commands: r.bytes() };
  }
  const term = r.varint();
  if (kind === 'log-nominate') return { kind, keyspace, members, term, waiterCount: r.varint() };
  if (kind === 'log-vote') return { kind, keyspace, members, term, last: r.varint() };
  if (kind === 'log-check') return { kind, keyspace, members, term, items: r.bytes() };
  const previous = r.varint();
  const flags = r.u8();
  return {
    kind,
    keyspace,
    members,
    term,
    previous,
    maySkip: (flags & MAY_SKIP) !== 0,
    epoch: r.varint(),
    committed: r.varint(),
    settled: r.varint(),
    entries: readMany(r, readEntry),
    check: flags & HAS_CHECK ? { items: r.bytes(), expiresAt: r.varint() } : undefined,
  };
}

export function writeLogReply(w: ByteWriter, reply: LogReply): void {
  if (reply.kind === 'log-states') {
    w.varint(reply.groups.length);
    for (const group of reply.groups) {
      writeGroupId(w, group);
      w.varint(group.term);
      w.varint(group.last);
    }
    return;
  }
  if (reply.kind === 'log-renewed') {
    w.u8(Number(reply.isRenewed));
    w.varint(reply.missing.length);
    for (const number of reply.missing) w.varint(number);
    return;
  }
  if (reply.kind === 'log-inspected') {
    INTENT_SUMMARY.write(w, reply.intent);
    return;
  }
  if (reply.kind === 'log-applied') {
    w.varint(reply.applied);
    w.varint(reply.skipped);
    return;
  }
  w.varint(reply.term);
  if (reply.kind === 'log-fenced') return;
  if (reply.kind === 'log-executed') {
    writeMember(w, reply.leader);
    w.u32(reply.token);
    w.bytes(reply.results);
    return;
  }
  w.u8(Number(reply.isTrusted));
  if (reply.kind === 'log-voted') {
    w.u8(Number(reply.isGranted));
    writeMember(w, reply.leader);
    return;
  }
  if (reply.kind === 'log-appended') {
    w.u8(Number(reply.isMatched));
    w.varint(reply.applied);
    return;
  }
  w.varint(reply.count);
  w.bytes(reply.newer);
}

export function readLogReply(r: ByteReader, kind: LogReply['kind']): LogReply {
  if (kind === 'log-states') {
    const groups = readMany(r, () => ({ ...readGroupId(r), term: r.varint(), last: r.varint() }));
    return { kind, groups };
  }
  if (kind === 'log-renewed') {
    return { kind, isRenewed: r.u8() === 1, missing: readMany(r, () => r.varint()) };
  }
  if (kind === 'log-inspected') return { kind, intent: INTENT_SUMMARY.read(r) };
  if (kind === 'log-applied') return { kind, applied: r.varint(), skipped: r.varint() };
  const term = r.varint();
  if (kind === 'log-fenced') return { kind, term };
  if (kind === 'log-executed') {
    return { kind, term, leader: readMember(r), token: r.u32(), results: r.bytes() };
  }
  const isTrusted = r.u8() === 1;
  if (kind === 'log-voted') {
    return { kind, term, isTrusted, isGranted: r.u8() === 1, leader: readMember(r) };
  }
  if (kind === 'log-appended') {
    return { kind, term, isTrusted, isMatched: r.u8() === 1, applied: r.varint() };
  }
  return { kind, term, isTrusted, count: r.varint(), newer: r.bytes() };
}

/**
 * These are added to the epoch of an entry that has the optional parts. No real epoch is as high.
 */
const HAS_REPLIES = 2 ** 32;
const HAS_RECORDS = 2 ** 33;
const IS_ABRIDGED = 2 ** 34;

/** Returns the offset of the items in the writer. */
export function writeEntry(w: ByteWriter, entry: LogEntry): number {
  const { position, epoch, items, replies, records, omitted } = entry;
  w.varint(position);
  const flags = (replies ? HAS_REPLIES : 0) + (records ? HAS_RECORDS : 0);
  w.varint(epoch + flags + (omitted ? IS_ABRIDGED : 0));
  w.bytes(items);
  const itemsOffset = w.length - items.length;
  if (replies !== undefined) w.bytes(replies);
  if (records !== undefined) COMMIT_RECORDS.write(w, records);
  if (omitted !== undefined) writeOmitted(w, omitted);
  return itemsOffset;
}

export function readEntry(r: ByteReader): LogEntry {
  const position = r.varint();
  const flagged = r.varint();
  const epoch = flagged % HAS_REPLIES;
  const items = r.bytes();
  const entry =
    flagged % HAS_RECORDS < HAS_REPLIES
      ? { position, epoch, items }
      : { position, epoch, items, replies: r.bytes() };
  const withRecords =
    flagged % IS_ABRIDGED < HAS_RECORDS ? entry : { ...entry, records: COMMIT_RECORDS.read(r) };
  return flagged < IS_ABRIDGED ? withRecords : { ...withRecords, omitted: readOmitted(r) };
}

function writeMember(w: ByteWriter, member: MemberIndex | undefined): void {
  w.varint(member === undefined ? 0 : member + 1);
}

function readMember(r: ByteReader): MemberIndex | undefined {
  const number = r.varint();
  return number === 0 ? undefined : number - 1;
}

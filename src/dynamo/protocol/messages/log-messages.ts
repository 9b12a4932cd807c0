// The messages of the replicated log (leader/). This file encodes the fields of the frequent ones.
// message-codec.ts encodes those of the others, and all kinds.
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

import { type ByteReader, type ByteWriter, readMany } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MemberIndex } from '../addressing.ts';
import type { Codec } from '../field-codec.ts';
import { type GroupId, readGroupId, writeGroupId } from '../group-id.ts';
import { COMMIT_RECORDS } from './commit-codec.ts';
import type { CommitRecord, Intent } from './commit-messages.ts';
import { type EntryContent, OMITTED_VALUES } from './repeated-values.ts';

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

type Body<Message> = Omit<Message, 'kind'>;

export const LEADER: Codec<MemberIndex | undefined> = {
  write: (w, member) => w.varint(member === undefined ? 0 : member + 1),
  read(r) {
    const number = r.varint();
    return number === 0 ? undefined : number - 1;
  },
};

// Every batch sends the following messages. Their codecs are written out, which is faster than
// `record()`.

export const APPEND_REQUEST = {
  write(w: ByteWriter, request: Body<AppendRequest>): void {
    writeGroupId(w, request);
    w.varint(request.term);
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
  },
  read(r: ByteReader): AppendRequest {
    const { keyspace, members } = readGroupId(r);
    const term = r.varint();
    const previous = r.varint();
    const flags = r.u8();
    return {
      kind: 'log-append',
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
  },
};

export const APPEND_REPLY = {
  write(w: ByteWriter, reply: Body<AppendReply>): void {
    w.varint(reply.term);
    w.u8(Number(reply.isTrusted));
    w.u8(Number(reply.isMatched));
    w.varint(reply.applied);
  },
  read(r: ByteReader): AppendReply {
    const term = r.varint();
    const isTrusted = r.u8() === 1;
    return { kind: 'log-appended', term, isTrusted, isMatched: r.u8() === 1, applied: r.varint() };
  },
};

export const CHECK_REQUEST = {
  write(w: ByteWriter, request: Body<CheckRequest>): void {
    writeGroupId(w, request);
    w.varint(request.term);
    w.bytes(request.items);
  },
  read(r: ByteReader): CheckRequest {
    const { keyspace, members } = readGroupId(r);
    return { kind: 'log-check', keyspace, members, term: r.varint(), items: r.bytes() };
  },
};

export const CHECK_REPLY = {
  write(w: ByteWriter, reply: Body<CheckReply>): void {
    w.varint(reply.term);
    w.u8(Number(reply.isTrusted));
    w.varint(reply.count);
    w.bytes(reply.newer);
  },
  read(r: ByteReader): CheckReply {
    const term = r.varint();
    const isTrusted = r.u8() === 1;
    return { kind: 'log-checked', term, isTrusted, count: r.varint(), newer: r.bytes() };
  },
};

export const EXECUTE_REQUEST = {
  write(w: ByteWriter, request: Body<ExecuteRequest>): void {
    writeGroupId(w, request);
    w.varint(request.sentMs);
    w.u8(request.hops);
    w.bytes(request.commands);
  },
  read(r: ByteReader): ExecuteRequest {
    const { keyspace, members } = readGroupId(r);
    const sentMs = r.varint();
    return { kind: 'log-execute', keyspace, members, sentMs, hops: r.u8(), commands: r.bytes() };
  },
};

export const EXECUTE_REPLY = {
  write(w: ByteWriter, reply: Body<ExecuteReply>): void {
    w.varint(reply.term);
    LEADER.write(w, reply.leader);
    w.u32(reply.token);
    w.bytes(reply.results);
  },
  read(r: ByteReader): ExecuteReply {
    const term = r.varint();
    const leader = LEADER.read(r);
    return { kind: 'log-executed', term, leader, token: r.u32(), results: r.bytes() };
  },
};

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
  if (omitted !== undefined) OMITTED_VALUES.write(w, omitted);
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
  return flagged < IS_ABRIDGED ? withRecords : { ...withRecords, omitted: OMITTED_VALUES.read(r) };
}

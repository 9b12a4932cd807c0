// Chooses and encodes the replies that an entry carries. remembered-replies.ts has their format.

import { ByteWriter } from '../../base/bytes.ts';
import { TRANSACTION_BYTES_MAX } from '../../protocol/execution.ts';
import {
  encodeResults,
  type ReplyLookup,
  type Result,
} from '../../protocol/messages/log-commands.ts';
import type { Attempt } from '../log/remembered-replies.ts';
import type { Proposal, ProposalQueue } from '../proposals/proposal.ts';

/** The replies of one entry may have this size. Further writes are recorded as `unknown`. */
const ENTRY_REPLY_BYTES_MAX = 8 * 1024 * 1024;
/** A command that has written nothing is recorded only if its result is this small. */
const READ_REPLY_BYTES_MAX = 4_096;
const UNKNOWN = encodeResults([{ kind: 'unknown' }]);

/**
 * Returns the replies of an entry whose items have `itemBytes`. The leader keeps the results of its
 * own clients, so the entry needs only `marker` for all of them.
 */
export function encodeReplies(
  executed: readonly Proposal[],
  { itemBytes, marker }: { readonly itemBytes: number; readonly marker: Attempt },
): Buffer {
  const w = new ByteWriter(32);
  writeFences(w, executed);
  writeReply(w, marker, UNKNOWN);
  const room = Math.min(ENTRY_REPLY_BYTES_MAX, TRANSACTION_BYTES_MAX - itemBytes);
  // A read could be repeated, but would then see the later writes of its own connection.
  let writingQueues: Set<ProposalQueue> | undefined;
  for (let index = executed.length - 1; index >= 0; index--) {
    const { attempt, hasWritten, queue, result } = executed[index] as Proposal;
    if (attempt === undefined || !(hasWritten || writingQueues?.has(queue))) continue;
    (writingQueues ??= new Set()).add(queue);
    const results = encodeResults([result as Result]);
    const fits = w.length + results.length <= room;
    if (hasWritten) writeReply(w, attempt, fits ? results : UNKNOWN);
    else if (fits && results.length <= READ_REPLY_BYTES_MAX) writeReply(w, attempt, results);
  }
  return w.view();
}

function writeFences(w: ByteWriter, executed: readonly Proposal[]): void {
  const lookups = executed.filter(lookupOf);
  w.varint(lookups.length);
  for (const proposal of lookups) {
    const { numbers, sender } = lookupOf(proposal) as ReplyLookup;
    w.varint(sender);
    w.varint(highestOf(numbers));
  }
}

function writeReply(w: ByteWriter, { number, sender }: Attempt, results: Buffer): void {
  w.varint(sender);
  w.varint(number);
  w.bytes(results);
}

export function lookupOf({ command }: Proposal): ReplyLookup | undefined {
  return command.kind === 'barrier' ? command.lookup : undefined;
}

export function highestOf(numbers: readonly number[]): number {
  return numbers.reduce((a, b) => Math.max(a, b), 0);
}

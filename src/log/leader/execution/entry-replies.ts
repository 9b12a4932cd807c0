// Chooses and encodes the replies that an entry carries. remembered-replies.ts has their format.

import { ByteWriter } from '../../../base/bytes.ts';
import { TRANSACTION_BYTES_MAX } from '../../../dynamo/protocol/execution.ts';
import {
  encodeResults,
  type ReplyLookup,
  type Result,
} from '../../../dynamo/protocol/messages/log-commands.ts';
import { type EntryContent, viewValue } from '../../../dynamo/protocol/messages/repeated-values.ts';
import type { Attempt } from '../log/remembered-replies.ts';
import type { Proposal, ProposalQueue } from '../proposals/proposal.ts';

/** The replies of one entry may have this size. Further writes are recorded as `unknown`. */
const ENTRY_REPLY_BYTES_MAX = 8 * 1024 * 1024;
/** A command that has written nothing is recorded only if its result is this small. */
const READ_REPLY_BYTES_MAX = 4_096;
const UNKNOWN = encodeResults([{ kind: 'unknown' }]);

interface ReplyOptions {
  readonly itemBytes: number;
  readonly marker: Attempt;
  /** The repeated values of these writes receive their offsets in the replies. */
  readonly writes?: EntryContent;
}

/**
 * Returns the replies of an entry whose items have `itemBytes`. The leader keeps the results of its
 * own clients, so the entry needs only `marker` for all of them.
 */
export function encodeReplies(
  executed: readonly Proposal[],
  { itemBytes, marker, writes }: ReplyOptions,
): Buffer {
  const w = new ByteWriter(32);
  writeFences(w, executed);
  writeReply(w, marker, UNKNOWN);
  const room = Math.min(ENTRY_REPLY_BYTES_MAX, TRANSACTION_BYTES_MAX - itemBytes);
  const valueInSlot =
    writes?.repeated && new Map(writes.repeated.map((value) => [value.slot, value]));
  // A read could be repeated, but would then see the later writes of its own connection.
  let writingQueues: Set<ProposalQueue> | undefined;
  for (let index = executed.length - 1; index >= 0; index--) {
    const { attempt, command, hasWritten, queue, result } = executed[index] as Proposal;
    if (attempt === undefined || !(hasWritten || writingQueues?.has(queue))) continue;
    (writingQueues ??= new Set()).add(queue);
    const results = encodeResults([result as Result]);
    const fits = w.length + results.length <= room;
    if (hasWritten) writeReply(w, attempt, fits ? results : UNKNOWN);
    else if (fits && results.length <= READ_REPLY_BYTES_MAX) writeReply(w, attempt, results);
    const value = command.kind === 'barrier' ? undefined : valueInSlot?.get(command.slot);
    if (writes === undefined || value === undefined || !hasWritten || !fits) continue;
    const offset = locateValue(results, viewValue(writes.items, value));
    if (offset !== undefined) value.replyOffsets.push(w.length - results.length + offset);
  }
  return w.view();
}

/** Looks only behind the first field with the value's length, which keeps the time linear. */
function locateValue(results: Buffer, value: Buffer): number | undefined {
  const length = new ByteWriter(8);
  length.varint(value.length);
  const offset = results.indexOf(length.view()) + length.length;
  return results.subarray(offset, offset + value.length).equals(value) ? offset : undefined;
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

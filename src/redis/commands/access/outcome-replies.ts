// Replies that several groups of commands build from the outcome of a read or a write.

import { NO_BYTES } from '../../../base/bytes.ts';
import type { GetOutcome, WriteOutcome } from '../../../dynamo/protocol/request.ts';
import { isFailedWrite, writeFailedReply } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { newestOf, readErrorReply } from './key-access.ts';

/** Returns 1 if the write was applied, or 0 if its condition did not hold. */
export function writtenCount(outcome: WriteOutcome): Reply {
  if (isFailedWrite(outcome)) return writeFailedReply(outcome);
  return outcome.kind === 'ok' ? 1 : 0;
}

/** Returns the value of a read (empty for a missing key), or the error reply if the read failed. */
export function stringOf(outcome: GetOutcome): Reply {
  return readErrorReply(outcome) ?? newestOf(outcome)?.value ?? NO_BYTES;
}

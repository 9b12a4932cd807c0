// A transaction that declares no key has no leader yet. The client's node runs it up to its first
// key, whose slot selects the leader, where it begins again. If it ends without a key, the trial
// run is its only run, so it needs no majority.
//
// A script may derive its first key from TIME or RANDOMKEY, and then chooses another key in each
// run. Such a script gets the replies of its trial run again on the leader:
//
//   recorded replies   (text name of the command │ reply)*

import { ByteWriter } from '../../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { thenOrNow } from '../../../base/maybe-promise.ts';
import type { Call, Transaction } from '../call.ts';
import { isMessage } from '../command-keys.ts';
import { writeReply } from '../replies/reply-codec.ts';
import { checkReplySize } from '../replies/reply-size.ts';
import { isLongText } from '../scripts/script-cache.ts';
import type { TransactionMessage } from './transaction-message.ts';
import type { TransactionResult } from './transaction-result.ts';
import { type RunnerDependencies, TransactionRun } from './transaction-runner.ts';

interface TrialOptions {
  readonly keyspace: KeyspaceNumber;
  readonly recordsReplies: boolean;
}

/**
 * Returns the result of a transaction without keys. Otherwise completes `message` for the leader.
 */
export async function runTrial(
  dependencies: RunnerDependencies,
  message: TransactionMessage,
  { keyspace, recordsReplies }: TrialOptions,
): Promise<TransactionResult | undefined> {
  const { clock, work } = dependencies.environment;
  const replies = recordsReplies ? new ByteWriter() : undefined;
  const run = new TransactionRun(
    replies ? withRecording(dependencies, replies) : dependencies,
    message,
    keyspace,
  );
  const result = await work.run(clock, run);
  if (result.kind === 'done') return result;
  message.slot = run.firstSlot ?? (0 as Slot);
  if (replies !== undefined && replies.length > 0) message.recordedReplies = replies.view();
  // Only a complete run could show that the script is fast again, and none may follow on this node.
  const script = message.script?.script;
  if (script !== undefined) script.isSlow = isLongText(script.text);
  return undefined;
}

function withRecording(dependencies: RunnerDependencies, replies: ByteWriter): RunnerDependencies {
  const runServerCommand = (call: Call) => {
    const pending = dependencies.runServerCommand(call);
    if (isMessage(call.command)) return pending;
    return thenOrNow((call.transaction as Transaction).replySize.collect(pending), (reply) => {
      checkReplySize(replies.length);
      replies.text(call.command.name);
      writeReply(replies, reply);
      return reply;
    });
  };
  return { ...dependencies, runServerCommand };
}

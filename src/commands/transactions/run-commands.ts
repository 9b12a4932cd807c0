// Runs the commands of a program with their usual handlers, on the leader or on the client's node.
// A short program finishes synchronously, and a long transaction continues in time slices.

import { ByteReader } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { tracksReads } from '../../server/resp/notify/tracking.ts';
import { runRecorded } from '../../server/resp/session/recorded-call.ts';
import type { ProgramContext } from '../call.ts';
import { type Call, type Command, type FindCommand, withArgs } from '../command.ts';
import { isScript, keysOf } from '../command-keys.ts';
import { checkPermission } from '../permissions.ts';
import { abortedReply, hasErrorCode, replyOfThrown } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import { type ReplySize, ReplyTooLarge } from '../replies/reply-size.ts';
import { ScriptAborted } from '../scripts/script-aborted.ts';
import { TimeSlices } from '../time-slices.ts';
import { readCommand, readCommands } from './command-list.ts';

/** The call in which the commands of a program run. Each command replaces its `args`. */
export type ProgramCall = Call & { readonly program: ProgramContext };

class TransactionAborted extends Error {
  readonly reply: Reply;

  constructor(reply: Reply) {
    super('the transaction was aborted');
    this.reply = reply;
  }
}

/** Runs a list of commands (commands/transactions/command-list.ts). Throws DECLINED or a KvorumError. */
export function runCommands(
  call: ProgramCall,
  find: FindCommand,
  { commands, isTransaction }: { readonly commands: Buffer; readonly isTransaction: boolean },
): MaybePromise<Reply> {
  if (isTransaction) {
    return undoIfAborted(call, () => runTransaction(call, find, commands), abortedReply);
  }
  // The client's node has already checked and recorded this call.
  const args = readCommand(new ByteReader(commands));
  const command = commandOf(find, args);
  const run = () => command.run?.(withArgs(call, args)) ?? null;
  const reply = isScript(command) ? undoIfAborted(call, run, (cause) => cause) : run();
  return thenOrNow(reply, (each) => call.program.replySize.check(each));
}

/** Calls `run`. If it is aborted, all its writes and messages are undone. */
function undoIfAborted(
  { program: { journal, keys } }: ProgramCall,
  run: () => MaybePromise<Reply>,
  toReply: (cause: Reply) => Reply,
): MaybePromise<Reply> {
  const checkpoints = [keys.checkpoint(), journal.checkpoint()];
  const abort = (thrown: unknown): Reply => {
    if (!(thrown instanceof ScriptAborted || thrown instanceof TransactionAborted)) throw thrown;
    for (const undo of checkpoints) undo();
    return toReply(thrown.reply);
  };
  try {
    const reply = run();
    return reply instanceof Promise ? reply.catch(abort) : reply;
  } catch (thrown) {
    return abort(thrown);
  }
}

/**
 * An error that Redis would give too, such as WRONGTYPE, does not stop the other commands. Any
 * other failure aborts the transaction, because its author could not expect to get only a part.
 */
function runTransaction(call: ProgramCall, find: FindCommand, commands: Buffer) {
  const { journal, replySize } = call.program;
  const replies: Reply[] = [];
  const collect = (reply: Reply) => void replies.push(replySize.keep(reply));
  const ran = new TimeSlices(call.server.clock).forEach(readCommands(commands), (args) => {
    if (args.length === 0) {
      journal.add(['local', replies.length]);
      return collect(null);
    }
    const [command, queued] = [commandOf(find, args), withArgs(call, args)];
    // The user may have lost a permission since the command was queued.
    const { mayAll } = call.session.account;
    const denied = mayAll ? undefined : checkPermission(command, queued, 'multi');
    if (denied !== undefined) throw new TransactionAborted(denied);
    queued.isTracked &&= tracksReads(command);
    return thenOrNow(runQueued(command, queued, replySize), (reply) => {
      // A script may return any error; its own failures throw ScriptAborted.
      if (hasErrorCode(reply) && !isScript(command)) throw new TransactionAborted(reply);
      collect(reply);
    });
  });
  return thenOrNow(ran, (): Reply => replies);
}

/**
 * Runs a command of a transaction. Throws ScriptAborted and ReplyTooLarge, which concern the whole
 * transaction.
 */
export function runQueued(command: Command, call: Call, replySize: ReplySize): MaybePromise<Reply> {
  try {
    // A streamed reply reads its keys lazily, so it must be complete before the next command.
    const reply = replySize.collect(runRecorded(command, call, 'transaction'));
    return reply instanceof Promise ? reply.catch(errorReplyOf) : reply;
  } catch (thrown) {
    return errorReplyOf(thrown);
  }
}

function errorReplyOf(thrown: unknown): Reply {
  const reply = replyOfThrown(thrown);
  if (reply === undefined || thrown instanceof ReplyTooLarge) throw thrown;
  return reply;
}

/** Yields the keys that the commands name, with duplicates. */
export function* declaredKeys(
  find: FindCommand,
  commands: Buffer,
  isWanted?: (command: Command) => boolean,
): Generator<Buffer, void> {
  for (const args of readCommands(commands)) {
    if (args.length === 0) continue;
    const command = commandOf(find, args);
    if (isWanted?.(command) !== false) yield* keysOf(command, args);
  }
}

export function callsFunction(find: FindCommand, commands: Buffer): boolean {
  for (const args of readCommands(commands)) {
    if (args.length > 0 && commandOf(find, args).name.startsWith('fcall')) return true;
  }
  return false;
}

export function commandOf(find: FindCommand, args: readonly Buffer[]): Command {
  const found = find(args);
  if (found.kind === 'command') return found.command;
  const why = 'the leader runs an earlier release, which does not have one of the commands';
  throw new KvorumError('BAD_OPTION', why, 'Nothing was done. Upgrade all nodes.');
}

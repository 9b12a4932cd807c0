// Runs the commands of a program with their usual handlers, on the leader or on the client's node.
// A short program finishes synchronously, and a long transaction continues in time slices.

import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { tracksReads } from '../notify/tracking.ts';
import { replyOfThrown } from '../protocol/error-replies.ts';
import type { Reply } from '../protocol/reply.ts';
import { type ReplySize, ReplyTooLarge } from '../protocol/reply-size.ts';
import { type Call, type Command, type FindCommand, withArgs } from '../session/command.ts';
import { keysOf } from '../session/command-keys.ts';
import { readCommand, readCommands } from '../session/command-list.ts';
import { checkPermission } from '../session/denials.ts';
import type { ProgramContext } from '../session/program-context.ts';
import { runRecorded } from '../session/recorded-call.ts';
import { TimeSlices } from '../session/time-slices.ts';

/** The call in which the commands of a program run. Each command replaces its `args`. */
export type ProgramCall = Call & { readonly program: ProgramContext };

/** Runs a list of commands (session/command-list.ts). Throws DECLINED or a KvorumError. */
export function runCommands(
  call: ProgramCall,
  find: FindCommand,
  { commands, isTransaction }: { readonly commands: Buffer; readonly isTransaction: boolean },
): MaybePromise<Reply> {
  const { replySize } = call.program;
  if (!isTransaction) {
    // The client's node has already checked and recorded this call.
    const args = readCommand(new ByteReader(commands));
    const reply = commandOf(find, args).run?.(withArgs(call, args)) ?? null;
    return thenOrNow(reply, (each) => replySize.check(each));
  }
  const replies: Reply[] = [];
  const collect = (reply: Reply) => void replies.push(replySize.keep(reply));
  const ran = new TimeSlices(call.server.clock).forEach(readCommands(commands), (args) => {
    if (args.length === 0) {
      call.program.journal.add(['local', replies.length]);
      return collect(null);
    }
    const [command, queued] = [commandOf(find, args), withArgs(call, args)];
    queued.isTracked &&= tracksReads(command);
    return thenOrNow(runQueued(command, queued, replySize), collect);
  });
  return thenOrNow(ran, () => replies);
}

/**
 * Runs a command of a transaction. As in Redis, its error does not stop the other commands. Throws
 * ReplyTooLarge, which concerns the reply of the whole transaction.
 */
export function runQueued(command: Command, call: Call, replySize: ReplySize): MaybePromise<Reply> {
  try {
    // The user may have lost a permission since the command was queued.
    const denied = call.session.account.mayAll
      ? undefined
      : checkPermission(command, call, 'multi');
    // A streamed reply reads its keys lazily, so it must be complete before the next command.
    const reply = denied ?? replySize.collect(runRecorded(command, call, 'transaction'));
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

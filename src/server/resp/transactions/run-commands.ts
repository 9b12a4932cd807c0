// Runs the commands of a program with their usual handlers, on the leader or on the client's node.
// A short program finishes synchronously, and a long transaction continues in time slices.

import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { tracksReads } from '../notify/tracking.ts';
import { replyOfThrown } from '../protocol/error-replies.ts';
import { bytesOf, collectReply, type Reply } from '../protocol/reply.ts';
import { type Call, type Command, type FindCommand, withArgs } from '../session/command.ts';
import { keysOf } from '../session/command-keys.ts';
import { readCommand, readCommands } from '../session/command-list.ts';
import { checkPermission } from '../session/denials.ts';
import type { ProgramContext } from '../session/program-context.ts';
import { runRecorded } from '../session/recorded-call.ts';
import { TimeSlices } from '../session/time-slices.ts';

/** The call in which the commands of a program run. Each command replaces its `args`. */
export type ProgramCall = Call & { readonly program: ProgramContext };

/** Limits for the replies of a transaction, which are buffered until the commit. */
const REPLY_BYTES_MAX = 128 * 1024 * 1024;
const REPLY_ITEMS_MAX = 500_000;

/** Adds up the size of the replies of one transaction. */
export class ReplySizes {
  #bytes = 0;
  #items = 0;

  /** Counts a reply, and returns whether the replies so far are within the limits. */
  add(reply: Reply): boolean {
    this.#bytes += bytesOf(reply);
    this.#items += countItems(reply);
    return this.#bytes <= REPLY_BYTES_MAX && this.#items <= REPLY_ITEMS_MAX;
  }
}

export function repliesTooLarge(fix: string): KvorumError {
  const size = `${REPLY_BYTES_MAX} bytes or ${REPLY_ITEMS_MAX} items`;
  return new KvorumError('VALUE_TOO_LARGE', `the replies of EXEC have more than ${size}`, fix);
}

/** Runs a list of commands (session/command-list.ts). Throws DECLINED or a KvorumError. */
export function runCommands(
  call: ProgramCall,
  find: FindCommand,
  { commands, isTransaction }: { readonly commands: Buffer; readonly isTransaction: boolean },
): MaybePromise<Reply> {
  if (!isTransaction) {
    // The client's node has already checked and recorded this call.
    const args = readCommand(new ByteReader(commands));
    return commandOf(find, args).run?.(withArgs(call, args)) ?? null;
  }
  const replies: Reply[] = [];
  const sizes = new ReplySizes();
  const collect = (reply: Reply) => {
    replies.push(reply);
    if (!sizes.add(reply)) throw repliesTooLarge('No key was changed. Read less at a time.');
  };
  const ran = new TimeSlices(call.server.clock).forEach(readCommands(commands), (args) => {
    if (args.length === 0) {
      call.program.journal.add(['local', replies.length]);
      return collect(null);
    }
    const [command, queued] = [commandOf(find, args), withArgs(call, args)];
    queued.isTracked &&= tracksReads(command);
    return thenOrNow(runQueued(command, queued), collect);
  });
  return thenOrNow(ran, () => replies);
}

/** Runs a command of a transaction. As in Redis, its error does not stop the other commands. */
export function runQueued(command: Command, call: Call): MaybePromise<Reply> {
  try {
    // The user may have lost a permission since the command was queued.
    const denied = call.session.account.mayAll
      ? undefined
      : checkPermission(command, call, 'multi');
    // A streamed reply reads its keys lazily, so it must be complete before the next command.
    const reply = denied ?? thenOrNow(runRecorded(command, call, 'transaction'), collectReply);
    return reply instanceof Promise ? reply.catch(errorReplyOf) : reply;
  } catch (thrown) {
    return errorReplyOf(thrown);
  }
}

function errorReplyOf(thrown: unknown): Reply {
  const reply = replyOfThrown(thrown);
  if (reply === undefined) throw thrown;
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

/** Counts the values in a reply, at all depths. */
function countItems(reply: Reply): number {
  return childrenOf(reply).reduce((sum: number, child) => sum + countItems(child), 1);
}

function childrenOf(reply: Reply): readonly Reply[] {
  if (reply === null || typeof reply !== 'object' || reply instanceof Uint8Array) return [];
  if (!('kind' in reply)) return reply;
  return reply.kind === 'map' ? reply.entries : reply.kind === 'set' ? reply.items : [];
}

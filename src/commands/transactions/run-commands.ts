// Runs the commands of a transaction with their usual handlers, on the leader or on the client's
// node. A short transaction finishes synchronously, and a long transaction continues in time
// slices.

import { ByteReader } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Execution } from '../../protocol/execution.ts';
import { databaseAt } from '../../protocol/keyspace.ts';
import {
  type Call,
  DECLINED,
  declineUnlessMayWait,
  type Environment,
  type Transaction,
  withCommand,
} from '../call.ts';
import type { Command } from '../command.ts';
import { isScript, keysOf, sampleKeys, touchKeys, tracksReads, usesKeys } from '../command-keys.ts';
import type { CommandSpec } from '../command-spec.ts';
import { monitorLine } from '../logged-words.ts';
import { checkPermission } from '../permissions.ts';
import { abortedReply, hasErrorCode, replyOfThrown } from '../replies/error-replies.ts';
import { isError, type Reply } from '../replies/reply.ts';
import { type ReplySize, ReplyTooLarge } from '../replies/reply-size.ts';
import { ScriptAborted } from '../scripts/script-host.ts';
import { TimeSlices } from '../time-slices.ts';
import { readCommand, readCommands } from './command-list.ts';

/** What all commands of a transaction share. */
export type TransactionScope = Omit<Call, 'command' | 'args'> & {
  readonly transaction: Transaction;
};

/** One call in this many is sampled for the statistics of hot keys. */
const CALLS_PER_SAMPLE = 16;

class TransactionAborted extends Error {
  readonly reply: Reply;

  constructor(reply: Reply) {
    super('the transaction was aborted');
    this.reply = reply;
  }
}

/** Runs a list of commands (command-list.ts). Throws DECLINED or a KvorumError. */
export function runCommands(
  scope: TransactionScope,
  { commands, isMulti }: { readonly commands: Buffer; readonly isMulti: boolean },
): MaybePromise<Reply> {
  if (isMulti) return undoIfAborted(scope, () => runMulti(scope, commands), abortedReply);
  // The client's node has already checked and recorded this call.
  const args = readCommand(new ByteReader(commands));
  const call = withCommand(scope, commandOf(scope.environment, args), args);
  const reply = isScript(call.command)
    ? undoIfAborted(
        scope,
        () => thenOrNow(runHandler(call), (each) => finishFlush(scope, each)),
        (cause) => cause,
      )
    : runHandler(call);
  return thenOrNow(reply, (each) => scope.transaction.replySize.check(each));
}

/**
 * The replies to a pipeline are in memory together. A declined transaction is sent again alone, and
 * so is each command that follows it.
 */
export function declineLargePipeline(size: ReplySize, { laterCommandCount }: Execution): void {
  if (!size.fitsTimes(1 + laterCommandCount)) throw DECLINED;
}

/** Runs the handler of a command in a transaction. */
function runHandler(call: Call): MaybePromise<Reply> {
  const { command, transaction } = call;
  if (!usesKeys(command)) return (transaction as Transaction).runServerCommand(call);
  // A transaction admits no command with keys that needs more than a Call (needsWholeStore).
  return (command as Command).run?.(call) ?? null;
}

/**
 * Runs a command of an EXEC or a script, and returns its complete reply. If it misses a key or page
 * in a transaction that is too slow to repeat, it is undone and runs again when they are loaded.
 */
export function runLoaded(call: Call): MaybePromise<Reply> {
  const transaction = call.transaction as Transaction;
  const { journal, keys, replySize, seed } = transaction;
  // The commands of a script are repeated one by one.
  const rewind = keys.savepoint?.();
  if (rewind === undefined || !usesKeys(call.command) || isScript(call.command)) {
    return replySize.collect(runJournaled(call));
  }
  const rewindJournal = journal.savepoint();
  const repeat = () => {
    const loading = rewind();
    if (loading === undefined) return undefined;
    rewindJournal();
    transaction.seed = seed;
    return loading.then(() => runLoaded(call));
  };
  const onReply = (reply: Reply) => repeat() ?? reply;
  const onThrown = (thrown: unknown) => repeat() ?? rethrow(thrown);
  let reply: MaybePromise<Reply>;
  try {
    reply = replySize.collect(runJournaled(call));
  } catch (thrown) {
    return onThrown(thrown);
  }
  return reply instanceof Promise ? reply.then(onReply, onThrown) : onReply(reply);
}

function rethrow(thrown: unknown): never {
  throw thrown;
}

/**
 * Runs a command of an EXEC or a script, and records it in the journal for INFO commandstats, the
 * slow log and MONITOR. Errors of the handler propagate unchanged.
 */
function runJournaled(call: Call): MaybePromise<Reply> {
  const { args, command, environment } = call;
  const { clock, random } = environment;
  const { journal } = call.transaction as Transaction;
  const { monitoredAddress, slowerThanUs } = journal.options;
  if (journal.wantsMonitorLines && !command.flags.includes('admin')) {
    const database = databaseAt(environment.node.keyspaces, call.keyspace);
    const from = `${database} ${call.script === undefined ? monitoredAddress : 'lua'}`;
    journal.addMonitorLine(monitorLine(args, from, clock.wallUs()));
  }
  if (command.keys.first !== 0 && random.u32() % CALLS_PER_SAMPLE === 0) {
    for (const key of sampleKeys(call)) journal.add(['hot', key]);
  }
  touchKeys(call);
  const fromMs = clock.monotonicMs();
  /** `reply` is undefined if the handler has thrown. */
  const finish = (reply?: Reply) => {
    const tookUs = Math.round((clock.monotonicMs() - fromMs) * 1_000);
    journal.add(['call', command.name, tookUs, reply === undefined || isError(reply) ? 1 : 0]);
    if (reply !== undefined && isError(reply) && !reply.isCounted)
      journal.add(['error', reply.text]);
    if (slowerThanUs >= 0 && tookUs >= slowerThanUs) journal.add(['slow', args, tookUs]);
  };
  let reply: MaybePromise<Reply> | undefined;
  try {
    reply = runHandler(call);
    return reply;
  } finally {
    if (reply instanceof Promise) reply.then(finish, () => finish());
    else finish(reply);
  }
}

/** Calls `run`. If it is aborted, all its writes and messages are undone. */
function undoIfAborted(
  { transaction: { journal, keys } }: TransactionScope,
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
function runMulti(scope: TransactionScope, commands: Buffer) {
  const { environment } = scope;
  const { journal, keys, replySize } = scope.transaction;
  journal.queuedCommands = commands;
  const replies: Reply[] = [];
  const collect = (reply: Reply) => void replies.push(replySize.keep(reply));
  const ran = new TimeSlices(environment.clock).forEach(readCommands(commands), (args) => {
    if (args.length === 0) {
      journal.add(['local', replies.length]);
      return collect(null);
    }
    const command = commandOf(environment, args);
    const queued = withCommand(scope, command, args);
    // The user may have lost a permission since the command was queued.
    const denied = checkPermission(queued, 'multi');
    if (denied !== undefined) throw new TransactionAborted(denied);
    // A listing or a flush asks other nodes.
    if (!usesKeys(command)) declineUnlessMayWait(queued);
    queued.isTracked &&= tracksReads(command);
    return thenOrNow(
      runQueued(() => runLoaded(queued), replySize),
      (reply) => {
        // The run will be repeated. It goes on, so that all commands load their pages together.
        if (keys.isIncomplete) return collect(null);
        // A script may return any error; its own failures throw ScriptAborted.
        if (hasErrorCode(reply) && !isScript(command)) throw new TransactionAborted(reply);
        collect(reply);
      },
    );
  });
  return thenOrNow(ran, () => finishFlush(scope, replies));
}

/** Completes the flush of a transaction, if it has flushed, and then returns `reply`. */
function finishFlush({ transaction }: TransactionScope, reply: Reply): MaybePromise<Reply> {
  const { journal, keys } = transaction;
  if (journal.finishFlush === undefined || keys.isIncomplete) return reply;
  return journal.finishFlush().then((outcome) => {
    if (hasErrorCode(outcome)) throw new TransactionAborted(outcome);
    return reply;
  });
}

/**
 * Runs a command of a transaction. Throws ScriptAborted and ReplyTooLarge, which concern the whole
 * transaction.
 */
export function runQueued(
  run: () => MaybePromise<Reply>,
  replySize: ReplySize,
): MaybePromise<Reply> {
  try {
    // A streamed reply reads its keys lazily, so it must be complete before the next command.
    const reply = replySize.collect(run());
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
  environment: Environment,
  commands: Buffer,
  isWanted?: (command: CommandSpec) => boolean,
): Generator<Buffer, void> {
  for (const args of readCommands(commands)) {
    if (args.length === 0) continue;
    const command = commandOf(environment, args);
    if (isWanted?.(command) !== false) yield* keysOf(command, args);
  }
}

export function callsFunction(environment: Environment, commands: Buffer): boolean {
  for (const args of readCommands(commands)) {
    if (args.length > 0 && commandOf(environment, args).name.startsWith('fcall')) return true;
  }
  return false;
}

export function commandOf(environment: Environment, args: readonly Buffer[]): CommandSpec {
  const found = environment.commands.find(args);
  if (found.kind === 'command') return found.command;
  const why = 'the leader runs an earlier release, which does not have one of the commands';
  throw new KvorumError('BAD_OPTION', why, 'Nothing was done. Upgrade all nodes.');
}

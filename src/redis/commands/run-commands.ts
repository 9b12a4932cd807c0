// Runs the commands of an EXEC or a script with their usual handlers, and records each call in the
// journal. A short EXEC finishes synchronously, and a long EXEC continues in time slices.

import { KvorumError } from '../../base/errors.ts';
import { TimeSlices } from '../../base/host/time-slices.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Rewind } from '../../dynamo/protocol/execution.ts';
import { databaseAt } from '../../dynamo/protocol/keyspace.ts';
import {
  type Call,
  DECLINED,
  declineUnlessMayWait,
  type Environment,
  type Transaction,
} from './call.ts';
import type { Command } from './command.ts';
import { isScript, keysOf, sampleKeys, touchKeys, usesKeys } from './command-keys.ts';
import { type Commands, readCommands } from './command-list.ts';
import type { CommandSpec } from './command-spec.ts';
import { monitorLine } from './logged-words.ts';
import { checkPermission } from './permissions.ts';
import { hasErrorCode, replyOfThrown } from './replies/error-replies.ts';
import { isError, type Reply } from './replies/reply.ts';
import { type ReplySize, ReplyTooLarge } from './replies/reply-size.ts';
import { TransactionAborted } from './replies/transaction-aborted.ts';

/** What all commands of a transaction share. */
interface TransactionScope extends Transaction {
  readonly environment: Environment;
  callOf(command: CommandSpec, args: readonly Buffer[]): Call;
}

/** One call in this many is sampled for the statistics of hot keys. */
const CALLS_PER_SAMPLE = 16;

/** Runs the handler of a command in a transaction. */
export function runHandler(call: Call): MaybePromise<Reply> {
  const { command, environment, keyspace } = call;
  const transaction = call.transaction as Transaction;
  // One of the two nodes has not yet learned of a SWAPDB.
  const isOutdated =
    command.traits.namedDatabases !== undefined &&
    databaseAt(environment.node.keyspaces, keyspace) !== transaction.database;
  if (isOutdated) throw DECLINED;
  if (!usesKeys(command)) return transaction.runServerCommand(call);
  transaction.beginCommand(call);
  // A transaction admits no command with keys that needs more than a Call (`inTransaction`).
  return (command as Command).run?.(call) ?? null;
}

/**
 * Runs a command of an EXEC or a script, and returns its complete reply. If it misses a key or page
 * in a transaction that is too slow to repeat, it is undone and runs again when they are loaded.
 */
export function runLoaded(call: Call): MaybePromise<Reply> {
  const { keys, replySize } = call.transaction as Transaction;
  const rewind = keys.savepoint();
  // The commands of a script are repeated one by one.
  if (rewind === undefined || !usesKeys(call.command) || isScript(call.command)) {
    return replySize.collect(runJournaled(call));
  }
  return runUntilComplete(call, rewind);
}

function runUntilComplete(call: Call, rewind: Rewind): MaybePromise<Reply> {
  const transaction = call.transaction as Transaction;
  const { journal, replySize, seed } = transaction;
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
  const { command, environment } = call;
  const { clock, random } = environment;
  const { database, journal } = call.transaction as Transaction;
  const { monitoredAddress } = journal.options;
  if (journal.wantsMonitorLines && !command.flags.includes('admin')) {
    const from = `${database} ${call.script === undefined ? monitoredAddress : 'lua'}`;
    journal.addMonitorLine(monitorLine(call, from, clock.wallUs()));
  }
  if (command.keys.first !== 0 && random.u32() % CALLS_PER_SAMPLE === 0) {
    for (const key of sampleKeys(call)) journal.add(['hot', key]);
  }
  touchKeys(call);
  const fromMs = clock.monotonicMs();
  let reply: MaybePromise<Reply> | undefined;
  try {
    reply = runHandler(call);
    return reply;
  } finally {
    if (reply instanceof Promise) recordCallLater(call, fromMs, reply);
    else recordCall(call, fromMs, reply);
  }
}

function recordCallLater(call: Call, fromMs: number, pending: Promise<Reply>): void {
  pending.then(
    (reply) => recordCall(call, fromMs, reply),
    () => recordCall(call, fromMs, undefined),
  );
}

/** `reply` is undefined if the handler has thrown. */
function recordCall(call: Call, fromMs: number, reply: Reply | undefined): void {
  const { journal } = call.transaction as Transaction;
  const { slowerThanUs } = journal.options;
  const tookUs = Math.round((call.environment.clock.monotonicMs() - fromMs) * 1_000);
  journal.add(['call', call.command.name, tookUs, reply === undefined || isError(reply) ? 1 : 0]);
  if (reply !== undefined && isError(reply) && !reply.isCounted) journal.add(['error', reply.text]);
  if (slowerThanUs >= 0 && tookUs >= slowerThanUs) journal.add(['slow', call.args, tookUs]);
}

/**
 * An error that Redis would give too, such as WRONGTYPE, does not stop the other commands. Any
 * other failure aborts the transaction, because its author could not expect to get only a part.
 */
export class QueuedCommands {
  readonly #scope: TransactionScope;
  readonly #commands: Iterator<readonly Buffer[]>;
  readonly #slices: TimeSlices;
  readonly #replies: Reply[] = [];

  constructor(scope: TransactionScope, commands: Commands) {
    this.#scope = scope;
    this.#commands = readCommands(commands);
    this.#slices = new TimeSlices(scope.environment.clock, scope);
    scope.journal.queuedCommands = commands;
  }

  /** Returns the array of the replies. */
  run(): MaybePromise<Reply> {
    const pause = this.#advance();
    return pause === undefined ? this.#replies : this.#continueAfter(pause);
  }

  async #continueAfter(first: Promise<void>): Promise<Reply> {
    await first;
    for (let pause = this.#advance(); pause !== undefined; pause = this.#advance()) await pause;
    return this.#replies;
  }

  /** Runs commands until none is left, or returns what the next command must wait for. */
  #advance(): Promise<void> | undefined {
    for (let step = this.#commands.next(); !step.done; step = this.#commands.next()) {
      const pause = this.#runCommand(step.value) ?? this.#slices.next();
      if (pause !== undefined) return pause;
    }
    return undefined;
  }

  #runCommand(args: readonly Buffer[]): Promise<void> | undefined {
    const scope = this.#scope;
    if (args.length === 0) {
      scope.journal.add(['local', this.#replies.length]);
      this.#replies.push(null);
      return undefined;
    }
    const command = commandOf(scope.environment, args);
    const call = scope.callOf(command, args);
    // The user may have lost a permission since the command was queued.
    const denied = checkPermission(call, 'multi');
    if (denied !== undefined) throw new TransactionAborted(denied);
    // A listing or a flush asks other nodes.
    if (!usesKeys(command)) declineUnlessMayWait(call);
    const reply = runQueued(runLoaded, call, scope.replySize);
    if (reply instanceof Promise) return this.#collectLater(command, reply);
    this.#collect(command, reply);
    return undefined;
  }

  async #collectLater(command: CommandSpec, reply: Promise<Reply>): Promise<void> {
    this.#collect(command, await reply);
    this.#scope.checkActive();
    await this.#slices.next();
  }

  #collect(command: CommandSpec, reply: Reply): void {
    const { keys, replySize } = this.#scope;
    // The run will be repeated. It goes on, so that all commands load their pages together.
    if (keys.isIncomplete) {
      this.#replies.push(replySize.keep(null));
      return;
    }
    // A script may return any error; its own failures throw TransactionAborted.
    if (hasErrorCode(reply) && !isScript(command)) throw new TransactionAborted(reply);
    this.#replies.push(replySize.keep(reply));
  }
}

/**
 * Runs a command of an EXEC. Throws TransactionAborted and ReplyTooLarge, which concern the whole
 * transaction.
 */
export function runQueued<Context>(
  run: (call: Context) => MaybePromise<Reply>,
  call: Context,
  replySize: ReplySize,
): MaybePromise<Reply> {
  try {
    // A streamed reply reads its keys lazily, so it must be complete before the next command.
    const reply = replySize.collect(run(call));
    return reply instanceof Promise ? reply.catch(errorReplyOf) : reply;
  } catch (thrown) {
    return errorReplyOf(thrown);
  }
}

function errorReplyOf(thrown: unknown): Reply {
  if (thrown instanceof ReplyTooLarge) throw thrown;
  return replyOfThrown(thrown);
}

/** Yields the keys that the commands name, with duplicates. */
export function* declaredKeys(
  environment: Environment,
  commands: Commands,
  isWanted?: (command: CommandSpec) => boolean,
): Generator<Buffer, void> {
  for (const args of readCommands(commands)) {
    if (args.length === 0) continue;
    const command = commandOf(environment, args);
    if (isWanted?.(command) !== false) yield* keysOf(command, args);
  }
}

export function callsFunction(environment: Environment, commands: Commands): boolean {
  for (const args of readCommands(commands)) {
    if (args.length === 0) continue;
    if (commandOf(environment, args).traits.scriptSource === 'function') return true;
  }
  return false;
}

export function commandOf(environment: Environment, args: readonly Buffer[]): CommandSpec {
  const found = environment.commands.find(args);
  if (found.kind === 'command') return found.command;
  const why = 'the leader runs an earlier release, which does not have one of the commands';
  throw new KvorumError('BAD_OPTION', why, 'Nothing was done. Upgrade all nodes.');
}

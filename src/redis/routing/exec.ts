// EXEC: runs the queued commands atomically. Commands without keys, such as PUBLISH or CLIENT
// SETNAME, concern the client's own node, so that node runs them in order after the commit
// (local-commands.ts).

import { KvorumError } from '../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import { databaseAt } from '../../dynamo/protocol/keyspace.ts';
import { OUT_OF_MEMORY } from '../../dynamo/protocol/size-limit.ts';
import type { Account } from '../auth/access-control.ts';
import { NULL_ARRAY } from '../commands/access/blocking.ts';
import type { ReplyReceiver } from '../commands/command.ts';
import { addsData, isMessage, isScript, mayWrite } from '../commands/command-keys.ts';
import { type CommandList, sizeOfCommands } from '../commands/command-list.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { checkPermission } from '../commands/permissions.ts';
import { abortedReply, replyOfRefusal } from '../commands/replies/error-replies.ts';
import { bytesOf, error, type Reply } from '../commands/replies/reply.ts';
import { ReplySize, ReplyTooLarge } from '../commands/replies/reply-size.ts';
import { commandOf, runQueued } from '../commands/run-commands.ts';
import { type ClientCall, SENT, type ServerCommand } from '../server-state/client-call.ts';
import {
  type OpenTransaction,
  type QueuedCommand,
  unwatchAll,
  type WatchedKey,
} from '../sessions/open-transaction.ts';
import { ClientCommand } from './client-command.ts';
import { clientCall } from './client-keys.ts';
import { runOnLeader } from './leader-call.ts';
import type { LeaderWork, LocalRunner, QueuedWork } from './leader-work.ts';
import { findAtomicCommands } from './local-commands.ts';
import { runRecorded } from './recorded-call.ts';
import { routeCommand } from './route-command.ts';

const ABORTED = 'EXECABORT Transaction discarded because of previous errors.';
const ABORTED_FOR_MEMORY = abortedReply(replyOfRefusal(OUT_OF_MEMORY));
const WATCH = Buffer.from('watch');
const OTHER_KEYSPACE = error('ERR a watched key is in another database; nothing was done');
const NOT_WATCHING: readonly WatchedKey[] = [];
/** A transaction waits for other nodes to confirm its messages when it has sent this much. */
const UNCONFIRMED_MESSAGES_MAX = 128;
const UNCONFIRMED_BYTES_MAX = 1024 * 1024;

/** Runs EXEC; see runOnLeader(). */
export function exec(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  const { session } = call;
  const { transaction } = session;
  if (transaction === undefined) return error('ERR EXEC without MULTI');
  const closed = new ClosedTransaction(call, transaction, receiver);
  session.transaction = undefined;
  unwatchAll(session);
  let reply: MaybePromise<Reply> = null;
  try {
    reply = closed.run();
    return reply;
  } finally {
    if (reply !== SENT) endAfter(transaction, reply);
  }
}

function endAfter(transaction: OpenTransaction, reply: MaybePromise<Reply>): void {
  if (reply instanceof Promise) {
    const end = transaction.end.bind(transaction);
    reply.then(end, end);
  } else transaction.end();
}

class ClosedTransaction implements QueuedWork, ReplyReceiver {
  readonly watched: readonly WatchedKey[];
  hasListing = false;
  /** The call of EXEC, in the keyspace of the commands with keys. */
  readonly #call: ClientCall;
  readonly #transaction: OpenTransaction;
  readonly #receiver: ReplyReceiver | undefined;
  readonly #hasFailedWatch: boolean;
  #local: LocalCommands | undefined;

  constructor(call: ClientCall, transaction: OpenTransaction, receiver: ReplyReceiver | undefined) {
    const { session } = call;
    const keyspace = transaction.keyspace ?? session.keyspace;
    this.watched = session.watched.size === 0 ? NOT_WATCHING : [...session.watched.values()];
    this.#call = keyspace === call.keyspace ? call : { ...call, keyspace };
    this.#hasFailedWatch = session.hasFailedWatch;
    this.#transaction = transaction;
    this.#receiver = receiver;
  }

  get commands(): CommandList {
    return this.#transaction.commands;
  }

  get usedCommands(): readonly CommandSpec[] {
    return this.#transaction.usedCommands;
  }

  get isReadOnly(): boolean {
    return !this.#transaction.usedCommands.some(mayWrite);
  }

  get localCommands(): OpenTransaction['localCommands'] {
    return this.#transaction.localCommands;
  }

  get hasScripts(): boolean {
    return this.#transaction.usedCommands.some(isScript);
  }

  get setsParameters(): boolean {
    return this.#transaction.usedCommands.some(isConfigSet);
  }

  run(): MaybePromise<Reply> {
    const { isBroken, unsupportedError, usedCommands } = this.#transaction;
    if (isBroken) return error(`${ABORTED} ${unsupportedError}`.trimEnd());
    if (this.#hasFailedWatch) return NULL_ARRAY;
    for (const { isSwapped } of this.watched) if (isSwapped) return NULL_ARRAY;
    for (const { key, keyspace } of this.watched) {
      if (keyspace !== this.#call.keyspace) return OTHER_KEYSPACE;
      this.commands.declare(key);
    }
    const denied = this.recheck();
    if (denied !== undefined) return denied;
    if (this.#call.store.limits.isOn && usedCommands.some(needsRoom)) return this.#runWithRoom();
    return this.#submit(false, this.#receiver && this);
  }

  #runWithRoom(): MaybePromise<Reply> {
    const { keyspace, store } = this.#call;
    const { commands, usedCommands } = this.#transaction;
    return store.limits.withRoom(keyspace, sizeOfCommands(commands.content), (refusal) => {
      if (refusal === undefined) return this.#submit(false);
      if (refusal !== OUT_OF_MEMORY) return replyOfRefusal(refusal);
      // As in Redis, each script decides whether it can run without memory.
      return usedCommands.some(addsData) ? ABORTED_FOR_MEMORY : this.#submit(true);
    });
  }

  #submit(isOutOfMemory: boolean, receiver?: ReplyReceiver): MaybePromise<Reply> {
    const work = { multi: this, isOutOfMemory };
    if (this.#transaction.localCommands.length > 0) return this.#submitAfterEarlyCommands(work);
    return runOnLeader(this.#call, work, receiver);
  }

  /**
   * The local commands start in the session's own keyspace, and each SELECT among them takes effect
   * in its position.
   */
  async #submitAfterEarlyCommands(work: LeaderWork): Promise<Reply> {
    const transaction = this.#transaction;
    const atomic = findAtomicCommands(transaction);
    this.#local = new LocalCommands(this.#call, transaction.localCommands, atomic);
    this.hasListing = atomic.size > 0;
    if (this.hasListing) moveIntoAtomicPart(this.#call, transaction, atomic);
    await this.#local.runEarly(transaction.neededLoads);
    return runOnLeader(this.#call, work);
  }

  recheck(): Reply | undefined {
    if (this.#call.session.account.mayAll) return undefined;
    return findLostPermission(this.#call, this.#transaction, this.watched);
  }

  get localRunner(): LocalRunner | undefined {
    return this.#local;
  }

  onReply(reply: MaybePromise<Reply>): void {
    endAfter(this.#transaction, reply);
    this.#receiver?.onReply(reply);
  }
}

function needsRoom(command: CommandSpec): boolean {
  return addsData(command) || (isScript(command) && mayWrite(command));
}

function moveIntoAtomicPart(
  { server, session, store }: ClientCall,
  { commands, keyspace = session.keyspace, localCommands }: OpenTransaction,
  atomic: ReadonlySet<QueuedCommand>,
): void {
  commands.fillPlaceholders((index) => {
    const queued = localCommands[index] as QueuedCommand;
    return atomic.has(queued) ? queued.args : [];
  });
  if (atomic.values().some(({ command }) => mayWrite(command))) {
    const database = databaseAt(store.keyspaces, keyspace);
    server.access.logAdminAction(session, `flush of keyspace ${database} in a transaction`);
  }
}

function isConfigSet({ traits }: CommandSpec): boolean {
  return traits.inTransaction === 'settings';
}

/**
 * Returns the error if the user has lost a permission for a watched key or for a local command. The
 * commands with keys are checked when they run, and abort the transaction in the same way.
 */
function findLostPermission(
  call: ClientCall,
  transaction: OpenTransaction,
  watched: readonly WatchedKey[],
) {
  const checked = [
    ...transaction.localCommands,
    ...watched.map(({ key, keyspace }) => {
      return { command: commandOf(call.server, [WATCH]), args: [WATCH, key], keyspace };
    }),
  ];
  for (const { command, args, keyspace } of checked) {
    const denied = checkPermission({ ...call, command, args, keyspace }, 'multi');
    if (denied !== undefined) return abortedReply(denied);
  }
  return undefined;
}

/** The commands of a transaction that the client's node runs itself. */
class LocalCommands implements LocalRunner {
  readonly #call: ClientCall;
  readonly #commands: readonly QueuedCommand[];
  /** The commands that the leader runs instead. */
  readonly #atomic: ReadonlySet<QueuedCommand>;
  readonly #replySize = new ReplySize();
  readonly #earlyReplies = new Map<QueuedCommand, Reply>();
  readonly #account: Account;
  /** The messages that have been sent, and whose receivers are still being counted. */
  readonly #unconfirmed: Promise<void>[] = [];
  #unconfirmedBytes = 0;
  #next = 0;

  constructor(
    call: ClientCall,
    commands: readonly QueuedCommand[],
    atomic: ReadonlySet<QueuedCommand>,
  ) {
    this.#atomic = atomic;
    this.#call = call;
    this.#commands = commands;
    this.#account = call.session.account;
  }

  /** Runs the commands that precede the commit. A SCRIPT LOAD runs again in its own position. */
  async runEarly(neededLoads: ReadonlySet<number>): Promise<void> {
    for (const [index, queued] of this.#commands.entries()) {
      const { isEarly } = queued;
      if (isEarly) this.#earlyReplies.set(queued, await this.#run(queued));
      else if (neededLoads.has(index)) await routeCommand(this.#callOf(queued));
    }
  }

  runNext(onReply: (reply: Reply) => void): MaybePromise<void> {
    while (this.#atomic.has(this.#commands[this.#next] as QueuedCommand)) this.#next++;
    const queued = this.#commands[this.#next++] as QueuedCommand;
    const early = this.#earlyReplies.get(queued);
    const replying = thenOrNow(early !== undefined ? early : this.#run(queued), onReply);
    if (!(replying instanceof Promise) || !isMessage(queued.command)) return replying;
    this.#unconfirmed.push(replying);
    this.#unconfirmedBytes += bytesOf(queued.args);
    const isFull =
      this.#unconfirmed.length >= UNCONFIRMED_MESSAGES_MAX ||
      this.#unconfirmedBytes >= UNCONFIRMED_BYTES_MAX;
    return isFull ? this.#awaitConfirmations() : undefined;
  }

  finish(): MaybePromise<void> {
    if (this.#unconfirmed.length === 0) return undefined;
    const { proposal } = this.#call;
    if (proposal instanceof ClientCommand) proposal.noteEffects();
    return this.#awaitConfirmations();
  }

  async #awaitConfirmations(): Promise<void> {
    this.#unconfirmedBytes = 0;
    await Promise.all(this.#unconfirmed.splice(0));
  }

  #callOf({ command, args }: QueuedCommand): ClientCall {
    const { resultHolder, server, session, store } = this.#call;
    const call = clientCall({ command: command as ServerCommand, args, server, session, store });
    return { ...call, resultHolder };
  }

  #run(queued: QueuedCommand): MaybePromise<Reply> {
    const call = this.#callOf(queued);
    const size = this.#replySize;
    // An earlier HELLO of the transaction may have changed the user.
    const isSameUser = call.session.account === this.#account;
    const denied = isSameUser ? undefined : checkPermission(call, 'multi');
    if (denied !== undefined) return denied;
    try {
      const reply = thenOrNow(
        runQueued((each) => runRecorded(each, true), call, size),
        (each) => size.keep(each),
      );
      return reply instanceof Promise ? reply.catch(droppedReplyOf) : reply;
    } catch (thrown) {
      return droppedReplyOf(thrown);
    }
  }
}

/** The keys may be committed already, so a reply that is too large fails only its own command. */
function droppedReplyOf(thrown: unknown): Reply {
  if (!(thrown instanceof ReplyTooLarge)) throw thrown;
  const fix = 'This command was executed, but its reply was dropped.';
  return replyOfRefusal(new KvorumError(thrown.code, thrown.message, fix));
}

// EXEC: runs the queued commands atomically. Commands without keys, such as PUBLISH or CLIENT
// SETNAME, concern the client's own node, so that node runs them in order after the commit
// (local-commands.ts).

import { KvorumError } from '../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { NULL_ARRAY } from '../../../commands/access/blocking.ts';
import { addsData, isScript, mayWrite } from '../../../commands/command-keys.ts';
import { checkPermission } from '../../../commands/permissions.ts';
import { abortedReply, replyOfRefusal } from '../../../commands/replies/error-replies.ts';
import { error, type Reply } from '../../../commands/replies/reply.ts';
import { ReplySize, ReplyTooLarge } from '../../../commands/replies/reply-size.ts';
import { commandOf, runQueued } from '../../../commands/transactions/run-commands.ts';
import { databaseAt, OUT_OF_MEMORY } from '../../../node/store.ts';
import type { Account } from '../../access/access-control.ts';
import { runRecorded } from '../connection/recorded-call.ts';
import type { ClientCall, ServerCommand } from '../session/client-call.ts';
import type { OpenTransaction, QueuedCommand, WatchedKey } from '../session/open-transaction.ts';
import { clientCall } from './client-keys.ts';
import { findAtomicCommands } from './local-commands.ts';
import { routeCommand } from './route-command.ts';
import { runAtomically } from './run-atomically.ts';

const ABORTED = 'EXECABORT Transaction discarded because of previous errors.';
const ABORTED_FOR_MEMORY = abortedReply(replyOfRefusal(OUT_OF_MEMORY));
/** The additional time for a transaction that lists or flushes its whole keyspace. */
const LISTING_MS = 30_000;
const WATCH = Buffer.from('watch');
const OTHER_KEYSPACE = error('ERR a watched key is in another database; nothing was done');

export interface ClosedTransaction {
  readonly transaction: OpenTransaction;
  readonly watched: readonly WatchedKey[];
}

/** Runs EXEC. Rejects with the errors of Transactions.submit and Store.get. */
export async function exec(
  call: ClientCall,
  { transaction, watched }: ClosedTransaction,
): Promise<Reply> {
  const { commands } = transaction;
  if (transaction.isBroken) return error(`${ABORTED} ${transaction.unsupportedError}`.trimEnd());
  if (watched.some(({ isSwapped }) => isSwapped)) return NULL_ARRAY;
  const { session } = call;
  const keyspace = transaction.keyspace ?? session.keyspace;
  if (watched.some((each) => each.keyspace !== keyspace)) return OTHER_KEYSPACE;
  const denied = recheck(call, { transaction, watched });
  if (denied !== undefined) return denied;
  for (const { key } of watched) commands.declare(key);
  const used = [...transaction.usedCommands];
  const { limits } = call.store;
  const needsRoom = used.some((each) => addsData(each) || (isScript(each) && mayWrite(each)));
  const run = (refusal: KvorumError | undefined) => {
    // As in Redis, each script decides whether it can run without memory.
    const isOutOfMemory = refusal === OUT_OF_MEMORY && !used.some(addsData);
    if (refusal === OUT_OF_MEMORY && !isOutOfMemory) return ABORTED_FOR_MEMORY;
    if (refusal !== undefined && !isOutOfMemory) return replyOfRefusal(refusal);
    return runAdmitted(call, { transaction, watched, isOutOfMemory });
  };
  return await (needsRoom ? limits.withRoom(keyspace, commands.bytes.length, run) : run(undefined));
}

async function runAdmitted(
  call: ClientCall,
  { transaction, watched, isOutOfMemory }: ClosedTransaction & { readonly isOutOfMemory: boolean },
): Promise<Reply> {
  const { session } = call;
  const { commands, localCommands, keyspace = session.keyspace } = transaction;
  const used = [...transaction.usedCommands];
  const atomic = findAtomicCommands(transaction);
  const local = new LocalCommands(call, localCommands, atomic);
  if (atomic.size > 0) moveIntoAtomicPart(call, transaction, atomic);
  if (localCommands.length > 0) await local.runEarly(transaction.neededLoads);
  // The local commands start in the session's own keyspace, and each SELECT among them takes effect
  // in its position.
  return await runAtomically(
    { ...call, keyspace },
    {
      commands,
      isReadOnly: !used.some(mayWrite),
      isOutOfMemory,
      extraMs: atomic.size > 0 ? LISTING_MS : 0,
      mayPublish: used.some(isScript),
      multi: {
        watched,
        setsParameters: used.some(isConfigSet),
        recheck: () => recheck(call, { transaction, watched }),
        runLocal: () => local.runNext(),
      },
    },
  );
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

function isConfigSet({ name }: Pick<ServerCommand, 'name'>): boolean {
  return name === 'config|set';
}

/**
 * Returns the error if the user has lost a permission for a watched key or for a local command. The
 * commands with keys are checked when they run, and abort the transaction in the same way.
 */
function recheck(call: ClientCall, { transaction, watched }: ClosedTransaction) {
  if (call.session.account.mayAll) return undefined;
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
class LocalCommands {
  readonly #call: ClientCall;
  readonly #commands: readonly QueuedCommand[];
  /** The commands that the leader runs instead. */
  readonly #atomic: ReadonlySet<QueuedCommand>;
  readonly #replySize = new ReplySize();
  readonly #earlyReplies = new Map<QueuedCommand, Reply>();
  readonly #account: Account;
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

  runNext(): MaybePromise<Reply> {
    while (this.#atomic.has(this.#commands[this.#next] as QueuedCommand)) this.#next++;
    const queued = this.#commands[this.#next++] as QueuedCommand;
    const early = this.#earlyReplies.get(queued);
    return early !== undefined ? early : this.#run(queued);
  }

  #callOf({ command, args }: QueuedCommand): ClientCall {
    const { server, session, store } = this.#call;
    return clientCall({ command: command as ServerCommand, args, server, session, store });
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
        runQueued(() => runRecorded(call, true), size),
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

// Runs the server's own commands, such as INFO and PUBLISH, when a script calls them, and the
// listings and flushes between the commands of an EXEC. This is the only way from a transaction
// back to the server, and no data command takes it.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Call, Transaction } from '../../../commands/call.ts';
import { isMessage } from '../../../commands/command-keys.ts';
import type { Reply } from '../../../commands/replies/reply.ts';
import { transactionExecutor } from '../../../commands/transactions/executor.ts';
import type { Log } from '../../../host/host.ts';
import type { Store, TransactionRunner } from '../../../node/store.ts';
import { checkChannelName, reachIn } from '../notify/channels.ts';
import type { ClientCall, ServerCommand } from '../session/client-call.ts';
import type { RespServerInfo } from '../session/server-state.ts';
import { newSession } from '../session/session.ts';

/** Returns the function that executes the transactions for which this node is the leader. */
export function executorOf(server: RespServerInfo, store: Store, log: Log): TransactionRunner {
  const runServerCommand = (call: Call) => {
    // The client is connected to another node, so its commands get a session of their own.
    const account = { ...call.caller.account, name: '' };
    const from = { id: 0, remoteAddress: '', localAddress: '', connectedAtMs: 0, account };
    const session = Object.assign(newSession(from), call.caller, { account });
    return runForScript(call, { server, session, store });
  };
  return transactionExecutor({
    environment: server,
    permissions: server.permissions,
    runServerCommand,
    log,
  });
}

/**
 * Runs a command of the server for a script. Its keyspace is that of `call`, not of the session,
 * because a SELECT in an EXEC changes the session only after the commit.
 */
export function runForScript(
  call: Call,
  { server, session, store }: Pick<ClientCall, 'server' | 'session' | 'store'>,
): MaybePromise<Reply> {
  const command = call.command as ServerCommand;
  if (!isMessage(command)) {
    return command.run?.({ ...call, command, server, session, store, proposal: undefined }) ?? null;
  }
  // The message is sent when the script commits. The reply is the number of subscribers.
  const { journal, subscriptions } = call.transaction as Transaction;
  const channel = call.args[1] as Buffer;
  checkChannelName(channel);
  journal.add(['message', call.args]);
  const scope = command.name === 'publish' ? 'channels' : 'shardChannels';
  if (subscriptions !== undefined) return reachIn(subscriptions, scope, channel);
  return server.channels.reach(scope, channel);
}

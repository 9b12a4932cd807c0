// Runs the server's own commands, such as INFO and PUBLISH, when a script calls them, and the
// listings and flushes between the commands of an EXEC. This is the only way from a transaction
// back to the server, and no data command takes it.

import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Store } from '../../cluster/node/store.ts';
import type { Execution, TransactionRunner } from '../../dynamo/protocol/execution.ts';
import type { Call, Transaction } from '../commands/call.ts';
import type { Reply } from '../commands/replies/reply.ts';
import {
  type RunnerDependencies,
  runTransaction,
} from '../commands/transactions/transaction-runner.ts';
import type { ClientCall, ServerCommand } from '../server-state/client-call.ts';
import type { RespServerInfo } from '../server-state/server-state.ts';
import { isReference } from '../services/oversized-messages.ts';
import { checkChannelName } from '../services/pubsub/channels.ts';
import { COUNT_WAIT_MS } from '../services/pubsub/remote-subscribers.ts';
import { toDestination } from '../services/pubsub/subscription-summary.ts';
import { newSession } from '../sessions/session.ts';

/** When each transaction stops asking other nodes for their numbers of subscribers. */
const countDeadlines = new WeakMap<Transaction, number>();

/** Returns the function that executes the transactions for which this node is the leader. */
export function runnerOf(server: RespServerInfo, store: Store): TransactionRunner {
  const runServerCommand = (call: Call) => {
    // The client may be connected to another node, so its commands get a session of their own.
    const account = { ...call.caller.account, name: '' };
    const from = { id: 0, remoteAddress: '', localAddress: '', connectedAtMs: 0, account };
    const { isHttp, isNoTouch, protocol } = call.caller;
    const { database } = call.transaction as Transaction;
    const session = Object.assign(newSession(from), { database, isHttp, isNoTouch, protocol });
    return runForScript(call, { server, session, store });
  };
  const dependencies = { environment: server, permissions: server.permissions, runServerCommand };
  const fetchAndRun = (reference: Buffer, execution: Execution) => {
    execution.requireLargeTransaction();
    const source = { memory: server.transactionMemory, servers: store.servers };
    return server.oversizedMessages.withMessage(reference, source, (message) => {
      return runTransaction(dependencies, message, execution);
    });
  };
  return (payload, execution) => {
    if (isReference(payload)) return fetchAndRun(payload, execution);
    return runTransaction(dependencies, payload, execution);
  };
}

/** In a trial run, the commands of the server have the client's own session. */
export function trialDependenciesOf(outer: ClientCall): RunnerDependencies {
  const { server } = outer;
  const runServerCommand = (call: Call) => runForScript(call, outer);
  return { environment: server, permissions: server.permissions, runServerCommand };
}

/**
 * Runs a command of the server for a script. Its keyspace is that of `call`, not of the session,
 * because a SELECT in an EXEC changes the session only after the commit.
 */
function runForScript(
  call: Call,
  { server, session, store }: Pick<ClientCall, 'server' | 'session' | 'store'>,
): MaybePromise<Reply> {
  const command = call.command as ServerCommand;
  const scope = command.traits.publishesTo;
  if (scope === undefined) {
    return (
      command.run?.({
        ...call,
        command,
        server,
        session,
        store,
        proposal: undefined,
        resultHolder: undefined,
      }) ?? null
    );
  }
  // The message is sent when the script commits. The reply is the number of subscribers.
  const transaction = call.transaction as Transaction;
  const { journal } = transaction;
  const channel = call.args[1] as Buffer;
  checkChannelName(channel);
  journal.add(['message', call.args]);
  const destination = toDestination(scope, channel);
  const deadlineMs = countDeadlines.get(transaction) ?? server.clock.monotonicMs() + COUNT_WAIT_MS;
  const local = server.channels.reach(scope, channel);
  const remote = server.remoteSubscribers.count(destination, deadlineMs);
  if (remote instanceof Promise) countDeadlines.set(transaction, deadlineMs);
  return thenOrNow(remote, (count) => local + count);
}

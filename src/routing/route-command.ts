// Decides where the command of a client runs:
//
//   on the leader   writes of collections, blocking commands, scripts, commands that modify a
//                   string or write several keys, and the commands behind them (leader-call.ts)
//   on this node    the server's own commands, and other commands on strings, with quorum requests;
//                   reads of a collection or of several keys prove that they are atomic
//                   (instant-reads.ts)

import type { MaybePromise } from '../base/maybe-promise.ts';
import type { ReplyReceiver } from '../commands/command.ts';
import { isOnOneString, isSeparable } from '../commands/command-keys.ts';
import { replyOfRefusal } from '../commands/replies/error-replies.ts';
import { bytesOf, type Refused, type Reply } from '../commands/replies/reply.ts';
import { needsRoom, startsWithoutRoom } from '../commands/scripts/eval.ts';
import { FIRST_KEY_AT, type ScriptCall } from '../commands/scripts/script-cache.ts';
import { keyspaceAt, OUT_OF_MEMORY, TRANSACTION_BYTES_MAX } from '../node/store.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import { runBlocking } from './blocking-commands.ts';
import { ClientCommand } from './client-command.ts';
import { clientCall } from './client-keys.ts';
import { orderingOf } from './command-ordering.ts';
import { readAtOneInstant } from './instant-reads.ts';
import { runInTurn, runOnLeader } from './leader-call.ts';
import type { LeaderWork } from './leader-work.ts';
import { isShareable, readOnLeader } from './shared-reads.ts';

const ON_COLLECTIONS: LeaderWork = {};
const ON_STRING: LeaderWork = { runDirectly };
const OPTIONAL: LeaderWork = { runDirectly, isLeaderOptional: true };
const PLAIN: LeaderWork = { runDirectly, isLeaderOptional: true, isPlain: true };
/** A command such as MSET is atomic up to as many keys as a transaction can have commands. */
const ATOMIC_KEYS_MAX = 100_000;

/** Runs a command that has passed all checks. For `receiver`, see runOnLeader(). */
export function routeCommand(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  const { args, command } = call;
  const { run } = command;
  if (run === undefined) return null;
  const { proposal } = call;
  if (proposal instanceof ClientCommand && receiver !== undefined) {
    const avoidsLeader = proposal.isInstantRead && !proposal.isBehindLeader;
    if (avoidsLeader) return readAtOneInstant(call, proposal, runSequenced);
  }
  if (run.isOnLeader) {
    return run.mayBlock?.(args) ? runBlocking(call) : runOnCollections(call, receiver);
  }
  if (run.resolveScript !== undefined) {
    const found = run.resolveScript(call);
    return found instanceof Promise
      ? routeScriptLater(call, found)
      : routeScript(call, found, receiver);
  }
  if (proposal instanceof ClientCommand && proposal.claim === 'sequenced') {
    return runSequenced(call, receiver);
  }
  if (isSeparable(command) && !isOnOneString(command, args) && mayRunAtomically(call)) {
    return runOnLeader(call, OPTIONAL, receiver);
  }
  const needsLeader =
    isOnOneString(command, args) &&
    (call.proposal !== undefined || orderingOf(command, args) === 'leader');
  return needsLeader ? runOnLeader(call, ON_STRING, receiver) : run(call, receiver);
}

function runOnCollections(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  const { proposal } = call;
  const mayShare = proposal instanceof ClientCommand && proposal === receiver && isShareable(call);
  return mayShare ? readOnLeader(call, proposal) : runOnLeader(call, ON_COLLECTIONS, receiver);
}

/** Runs a command behind all earlier commands of its client queue. */
function runSequenced(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  const { args, command } = call;
  const proposal = call.proposal as ClientCommand;
  if (command.run?.isOnLeader) return runOnCollections(call, receiver);
  if (proposal.isPlain) return runOnLeader(call, PLAIN, receiver);
  if (orderingOf(command, args) !== undefined) return runOnLeader(call, ON_STRING, receiver);
  // Any other command chooses its own path, unless it can share a commit with earlier commands.
  const usesLeader = isSeparable(command) ? mayRunAtomically(call) : proposal.countEarlier() > 0;
  return usesLeader ? runOnLeader(call, OPTIONAL, receiver) : runInTurn(call, runDirectly);
}

/** Whether a separable command should run as a transaction, instead of key by key. */
function mayRunAtomically({ args, command, keyspace, store }: ClientCall): boolean {
  if (keyspaceAt(store.keyspaces, keyspace)?.order === 'key') return false;
  if (args.length - 1 > ATOMIC_KEYS_MAX * command.keys.step) return false;
  return bytesOf(args) <= TRANSACTION_BYTES_MAX;
}

/** The log keeps the order of the connection meanwhile. */
function runDirectly(call: ClientCall): MaybePromise<Reply> {
  const { args, command, server, session, store } = call;
  const { events } = call.effects;
  const direct = clientCall({ args, command, events, server, session, store }, call.isTracked);
  return command.run?.({ ...direct, keyspace: call.keyspace }) ?? null;
}

async function routeScriptLater(
  call: ClientCall,
  found: Promise<ScriptCall | Refused>,
): Promise<Reply> {
  return routeScript(call, await found);
}

function routeScript(
  call: ClientCall,
  script: ScriptCall | Refused,
  receiver?: ReplyReceiver,
): MaybePromise<Reply> {
  if ('refused' in script) return script.refused;
  if (call.store.limits.isOn && needsRoom(script)) return runScriptWithRoom(call, script);
  return runOnLeader(call, { script }, receiver);
}

function runScriptWithRoom(call: ClientCall, script: ScriptCall): MaybePromise<Reply> {
  const bytes = bytesOf(call.args.slice(FIRST_KEY_AT + script.keyCount));
  return call.store.limits.withRoom(call.keyspace, bytes, (refusal) => {
    const isOutOfMemory = refusal === OUT_OF_MEMORY && startsWithoutRoom(script);
    if (refusal !== undefined && !isOutOfMemory) return replyOfRefusal(refusal);
    return runOnLeader(call, { script, isOutOfMemory });
  });
}

// Decides where the command of a client runs:
//
//   on the leader   commands on collections, blocking commands, scripts, and commands on one string
//                   that modify it or that follow such a command (leader-call.ts)
//   on this node    the server's own commands, and other commands on strings, with quorum requests

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { ReplyReceiver } from '../../../commands/command.ts';
import { isOnOneString } from '../../../commands/command-keys.ts';
import { replyOfRefusal } from '../../../commands/replies/error-replies.ts';
import { bytesOf, type Refused, type Reply } from '../../../commands/replies/reply.ts';
import { needsRoom, startsWithoutRoom } from '../../../commands/scripts/eval.ts';
import { FIRST_KEY_AT, type ScriptCall } from '../../../commands/scripts/script-cache.ts';
import { OUT_OF_MEMORY } from '../../../node/store.ts';
import type { ClientCall } from '../state/client-call.ts';
import { runBlocking } from './blocking-commands.ts';
import { clientCall } from './client-keys.ts';
import { orderingOf } from './command-ordering.ts';
import { runOnLeader } from './leader-call.ts';
import type { LeaderWork } from './leader-work.ts';

const ON_COLLECTIONS: LeaderWork = {};
const ON_STRING: LeaderWork = { runDirectly };

/** Runs a command that has passed all checks. For `receiver`, see runOnLeader(). */
export function routeCommand(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  const { args, command } = call;
  const { run } = command;
  if (run === undefined) return null;
  if (run.isOnLeader) {
    return run.mayBlock?.(args) ? runBlocking(call) : runOnLeader(call, ON_COLLECTIONS, receiver);
  }
  if (run.resolveScript !== undefined) {
    const found = run.resolveScript(call);
    return found instanceof Promise
      ? routeScriptLater(call, found)
      : routeScript(call, found, receiver);
  }
  const needsLeader =
    isOnOneString(command, args) &&
    (call.proposal !== undefined || orderingOf(command, args) === 'leader');
  return needsLeader ? runOnLeader(call, ON_STRING, receiver) : run(call, receiver);
}

/** The log keeps the order of the connection meanwhile. */
function runDirectly(call: ClientCall): MaybePromise<Reply> {
  const { args, command, server, session, store } = call;
  const direct = clientCall({ args, command, server, session, store }, call.isTracked);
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

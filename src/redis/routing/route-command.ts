// Runs the command of a client on the path that command-path.ts chooses:
//
//   on the leader   writes of collections, blocking commands, scripts, commands that modify a
//                   string or write several keys, and the commands behind them (leader-call.ts)
//   on this node    the server's own commands, and other commands on strings, with quorum requests;
//                   reads of a collection or of several keys prove that they are atomic
//                   (instant-reads.ts)

import { assert } from '../../base/assert.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { OUT_OF_MEMORY } from '../../dynamo/protocol/size-limit.ts';
import type { ReplyReceiver } from '../commands/command.ts';
import { replyOfRefusal } from '../commands/replies/error-replies.ts';
import { bytesOf, type Refused, type Reply } from '../commands/replies/reply.ts';
import { needsRoom, startsWithoutRoom } from '../commands/scripts/eval.ts';
import { FIRST_KEY_AT, type ScriptCall } from '../commands/scripts/script-cache.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import { runBlocking } from './blocking-commands.ts';
import { ClientCommand } from './client-command.ts';
import { clientCall } from './client-keys.ts';
import { choosePath } from './command-path.ts';
import { readAtOneInstant } from './instant-reads.ts';
import { runInTurn, runOnLeader } from './leader-call.ts';
import type { LeaderWork } from './leader-work.ts';
import { isShareable, readOnLeader } from './shared-reads.ts';

const ON_COLLECTIONS: LeaderWork = {};
const ON_STRING: LeaderWork = { runDirectly };
const OPTIONAL: LeaderWork = { runDirectly, isLeaderOptional: true };
const PLAIN: LeaderWork = { runDirectly, isLeaderOptional: true, isPlain: true };

/** Runs a command that has passed all checks. For `receiver`, see runOnLeader(). */
export function routeCommand(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  return takePath(call, receiver, receiver !== undefined);
}

/** Runs a read that could not be proven atomic without the leader. */
function routeAgain(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  return takePath(call, receiver, false);
}

function takePath(
  call: ClientCall,
  receiver: ReplyReceiver | undefined,
  mayReadInstantly: boolean,
): MaybePromise<Reply> {
  const { run } = call.command;
  if (run === undefined) return null;
  const place = call.proposal instanceof ClientCommand ? call.proposal : undefined;
  switch (choosePath(call, place, mayReadInstantly)) {
    case 'node':
      return run(call, receiver);
    case 'node-in-turn':
      return runInTurn(call, runDirectly);
    case 'instant-read':
      return readAtOneInstant(call, place as ClientCommand, routeAgain);
    case 'leader':
      return runOnCollections(call, receiver);
    case 'leader-preferred':
      return runOnLeader(call, ON_STRING, receiver);
    case 'leader-optional':
      return runOnLeader(call, OPTIONAL, receiver);
    case 'leader-plain':
      return runOnLeader(call, PLAIN, receiver);
    case 'blocking':
      return runBlocking(call);
    case 'script': {
      assert(run.resolveScript !== undefined, 'the handler of a script command finds its script');
      const found = run.resolveScript(call);
      return found instanceof Promise
        ? routeScriptLater(call, found)
        : routeScript(call, found, receiver);
    }
  }
}

function runOnCollections(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  const { proposal } = call;
  const mayShare = proposal instanceof ClientCommand && proposal === receiver && isShareable(call);
  return mayShare ? readOnLeader(call, proposal) : runOnLeader(call, ON_COLLECTIONS, receiver);
}

/** Runs the handler on this node. Meanwhile, the log keeps the connection's commands in order. */
function runDirectly(call: ClientCall): MaybePromise<Reply> {
  const { args, command, server, session, store } = call;
  const section = call.proposal instanceof ClientCommand ? call.proposal.section : undefined;
  const direct = clientCall({ args, command, section, server, session, store }, call.isTracked);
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

// Decides where the command of a client runs:
//
//   on this node    the server's own commands, and commands on strings, which make quorum requests
//   on the leader   commands on collections, blocking commands and scripts (run-atomically.ts)

import { hasCode } from '../../../base/errors.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import { replyOfRefusal } from '../../../commands/replies/error-replies.ts';
import { bytesOf, type Reply } from '../../../commands/replies/reply.ts';
import {
  needsRoom,
  startsWithoutRoom,
  unsupportedCommandOf,
} from '../../../commands/scripts/eval.ts';
import {
  isLongText,
  type Script,
  type ScriptCall,
} from '../../../commands/scripts/script-cache.ts';
import { OUT_OF_MEMORY } from '../../../node/store.ts';
import type { ClientCall, ReplyReceiver } from '../session/client-call.ts';
import { runBlocking } from './blocking-commands.ts';
import { listOfCall, runAtomically, runOnLeader } from './run-atomically.ts';
import { runSingleCommand } from './single-command.ts';

/** Runs a command that has passed all checks. */
export function routeCommand(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  const { run } = call.command;
  if (run === undefined) return null;
  const isSingle =
    call.command.keys.first > 0 && !run.resolveScript && call.command.name !== 'msetnx';
  if (call.proposal !== undefined && isSingle) return runSingleCommand(call, receiver);
  if (run.isOnLeader) return run.mayBlock?.(call.args) ? runBlocking(call) : runOnLeader(call);
  if (run.resolveScript === undefined) return run(call);
  return thenOrNow(run.resolveScript(call), (found) => {
    return 'refused' in found ? found.refused : admitScript(call, found);
  });
}

function admitScript(call: ClientCall, found: ScriptCall): MaybePromise<Reply> {
  if (!needsRoom(found)) return submitScript(call, found, false);
  return call.store.limits.withRoom(call.keyspace, bytesOf(found.args), (refusal) => {
    const isOutOfMemory = refusal === OUT_OF_MEMORY && startsWithoutRoom(found);
    if (refusal !== undefined && !isOutOfMemory) return replyOfRefusal(refusal);
    return submitScript(call, found, isOutOfMemory);
  });
}

async function submitScript(
  call: ClientCall,
  { isReadOnly, keys, script }: ScriptCall,
  isOutOfMemory: boolean,
): Promise<Reply> {
  const commands = listOfCall(call, keys);
  try {
    return await runAtomically(call, {
      commands,
      isReadOnly,
      isOutOfMemory,
      script,
      mayPublish: mayPublish(script),
    });
  } catch (thrown) {
    const reply = hasCode(thrown, 'CROSS_SLOT') ? unsupportedCommandOf(script) : undefined;
    if (reply === undefined) throw thrown;
    return reply;
  }
}

const mentionsPublish = new WeakMap<Script, boolean>();

function mayPublish(script: Script): boolean {
  const known = mentionsPublish.get(script);
  if (known !== undefined) return known;
  const isMentioned = isLongText(script.text) || /publish/i.test(script.text.toString('latin1'));
  mentionsPublish.set(script, isMentioned);
  return isMentioned;
}

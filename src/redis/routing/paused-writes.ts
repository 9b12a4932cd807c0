// Decides which commands CLIENT PAUSE … WRITE delays. As in Redis, these are the commands that a
// primary may pass on to its replicas.

import { isScript, mayWrite } from '../commands/command-keys.ts';
import { readCommands } from '../commands/command-list.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { scriptOf } from '../commands/scripts/script-cache.ts';
import type { ClientCall } from '../server-state/client-call.ts';

type PausedCall = Pick<ClientCall, 'args' | 'server' | 'session' | 'store'>;

/** Returns a promise if the command must wait for the end of CLIENT PAUSE. */
export function pauseOf(command: CommandSpec, call: PausedCall): Promise<void> | undefined {
  return call.server.diagnostics.pauseOf(command, call.session, () => countsAsWrite(command, call));
}

/** For EXEC, the result concerns the queued commands. */
export function countsAsWrite(command: CommandSpec, call: PausedCall): boolean {
  const { transaction } = call.session;
  const commands = transaction === undefined ? [command] : transaction.usedCommands;
  const isWrite = (each: CommandSpec) => mayWrite(each) || each.traits.pausesAsWrite;
  if (commands.some((each) => isWrite(each) && !isScript(each))) return true;
  if (!commands.some(isWrite)) return false;
  const calls =
    transaction === undefined ? [call.args] : readCommands(transaction.commands.content);
  return Iterator.from(calls).some((args) => callsWritingScript({ ...call, args }));
}

/** A script or function may write unless it has the flag `no-writes`. */
function callsWritingScript({ args, server: { commands, scripts }, store }: PausedCall): boolean {
  const subject = args[1];
  if (subject === undefined) return false;
  const called = commands.find(args);
  if (called.kind !== 'command' || !mayWrite(called.command)) return false;
  switch (called.command.traits.scriptSource) {
    case 'text': {
      const script = scriptOf(subject, false);
      return typeof script === 'string' || !script.flags.includes('no-writes');
    }
    case 'sha': {
      const script = scripts.known.find(subject.toString('latin1').toLowerCase());
      return !script?.flags.includes('no-writes');
    }
    case 'function': {
      const found = scripts.libraries.findKnown(store.libraries, subject.toString('latin1'));
      return !found?.flags.includes('no-writes');
    }
    default:
      return false;
  }
}

// Decides which commands an active-active keyspace runs in the client's data center, without the
// log: a mergeable command on one key, and a MULTI of such commands and of reads on one key.

import { keysOf, onlyKeyOf } from '../commands/command-keys.ts';
import { readCommands } from '../commands/command-list.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { commandOf } from '../commands/run-commands.ts';
import type { ClientCall } from '../server-state/client-call.ts';
import type { LeaderWork } from './leader-work.ts';

/** The categories of the types that only the log writes. Their reads must see those writes. */
const LOGGED_CATEGORIES = ['@list', '@stream', '@json'];

/** Returns the only key of the work if all its commands are mergeable, and otherwise undefined. */
export function findDirectKey(call: ClientCall, work: LeaderWork): Buffer | undefined {
  const { blocking, multi, script } = work;
  if (script !== undefined || blocking !== undefined) return undefined;
  if (multi === undefined) return findKeyOfCommand(call.command, call.args);
  if (multi.watched.length > 0 || multi.hasListing) return undefined;
  let onlyKey: Buffer | undefined;
  for (const args of readCommands(multi.commands.content)) {
    // A command without words is run by this node afterwards.
    if (args.length === 0) continue;
    const key = findKeyOfCommand(commandOf(call.server, args), args);
    if (key === undefined || !key.equals(onlyKey ?? key)) return undefined;
    onlyKey = key;
  }
  return onlyKey;
}

function findKeyOfCommand(command: CommandSpec, args: readonly Buffer[]): Buffer | undefined {
  if (!isMergeable(command, args)) return undefined;
  const only = onlyKeyOf(command, args);
  if (only !== undefined) return only;
  const [first, ...others] = keysOf(command, args);
  return others.every((key) => first?.equals(key)) ? first : undefined;
}

function isMergeable({ categories, flags, traits }: CommandSpec, args: readonly Buffer[]): boolean {
  if (typeof traits.isMergeable === 'function') return traits.isMergeable(args);
  if (traits.isMergeable) return true;
  if (!flags.includes('readonly') || traits.path === 'script') return false;
  return !categories.some((category) => LOGGED_CATEGORIES.includes(category));
}

// A fast-path request has no object. Its state is one small integer: the sum of these flags and of
// the index of its command.

import {
  KEY_PROPERTIES,
  type KeyProperty,
  type PropertyName,
} from '../../../../redis/commands/keys/key-properties.ts';
import type { FastPath } from '../../../../redis/commands/traits.ts';
import type { ServerCommand } from '../../../../redis/server-state/client-call.ts';
import { COMMAND_INDEX } from '../../command-table.ts';

/** The store has neither confirmed nor corrected the reply. */
export const OPEN = 1;
export const WRITE = 2;
export const FOUND = 4;
export const TIMED = 8;
/** The reply is large or corrected, and is kept apart from the encoded replies. */
export const OTHER = 16;
/** The command is KV.GET or KV.PUT, and the encoded reply is still missing its receipt. */
export const KV = 32;
/** The command is DEL or UNLINK. */
export const DELETE = 64;
/** The outcome comes from another node, or from the disk. */
export const REMOTE = 128;
/** The bits above the flags hold the index of the command in COMMANDS. */
const COMMAND_SHIFT = 8;

export interface PlainCommand {
  readonly name: string;
  readonly spec: ServerCommand;
  /** The part of the state that all requests of the command share. */
  readonly state: number;
  readonly property: KeyProperty | undefined;
}

const FLAGS: Readonly<Record<FastPath, number>> = {
  read: 0,
  write: WRITE,
  delete: WRITE + DELETE,
  'versioned-read': KV,
  'versioned-write': WRITE + KV,
};

export const COMMANDS = COMMAND_INDEX.commands
  .filter(({ traits }) => traits.fastPath !== undefined)
  .map((spec, index): PlainCommand => {
    const { name, traits } = spec;
    const state = FLAGS[traits.fastPath as FastPath] + (index << COMMAND_SHIFT);
    return { name, spec, state, property: KEY_PROPERTIES[name as PropertyName] };
  });
export const COMMANDS_BY_NAME = new Map(COMMANDS.map((command) => [command.name, command]));

export function commandOfState(state: number): PlainCommand {
  return COMMANDS[state >> COMMAND_SHIFT] as PlainCommand;
}

// The commands of the Sentinel port. None of them reaches keys, other clients, or the messages of
// applications, so the operator may open the port to clients without a login.

import { CommandIndex } from '../../../redis/commands/command-index.ts';
import type { ServerCommand } from '../../../redis/server-state/client-call.ts';

/** Selects the commands of the Sentinel port from all commands. */
export function indexSentinelCommands(
  all: readonly ServerCommand[],
  isLoginOptional: boolean,
): CommandIndex<ServerCommand> {
  const select = (commands: readonly ServerCommand[]): ServerCommand[] => {
    const served = commands.filter(({ traits }) => traits.isOnSentinelPort);
    return served.map((command) => ({
      ...command,
      flags: isLoginOptional ? [...command.flags, 'no_auth'] : command.flags,
      subcommands: command.subcommands && select(command.subcommands),
    }));
  };
  return new CommandIndex(select(all));
}

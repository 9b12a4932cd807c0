// All Redis commands: the data commands, and the server's own commands from the tables in
// commands/.

import { CommandIndex, type Found } from '../../redis/commands/command-index.ts';
import { DATA_COMMANDS } from '../../redis/commands/data-commands.ts';
import { catalogOf } from '../../redis/commands/permissions.ts';
import type { ServerCommand } from '../../redis/server-state/client-call.ts';
import { aclCommands } from './commands/acl-commands.ts';
import { CLIENT_COMMANDS } from './commands/client-commands.ts';
import { CLUSTER_COMMANDS } from './commands/cluster-commands.ts';
import {
  CLIENT_SETUP_COMMANDS,
  CONNECTION_COMMANDS,
  ROUTING_COMMANDS,
} from './commands/connection-commands.ts';
import { DEBUG_COMMANDS } from './commands/debug-command.ts';
import { DIAGNOSTIC_COMMANDS } from './commands/diagnostic-commands.ts';
import { DURABILITY_COMMANDS } from './commands/durability-commands.ts';
import { FUNCTION_COMMANDS } from './commands/function-commands.ts';
import { introspectionCommands } from './commands/introspection-commands.ts';
import { KV_COMMANDS } from './commands/kv-commands.ts';
import { LISTING_COMMANDS } from './commands/listing-commands.ts';
import { PUBSUB_COMMANDS } from './commands/pubsub-commands.ts';
import { SCAN_COMMANDS } from './commands/scan-commands.ts';
import { SCRIPT_COMMANDS } from './commands/script-commands.ts';
import { SEARCH_COMMANDS } from './commands/search/search-commands.ts';
import { SENTINEL_COMMANDS } from './commands/sentinel-commands.ts';
import { SERVER_COMMANDS } from './commands/server-commands.ts';
import { requireCluster } from './commands/standalone-mode.ts';
import { TRANSACTION_COMMANDS } from './commands/transaction-commands.ts';

/** Finds commands by name. */
export const COMMAND_INDEX = new CommandIndex<ServerCommand>([
  ...DATA_COMMANDS,
  ...SCAN_COMMANDS,
  ...CONNECTION_COMMANDS,
  ...CLIENT_COMMANDS,
  ...TRANSACTION_COMMANDS,
  ...PUBSUB_COMMANDS,
  ...SERVER_COMMANDS,
  ...DURABILITY_COMMANDS,
  ...CLUSTER_COMMANDS.map(requireCluster),
  ...SENTINEL_COMMANDS,
  ...ROUTING_COMMANDS.map(requireCluster),
  ...CLIENT_SETUP_COMMANDS,
  ...KV_COMMANDS,
  ...LISTING_COMMANDS,
  ...DIAGNOSTIC_COMMANDS,
  ...DEBUG_COMMANDS,
  ...SCRIPT_COMMANDS,
  ...FUNCTION_COMMANDS,
  ...SEARCH_COMMANDS,
]);
COMMAND_INDEX.add(introspectionCommands(COMMAND_INDEX));
COMMAND_INDEX.add(aclCommands(COMMAND_INDEX));

export const COMMANDS: readonly ServerCommand[] = COMMAND_INDEX.commands;

/** The commands and their ACL categories, for evaluating user permissions. */
export const CATALOG = catalogOf(COMMANDS);

/** Finds the command or subcommand that the first arguments name, ignoring case. */
export function findCommand(args: readonly Buffer[]): Found<ServerCommand> {
  return COMMAND_INDEX.find(args);
}

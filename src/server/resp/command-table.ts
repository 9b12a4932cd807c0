// All Redis commands, combined from the tables in commands/.

import type { CommandCatalog } from '../../access/user-rules.ts';
import type { CommandEntry } from '../../commands/command.ts';
import { CommandIndex, type FoundCommand } from '../../commands/command-index.ts';
import { EXPIRY_COMMANDS } from '../../commands/expiry.ts';
import { HASH_COMMANDS } from '../../commands/hashes.ts';
import { KEY_COMMANDS } from '../../commands/keys/keys.ts';
import { OBJECT_COMMANDS } from '../../commands/keys/object.ts';
import { SORT_COMMANDS } from '../../commands/keys/sort.ts';
import { TRANSFER_COMMANDS } from '../../commands/keys/transfer.ts';
import { LIST_POPS } from '../../commands/list-pops.ts';
import { LIST_COMMANDS } from '../../commands/lists.ts';
import { MISSING_COMMANDS } from '../../commands/missing-commands.ts';
import { SET_COMMANDS } from '../../commands/sets.ts';
import { SORTED_SET_WAITS } from '../../commands/sorted-sets/blocking-pops.ts';
import { GEO_COMMANDS } from '../../commands/sorted-sets/geo.ts';
import { SORTED_SET_COMMANDS } from '../../commands/sorted-sets/sorted-sets.ts';
import { GROUP_COMMANDS } from '../../commands/streams/consumer-groups.ts';
import { STREAM_INFO } from '../../commands/streams/info.ts';
import { PENDING_COMMANDS } from '../../commands/streams/pending-entries.ts';
import { STREAM_READS } from '../../commands/streams/reads.ts';
import { STREAM_COMMANDS } from '../../commands/streams/streams.ts';
import { BIT_COMMANDS } from '../../commands/strings/bits.ts';
import { COUNTER_COMMANDS } from '../../commands/strings/counters.ts';
import { HYPERLOGLOG_COMMANDS } from '../../commands/strings/hyperloglog.ts';
import { msetnxCommand } from '../../commands/strings/msetnx.ts';
import { RANGE_COMMANDS } from '../../commands/strings/ranges.ts';
import { STRING_COMMANDS } from '../../commands/strings/strings.ts';
import { VALUE_COMMANDS } from '../../commands/strings/variants.ts';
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
import { functionCommands } from './commands/function-commands.ts';
import { introspectionCommands } from './commands/introspection-commands.ts';
import { KV_COMMANDS } from './commands/kv-commands.ts';
import { LISTING_COMMANDS } from './commands/listing-commands.ts';
import { PUBSUB_COMMANDS } from './commands/pubsub-commands.ts';
import { SCAN_COMMANDS } from './commands/scan-commands.ts';
import { scriptCommands } from './commands/script-commands.ts';
import { SERVER_COMMANDS } from './commands/server-commands.ts';
import { transactionCommands } from './commands/transaction-commands.ts';

const index = new CommandIndex([
  ...STRING_COMMANDS,
  ...msetnxCommand(findCommand),
  ...VALUE_COMMANDS,
  ...COUNTER_COMMANDS,
  ...RANGE_COMMANDS,
  ...BIT_COMMANDS,
  ...HASH_COMMANDS,
  ...SET_COMMANDS,
  ...SORTED_SET_COMMANDS,
  ...LIST_COMMANDS,
  ...LIST_POPS,
  ...SORTED_SET_WAITS,
  ...STREAM_COMMANDS,
  ...STREAM_READS,
  ...GROUP_COMMANDS,
  ...PENDING_COMMANDS,
  ...STREAM_INFO,
  ...HYPERLOGLOG_COMMANDS,
  ...GEO_COMMANDS,
  ...SORT_COMMANDS,
  ...KEY_COMMANDS,
  ...TRANSFER_COMMANDS,
  ...EXPIRY_COMMANDS,
  ...SCAN_COMMANDS,
  ...CONNECTION_COMMANDS,
  ...CLIENT_COMMANDS,
  ...transactionCommands(findCommand),
  ...PUBSUB_COMMANDS,
  ...SERVER_COMMANDS,
  ...CLUSTER_COMMANDS,
  ...ROUTING_COMMANDS,
  ...CLIENT_SETUP_COMMANDS,
  ...KV_COMMANDS,
  ...LISTING_COMMANDS,
  ...OBJECT_COMMANDS,
  ...DIAGNOSTIC_COMMANDS,
  ...DEBUG_COMMANDS,
]);
index.add(introspectionCommands(index));
index.add(aclCommands(index));
index.add(scriptCommands(findCommand));
index.add(functionCommands(findCommand));

export const COMMANDS: readonly CommandEntry[] = index.commands;

/** The commands and their ACL categories, for evaluating user permissions. */
export const CATALOG: CommandCatalog = {
  categories: new Map(
    COMMANDS.flatMap((command) => [command, ...(command.subcommands ?? [])]).map((each) => {
      return [each.name, each.categories];
    }),
  ),
  missing: MISSING_COMMANDS,
};

/** Finds the command or subcommand that the first arguments name, ignoring case. */
export function findCommand(args: readonly Buffer[]): FoundCommand {
  return index.find(args);
}

// What a consumer of the change feed may read. The feed shows what the read commands show:
//
//   no read command may use the key        the key is not in the feed
//   the command of its type may use it     the feed has the key and its value
//   only commands of other types may       the request fails, because the copy would be wrong

import {
  forSingleValues,
  isSingleValueType,
  SINGLE_VALUE_TRAITS,
  type ValueType,
} from '../../../base/data-types.ts';
import type { CommandUse, Rights } from '../../../parts/access/rights.ts';

/** The command that returns a whole value of each type. */
export const READ_COMMANDS: Readonly<Record<ValueType, string>> = {
  string: 'get',
  hash: 'hgetall',
  list: 'lrange',
  set: 'smembers',
  zset: 'zrange',
  stream: 'xrange',
  ...forSingleValues((type) => SINGLE_VALUE_TRAITS[type].readCommand.toLowerCase()),
};

const VALUE_COMMANDS = Object.values(READ_COMMANDS);
/** Redis has the other types in modules. Only a consumer that meets such a type needs its right. */
const REQUIRED_COMMANDS = Object.entries(READ_COMMANDS).flatMap(([type, command]) =>
  isSingleValueType(type) ? [] : command,
);
const LISTING_COMMAND = 'scan';

export interface FeedUse {
  readonly rights: Rights;
  readonly database: number;
  readonly hasValues: boolean;
}

/** Returns a command that every such consumer needs, and that the user lacks. */
export function findMissingCommand({ rights, database, hasValues }: FeedUse): string | undefined {
  const commands = hasValues ? REQUIRED_COMMANDS : [LISTING_COMMAND];
  return commands.find((command) => rights.denial({ command, keyspaces: [database] }));
}

/** Whether the key is in the feed. */
export function mayReadKey(use: FeedUse, key: Buffer): boolean {
  const commands = use.hasValues ? VALUE_COMMANDS : [LISTING_COMMAND];
  return commands.some((command) => mayRun(use, command, key));
}

/** Whether the consumer may have the lines of a key that is in the feed. */
export function mayReadValue(use: FeedUse, key: Buffer, type: ValueType): boolean {
  return !use.hasValues || mayRun(use, READ_COMMANDS[type], key);
}

/** Whether the feeds of these keyspaces have all their keys. */
export function mayReadAllKeys(rights: Rights, keyspaces: CommandUse['keyspaces']): boolean {
  return VALUE_COMMANDS.some((command) => rights.mayReadAllKeys({ command, keyspaces }));
}

function mayRun({ rights, database }: FeedUse, command: string, key: Buffer): boolean {
  const keys = [{ key, reads: true, writes: false }];
  return rights.denial({ command, keys, keyspaces: [database] }) === undefined;
}

// The combinations of traits (traits.ts) that many commands share. A row picks a family, and may
// override or add traits: `traits: { ...KEY_EDIT, growsValue: true }`.

import { MANY_ARGUMENTS_MAX, QUEUED_WORDS_MAX } from './command-size.ts';
import type { RowTraits } from './traits.ts';

/** Reads one string, like GET. */
export const STRING_READ: RowTraits = {
  path: 'either',
  order: 'plain',
  touchesKeys: true,
  inTransaction: 'atomic',
  inScript: 'allowed',
};

/** Replaces one string regardless of its value, like SETEX. */
export const STRING_OVERWRITE: RowTraits = {
  ...STRING_READ,
  touchesKeys: false,
  isMergeable: true,
};

/** Changes one string or expiry depending on its value, like INCR. */
export const KEY_EDIT: RowTraits = { ...STRING_READ, order: 'leader' };

/** Adds to one string without overwriting anything, like APPEND. */
export const ADDING_EDIT: RowTraits = { ...KEY_EDIT, onlyAdds: true };

/** Adds a number to one string, like INCR. */
export const INCREMENT: RowTraits = { ...ADDING_EDIT, isMergeable: true };

/** Changes the expiry of one key, like EXPIRE. */
export const EXPIRY_CHANGE: RowTraits = { ...KEY_EDIT, hasShortReply: true, isMergeable: true };

/** Inspects one key without using it, like TTL. */
export const KEY_INSPECTION: RowTraits = { ...STRING_READ, touchesKeys: false };

/** Its handler chooses between the leader and quorum requests, like that of RENAME. */
export const SELF_ROUTING: RowTraits = { ...STRING_READ, order: 'sequenced' };

/** Can use its keys one by one, like BITOP. */
export const SEPARABLE: RowTraits = { ...STRING_READ, path: 'separable', order: 'sequenced' };

/** Uses any number of keys in time slices, like MGET. */
export const TIME_SLICED: RowTraits = { ...SEPARABLE, argumentsMax: Number.POSITIVE_INFINITY };

/** Uses one key on the leader, like HSET. For bulk loads it may be as large as a transaction. */
export const ONE_KEY_ON_LEADER: RowTraits = {
  path: 'leader',
  order: 'leader',
  touchesKeys: true,
  inTransaction: 'atomic',
  inScript: 'allowed',
  argumentsMax: QUEUED_WORDS_MAX,
};

/** Adds to one key on the leader without overwriting anything, like RPUSH. */
export const ADDITION: RowTraits = { ...ONE_KEY_ON_LEADER, onlyAdds: true };

/** Sets or removes elements of one collection without returning any, like HSET. */
export const ELEMENT_UPDATE: RowTraits = { ...ONE_KEY_ON_LEADER, hasShortReply: true };

/** Like ADDITION, for the elements of a hash, a set or a sorted set, like HINCRBY. */
export const MERGEABLE_ADDITION: RowTraits = { ...ADDITION, isMergeable: true };

/** Like ELEMENT_UPDATE, without a condition, in a hash, a set or a sorted set. */
export const MERGEABLE_UPDATE: RowTraits = { ...ELEMENT_UPDATE, isMergeable: true };

/** Lists the elements of one collection, like HGETALL. */
export const ELEMENT_LISTING: RowTraits = { ...ONE_KEY_ON_LEADER, hasCacheableReply: true };

/** Returns random elements, like SRANDMEMBER. Each client must get its own sample. */
export const RANDOM_READ: RowTraits = { ...ONE_KEY_ON_LEADER, hasPrivateReply: true };

/** May use several keys on the leader, like SMOVE. */
export const KEYS_ON_LEADER: RowTraits = { ...ONE_KEY_ON_LEADER, order: 'transaction' };

/** Waits for an element, like BLPOP. As in Redis 7.2, a script may call it, and does not wait. */
export const BLOCKING: RowTraits = { ...KEYS_ON_LEADER, mayBlock: () => true };

/** Runs a script, whose commands touch their own keys. */
export const SCRIPT_CALL: RowTraits = {
  path: 'script',
  order: 'transaction',
  touchesKeys: false,
  inTransaction: 'atomic',
  inScript: 'forbidden',
  argumentsMax: MANY_ARGUMENTS_MAX,
};

/** Has nothing to do with keys, like CLUSTER INFO. */
export const KEYLESS: RowTraits = {
  path: 'node',
  order: 'free',
  touchesKeys: false,
  inTransaction: 'independent',
  inScript: 'waiting',
};

/** Has nothing to do with keys, and is forbidden in scripts, like CONFIG GET. */
export const KEYLESS_NO_SCRIPT: RowTraits = { ...KEYLESS, inScript: 'forbidden' };

/** A subcommand of CLIENT. */
export const CLIENT_STATE: RowTraits = { ...KEYLESS_NO_SCRIPT, managesClients: true };

/** Runs in neither a transaction nor a script, and beside no other command, like AUTH. */
export const STANDALONE: RowTraits = {
  ...KEYLESS_NO_SCRIPT,
  order: 'barrier',
  inTransaction: 'refused',
};

/** Runs at once after MULTI, like DISCARD. */
export const NEVER_QUEUED: RowTraits = { ...KEYLESS_NO_SCRIPT, inTransaction: 'immediate' };

// Replays the commands of an append-only file that write lists, sets, hashes and other types that
// Kvorum does not support. Elements are not stored; only the keys that collections occupy at the
// end are tracked. These keys are reported as left out, and a string that a collection replaced
// must not be imported.
//
// Redis deletes a collection with its last element and does not log the deletion, so the replay
// tracks bounds on each collection's size. A collection is gone when its upper bound reaches 0, and
// certainly exists while its lower bound is positive. Otherwise it is reported as "possibly empty".

import type { SizeRange } from './entry.ts';
import type { Handler, LoggedCommand } from './logged-command.ts';
import { MODULE_VALUE } from '../../rdb/rdb-types.ts';
import type { Replayed, ReplayedKeys } from './replayed-keys.ts';

const ANY = Number.POSITIVE_INFINITY;
const NOT_EMPTY: SizeRange = [1, ANY];

/** Returns how many elements a command adds or removes. */
type Amount = (command: LoggedCommand) => SizeRange;

const one: Amount = () => [1, 1];
const some: Amount = () => NOT_EMPTY;
/**
 * The amount for a command that lists its elements, `width` arguments each. An element may be a
 * duplicate or absent, so only one is certain.
 */
const listed = (width: number): Amount => {
  return ({ words }) => [1, Math.max(1, Math.floor((words.length - 2) / width))];
};
const pushed: Amount = ({ words }) => [words.length - 2, words.length - 2];
/** A pop removes the requested number of elements, or all if there are fewer. */
const popped: Amount = (command) => {
  const count = command.words.length > 2 ? command.count(2) : 1;
  return [count, count];
};

function each(names: string, handler: Handler): Record<string, Handler> {
  return Object.fromEntries(names.split(' ').map((name) => [name, handler]));
}

function adding(type: string, amount: Amount): Handler {
  return (command, keys) => addElements(keys, command.key, type, amount(command));
}

function removing(amount: Amount): Handler {
  return (command, keys) => removeElements(keys, command.key, amount(command));
}

function moving(type: string): Handler {
  return (command, keys) => {
    // Adds before removing, so that a rotated list keeps its last element and its expiry.
    addElements(keys, command.bytes(2), type, [1, 1]);
    removeElements(keys, command.key, [1, 1]);
  };
}

function storing(type: string, targetOf = (command: LoggedCommand) => command.key): Handler {
  return (command, keys) => {
    const key = targetOf(command);
    // An empty result deletes the target, and is logged only if the target existed.
    const size = keys.get(key) === undefined ? NOT_EMPTY : ([0, ANY] as const);
    keys.set(key, { misfit: type, expiresAt: 0, size });
  };
}

export const COLLECTION_COMMANDS: Readonly<Record<string, Handler>> = {
  ...each('lpush rpush lpushx rpushx', adding('list', pushed)),
  linsert: adding('list', one),
  ...each('lpop rpop', removing(popped)),
  ...each('lmove rpoplpush', moving('list')),
  lrem: removing(some),
  ltrim: removing(() => [0, ANY]),
  sort: storing('list', (command) => findStoreTarget(command, 2)),

  sadd: adding('set', listed(1)),
  srem: removing(listed(1)),
  spop: removing(popped),
  smove: moving('set'),
  ...each('sdiffstore sinterstore sunionstore', storing('set')),

  ...each('hset hmset hsetnx hincrby hincrbyfloat hsetex', adding('hash', listed(2))),
  ...each('hdel hgetdel', removing(listed(1))),

  ...each('zadd zincrby geoadd', adding('sorted set', listed(2))),
  zrem: removing(listed(1)),
  ...each('zpopmin zpopmax', removing(popped)),
  ...each('zremrangebylex zremrangebyrank zremrangebyscore', removing(some)),
  ...each('zdiffstore zinterstore zunionstore zrangestore geosearchstore', storing('sorted set')),
  georadius: storing('sorted set', (command) => findStoreTarget(command, 6)),
  georadiusbymember: storing('sorted set', (command) => findStoreTarget(command, 5)),

  // An empty stream is not deleted.
  xadd: adding('stream', some),
  xgroup(command, keys) {
    if (command.keyword(1) === 'create') addElements(keys, command.bytes(2), 'stream', NOT_EMPTY);
  },

  ...each('arset armset arinsert arring', adding('array', some)),
  ...each('ardel ardelrange', removing(some)),
  vadd: adding(MODULE_VALUE, one),
  vrem: removing(one),

  // These commands neither create nor delete a key. Expired fields are logged as HDEL.
  ...each(
    'lset arseek vsetattr hexpire hexpireat hpexpire hpexpireat hpersist hgetex xack xackdel ' +
      'xautoclaim xcfgset xclaim xdel xdelex xidmprecord xnack xreadgroup xsetid xtrim',
    () => undefined,
  ),
};

/**
 * Matches commands of Redis 8 and Valkey modules that write the key in their first argument, and
 * never a string.
 */
export const MODULE_COMMAND = /^(json|bf|cf|cms|topk|tdigest|ts)\./;

export const writeModuleValue: Handler = (command, keys) => {
  if (!/\.(del|forget)$/.test(command.name))
    addElements(keys, command.key, MODULE_VALUE, NOT_EMPTY);
  else if (command.name.startsWith('json.')) removeElements(keys, command.key, [0, ANY]);
};

/** Returns the value of a key, unless it is a collection that may have become empty. */
export function currentValue(keys: ReplayedKeys, key: Buffer): Replayed | undefined {
  const value = keys.get(key);
  return value !== undefined && 'misfit' in value && value.size?.[0] === 0 ? undefined : value;
}

function addElements(keys: ReplayedKeys, key: Buffer, type: string, added: SizeRange): void {
  const old = keys.get(key);
  const isSameType = old !== undefined && 'misfit' in old && old.misfit === type;
  const [min, max] = isSameType ? (old.size ?? NOT_EMPTY) : [0, 0];
  // Only a list grows with every added element; other collections may already contain the element.
  const size = [type === 'list' ? min + added[0] : Math.max(min, 1), max + added[1]] as const;
  // A collection that became empty in the meantime has lost its expiry.
  keys.set(key, { misfit: type, expiresAt: isSameType && min > 0 ? old.expiresAt : 0, size });
}

function removeElements(keys: ReplayedKeys, key: Buffer, removed: SizeRange): void {
  const old = keys.get(key);
  if (old === undefined || !('misfit' in old)) return;
  const [min, max] = old.size ?? NOT_EMPTY;
  if (max <= removed[0]) keys.delete(key);
  else keys.set(key, { ...old, size: [Math.max(0, min - removed[1]), max - removed[0]] });
}

const OPERAND_COUNTS = new Map([
  ['by', 1],
  ['get', 1],
  ['count', 1],
  ['limit', 2],
]);

/** Returns the argument of the last STORE option. The options begin at index `from`. */
function findStoreTarget(command: LoggedCommand, from: number): Buffer {
  let target: Buffer | undefined;
  for (let at = from; at < command.words.length; at++) {
    const word = command.keyword(at);
    if (word === 'store' || word === 'storedist') target = command.bytes(++at);
    else at += OPERAND_COUNTS.get(word) ?? 0;
  }
  if (target === undefined) throw command.malformed();
  return target;
}

// Finds the keys among a command's arguments, and tracks the groups of commands that are running on
// each key. command-order.ts uses both to decide which commands may run concurrently.

import type { CommandSpec } from '../server/resp/session/command-spec.ts';

const NONE: readonly Buffer[] = [];
/** The options of XREAD and XREADGROUP, with the number of their words. */
const STREAM_OPTION_WORDS = new Map(Object.entries({ noack: 1, block: 2, count: 2, group: 3 }));

/**
 * Commands that must run alone: they access data without naming keys, subscribe, log in, or change
 * the meaning of the commands around them.
 */
const BARRIERS = new Set([
  ...['scan', 'keys', 'dbsize', 'randomkey', 'flushdb', 'flushall', 'wait', 'exec'],
  ...['function|load', 'function|delete', 'function|flush', 'function|restore'],
  ...['auth', 'hello', 'acl|setuser', 'acl|deluser', 'acl|load'],
  ...['client|tracking', 'client|caching'],
  ...['select', 'reset', 'multi', 'unwatch'],
  // A channel's messages must not overtake the reply that confirms the subscription.
  ...['subscribe', 'psubscribe', 'ssubscribe', 'unsubscribe', 'punsubscribe', 'sunsubscribe'],
]);

/**
 * Returns the keys among `args`, in order and with duplicates. The arity must have been checked.
 */
export function keysOf(command: CommandSpec, args: readonly Buffer[]): readonly Buffer[] {
  const { first, last, step, countAt } = command.keys;
  if (first === 0) return NONE;
  if (command.keys.find !== undefined) return command.keys.find(args);
  if (command.keys.streamsFrom !== undefined) return streamKeys(args);
  if (countAt !== undefined) return countedKeys(args, first, countAt);
  if (last === first) return [args[first] as Buffer];
  const end = last < 0 ? args.length + last : last;
  const keys: Buffer[] = [];
  for (let at = first; at <= end; at += step) keys.push(args[at] as Buffer);
  return keys;
}

/**
 * Returns the keys of a command with a key count; none for an invalid count, which the command
 * itself reports.
 */
function countedKeys(args: readonly Buffer[], first: number, countAt: number): readonly Buffer[] {
  const count = Number((args[countAt] as Buffer).toString('latin1'));
  const end = countAt + 1 + count;
  const counted = count > 0 && end <= args.length ? args.slice(countAt + 1, end) : NONE;
  return first < countAt ? [args[first] as Buffer, ...counted] : counted;
}

/** Returns the first half of the arguments after STREAMS; none if the options are invalid. */
function streamKeys(args: readonly Buffer[]): readonly Buffer[] {
  for (let at = 1; at < args.length; ) {
    const option = (args[at] as Buffer).toString('latin1', 0, 8).toLowerCase();
    if (option === 'streams') return args.slice(at + 1, (at + 1 + args.length) >> 1);
    at += STREAM_OPTION_WORDS.get(option) ?? args.length;
  }
  return NONE;
}

/** Whether the command must run alone. */
export function isBarrier(command: CommandSpec): boolean {
  return BARRIERS.has(command.name);
}

/** Whether the command runs a script or a function. */
export function isScript({ docs, keys }: CommandSpec): boolean {
  return keys.first !== 0 && docs.group === 'scripting';
}

/** Whether the command may change keys. Scripts do not have the flag `write`. */
export function mayWrite(command: CommandSpec): boolean {
  const { flags } = command;
  return flags.includes('write') || (isScript(command) && !flags.includes('readonly'));
}

/** Whether the command names keys or is a script. A sharded channel only has the place of a key. */
export function usesKeys({ keys, flags }: CommandSpec): boolean {
  return keys.first !== 0 && !flags.includes('pubsub');
}

/** Whether `maxmemory` may delay or reject the command. Function libraries do not count as keys. */
export function addsData({ flags, keys }: CommandSpec): boolean {
  return keys.first !== 0 && flags.includes('denyoom');
}

/** A hash table entry. The entries of a bucket are linked through `nextInBucket`. */
export interface Link<Self> {
  readonly hash: number;
  nextInBucket: Self | undefined;
}

const BUCKETS_LOG2_MIN = 6;
/** Maximum number of hashed bytes. For a longer key, only both ends and the length are hashed. */
const HASHED_BYTES_MAX = 64;
const FNV_START = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

/**
 * A hash table from a key to its last group, for command-order.ts. Only the hash of a key is
 * stored. Keys with the same hash count as one key, so commands on them wait for each other
 * needlessly; that happens once in a few million commands, and the order is never violated.
 *
 * A Map with the key as a string costs 500 ns for each command, mostly for rehashing while entries
 * come and go; this table costs 70 ns.
 *
 * The bucket also depends on `seed`, so that clients cannot choose keys that all share a bucket.
 */
export class KeyGroups<Group extends Link<Group>> {
  readonly #multiplier: number;
  #buckets: (Group | undefined)[] = [];
  #shift = 32;
  #count = 0;

  constructor(seed: number) {
    this.#multiplier = seed | 1;
  }

  find(hash: number): Group | undefined {
    if (this.#count === 0) return undefined;
    let group = this.#buckets[this.#bucketOf(hash)];
    while (group !== undefined && group.hash !== hash) group = group.nextInBucket;
    return group;
  }

  /** Adds a group. The table must not already contain a group with the same hash. */
  add(group: Group): void {
    if (this.#count >= this.#buckets.length) this.#grow();
    this.#count++;
    this.#link(group);
  }

  /** Removes `group`, which must be in the table. */
  remove(group: Group): void {
    this.#count--;
    const bucket = this.#bucketOf(group.hash);
    let previous = this.#buckets[bucket] as Group;
    if (previous === group) {
      this.#buckets[bucket] = group.nextInBucket;
      return;
    }
    while (previous.nextInBucket !== group) previous = previous.nextInBucket as Group;
    previous.nextInBucket = group.nextInBucket;
  }

  #bucketOf(hash: number): number {
    return Math.imul(hash, this.#multiplier) >>> this.#shift;
  }

  #link(group: Group): void {
    const bucket = this.#bucketOf(group.hash);
    group.nextInBucket = this.#buckets[bucket];
    this.#buckets[bucket] = group;
  }

  #grow(): void {
    const old = this.#buckets;
    const log2 = old.length === 0 ? BUCKETS_LOG2_MIN : 33 - this.#shift;
    this.#shift = 32 - log2;
    this.#buckets = new Array<Group | undefined>(2 ** log2).fill(undefined);
    for (const first of old) {
      for (let group = first; group !== undefined; ) {
        const { nextInBucket } = group;
        this.#link(group);
        group = nextInBucket;
      }
    }
  }
}

/** Returns the FNV-1a hash of a key, folded to 30 bits. */
export function keyHash(key: Buffer): number {
  const { length } = key;
  let hash = FNV_START ^ length;
  const headEnd = length <= HASHED_BYTES_MAX ? length : HASHED_BYTES_MAX / 2;
  for (let i = 0; i < headEnd; i++) hash = Math.imul(hash ^ (key[i] as number), FNV_PRIME);
  const tailStart = Math.max(headEnd, length - HASHED_BYTES_MAX / 2);
  for (let i = tailStart; i < length; i++) hash = Math.imul(hash ^ (key[i] as number), FNV_PRIME);
  return (hash ^ (hash >>> 15)) & 0x3fffffff;
}

// Finds the keys among a command's arguments, and classifies commands by how they use keys.

import type { Slot } from '../../base/ids.ts';
import { parseShortInteger } from '../../base/integer64.ts';
import { slotOf } from '../../dynamo/ring/slot.ts';
import type { Call } from './call.ts';
import type { CommandSpec, KeySpec } from './command-spec.ts';

const NONE: readonly Buffer[] = [];
/** The options of XREAD and XREADGROUP, with the number of their words. */
const STREAM_OPTION_WORDS = new Map(
  Object.entries({ noack: 1, block: 2, claim: 2, count: 2, group: 3 }),
);

/** Maximum number of keys of one command that statistics sample. */
const SAMPLED_KEYS_MAX = 1_024;
/** Maximum number of hashed bytes. For a longer key, only both ends and the length are hashed. */
const HASHED_BYTES_MAX = 64;
const FNV_START = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

/**
 * Returns the keys among `args`, in order and with duplicates. The arity must have been checked.
 */
export function keysOf(command: CommandSpec, args: readonly Buffer[]): readonly Buffer[] {
  const { first, last, step, countAt } = command.keys;
  if (first === 0) return NONE;
  if (command.keys.find !== undefined) return command.keys.find(args);
  if (command.keys.streamsFrom !== undefined) return streamKeys(args);
  if (countAt !== undefined) return countedKeys(args, command.keys, countAt);
  if (last === first) return [args[first] as Buffer];
  const end = last < 0 ? args.length + last : last;
  const keys = new Array<Buffer>(Math.max(0, Math.floor((end - first) / step) + 1));
  for (let at = 0; at < keys.length; at++) keys[at] = args[first + at * step] as Buffer;
  return keys;
}

/** Returns the key of a command that always has exactly one key, without making a list. */
export function onlyKeyOf({ keys }: CommandSpec, args: readonly Buffer[]): Buffer | undefined {
  const hasFixedPlace = (keys.find ?? keys.streamsFrom ?? keys.countAt) === undefined;
  return hasFixedPlace && keys.first !== 0 && keys.last === keys.first
    ? args[keys.first]
    : undefined;
}

/**
 * Returns the keys of a command with a key count; none for an invalid count, which the command
 * itself reports.
 */
function countedKeys(
  args: readonly Buffer[],
  { first, step }: KeySpec,
  countAt: number,
): readonly Buffer[] {
  const word = args[countAt] as Buffer;
  const count = parseShortInteger(word) ?? Number(word.toString('latin1'));
  const end = countAt + 1 + count * step;
  const words = count > 0 && end <= args.length ? args.slice(countAt + 1, end) : NONE;
  const counted = step === 1 ? words : words.filter((_, at) => at % step === 0);
  return first < countAt ? [args[first] as Buffer, ...counted] : counted;
}

/** Returns the first half of the arguments after STREAMS; none if the options are invalid. */
function streamKeys(args: readonly Buffer[]): readonly Buffer[] {
  for (let at = 1; at < args.length;) {
    const option = (args[at] as Buffer).toString('latin1', 0, 8).toLowerCase();
    if (option === 'streams') return args.slice(at + 1, (at + 1 + args.length) >> 1);
    at += STREAM_OPTION_WORDS.get(option) ?? args.length;
  }
  return NONE;
}

/** Returns the slot of the keys, or undefined unless they have exactly one. */
export function commonSlot(keys: readonly Buffer[]): Slot | undefined {
  if (keys.length === 0) return undefined;
  const slot = slotOf(keys[0] as Buffer);
  for (let at = 1; at < keys.length; at++) {
    if (slotOf(keys[at] as Buffer) !== slot) return undefined;
  }
  return slot;
}

/** Whether the command runs a script or a function. */
export function isScript({ traits }: CommandSpec): boolean {
  return traits.path === 'script';
}

/** Whether the call names one key, and can run without a leader, as INCR or DEL can. */
export function isOnOneString(command: CommandSpec, args: readonly Buffer[]): boolean {
  const { keys, traits } = command;
  if (traits.path === 'leader' || keys.first !== 1 || keys.countAt !== undefined) return false;
  return (keys.last === 1 || args.length === 2) && usesKeys(command);
}

/** Whether the command can use its keys one by one where it cannot run as a transaction. */
export function isSeparable({ traits }: CommandSpec): boolean {
  return traits.path === 'separable';
}

/** Whether no write of the call depends on an earlier, separate read of its key. */
export function hasIndependentWrites(command: CommandSpec, args: readonly Buffer[]): boolean {
  if (command.traits.readsDestination?.(args)) return false;
  return isOnOneString(command, args) || isSeparable(command);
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

/** As in Redis, a client does not track the keys that a write command reads. */
export function tracksReads({ flags }: CommandSpec): boolean {
  return !flags.includes('write');
}

/** Records the use of the keys of a command, for eviction. */
export function touchKeys({ args, caller, command, environment, keyspace }: Call): void {
  const { limits } = environment.node;
  const { touchesKeys } = command.traits;
  if (!limits.isOn || !touchesKeys) return;
  if (caller.isNoTouch && touchesKeys !== 'always') return;
  for (const key of keysOf(command, args)) {
    limits.touch(keyspace, { bytes: key, from: 0, length: key.length });
  }
}

/** Returns the keys of a call that statistics may count. */
export function sampleKeys({ args, command }: Call): readonly Buffer[] {
  const keys = keysOf(command, args);
  return keys.length > SAMPLED_KEYS_MAX ? keys.slice(0, SAMPLED_KEYS_MAX) : keys;
}

/** Whether the command publishes a message. */
export function isMessage({ traits }: CommandSpec): boolean {
  return traits.publishesTo !== undefined;
}

/** Whether a command with these words, which include its name, has the right number of them. */
export function fitsArity({ arity }: CommandSpec, words: readonly Buffer[]): boolean {
  return arity < 0 ? words.length >= -arity : words.length === arity;
}

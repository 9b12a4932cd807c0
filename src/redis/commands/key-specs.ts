// Builds the key specifications of commands: where their keys are, and how they are accessed.

import { splitWords } from './command.ts';
import type { KeySpec } from './command-spec.ts';

/** Returns the key specification of a command whose first argument is its only key. */
export function oneKey(access: string, notes?: string): KeySpec {
  return { first: 1, last: 1, step: 1, access: splitWords(access), notes };
}

/**
 * Returns the key specification of a command with two leading keys that are accessed differently.
 */
export function twoKeys(first: string, second: string): KeySpec {
  const parts = [oneKey(first), { ...oneKey(second), first: 2, last: 2 }];
  return { first: 1, last: 2, step: 1, access: [], parts };
}

/**
 * Returns the key specification of a command in which every argument is a key, or the first of
 * every `step` arguments.
 */
export function allKeys(access: string, step = 1): KeySpec {
  return { first: 1, last: -1, step, access: splitWords(access) };
}

/** Describes the keys of `… numkeys key [key ...]`, where `numkeys` is the argument `countAt`. */
export function countedKeys(countAt: number, access: string): KeySpec {
  return { ...oneKey(access), first: countAt + 1, last: countAt + 1, countAt };
}

/** Describes the keys of `destination numkeys key [key ...]`. */
export function destinationAndCountedKeys(): KeySpec {
  const parts = [oneKey('OW update'), countedKeys(2, 'RO access')];
  return { first: 1, last: 1, step: 1, countAt: 2, access: [], parts };
}

/** Describes the keys of `destination key [key ...]`. */
export function destinationAndKeys(access: string): KeySpec {
  const parts = [oneKey(access), { ...allKeys('RO access'), first: 2 }];
  return { first: 1, last: -1, step: 1, access: [], parts };
}

/** Describes a command that reads its first key, and may have further keys among its options. */
export function firstKeyAnd(others: readonly KeySpec[]): KeySpec {
  const find = (args: readonly Buffer[]) => {
    return [args[1] as Buffer, ...others.flatMap((each) => each.find?.(args) ?? [])];
  };
  return { ...oneKey(''), parts: [oneKey('RO access'), ...others], find };
}

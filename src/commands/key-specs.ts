// The key specifications of the commands that name several collections.

import { allKeys, type KeySpec, oneKey } from './command.ts';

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

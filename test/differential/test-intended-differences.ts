// The intended differences between our replies and those of the reference servers. Users find them
// in docs/reference/redis.md.

import type { Words } from './test-wire-client.ts';

/**
 * A command, and both replies as formatWire() prints them, or `events ` and both lists of events.
 */
export interface Observed {
  readonly words: Words;
  readonly ours: string;
  readonly theirs: string;
}

interface IntendedDifference {
  readonly why: string;
  /** Matches the words of the command, joined by spaces. */
  readonly command: RegExp;
  readonly ours?: RegExp;
  readonly theirs?: RegExp;
}

const INTENDED: readonly IntendedDifference[] = [
  {
    why: 'A negative offset selects nothing. In Valkey that depends on the encoding.',
    command: /^z(rev)?range.* LIMIT -/i,
    ours: /^(\*\[\]|":0")$|^events /,
  },
  {
    why: 'ZSCAN prints scores as ZSCORE does. Valkey prints 17 digits in a large sorted set.',
    command: /^zscan /i,
    theirs: /\d{12}|\de[+-]\d\d/,
  },
  {
    why: 'Only Valkey has the option BYPOLYGON.',
    command: /^geosearch/i,
    theirs: /BYPOLYGON/,
  },
  {
    why: 'The error for an unknown center is that of Redis.',
    command: /^geo/i,
    ours: /could not decode requested zset member/,
    theirs: /member .* does not exist/,
  },
  {
    why: 'As in Redis, SORT takes an empty element to be 0.',
    command: /^sort/i,
    theirs: /can't be converted into double/,
  },
  {
    why: 'As in Redis, GETEX looks at the key before it checks the time.',
    command: /^getex \S+ EX 0/i,
    theirs: /invalid expire time/,
  },
  {
    why: 'As in Redis, an expiry in the past has the event `del`. Valkey sends `expired`.',
    command: /^expire \S+ -1/i,
    ours: /^events .*:del /,
  },
  {
    why: 'A key that MSET names twice is written once, and so has one event.',
    command: /^mset(?:nx)? (?:\S* \S* )*(\S*) \S* (?:\S* \S* )*\1 /i,
    ours: /^events /,
  },
  {
    why: 'A value has at most 20 MiB, and 512 MiB in Redis.',
    command: /^(setrange|setbit|bitfield) /i,
    ours: /\[VALUE_TOO_LARGE\]/,
  },
  {
    why: 'Setting a bit to the value that it has is a write, and so has an event.',
    command: /^(setbit|bitfield) /i,
    ours: /^events .*setbit/,
  },
];

export function isIntendedDifference({ words, ours, theirs }: Observed): boolean {
  return INTENDED.some((each) => {
    const isCommand = each.command.test(words.join(' '));
    return isCommand && (each.ours?.test(ours) ?? true) && (each.theirs?.test(theirs) ?? true);
  });
}

// The intended differences between our replies and those of redis-server 7.0. Users find them in
// docs/reference/redis.md.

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
    why: 'As in Redis 7.2, XSETID does not go below an id that was deleted, which would be reused.',
    command: /^xsetid /i,
    ours: /smaller than current max_deleted_entry_id/,
  },
  {
    why: 'As in Redis 7.2, a script may call a blocking command, which then does not wait.',
    command: /^(b[lrz]|xread)/i,
    theirs: /not allowed (from script|with BLOCK option)/,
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

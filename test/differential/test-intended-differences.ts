// The only differences that the comparisons allow between a cluster and the reference servers.
// differences.long.test.ts runs their examples, and compares them with docs/reference/redis.md.

import { PARTITIONED_SHAPES, SHAPE, type Shape } from '../support/shapes/shaped-cluster.ts';
import type { Words } from './test-wire-client.ts';

/**
 * A command, and both replies as formatWire() prints them, or `events ` and both lists of events.
 */
export interface Observed {
  readonly words: Words;
  readonly ours: string;
  readonly theirs: string;
}

interface Pattern {
  /** Matches the words of the command, joined by spaces. */
  readonly command: RegExp;
  readonly ours?: RegExp;
  readonly theirs?: RegExp;
}

interface Case extends Pattern {
  /** Commands that show the difference from Redis 7.0. `2>` marks a second connection. */
  readonly example: readonly string[];
}

/** A row of the manual's table. */
interface Difference {
  readonly topic: string;
  /** By default, the difference occurs on all shapes. */
  readonly shapes?: readonly Shape[];
  readonly cases: readonly Case[];
}

const REPLICATED_SHAPES: readonly Shape[] = ['three-nodes', 'six-nodes', 'load-balancer'];

export const DIFFERENCES: readonly Difference[] = [
  {
    topic: 'redirections',
    shapes: PARTITIONED_SHAPES,
    cases: [
      {
        example: ['CLUSTER SLOTS', ...Array.from({ length: 30 }, (_, n) => `GET moved:${n}`)],
        command: /^GET moved:/,
        ours: /^"-MOVED /,
      },
    ],
  },
  {
    topic: 'diagnostics',
    shapes: ['load-balancer'],
    cases: [
      {
        example: [
          'CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1',
          '2> PING',
          'CONFIG SET slowlog-log-slower-than -1',
          'SLOWLOG RESET',
          '2> SLOWLOG LEN',
        ],
        command: /^SLOWLOG LEN$/,
        ours: /^":1"$/,
      },
    ],
  },
  {
    topic: 'keys in `INFO`',
    shapes: REPLICATED_SHAPES,
    cases: [
      {
        example: [...Array.from({ length: 30 }, (_, n) => `SET key:${n} x`), 'INFO keyspace'],
        command: /^INFO keyspace$/,
        ours: /^(?!.*db0:keys=30,)/,
      },
    ],
  },
  {
    topic: '`WAIT`',
    shapes: REPLICATED_SHAPES,
    cases: [
      { example: ['WAIT 0 0', 'SET a 1', 'WAIT 0 0'], command: /^WAIT 0 0$/, ours: /^":[12]"$/ },
    ],
  },
  {
    topic: 'errors',
    cases: [
      {
        example: ['SELECT 99'],
        command: /^SELECT 99$/,
        ours: /^"-ERR DB index is out of range \(there are: default .*\[NO_SUCH_KEYSPACE\]"$/,
      },
    ],
  },
  {
    topic: '`SELECT`',
    cases: [
      {
        example: ['SELECT a'],
        command: /^SELECT a$/,
        ours: /^"-ERR there is no keyspace \\"a\\" \(There are: default .*\[NO_SUCH_KEYSPACE\]"$/,
      },
    ],
  },
  {
    topic: 'key names',
    cases: [
      {
        example: [
          'SET hidden:1 x',
          'ACL SETUSER lister on nopass ~own:* +keys',
          '2> AUTH lister any',
          '2> KEYS hidden:*',
          'ACL DELUSER lister',
        ],
        command: /^KEYS hidden:/,
        ours: /^\*\[\]$/,
      },
    ],
  },
  {
    topic: 'cluster commands',
    cases: [
      { example: ['READONLY'], command: /^(READONLY|READWRITE|ASKING)$/, ours: /^"\+OK"$/ },
      { example: ['CLUSTER KEYSLOT foo'], command: /^CLUSTER KEYSLOT \{?foo/, ours: /^":12182"$/ },
    ],
  },
  {
    topic: 'modules',
    cases: [
      { example: ['MODULE LIST'], command: /^MODULE LIST$/, ours: /search.*ReJSON/ },
      { example: ['ACL CAT'], command: /^ACL CAT$/, ours: /json.*search/ },
    ],
  },
  {
    topic: '`CONFIG GET`',
    cases: [
      {
        example: ['CONFIG GET MaxMemory'],
        command: /^CONFIG GET MaxMemory$/,
        ours: /^\*\["\$maxmemory" "\$0"\]$/,
      },
      {
        example: ['CONFIG GET appendonly'],
        command: /^CONFIG GET appendonly$/,
        ours: /^\*\["\$appendonly" "\$yes"\]$/,
      },
    ],
  },
  {
    topic: 'limits',
    cases: [
      {
        example: ['SETRANGE a 30000000 x'],
        command: /^(setrange|setbit|bitfield) /i,
        ours: /\[VALUE_TOO_LARGE\]/,
      },
      {
        example: ['SET far 1 PXAT 9223372036854775807', 'PEXPIRETIME far'],
        command: /^PEXPIRETIME far$/,
        ours: /^":9007199254740991"$/,
      },
    ],
  },
  {
    topic: 'encodings',
    cases: [
      {
        example: ['SET appended a', 'APPEND appended b', 'OBJECT ENCODING appended'],
        command: /^OBJECT ENCODING appended$/,
        ours: /embstr/,
      },
      { example: ['RPUSH dumped a', 'DUMP dumped'], command: /^DUMP dumped$/, ours: /^"\$/ },
    ],
  },
  {
    topic: '`BITFIELD … OVERFLOW SAT SET`',
    cases: [
      {
        example: ['BITFIELD low OVERFLOW SAT SET i8 0 -9223372036854775807 GET i8 0'],
        command: /^BITFIELD low /,
        ours: /":-128"/,
      },
    ],
  },
  {
    topic: 'events',
    cases: [
      {
        example: ['MSET x 1 x 2'],
        command: /^mset(?:nx)? (?:\S* \S* )*(\S*) \S* (?:\S* \S* )*\1 /i,
        ours: /^events .*:set /,
      },
      {
        example: ['SETBIT b 0 1', 'SETBIT b 0 1'],
        command: /^(setbit|bitfield) /i,
        ours: /^events .*setbit/,
      },
      {
        example: ['RPUSH l a', 'MOVE l 1'],
        command: /^(move|copy .* db) /i,
        ours: /^events .*:restore /,
      },
    ],
  },
];

/** The reference servers disagree with each other here, and Kvorum follows one of them. */
const DISAGREEMENTS: readonly (Pattern & { readonly why: string })[] = [
  {
    why: 'Redis 7.0 lacks these commands.',
    command: /^CLIENT (NO-TOUCH on|SETINFO LIB-NAME ioredis)$/,
    ours: /^"\+OK"$/,
  },
  {
    why: 'Redis 7.0 lacks this command.',
    command: /^CLIENT SETINFO lib-ver 1 2$/,
    ours: /^"-ERR lib-ver cannot contain spaces, newlines or special characters\."$/,
  },
  {
    why: 'Redis 7.0 lacks this command.',
    command: /^CLIENT SETINFO foo bar$/,
    ours: /^"-ERR Unrecognized option 'foo'"$/,
  },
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
];

const ALLOWED: readonly Pattern[] = [
  ...DIFFERENCES.filter(({ shapes }) => shapes?.includes(SHAPE) ?? true).flatMap(
    ({ cases }) => cases,
  ),
  ...DISAGREEMENTS,
];

export function isIntendedDifference(observed: Observed): boolean {
  return ALLOWED.some((pattern) => isMatch(pattern, observed));
}

export function isMatch(pattern: Pattern, { words, ours, theirs }: Observed): boolean {
  const isCommand = pattern.command.test(words.join(' '));
  return isCommand && (pattern.ours?.test(ours) ?? true) && (pattern.theirs?.test(theirs) ?? true);
}

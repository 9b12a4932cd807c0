// The CONFIG parameters with which Redis tunes its data structures. Some have effects that clients
// can see, such as the reply to OBJECT ENCODING, and have these effects here too. The others
// concern internals that Kvorum does not have. They are only stored, because deployment scripts and
// test suites set them.

import { INT64_MAX, integer64 } from '../../../base/integer64.ts';
import { parseRedisSize } from '../../../dynamo/protocol/size-limit.ts';
import {
  DEFAULT_ENCODING_LIMITS,
  type EncodingLimits,
} from '../../../parts/datatypes/encoding-limits.ts';
import { TIME_LIMIT_MS } from '../../commands/scripts/slow-scripts.ts';

export interface TuningParameter {
  readonly name: string;
  readonly initial: string;
  /** The limit of an encoding that the parameter sets, if any. */
  readonly limit?: keyof EncodingLimits;
  /** Returns the canonical form of a value, or why it is invalid. */
  parse(text: string): string | { readonly fault: string };
}

export type Parser = TuningParameter['parse'];

const INT32_MAX = 2n ** 31n - 1n;

export function integer(min: bigint, max = INT64_MAX): Parser {
  return (text) => {
    const value = integer64(Buffer.from(text, 'latin1'));
    if (value === undefined) return { fault: "argument couldn't be parsed into an integer" };
    if (value >= min && value <= max) return text;
    return { fault: `argument must be between ${min} and ${max} inclusive` };
  };
}

export const size: Parser = (text) => {
  return parseRedisSize(text)?.toString() ?? { fault: 'argument must be a memory value' };
};

export function oneOf(
  words: readonly string[],
  fault = `argument(s) must be one of the following: ${words.join(', ')}`,
): Parser {
  return (text) => words.find((word) => word === text.toLowerCase()) ?? { fault };
}

function limit(name: string, field: keyof EncodingLimits, parse: Parser): TuningParameter {
  return { name, initial: String(DEFAULT_ENCODING_LIMITS[field]), limit: field, parse };
}

function switches(initial: 'yes' | 'no', names: readonly string[]): TuningParameter[] {
  const parse = oneOf(['yes', 'no'], "argument must be 'yes' or 'no'");
  return names.map((name) => ({ name, initial, parse }));
}

export const LATENCY_THRESHOLD = 'latency-monitor-threshold';
export const SCRIPT_LIMIT = 'busy-reply-threshold';

const PARAMETERS: readonly TuningParameter[] = [
  { name: LATENCY_THRESHOLD, initial: '0', parse: integer(0n) },
  { name: SCRIPT_LIMIT, initial: String(TIME_LIMIT_MS.min), parse: integer(0n) },
  limit('hash-max-listpack-entries', 'hashEntries', integer(0n)),
  limit('hash-max-listpack-value', 'hashValueBytes', size),
  limit('set-max-intset-entries', 'intsetEntries', integer(0n)),
  limit('set-max-listpack-entries', 'setEntries', integer(0n)),
  limit('set-max-listpack-value', 'setValueBytes', size),
  limit('zset-max-listpack-entries', 'sortedSetEntries', integer(0n)),
  limit('zset-max-listpack-value', 'sortedSetValueBytes', size),
  limit('list-max-listpack-size', 'listSize', integer(-INT32_MAX - 1n, INT32_MAX)),
  limit('stream-node-max-entries', 'streamNodeEntries', integer(0n)),
  limit('hll-sparse-max-bytes', 'sparseHyperLogLogBytes', size),
  limit('stream-node-max-bytes', 'streamNodeBytes', size),
  { name: 'list-compress-depth', initial: '0', parse: integer(0n, INT32_MAX) },
  { name: 'auto-aof-rewrite-percentage', initial: '100', parse: integer(0n, INT32_MAX) },
  { name: 'hz', initial: '10', parse: integer(0n, INT32_MAX) },
  { name: 'active-expire-effort', initial: '1', parse: integer(1n, 10n) },
  { name: 'sanitize-dump-payload', initial: 'no', parse: oneOf(['no', 'yes', 'clients']) },
  ...switches('yes', ['activerehashing', 'aof-use-rdb-preamble', 'dynamic-hz', 'rdbcompression']),
  ...switches('no', ['activedefrag', 'lazyfree-lazy-eviction', 'lazyfree-lazy-expire']),
  ...switches('no', ['lazyfree-lazy-server-del', 'lazyfree-lazy-user-del']),
  ...switches('no', ['lazyfree-lazy-user-flush']),
];

/** Maps each name to its parameter, also the names that some parameters had before Redis 7. */
export const TUNING_PARAMETERS: ReadonlyMap<string, TuningParameter> = new Map(
  PARAMETERS.flatMap((parameter) => {
    const oldName = parameter.name
      .replace(/^(hash|zset|list)-max-listpack/, '$1-max-ziplist')
      .replace(SCRIPT_LIMIT, 'lua-time-limit');
    return [parameter.name, oldName].map((name) => [name, parameter] as const);
  }),
);

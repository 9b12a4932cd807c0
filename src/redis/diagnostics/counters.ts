// The counters of the Redis server, for INFO and the metrics.

/** The calls of one command, by result. */
export interface CallCounts {
  calls: number;
  /** Number of calls that were rejected before they started. */
  rejected: number;
  failed: number;
  /** Number of timed calls (every sixteenth), and their total time in milliseconds. */
  timed: number;
  timedMs: number;
  /** Entry i counts the timed calls that took more than 2^(i-1) and at most 2^i microseconds. */
  readonly histogram: number[];
}

export interface RespCounters {
  /** Maps command names to their call counts. */
  readonly byCommand: Map<string, CallCounts>;
  /** Maps the first word of an error to its count. */
  readonly errors: Map<string, number>;
  connectionsAccepted: number;
  connectionsRefused: number;
  commands: number;
  errorReplies: number;
  keyspaceHits: number;
  keyspaceMisses: number;
  evictedKeys: number;
  bytesIn: number;
  bytesOut: number;
  moved: number;
}

export function callsOf({ byCommand }: RespCounters, { name }: { name: string }): CallCounts {
  let counts = byCommand.get(name);
  if (counts === undefined) {
    counts = { calls: 0, rejected: 0, failed: 0, timed: 0, timedMs: 0, histogram: [] };
    byCommand.set(name, counts);
  }
  return counts;
}

/** One call in this many is timed, because reading the clock twice costs a tenth of a GET. */
export const CALLS_PER_TIMED = 16;

/** Whether the next call of this command is timed. */
export function isNextTimed({ calls }: CallCounts): boolean {
  return calls % CALLS_PER_TIMED === 0;
}

export function countTime(counts: CallCounts, tookMs: number): void {
  counts.timed += 1;
  counts.timedMs += tookMs;
  const power = Math.max(0, Math.ceil(Math.log2(tookMs * 1_000)));
  counts.histogram[power] = (counts.histogram[power] ?? 0) + 1;
}

export function resetCounters(counters: RespCounters): void {
  const { byCommand, errors, ...numbers } = freshCounters();
  Object.assign(counters, numbers);
  counters.byCommand.clear();
  counters.errors.clear();
}

export function freshCounters(): RespCounters {
  return {
    byCommand: new Map(),
    errors: new Map(),
    connectionsAccepted: 0,
    connectionsRefused: 0,
    commands: 0,
    errorReplies: 0,
    keyspaceHits: 0,
    keyspaceMisses: 0,
    evictedKeys: 0,
    bytesIn: 0,
    bytesOut: 0,
    moved: 0,
  };
}

/**
 * Maximum number of distinct error prefixes that are counted, because scripts can invent prefixes.
 */
const ERROR_WORDS_MAX = 128;
const ERROR_WORD_BYTES_MAX = 64;

/** Counts `count` error replies with this text for INFO errorstats. */
export function countError(counters: RespCounters, text: string, count: number): void {
  // A line break or a colon in the word would add a field to INFO.
  const [word = ''] = text
    .slice(0, ERROR_WORD_BYTES_MAX)
    .replace(/[#:\r\n]/g, '_')
    .split(' ', 1);
  const before = counters.errors.get(word);
  counters.errorReplies += count;
  if (before !== undefined) counters.errors.set(word, before + count);
  else if (counters.errors.size < ERROR_WORDS_MAX) {
    // Copy the word, because a substring would keep the whole string in memory.
    counters.errors.set(Buffer.from(word).toString(), count);
  }
}

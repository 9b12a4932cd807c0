// LCS: the longest common subsequence of two values, by the standard dynamic programming table.

import { TimeSlices } from '../../../base/host/time-slices.ts';
import { integer64 } from '../../../base/integer64.ts';
import type { Call } from '../call.ts';
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../replies/error-replies.ts';
import { error, map, type Refused, type Reply } from '../replies/reply.ts';

/**
 * The largest table takes 64 MiB and about a fifth of a second. The shorter value has at most
 * 5,792 bytes then, so a cell fits into 16 bits.
 */
const CELLS_MAX = 2 ** 25;
/**
 * Number of table cells filled in one step, which takes about a millisecond. Larger tables are
 * filled in time slices.
 */
const CELLS_PER_STEP = 2 ** 17;
const TOO_LARGE = error(
  `ERR LCS requires the product of the two lengths to be at most ${CELLS_MAX}`,
);
const LEN_WITH_IDX_ERROR = error(
  'ERR If you want both the length and indexes, please just use IDX.',
);

interface LcsOptions {
  readonly isLength: boolean;
  readonly isIndexed: boolean;
  readonly withLengths: boolean;
  readonly lengthMin: bigint;
}

/** A run of equal bytes: its start offset in each value, and its length. */
interface Match {
  readonly a: number;
  readonly b: number;
  readonly length: number;
}

/** Returns the reply of LCS for the values of its two keys. */
export async function longestCommonSubsequence(
  { args, environment, transaction }: Call,
  a: Buffer,
  b: Buffer,
): Promise<Reply> {
  const options = parseOptions(args.slice(3));
  if ('refused' in options) return options.refused;
  if (options.isLength && options.isIndexed) return LEN_WITH_IDX_ERROR;
  const cells = (a.length + 1) * (b.length + 1);
  if (cells > CELLS_MAX) return TOO_LARGE;
  const compare = async () => {
    const slices = new TimeSlices(environment.clock, transaction);
    return replyOf(a, b, await computeLengths(a, b, slices), options);
  };
  return cells <= CELLS_PER_STEP ? compare() : environment.work.lcsTables.run(compare);
}

function replyOf(a: Buffer, b: Buffer, lengths: Uint16Array, options: LcsOptions): Reply {
  const length = lengths[lengths.length - 1] as number;
  if (options.isLength) return length;
  const matches = findMatches(a, b, lengths);
  if (!options.isIndexed) {
    return Buffer.concat(matches.map((match) => a.subarray(match.a, match.a + match.length)));
  }
  const shown = matches.filter((match) => BigInt(match.length) >= options.lengthMin).reverse();
  return map([
    ['matches', shown.map((match) => matchReply(match, options.withLengths))],
    ['len', length],
  ]);
}

function parseOptions(words: readonly Buffer[]): LcsOptions | Refused {
  const flagWords = new Set<string>();
  let lengthMin = 0n;
  for (let at = 0; at < words.length; at++) {
    const word = (words[at] as Buffer).toString('latin1').toLowerCase();
    if (word === 'minmatchlen' && at + 1 < words.length) {
      const minimum = integer64(words[++at]);
      if (minimum === undefined) return { refused: NOT_AN_INTEGER };
      lengthMin = minimum;
    } else if (word === 'idx' || word === 'len' || word === 'withmatchlen') flagWords.add(word);
    else return { refused: SYNTAX_ERROR };
  }
  return {
    isLength: flagWords.has('len'),
    isIndexed: flagWords.has('idx'),
    withLengths: flagWords.has('withmatchlen'),
    lengthMin,
  };
}

function matchReply({ a, b, length }: Match, withLength: boolean): Reply {
  const ranges: Reply[] = [
    [a, a + length - 1],
    [b, b + length - 1],
  ];
  return withLength ? [...ranges, length] : ranges;
}

/**
 * Builds the table. The LCS length of the first i bytes of `a` and the first j of `b` is at index i
 * × (b.length + 1) + j.
 */
async function computeLengths(a: Buffer, b: Buffer, slices: TimeSlices): Promise<Uint16Array> {
  const width = b.length + 1;
  const lengths = new Uint16Array((a.length + 1) * width);
  for (let from = width; from < lengths.length; from += CELLS_PER_STEP) {
    // The first step of a large table waits too, because another table may have just been filled.
    if (lengths.length > CELLS_PER_STEP) await (from === width ? slices.pause() : slices.next());
    fillCells(a, b, lengths, from);
  }
  return lengths;
}

/** Computes up to CELLS_PER_STEP cells from the index `from` on. */
function fillCells(a: Buffer, b: Buffer, lengths: Uint16Array, from: number): void {
  const width = b.length + 1;
  const end = Math.min(from + CELLS_PER_STEP, lengths.length);
  for (let at = from, i = Math.floor(from / width), j = from % width; at < end; at++) {
    if (j > 0) {
      lengths[at] =
        a[i - 1] === b[j - 1]
          ? (lengths[at - width - 1] as number) + 1
          : Math.max(lengths[at - width] as number, lengths[at - 1] as number);
    }
    if (++j < width) continue;
    i++;
    j = 0;
  }
}

/** Backtracks through the table as Redis does, so that both pick the same of several solutions. */
function findMatches(a: Buffer, b: Buffer, lengths: Uint16Array): Match[] {
  const width = b.length + 1;
  const matches: Match[] = [];
  let length = 0;
  let i = a.length;
  let j = b.length;
  const endRun = () => {
    if (length > 0) matches.push({ a: i, b: j, length });
    length = 0;
  };
  while (i > 0 && j > 0) {
    if (a[i - 1] === b[j - 1]) {
      i--;
      j--;
      length++;
      continue;
    }
    endRun();
    const above = lengths[(i - 1) * width + j];
    const left = lengths[i * width + j - 1];
    if ((above as number) > (left as number)) i--;
    else j--;
  }
  endRun();
  return matches.reverse();
}

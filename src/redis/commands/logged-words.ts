// Formats the words of a command for MONITOR and the slow log: shortened, and without secrets.

import type { Slabs } from '../../base/slabs.ts';
import type { Call } from './call.ts';
import type { CommandSpec } from './command-spec.ts';

/** Maximum number of words, and bytes per word, stored for a slow command, as in Redis. */
const WORDS_MAX = 32;
const WORD_BYTES_MAX = 128;
/**
 * Maximum bytes of a command that MONITOR shows, because quoting more would delay other clients.
 */
const MONITORED_BYTES_MAX = 256 * 1024;
const REDACTED = Buffer.from('(redacted)');

/**
 * Formats `1700000000.123456 [0 127.0.0.1:50001] "set" "a" "1"`; `from` is the text in brackets.
 */
export function monitorLine(
  { args, command }: Pick<Call, 'args' | 'command'>,
  from: string,
  nowUs: number,
): string {
  const words: string[] = [];
  let leftBytes = MONITORED_BYTES_MAX;
  for (const word of redacted(command, args)) {
    if (leftBytes <= 0) break;
    words.push(quoted(word.length > leftBytes ? truncate(word, leftBytes) : word));
    leftBytes -= word.length + '"" '.length;
  }
  if (words.length < args.length) words.push(quoted(moreArguments(args.length - words.length)));
  return `${(nowUs / 1e6).toFixed(6)} [${from}] ${words.join(' ')}`;
}

/**
 * Returns the arguments with user names and passwords hidden, at the same positions as in Redis.
 */
export function redacted({ traits }: CommandSpec, args: readonly Buffer[]): readonly Buffer[] {
  const { isSecret } = traits;
  return isSecret ? args.map((word, at) => (isSecret(args, at) ? REDACTED : word)) : args;
}

/** Returns the start of an argument in lower case, for comparison with a name. */
export function wordAt(args: readonly Buffer[], at: number): string {
  return args[at]?.toString('latin1', 0, WORD_BYTES_MAX).toLowerCase() ?? '';
}

const ESCAPES: Readonly<Record<string, string>> = {
  '\\': '\\\\',
  '"': '\\"',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\x07': '\\a',
  '\b': '\\b',
};

/** Quotes a word as redis-cli does, with bytes outside printable ASCII escaped like \x00. */
function quoted(word: Buffer): string {
  const text = word.toString('latin1').replace(/[^ !#-[\]-~]/g, (letter) => {
    return ESCAPES[letter] ?? `\\x${letter.charCodeAt(0).toString(16).padStart(2, '0')}`;
  });
  return `"${text}"`;
}

/** Returns copies of the arguments, truncated to the number and length that Redis stores. */
export function shortened(args: readonly Buffer[], slabs: Slabs): Buffer[] {
  const isLong = args.length > WORDS_MAX;
  const kept = isLong ? args.slice(0, WORDS_MAX - 1) : args;
  const words = kept.map((word) => {
    return word.length > WORD_BYTES_MAX ? truncate(word, WORD_BYTES_MAX) : word;
  });
  if (isLong) words.push(moreArguments(args.length - kept.length));
  return words.map((word) => slabs.copy(word));
}

function truncate(word: Buffer, bytes: number): Buffer {
  const rest = Buffer.from(`... (${word.length - bytes} more bytes)`);
  return Buffer.concat([word.subarray(0, bytes), rest]);
}

function moreArguments(count: number): Buffer {
  return Buffer.from(`... (${count} more arguments)`);
}

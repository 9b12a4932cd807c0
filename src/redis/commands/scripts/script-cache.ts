// The scripts that this node knows by their SHA-1. As in Redis, a node forgets them when it stops,
// and clients then send them again.

import { hash } from 'node:crypto';
import { printable } from '../../../base/byte-text.ts';
import { splitInlineWords } from '../../../base/inline-words.ts';
import { UserShares } from '../../../parts/access/user-shares.ts';
import { error, type Reply } from '../replies/reply.ts';

export interface Script {
  readonly sha: string;
  /** The text that the client sent. */
  readonly text: Buffer;
  /** The offset at which Lua begins, after a first line such as `#!lua flags=no-writes`. */
  readonly luaFrom: number;
  readonly flags: readonly string[];
  /** The function to run if the text is a function library; absent for a script. */
  readonly functionName?: string;
  /** Whether the script was added with SCRIPT LOAD, in which case it is never evicted. */
  isLoaded: boolean;
  /** The user who has loaded the script. Scripts that were fetched from other nodes have none. */
  user?: string;
  /**
   * Whether the script's last run was too long for the main thread, so that its next run starts on
   * a worker.
   */
  isSlow: boolean;
  /** How many runs in a row have exceeded the budget of the main thread. */
  overrunCount: number;
  /** How many further runs are expected to compute a key of another replica group. */
  runsAcrossGroups?: number;
}

/**
 * After a leader has refused a slot of a script, the client's node coordinates it, until this many
 * runs in a row have stayed in one slot. A refusal would make its pipeline run command by command.
 */
export const RUNS_ACROSS_GROUPS = 32;

/**
 * Cache limits for scripts sent with EVAL. As in Redis 7.4, the least recently used script is
 * evicted.
 */
const EVALUATED_MAX = 500;
const EVALUATED_BYTES_MAX = 16 * 1024 * 1024;
const LOADED_BYTES_MAX = 64 * 1024 * 1024;
/** The memory of a loaded script in addition to its text. */
const ENTRY_OVERHEAD_BYTES = 400;
const SHEBANG_BYTES_MAX = 1_024;
const LONG_TEXT_BYTES = 512 * 1024;
/** The function flags, in the order in which FUNCTION LIST shows them. */
export const FUNCTION_FLAGS = [
  'no-writes',
  'allow-oom',
  'allow-stale',
  'no-cluster',
  'allow-cross-slot-keys',
];
const FLAGS = [
  ...FUNCTION_FLAGS,
  // An Upstash flag that @upstash/ratelimit sends. It has no effect here.
  'allow-key-locking',
];

export class ScriptCache {
  /** Number of EVAL scripts that were evicted from the cache. */
  evictedCount = 0;
  /** The bytes of each user's loaded scripts. The scripts without a user have one share. */
  readonly shares = new UserShares();
  readonly #loaded = new Map<string, Script>();
  readonly #evaluated = new Map<string, { readonly script: Script; lastUse: number }>();
  /** For each length of text, the cached script that was added last. */
  readonly #byLength = new Map<number, Script>();
  #useCount = 0;
  #loadedBytes = 0;
  #evaluatedBytes = 0;

  get size(): number {
    return this.#loaded.size + this.#evaluated.size;
  }

  /** The used fraction of the room for SCRIPT LOAD. */
  get loadedShare(): number {
    return this.#loadedBytes / LOADED_BYTES_MAX;
  }

  /** Like sha1Of(). Comparing a text with a cached script is much faster than hashing it. */
  shaOf(text: Buffer): string {
    const similar = this.#byLength.get(text.length);
    return similar?.text.equals(text) ? similar.sha : sha1Of(text);
  }

  /** Returns the cached script with this SHA-1, which must be in lower case. */
  find(sha: string): Script | undefined {
    const evaluated = this.#evaluated.get(sha);
    if (evaluated === undefined) return this.#loaded.get(sha);
    evaluated.lastUse = ++this.#useCount;
    return evaluated.script;
  }

  /** Adds a script to the cache. Returns false if there is no room for it. */
  add(script: Script): boolean {
    const { sha, text, user = '' } = script;
    if (this.#loaded.has(sha)) return true;
    if (script.isLoaded) {
      const bytes = text.length + ENTRY_OVERHEAD_BYTES;
      const free = LOADED_BYTES_MAX - this.#loadedBytes - bytes;
      if (free < 0 || !this.shares.allows(user, free)) return false;
      this.shares.add(user, bytes);
      this.#loadedBytes += bytes;
      this.#forget(sha);
      this.#loaded.set(sha, script);
      this.#byLength.set(text.length, script);
      return true;
    }
    this.#forget(sha);
    this.#evaluated.set(sha, { script, lastUse: ++this.#useCount });
    this.#byLength.set(text.length, script);
    this.#evaluatedBytes += text.length;
    while (this.#evaluated.size > EVALUATED_MAX || this.#evaluatedBytes > EVALUATED_BYTES_MAX) {
      const oldest = this.#evaluated.values().reduce((a, b) => (a.lastUse < b.lastUse ? a : b));
      this.#forget(oldest.script.sha);
      this.evictedCount++;
    }
    return true;
  }

  remove(sha: string): void {
    const loaded = this.#loaded.get(sha);
    if (loaded !== undefined) {
      const bytes = loaded.text.length + ENTRY_OVERHEAD_BYTES;
      this.#loadedBytes -= bytes;
      this.shares.add(loaded.user ?? '', -bytes);
    }
    this.#forgetLength(loaded);
    this.#loaded.delete(sha);
    this.#forget(sha);
  }

  #forget(sha: string): void {
    const evaluated = this.#evaluated.get(sha)?.script;
    this.#evaluatedBytes -= evaluated?.text.length ?? 0;
    this.#forgetLength(evaluated);
    this.#evaluated.delete(sha);
  }

  #forgetLength(script: Script | undefined): void {
    if (script === undefined || this.#byLength.get(script.text.length) !== script) return;
    this.#byLength.delete(script.text.length);
  }

  clear(): void {
    this.#loaded.clear();
    this.shares.clear();
    this.#evaluated.clear();
    this.#byLength.clear();
    this.#loadedBytes = 0;
    this.#evaluatedBytes = 0;
  }
}

/** The 40 hexadecimal digits that identify a script. */
export function sha1Of(text: Buffer): string {
  return hash('sha1', text);
}

export function isSha(text: string): boolean {
  return /^[0-9a-f]{40}$/.test(text);
}

/** Whether a script is too long to be compiled on the main thread. */
export function isLongText(text: Buffer): boolean {
  return text.length > LONG_TEXT_BYTES;
}

/** The reply to a script with a syntax error. */
export function syntaxErrorReply(message: string): Reply {
  return error(`ERR Error compiling script (new function): ${message}`);
}

/** The words of a first line, which may be quoted; undefined if its quotes are not balanced. */
export function shebangWords(line: Buffer): string[] | undefined {
  return splitInlineWords(line)?.map((word) => word.toString('latin1'));
}

/** Parses the shebang line of a script. Returns a message if that line is invalid. */
export function scriptOf(text: Buffer, isLoaded: boolean, sha = sha1Of(text)): Script | string {
  const script = {
    sha,
    text,
    luaFrom: 0,
    flags: [],
    isLoaded,
    isSlow: isLongText(text),
    overrunCount: 0,
  };
  if (text.subarray(0, 2).toString('latin1') !== '#!') return script;
  const luaFrom = text.indexOf('\n');
  if (luaFrom < 0 || luaFrom > SHEBANG_BYTES_MAX) return 'Invalid script shebang';
  const [engine, ...options] = shebangWords(text.subarray(0, luaFrom)) ?? [];
  if (engine === undefined) return 'Invalid engine in script shebang';
  if (engine !== '#!lua') return `Unexpected engine in script shebang: ${printable(engine)}`;
  const flags: string[] = ['shebang'];
  for (const option of options) {
    if (!option.startsWith('flags=')) return `Unknown lua shebang option: ${printable(option)}`;
    if (option === 'flags=') continue;
    for (const flag of option.slice('flags='.length).split(',')) {
      if (!FLAGS.includes(flag)) return `Unexpected flag in script shebang: ${printable(flag)}`;
      flags.push(flag);
    }
  }
  return { ...script, luaFrom, flags };
}

export const FIRST_KEY_AT = 3;

/** What the words of an EVAL or FCALL ask for. */
export interface ScriptCall {
  readonly script: Script;
  /** The keys begin at FIRST_KEY_AT among the words of the call, and the arguments follow them. */
  readonly keyCount: number;
  /** Whether write commands are rejected. */
  readonly isReadOnly: boolean;
}

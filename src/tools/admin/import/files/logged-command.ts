// One command of an append-only file, with checked access to its arguments.

import { badBytes } from '../../../../base/bytes.ts';
import type { KvorumError } from '../../../../base/errors.ts';
import { integer64 } from '../../../../base/integer64.ts';
import { clampExpiry } from '../../entries/entry.ts';
import { excerpt } from '../../entries/omissions.ts';
import type { ReplayedKeys } from './replayed-keys.ts';

/** Applies a command to the keys. Throws BAD_BYTES if its arguments are malformed. */
export type Handler = (command: LoggedCommand, keys: ReplayedKeys) => void;

const KEYWORD_BYTES_MAX = 64;

export class LoggedCommand {
  /** The command name followed by its arguments. */
  readonly words: readonly Buffer[];
  /** The command name in lower case. */
  readonly name: string;

  constructor(words: readonly Buffer[]) {
    this.words = words;
    this.name = this.keyword(0);
  }

  get key(): Buffer {
    return this.bytes(1);
  }

  bytes(index: number): Buffer {
    const word = this.words[index];
    if (word === undefined) throw this.malformed();
    return word;
  }

  /** Returns a word in lower case, or an empty string if it is missing. */
  keyword(index: number): string {
    return this.words[index]?.toString('latin1', 0, KEYWORD_BYTES_MAX).toLowerCase() ?? '';
  }

  /** Returns the words from `index` on, in lower case. */
  keywords(index: number): string[] {
    return this.words.slice(index).map((_, offset) => this.keyword(index + offset));
  }

  integer(index: number): bigint {
    const integer = integer64(this.words[index]);
    if (integer === undefined) throw this.malformed();
    return integer;
  }

  /** Parses a non-negative integer argument. */
  count(index: number): number {
    const count = Number(this.integer(index));
    if (count < 0) throw this.malformed();
    return count;
  }

  database(index: number): string {
    return String(this.count(index));
  }

  /**
   * Parses an expiry argument into an absolute time. Servers log absolute times; a relative time
   * counts from now, as when Redis loads the file.
   */
  expiry(index: number, unit: 'px' | 'pxat'): number {
    const ms = Number(this.integer(index));
    return clampExpiry(unit === 'pxat' ? ms : Date.now() + ms);
  }

  malformed(): KvorumError {
    return badBytes(`${excerpt(this.bytes(0))} has invalid arguments`);
  }
}

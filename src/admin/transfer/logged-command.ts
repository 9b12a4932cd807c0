// One command of an append-only file, with checked access to its arguments.

import { badBytes } from '../../base/bytes.ts';
import type { KvorumError } from '../../base/errors.ts';
import { integer64 } from '../../base/integer64.ts';
import { clampExpiry } from './entry.ts';
import { excerpt } from './omissions.ts';
import type { ReplayedKeys } from './replayed-keys.ts';

/** Applies a command to the keys. Throws BAD_BYTES if its arguments are malformed. */
export type Handler = (command: LoggedCommand, keys: ReplayedKeys) => void;

const KEYWORD_BYTES_MAX = 64;

export type TimeUnit = 'ex' | 'px' | 'exat' | 'pxat';

export class LoggedCommand {
  /** The name is word 0. */
  readonly words: readonly Buffer[];
  /** In lower case. */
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

  /** The word in lower case; empty if there is none. */
  keyword(index: number): string {
    return this.words[index]?.toString('latin1', 0, KEYWORD_BYTES_MAX).toLowerCase() ?? '';
  }

  /** The words from `index` on, in lower case. */
  keywords(index: number): string[] {
    return this.words.slice(index).map((_, offset) => this.keyword(index + offset));
  }

  integer(index: number): bigint {
    const integer = integer64(this.words[index]);
    if (integer === undefined) throw this.malformed();
    return integer;
  }

  /** A number that is not negative. */
  count(index: number): number {
    const count = Number(this.integer(index));
    if (count < 0) throw this.malformed();
    return count;
  }

  database(index: number): string {
    return String(this.count(index));
  }

  /** Servers log absolute times. A relative time counts from now, as when Redis loads it. */
  expiry(index: number, unit: TimeUnit): number {
    const ms = Number(this.integer(index)) * (unit.startsWith('e') ? 1_000 : 1);
    return clampExpiry(unit.endsWith('at') ? ms : Date.now() + ms);
  }

  malformed(): KvorumError {
    return badBytes(`${excerpt(this.bytes(0))} has invalid arguments`);
  }
}

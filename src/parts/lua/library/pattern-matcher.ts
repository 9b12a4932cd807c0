// Matches a compiled pattern by backtracking. The choices are kept in a list and not on the call
// stack, and every step is charged, so a long or exponential pattern only uses up its time.

import { libraryError } from '../runtime/errors.ts';
import { spend } from '../runtime/meter.ts';
import { substring } from '../runtime/strings.ts';
import type { LuaValue } from '../runtime/values.ts';
import { compilePattern, type Pattern, type PatternItem } from './pattern.ts';

export const NO_MATCH = -1;
const WORK_PER_STEP = 8;
const WORK_PER_BYTE = 2;

export class PatternMatcher {
  /** The bounds of the last match. */
  start = 0;
  end = 0;
  readonly #subject: string;
  readonly #pattern: Pattern;
  /**
   * The start and the end of each capture. Lua patterns have no alternation, so backtracking never
   * undoes a capture.
   */
  readonly #bounds: number[] = [];
  /**
   * The backtracking stack. Each choice point holds its pattern item, the position at which the
   * item began, and the position last tried.
   */
  readonly #choices: number[] = [];

  constructor(subject: string, pattern: string) {
    this.#subject = subject;
    this.#pattern = compilePattern(pattern);
  }

  /** Finds the first match that starts between `from` and `lastStart`. */
  search(from: number, lastStart: number): boolean {
    for (let start = from; start <= lastStart; start++) {
      const end = this.#matchAt(start);
      if (end === NO_MATCH) continue;
      this.start = start;
      this.end = end;
      return true;
    }
    return false;
  }

  get captureCount(): number {
    return this.#pattern.captures.length;
  }

  matchedText(): string {
    return substring(this.#subject, this.start, this.end);
  }

  /** Returns a capture. A pattern without captures has the whole match as its first capture. */
  capture(index: number): LuaValue {
    const kind = this.#pattern.captures[index];
    if (kind === undefined) {
      if (index > 0) throw libraryError('invalid capture index');
      return this.matchedText();
    }
    if (kind === 'unfinished') throw libraryError('unfinished capture');
    const start = this.#bounds[2 * index] as number;
    if (kind === 'position') return start + 1;
    return substring(this.#subject, start, this.#bounds[2 * index + 1] as number);
  }

  captures(): LuaValue[] {
    const values = [this.capture(0)];
    for (let index = 1; index < this.captureCount; index++) values.push(this.capture(index));
    return values;
  }

  #matchAt(start: number): number {
    const { items } = this.#pattern;
    const choices = this.#choices;
    let top = 0;
    let at = start;
    for (let index = 0; index < items.length; index++) {
      spend(WORK_PER_STEP);
      const item = items[index] as PatternItem;
      const from = at;
      at = this.#advance(item, from);
      if (item.kind === 'lazy' || (item.kind === 'greedy' && at > from)) {
        choices[top++] = index;
        choices[top++] = from;
        choices[top++] = at;
      }
      while (at === NO_MATCH) {
        if (top === 0) return NO_MATCH;
        index = choices[top - 3] as number;
        const retried = items[index] as PatternItem;
        const tried = choices[top - 1] as number;
        if (retried.kind === 'lazy') at = this.#isIn(retried, tried) ? tried + 1 : NO_MATCH;
        else at = tried > (choices[top - 2] as number) ? tried - 1 : NO_MATCH;
        if (at === NO_MATCH) top -= 3;
        else choices[top - 1] = at;
      }
    }
    return at;
  }

  #isIn({ set }: PatternItem, at: number): boolean {
    return at < this.#subject.length && set[this.#subject.charCodeAt(at)] === 1;
  }

  /** Returns the position after the first way in which a pattern item matches at `from`. */
  #advance(item: PatternItem, from: number): number {
    const subject = this.#subject;
    switch (item.kind) {
      case 'one':
        return this.#isIn(item, from) ? from + 1 : NO_MATCH;
      case 'greedy': {
        let at = from;
        for (; at - from < item.operand && this.#isIn(item, at); at++) spend(WORK_PER_BYTE);
        return at;
      }
      case 'lazy':
        return from;
      case 'open':
        this.#bounds[2 * item.operand] = from;
        return from;
      case 'close':
        this.#bounds[2 * item.operand + 1] = from;
        return from;
      case 'end':
        return from === subject.length ? from : NO_MATCH;
      case 'frontier': {
        // Both ends of the subject string count as a zero byte.
        const isInSet = (at: number) => item.set[subject.charCodeAt(at) || 0] === 1;
        return !isInSet(from - 1) && isInSet(from) ? from : NO_MATCH;
      }
      case 'balanced':
        return this.#skipBalanced(from, item.operand);
      case 'backreference': {
        if (this.#pattern.captures[item.operand] === 'position') return NO_MATCH;
        const bounds = this.#bounds;
        const text = subject.slice(bounds[2 * item.operand], bounds[2 * item.operand + 1]);
        spend(WORK_PER_BYTE * text.length);
        return subject.startsWith(text, from) ? from + text.length : NO_MATCH;
      }
      case 'malformed':
        throw libraryError(item.message);
    }
  }

  #skipBalanced(from: number, delimiters: number): number {
    const subject = this.#subject;
    const opener = delimiters >> 8;
    const closer = delimiters & 0xff;
    if (subject.charCodeAt(from) !== opener) return NO_MATCH;
    for (let at = from + 1, depth = 1; at < subject.length; at++) {
      spend(WORK_PER_BYTE);
      const code = subject.charCodeAt(at);
      if (code !== closer) depth += code === opener ? 1 : 0;
      else if (--depth === 0) return at + 1;
    }
    return NO_MATCH;
  }
}

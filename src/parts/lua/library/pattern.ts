// Compiles a Lua pattern (section 5.4.1 of the manual) into a list of items.
//
// A malformed part becomes an item that fails when it is reached, because Lua reports such an error
// only if the match gets that far.

import { spend } from '../runtime/meter.ts';
import { hold } from '../runtime/run-state.ts';
import { truncateAtNul } from '../runtime/strings.ts';

/** A set of bytes: element b is 1 if byte b is in the set. */
type ByteSet = Uint8Array;

export interface PatternItem {
  readonly kind:
    | 'one'
    | 'greedy'
    | 'lazy'
    | 'open'
    | 'close'
    | 'balanced'
    | 'frontier'
    | 'backreference'
    | 'end'
    | 'malformed';
  readonly set: ByteSet;
  /** The maximum count of `greedy`, the index of a capture, or the two bytes of `balanced`. */
  readonly operand: number;
  readonly message: string;
}

export type CaptureKind = 'text' | 'position' | 'unfinished';

export interface Pattern {
  readonly items: readonly PatternItem[];
  readonly captures: readonly CaptureKind[];
}

const CAPTURES_MAX = 32;
const CACHED_LENGTH_MAX = 128;
const CACHED_PATTERNS_MAX = 256;
const ITEM_BYTES = 100;
const SET_BYTES = 400;
const UNLIMITED = 2 ** 30;

function setOf(expression: RegExp): ByteSet {
  return Uint8Array.from({ length: 256 }, (_, code) => +expression.test(String.fromCharCode(code)));
}

const ANY = new Uint8Array(256).fill(1);
const CLASSES = new Map<string, ByteSet>();
for (const [letter, expression] of Object.entries({
  a: /[A-Za-z]/,
  c: /[^ -~\x80-\xff]/,
  d: /\d/,
  l: /[a-z]/,
  p: /[!-/:-@[-`{-~]/,
  s: /[ \t-\r]/,
  u: /[A-Z]/,
  w: /[\dA-Za-z]/,
  x: /[\dA-Fa-f]/,
  z: /\0/,
})) {
  const set = setOf(expression);
  CLASSES.set(letter, set).set(letter.toUpperCase(), complement(set));
}
const literals = new Map<string, ByteSet>();
const cache = new Map<string, Pattern>();

function complement(set: ByteSet): ByteSet {
  return set.map((bit) => 1 - bit);
}

function literal(character: string): ByteSet {
  return literals.getOrInsertComputed(character, () => {
    const set = new Uint8Array(256);
    set[character.charCodeAt(0)] = 1;
    return set;
  });
}

/** Compiles a Lua pattern. `text` must have no leading anchor. */
export function compilePattern(text: string): Pattern {
  if (text.length > CACHED_LENGTH_MAX) return new PatternCompiler(text, true).compile();
  let pattern = cache.get(text);
  if (pattern === undefined) {
    // A cached pattern is not charged as memory, so that the memory of a run does not depend on
    // earlier runs.
    pattern = new PatternCompiler(text, false).compile();
    if (cache.size >= CACHED_PATTERNS_MAX) cache.clear();
    cache.set(text, pattern);
  }
  return pattern;
}

class PatternCompiler {
  readonly #text: string;
  readonly #isCharged: boolean;
  readonly #items: PatternItem[] = [];
  readonly #captures: CaptureKind[] = [];
  #at = 0;

  constructor(text: string, isCharged: boolean) {
    this.#text = truncateAtNul(text);
    this.#isCharged = isCharged;
  }

  compile(): Pattern {
    while (this.#at < this.#text.length) this.#compileItem();
    return { items: this.#items, captures: this.#captures };
  }

  #add(kind: PatternItem['kind'], operand = 0, set: ByteSet = ANY): void {
    spend(50);
    if (this.#isCharged) hold(ITEM_BYTES);
    this.#items.push({ kind, set, operand, message: '' });
  }

  #fail(message: string): undefined {
    this.#items.push({ kind: 'malformed', set: ANY, operand: 0, message });
    this.#at = this.#text.length;
  }

  #compileItem(): void {
    const text = this.#text;
    const character = text[this.#at];
    const escaped = character === '%' ? (text[this.#at + 1] ?? '') : '';
    if (character === '(') this.#openCapture();
    else if (character === ')') this.#closeCapture();
    else if (character === '$' && this.#at === text.length - 1) {
      this.#at++;
      this.#add('end');
    } else if (escaped === 'b') {
      this.#at += 4;
      if (this.#at > text.length) this.#fail('unbalanced pattern');
      else
        this.#add('balanced', text.charCodeAt(this.#at - 2) * 256 + text.charCodeAt(this.#at - 1));
    } else if (escaped === 'f') {
      this.#at += 2;
      const hasSet = text[this.#at] === '[';
      const set = hasSet ? this.#readSet() : this.#fail("missing '[' after '%f' in pattern");
      if (set !== undefined) this.#add('frontier', 0, set);
    } else if (escaped >= '0' && escaped <= '9') {
      this.#at += 2;
      const capture = Number(escaped) - 1;
      const isClosed = (this.#captures[capture] ?? 'unfinished') !== 'unfinished';
      if (isClosed) this.#add('backreference', capture);
      else this.#fail('invalid capture index');
    } else this.#compileRepetition();
  }

  #openCapture(): void {
    const capture = this.#captures.length;
    const isPosition = this.#text[this.#at + 1] === ')';
    this.#at += isPosition ? 2 : 1;
    if (capture >= CAPTURES_MAX) this.#fail('too many captures');
    else {
      this.#captures.push(isPosition ? 'position' : 'unfinished');
      this.#add('open', capture);
    }
  }

  #closeCapture(): void {
    const capture = this.#captures.lastIndexOf('unfinished');
    this.#at++;
    if (capture < 0) this.#fail('invalid pattern capture');
    else {
      this.#captures[capture] = 'text';
      this.#add('close', capture);
    }
  }

  #compileRepetition(): void {
    const set = this.#readSet();
    if (set === undefined) return;
    const quantifier = this.#text[this.#at++];
    if (quantifier === '+') this.#add('one', 0, set);
    if (quantifier === '+' || quantifier === '*') this.#add('greedy', UNLIMITED, set);
    else if (quantifier === '?') this.#add('greedy', 1, set);
    else if (quantifier === '-') this.#add('lazy', 0, set);
    else {
      this.#at--;
      this.#add('one', 0, set);
    }
  }

  #readSet(): ByteSet | undefined {
    const character = this.#text[this.#at++] as string;
    if (character === '.') return ANY;
    if (character === '[') return this.#readBrackets();
    if (character !== '%') return literal(character);
    const escaped = this.#text[this.#at++];
    if (escaped === undefined) return this.#fail("malformed pattern (ends with '%')");
    return CLASSES.get(escaped) ?? literal(escaped);
  }

  #readBrackets(): ByteSet | undefined {
    const text = this.#text;
    const isNegated = text[this.#at] === '^';
    const first = this.#at + (isNegated ? 1 : 0);
    // The first character belongs to the set even if it is a closing bracket.
    let end = first;
    do {
      if (end >= text.length) return this.#fail("malformed pattern (missing ']')");
      end += text[end] === '%' ? 2 : 1;
      spend(5);
    } while (text[end] !== ']');
    this.#at = end + 1;
    if (this.#isCharged) hold(SET_BYTES);
    const set = new Uint8Array(256);
    for (let at = first; at < end; at++) {
      spend(300);
      if (text[at] === '%') {
        const escaped = text[++at] as string;
        const members = CLASSES.get(escaped) ?? literal(escaped);
        for (let code = 0; code < 256; code++) (set[code] as number) |= members[code] as number;
      } else if (text[at + 1] === '-' && at + 2 < end) {
        set.fill(1, text.charCodeAt(at), text.charCodeAt(at + 2) + 1);
        at += 2;
      } else set[text.charCodeAt(at)] = 1;
    }
    return isNegated ? complement(set) : set;
  }
}

// Parses the regular expressions of filters, in the syntax that Redis accepts: that of Perl without
// back references and look-around, and with flags such as `(?i)`. A test of one character is left
// to the RegExp of JavaScript, which knows Unicode and cannot backtrack there.

import { JsonError } from './value.ts';

export type RegexNode =
  /** `pattern` is a sticky RegExp. It consumes one character, or none if it is an assertion. */
  | { readonly kind: 'character' | 'assertion'; readonly pattern: RegExp }
  | { readonly kind: 'sequence' | 'choice'; readonly nodes: readonly RegexNode[] }
  | {
      readonly kind: 'repeat';
      readonly node: RegexNode;
      readonly min: number;
      readonly max: number;
    };

const GROUP_DEPTH_MAX = 64;

const WORD = '\\p{Alphabetic}\\p{M}\\p{Nd}\\p{Pc}';
const BOUNDARY = `(?<=[${WORD}])(?![${WORD}])|(?<![${WORD}])(?=[${WORD}])`;
const ASSERTIONS: Readonly<Record<string, string>> = {
  '^': '^',
  $: '$',
  '\\A': '(?<![^])',
  '\\z': '(?![^])',
  '\\b': BOUNDARY,
  '\\B': `(?!${BOUNDARY})`,
};
/** Unlike those of JavaScript, these classes include letters and digits beyond ASCII. */
const CLASS_ESCAPES: Readonly<Record<string, string>> = {
  d: '\\p{Nd}',
  D: '\\P{Nd}',
  s: '\\s',
  S: '\\S',
  w: `[${WORD}]`,
  W: `[^${WORD}]`,
};
const POSIX_CLASSES: ReadonlyMap<string, string> = new Map([
  ['alnum', '0-9A-Za-z'],
  ['alpha', 'A-Za-z'],
  ['digit', '0-9'],
  ['lower', 'a-z'],
  ['punct', '\\x21-\\x2f\\x3a-\\x40\\x5b-\\x60\\x7b-\\x7e'],
  ['space', '\\t-\\r '],
  ['upper', 'A-Z'],
  ['word', '\\w'],
  ['xdigit', '0-9A-Fa-f'],
]);

const ASSERTION = /[$^]|\\[AzbB]/y;
const FLAGS = /\(\?([imsu]*)(?:-([imsu]+))?([:)])/y;
const GROUP = /\((?:\?P?<\w+>)?/y;
const QUANTIFIER = /([*+?])\??|\{(\d+)(,(\d*))?\}\??/y;
const PROPERTY = /\\([pP])(?:\{([\w=]+)\}|(\w))/y;
const CODE_POINT = /\\(?:[xu]\{([\da-fA-F]+)\}|x([\da-fA-F]{2})|u([\da-fA-F]{4}))/y;
const POSIX_CLASS = /\[:(\w+):\]/y;

/** Throws SyntaxError if the expression is invalid. `onPattern` runs before each new RegExp. */
export function parseRegex(source: string, onPattern: (pattern: string) => void): RegexNode {
  return new RegexParser(source, onPattern).parse();
}

class RegexParser {
  readonly #source: string;
  readonly #onPattern: (pattern: string) => void;
  readonly #patterns = new Map<string, RegExp>();
  #at = 0;
  #flags = '';

  constructor(source: string, onPattern: (pattern: string) => void) {
    this.#source = source;
    this.#onPattern = onPattern;
  }

  parse(): RegexNode {
    const node = this.#readChoice(0);
    if (this.#at < this.#source.length) throw new SyntaxError('a group is not opened');
    return node;
  }

  #readChoice(depth: number): RegexNode {
    if (depth > GROUP_DEPTH_MAX) {
      throw new JsonError(
        `ERR a regular expression has more than ${GROUP_DEPTH_MAX} nested groups`,
      );
    }
    const nodes = [this.#readSequence(depth)];
    while (this.#skip('|')) nodes.push(this.#readSequence(depth));
    return { kind: 'choice', nodes };
  }

  #readSequence(depth: number): RegexNode {
    const nodes: RegexNode[] = [];
    while (!'|)'.includes(this.#source[this.#at] ?? ')')) {
      nodes.push(this.#readQuantifier(this.#readAtom(depth)));
    }
    return { kind: 'sequence', nodes };
  }

  /** A lazy quantifier accepts the same strings as a greedy quantifier. */
  #readQuantifier(node: RegexNode): RegexNode {
    const found = this.#match(QUANTIFIER);
    if (found === undefined) return node;
    const [, sign, least, comma, most] = found;
    const min = sign === undefined ? Number(least) : Number(sign === '+');
    let max = Number.POSITIVE_INFINITY;
    if (sign === '?') max = 1;
    else if (sign === undefined && most !== '') max = comma === undefined ? min : Number(most);
    if (max < min) throw new SyntaxError('a repetition has its bounds in the wrong order');
    return { kind: 'repeat', node, min, max };
  }

  #readAtom(depth: number): RegexNode {
    if (this.#source[this.#at] === '(') return this.#readGroup(depth);
    const assertion = this.#match(ASSERTION)?.[0];
    if (assertion !== undefined)
      return this.#createLeaf('assertion', ASSERTIONS[assertion] as string);
    if (this.#skip('.'))
      return this.#createLeaf('character', this.#flags.includes('s') ? '[^]' : '[^\\n]');
    if (this.#skip('[')) return this.#createLeaf('character', this.#readClass());
    if ('*+?{'.includes(this.#source[this.#at] as string))
      throw new SyntaxError('nothing to repeat');
    return this.#createLeaf('character', this.#readCharacter());
  }

  /** `(?i)` sets a flag until the end of the enclosing group, and `(?i:a)` within its own. */
  #readGroup(depth: number): RegexNode {
    const outerFlags = this.#flags;
    const [opening, added = '', removed = '', end] = this.#match(FLAGS) ?? [];
    if (opening === undefined) this.#match(GROUP);
    const isSet = (flag: string) => (outerFlags + added).includes(flag) && !removed.includes(flag);
    this.#flags = [...'ims'].filter(isSet).join('');
    if (end === ')') return { kind: 'sequence', nodes: [] };
    const node = this.#readChoice(depth + 1);
    if (!this.#skip(')')) throw new SyntaxError('a group is not closed');
    this.#flags = outerFlags;
    return node;
  }

  #readClass(): string {
    let pattern = this.#skip('^') ? '[^' : '[';
    do {
      const name = this.#match(POSIX_CLASS)?.[1];
      const members = name === undefined ? this.#readCharacter() : POSIX_CLASSES.get(name);
      if (members === undefined) throw new SyntaxError('a class is unknown');
      pattern += members;
      const isRange = !this.#source.startsWith('-]', this.#at) && this.#skip('-');
      if (isRange) pattern += `-${this.#readCharacter()}`;
    } while (!this.#skip(']'));
    return `${pattern}]`;
  }

  /** Translates a character or an escape into a form that is also valid within a class. */
  #readCharacter(): string {
    const [, sign, longName, letter] = this.#match(PROPERTY) ?? [];
    if (sign !== undefined) {
      const name = longName ?? (letter as string);
      return /^[A-Z][a-z]{2,}$/.test(name) && !isProperty(name)
        ? `\\${sign}{Script=${name}}`
        : `\\${sign}{${name}}`;
    }
    const digits = this.#match(CODE_POINT)?.slice(1).join('');
    if (digits !== undefined) return `\\u{${digits}}`;
    const isEscaped = this.#skip('\\');
    const code = this.#source.codePointAt(this.#at);
    if (code === undefined) throw new SyntaxError('the expression ends too early');
    const character = String.fromCodePoint(code);
    this.#at += character.length;
    if (!isEscaped || !/[a-z\d]/i.test(character)) return `\\u{${code.toString(16)}}`;
    if ('fnrtv'.includes(character)) return `\\${character}`;
    const members = CLASS_ESCAPES[character];
    if (members === undefined) throw new SyntaxError('an escape is unknown');
    return members;
  }

  #createLeaf(kind: 'character' | 'assertion', source: string): RegexNode {
    const key = `${this.#flags}/${source}`;
    let pattern = this.#patterns.get(key);
    if (pattern === undefined) {
      this.#onPattern(source);
      pattern = new RegExp(source, `${this.#flags}vy`);
      this.#patterns.set(key, pattern);
    }
    return { kind, pattern };
  }

  #skip(token: string): boolean {
    if (this.#source[this.#at] !== token) return false;
    this.#at++;
    return true;
  }

  #match(token: RegExp): RegExpExecArray | undefined {
    token.lastIndex = this.#at;
    const found = token.exec(this.#source) ?? undefined;
    this.#at += found?.[0].length ?? 0;
    return found;
  }
}

/** JavaScript accepts a property such as `Letter` alone, but a script only as `Script=Greek`. */
function isProperty(name: string): boolean {
  try {
    return new RegExp(`\\p{${name}}`, 'v') instanceof RegExp;
  } catch {
    return false;
  }
}

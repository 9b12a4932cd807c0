// Parses the regular expressions of filters, in the syntax that Redis accepts, which is that of
// Rust: it has flags such as `(?i)` and operations on classes, but no back references or
// look-around. A test of one character is left to the RegExp of JavaScript, which knows Unicode and
// cannot backtrack there.

import { escapeControls } from '../../../base/byte-text.ts';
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

const WORD = '\\p{Alphabetic}\\p{M}\\p{Nd}\\p{Pc}\\u200c\\u200d';
/** The members of `\d`, `\s` and `\w`. Unlike in JavaScript, they go beyond ASCII by default. */
const UNICODE_CLASSES: Readonly<Record<string, string>> = {
  d: '\\p{Nd}',
  s: '\\p{space}',
  w: WORD,
};
const ASCII_CLASSES: Readonly<Record<string, string>> = { d: '0-9', s: '\\t-\\r ', w: '\\w' };
/** `W` stands for a character of a word. */
const ASSERTIONS: Readonly<Record<string, string>> = {
  '^': '^',
  $: '$',
  '\\A': '^',
  '\\z': '$',
  '\\b': '(?<=W)(?!W)|(?<!W)(?=W)',
  '\\B': '(?<=W)(?=W)|(?<!W)(?!W)',
  '\\<': '(?<!W)(?=W)',
  '\\>': '(?<=W)(?!W)',
  '\\b{start}': '(?<!W)(?=W)',
  '\\b{end}': '(?<=W)(?!W)',
  '\\b{start-half}': '(?<!W)',
  '\\b{end-half}': '(?!W)',
};
/** With the flag `m`, only a line feed ends a line. */
const LINE_ASSERTIONS: Readonly<Record<string, string>> = { '^': '(?<![^\\n])', $: '(?![^\\n])' };
const POSIX_CLASSES: Readonly<Record<string, string>> = {
  alnum: '0-9A-Za-z',
  alpha: 'A-Za-z',
  ascii: '\\x00-\\x7f',
  blank: '\\t ',
  cntrl: '\\x00-\\x1f\\x7f',
  digit: '0-9',
  graph: '\\x21-\\x7e',
  lower: 'a-z',
  print: '\\x20-\\x7e',
  punct: '\\x21-\\x2f\\x3a-\\x40\\x5b-\\x60\\x7b-\\x7e',
  space: '\\t-\\r ',
  upper: 'A-Z',
  word: '\\w',
  xdigit: '0-9A-Fa-f',
};

const ASSERTION = /[$^]|\\b\{(?:start|end)(?:-half)?\}|\\[AzbB<>]/y;
/** The flag `U` makes quantifiers lazy, which changes no result here. */
const FLAGS = /\(\?([imsuxRU]*)(?:-([imsuxRU]+))?([:)])/y;
const GROUP = /\((?:\?P?<[\p{L}_][\p{L}\p{N}_.[\]]*>)?/uy;
const QUANTIFIER = /([*+?])\??|\{\s*(\d+)\s*(,\s*(?:(\d+)\s*)?)?\}\??/y;
const PROPERTY = /\\([pP])(?:\{([^}]+)\}|(\w))/y;
const CODE_POINT =
  /\\(?:[xuU]\{([\da-fA-F]+)\}|x([\da-fA-F]{2})|u([\da-fA-F]{4})|U([\da-fA-F]{8}))/y;
const POSIX_CLASS = new RegExp(`\\[:(\\^?)(${Object.keys(POSIX_CLASSES).join('|')}):\\]`, 'y');
const SET_OPERATOR = /&&|--|~~/y;
const CLASS_PART_END = /(?=\]|&&|--|~~)/y;
const RANGE_DASH = /-(?![-\]])/y;
/** The flag `x` ignores spaces and comments. */
const BLANKS = /(?:\s|#[^\n]*)*/y;

/** Throws SyntaxError if the expression is invalid. `onPattern` runs before each new RegExp. */
export function parseRegex(source: string, onPattern: (pattern: string) => void): RegexNode {
  return new RegexParser(source, onPattern).parse();
}

class RegexParser {
  readonly #source: string;
  readonly #onPattern: (pattern: string) => void;
  readonly #patterns = new Map<string, RegExp>();
  readonly #properties = new Map<string, string>();
  #at = 0;
  #flags = 'u';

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
    checkDepth(depth);
    const nodes = [this.#readSequence(depth)];
    while (this.#skip('|')) nodes.push(this.#readSequence(depth));
    return { kind: 'choice', nodes };
  }

  #readSequence(depth: number): RegexNode {
    const nodes: RegexNode[] = [];
    this.#skipBlanks();
    while (!'|)'.includes(this.#source[this.#at] ?? ')')) {
      nodes.push(this.#readQuantifiers(this.#readAtom(depth), depth));
    }
    return { kind: 'sequence', nodes };
  }

  /** A lazy quantifier accepts the same strings as a greedy quantifier. `a{2}+` is `(a{2})+`. */
  #readQuantifiers(node: RegexNode, depth: number): RegexNode {
    this.#skipBlanks();
    const found = this.#match(QUANTIFIER);
    if (found === undefined) return node;
    checkDepth(depth);
    const [, sign, least, comma, most] = found;
    const min = sign === undefined ? Number(least) : Number(sign === '+');
    let max = Number(most ?? Number.POSITIVE_INFINITY);
    if (sign === '?') max = 1;
    else if (sign === undefined && comma === undefined) max = min;
    if (max < min) throw new SyntaxError('a repetition has its bounds in the wrong order');
    return this.#readQuantifiers({ kind: 'repeat', node, min, max }, depth + 1);
  }

  #readAtom(depth: number): RegexNode {
    if (this.#source[this.#at] === '(') return this.#readGroup(depth);
    const assertion = this.#match(ASSERTION)?.[0];
    if (assertion !== undefined) {
      const ofLine = this.#flags.includes('m') ? LINE_ASSERTIONS[assertion] : undefined;
      const pattern = ofLine ?? (ASSERTIONS[assertion] as string);
      return this.#createLeaf('assertion', pattern.replaceAll('W', `[${this.#classes.w}]`));
    }
    if (this.#skip('.'))
      return this.#createLeaf('character', this.#flags.includes('s') ? '[^]' : '[^\\n]');
    if (this.#skip('[')) return this.#createLeaf('character', this.#readClass(depth));
    if ('*+?{'.includes(this.#source[this.#at] as string))
      throw new SyntaxError('nothing to repeat');
    return this.#createLeaf('character', this.#readCharacter());
  }

  /** `(?i)` sets a flag until the end of the enclosing group, and `(?i:a)` within its own. */
  #readGroup(depth: number): RegexNode {
    const outerFlags = this.#flags;
    const [opening, added = '', removed = '', end] = this.#match(FLAGS) ?? [];
    if (opening === undefined) this.#match(GROUP);
    if (added.includes('R')) refuseUnsupported('the flag R', 'Write \\r?$ instead of $.');
    const isSet = (flag: string) => (outerFlags + added).includes(flag) && !removed.includes(flag);
    this.#flags = [...'imsux'].filter(isSet).join('');
    if (end === ')') return { kind: 'sequence', nodes: [] };
    const node = this.#readChoice(depth + 1);
    if (!this.#skip(')')) throw new SyntaxError('a group is not closed');
    this.#flags = outerFlags;
    return node;
  }

  /** Reads a class after its bracket. Intersections and differences apply from left to right. */
  #readClass(outerDepth: number): string {
    let depth = outerDepth + 1;
    this.#skipBlanks();
    const negation = this.#skip('^') ? '^' : '';
    this.#skipBlanks();
    // A bracket or dashes at the start stand for themselves.
    let start = this.#skip(']') ? '\\]' : '';
    if (start === '') while (this.#skip('-')) start = '\\-';
    let pattern = `[${start}${this.#readMembers(depth)}]`;
    while (!this.#skip(']')) {
      const operator = this.#match(SET_OPERATOR)?.[0];
      if (operator === '~~') refuseUnsupported('the operator ~~', 'Write [[a--b][b--a]] instead.');
      depth += 1;
      pattern = `[${pattern}${operator}[${this.#readMembers(depth)}]]`;
    }
    return `[${negation}${pattern.slice(1)}`;
  }

  /** Reads characters, ranges and classes up to an operator or the end of their class. */
  #readMembers(depth: number): string {
    checkDepth(depth);
    let members = '';
    for (this.#skipBlanks(); this.#match(CLASS_PART_END) === undefined; this.#skipBlanks()) {
      const [, negation, name] = this.#match(POSIX_CLASS) ?? [];
      if (name !== undefined) members += `[${negation}${POSIX_CLASSES[name]}]`;
      else if (this.#skip('[')) members += this.#readClass(depth);
      else {
        members += this.#readCharacter();
        this.#skipBlanks();
        if (this.#match(RANGE_DASH) === undefined) continue;
        this.#skipBlanks();
        members += `-${this.#readCharacter()}`;
      }
    }
    return members;
  }

  /** Translates a character or an escape into a form that is also valid within a class. */
  #readCharacter(): string {
    const [, sign, longName, letter] = this.#match(PROPERTY) ?? [];
    if (sign !== undefined) {
      const name = longName ?? (letter as string);
      const isNegated = (sign === 'P') !== name.includes('!=');
      const property = this.#properties.getOrInsertComputed(name, () => this.#findProperty(name));
      return `\\${isNegated ? 'P' : 'p'}{${property}}`;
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
    if (character === 'a') return '\\x07';
    const members = this.#classes[character.toLowerCase()];
    if (members === undefined) throw new SyntaxError('an escape is unknown');
    return `[${character < 'a' ? '^' : ''}${members}]`;
  }

  get #classes(): Readonly<Record<string, string>> {
    return this.#flags.includes('u') ? UNICODE_CLASSES : ASCII_CLASSES;
  }

  /** Redis ignores the case of a property, and accepts a script without `Script=`. */
  #findProperty(name: string): string {
    this.#onPattern(name);
    const exact = name.replace(/!=|:/, '=').replace(/[ -]/g, '_');
    const capitalized = exact
      .toLowerCase()
      .replace(/(?<![a-z])[a-z]/g, (first) => first.toUpperCase());
    const value = capitalized.slice(capitalized.indexOf('=') + 1);
    const key = exact.slice(0, exact.indexOf('=') + 1).toLowerCase();
    const spellings = [exact, capitalized, `${key || 'sc='}${value}`];
    return (
      (/^[\w=]{1,64}$/.test(exact) ? spellings.find(isProperty) : undefined) ??
      refuseUnsupported(
        `the Unicode class ${escapeControls(name.slice(0, 64))}`,
        'Name a category, a script or a binary property as Unicode spells it.',
      )
    );
  }

  #createLeaf(kind: 'character' | 'assertion', source: string): RegexNode {
    const flags = this.#flags.includes('i') ? 'ivy' : 'vy';
    const key = `${flags}/${source}`;
    const pattern = this.#patterns.getOrInsertComputed(key, () => {
      this.#onPattern(source);
      return new RegExp(source, flags);
    });
    return { kind, pattern };
  }

  #skipBlanks(): void {
    if (this.#flags.includes('x')) this.#match(BLANKS);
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

function checkDepth(depth: number): void {
  if (depth <= GROUP_DEPTH_MAX) return;
  throw new JsonError(
    `ERR a regular expression has more than ${GROUP_DEPTH_MAX} nested groups, ` +
      'classes or repetitions',
  );
}

/** An invalid expression matches nothing, so syntax that Redis may accept needs an error. */
function refuseUnsupported(feature: string, advice: string): never {
  throw new JsonError(`ERR Kvorum does not support ${feature} in a regular expression. ${advice}`);
}

function isProperty(name: string): boolean {
  try {
    return new RegExp(`\\p{${name}}`, 'v') instanceof RegExp;
  } catch {
    return false;
  }
}

// Parses the parts of a query that do not nest: words, patterns, tags, ranges, circles, vectors,
// and the parameters that stand for them.

import { toBytes } from '../../base/byte-text.ts';
import { Glob, INNER_TOKENS_MAX, literalPrefix } from '../../base/glob.ts';
import { createCircle, findMetersPerUnit } from './locations.ts';
import { abbreviate, parseCount, parseNumber, refuse } from './option-reader.ts';
import type { Bound, Clause, Pattern } from './query.ts';
import type { QueryLexer, QueryToken } from './query-lexer.ts';
import type { Field, FieldKind, VectorField } from './schema-field.ts';
import { countBlobBytes, decodeVector, type Vector } from './vectors.ts';
import { normalize, removeEscapes, removePunctuationEscapes, splitCharacters } from './words.ts';

/** Each pattern may have to test all words of the index. */
export const PATTERNS_MAX = 128;
/** A short query could otherwise repeat a long parameter many times. */
const SUBSTITUTED_BYTES_MAX = 1024 * 1024;
/** As in Redis, a shorter prefix, suffix or infix matches nothing. */
const AFFIX_BYTES_MIN = 2;
/** The limit of Redis for fuzzy matching. */
const EDITS_MAX = 3;
/** The bytes from 0x80 to 0xfe can stand for this many characters. */
const WILDCARD_CHARACTERS_MAX = 127;

const NO_MIN: Bound = { value: Number.NEGATIVE_INFINITY, isExclusive: false };
const NO_MAX: Bound = { value: Number.POSITIVE_INFINITY, isExclusive: false };

export function isTerm({ kind }: QueryToken): boolean {
  return kind !== 'field' && kind !== 'symbol' && kind !== 'end';
}

export function isPattern(token: QueryToken): boolean {
  return token.kind === 'wildcard' || token.hasLeadingStar || token.hasTrailingStar;
}

export class TermParser {
  readonly #lexer: QueryLexer;
  readonly #parameters: ReadonlyMap<string, Buffer>;
  /** A vector is decoded once, however often a query names it. */
  readonly #vectors = new Map<string, Vector>();
  #patternCount = 0;
  #substitutedBytes = 0;

  constructor(lexer: QueryLexer, parameters: ReadonlyMap<string, Buffer>) {
    this.#lexer = lexer;
    this.#parameters = parameters;
  }

  /** Returns the text for which a term stands. */
  resolve(token: QueryToken): string {
    if (!isTerm(token)) this.#lexer.refuseAt(token);
    if (token.kind !== 'parameter') return removeEscapes(token.text);
    const value = this.#getParameter(token.text).toString('latin1', 0, SUBSTITUTED_BYTES_MAX + 1);
    this.#substitutedBytes += value.length;
    if (this.#substitutedBytes <= SUBSTITUTED_BYTES_MAX) return value;
    return refuse(`ERR the parameters add more than ${SUBSTITUTED_BYTES_MAX} bytes to the query.`);
  }

  /** Like resolve(), for a word or a tag. As in Redis, its parameter or quoted text has escapes. */
  resolveTerm(token: QueryToken): string {
    if (token.kind === 'quoted') return removePunctuationEscapes(token.text);
    const text = this.resolve(token);
    return token.kind === 'parameter' ? removePunctuationEscapes(text) : text;
  }

  #getParameter(name: string): Buffer {
    return this.#parameters.get(name) ?? refuse(`No such parameter \`${abbreviate(name)}\``);
  }

  #countPattern(): void {
    if (++this.#patternCount <= PATTERNS_MAX) return;
    refuse(`ERR the query has more than ${PATTERNS_MAX} patterns. Split it into several queries.`);
  }

  /** Parses `%word%`. Each further pair of percent signs allows another edit. */
  parseFuzzy(): Pattern {
    const lexer = this.#lexer;
    this.#countPattern();
    let edits = 0;
    while (edits < EDITS_MAX && lexer.skip('%')) edits += 1;
    const token = lexer.next();
    if (isPattern(token)) lexer.refuseAt(token);
    const word = normalize(this.resolveTerm(token));
    for (let closed = 0; closed < edits; closed++) lexer.expect('%');
    return compileFuzzy(word, edits);
  }

  /** Without a field, the pattern is for words. */
  toPattern(token: QueryToken, tagField?: Field): Pattern {
    const isCaseSensitive = tagField?.flags.has('CASESENSITIVE');
    this.#countPattern();
    if (token.kind === 'wildcard') {
      const isParameter = token.text.startsWith('$');
      const text = isParameter
        ? this.resolve({ ...token, kind: 'parameter', text: token.text.slice(1) })
        : token.text;
      return compileWildcard(normalize(text, isCaseSensitive), tagField !== undefined);
    }
    const affix = normalize(this.resolveTerm(token), isCaseSensitive);
    if (affix.length < AFFIX_BYTES_MIN) return { prefix: affix, matches: () => false };
    if (!token.hasLeadingStar) return { prefix: affix, matches: () => true };
    if (token.hasTrailingStar) return { prefix: '', matches: (value) => value.includes(affix) };
    return { prefix: '', matches: (value) => value.endsWith(affix) };
  }

  /** Parses `{tag | tag …}`. The words of a tag are joined by single spaces. */
  parseTags(field: Field | undefined): Clause {
    const lexer = this.#lexer;
    const isCaseSensitive = field?.flags.has('CASESENSITIVE');
    const tags: (string | Pattern)[] = [];
    lexer.expect('{');
    do {
      const first = lexer.next();
      if (isPattern(first)) tags.push(this.toPattern(first, field));
      else {
        let tag = this.resolveTerm(first);
        while (isTerm(lexer.peek()) && !isPattern(lexer.peek())) {
          tag += ` ${this.resolveTerm(lexer.next())}`;
        }
        if (tag === '' && field !== undefined) requireIndexedEmpty([field]);
        tags.push(normalize(tag, isCaseSensitive));
      }
    } while (lexer.skip('|'));
    lexer.expect('}');
    return field === undefined ? { kind: 'none' } : { kind: 'tags', field, tags };
  }

  /** Parses `[value]`, `[min max]` or `[longitude latitude radius unit]`, after the bracket. */
  parseRangeOrCircle(findField: (kind: FieldKind) => Field | undefined): Clause {
    const lexer = this.#lexer;
    const min = this.#parseBound();
    const max = lexer.isAt(']') && !min.isExclusive ? min : this.#parseBound();
    if (lexer.skip(']')) {
      const field = findField('NUMERIC');
      return field === undefined ? { kind: 'none' } : { kind: 'range', field, min, max };
    }
    if (min.isExclusive || max.isExclusive) lexer.refuseAt(lexer.peek());
    const radius = this.parseNumber();
    const unit = this.resolve(lexer.next());
    lexer.expect(']');
    const field = findField('GEO');
    const metersPerUnit = findMetersPerUnit(unit) ?? refuse('Invalid GeoFilter unit');
    const center = { longitude: min.value, latitude: max.value };
    const circle = createCircle(center, radius * metersPerUnit);
    return field === undefined ? { kind: 'none' } : { kind: 'circle', field, circle };
  }

  /** Parses an operator, such as `>=`, and its number. */
  parseComparison(field: Field): Clause {
    const operator = this.#lexer.next().text;
    const bound = { value: this.parseNumber(), isExclusive: !operator.endsWith('=') };
    const min = operator.startsWith('<') ? NO_MIN : bound;
    const max = operator.startsWith('>') ? NO_MAX : bound;
    const range: Clause = { kind: 'range', field, min, max };
    return operator === '!=' ? { kind: 'not', child: range } : range;
  }

  #parseBound(): Bound {
    const isExclusive = this.#lexer.skip('(');
    return { value: this.parseNumber(), isExclusive };
  }

  parseNumber(): number {
    const sign = this.#lexer.skip('-') ? -1 : 1;
    const token = this.#lexer.next();
    const value = isPattern(token) ? undefined : parseNumber(this.resolve(token));
    return value === undefined ? this.#refuseNumber(token) : sign * value;
  }

  parseCount(): number {
    const token = this.#lexer.next();
    return parseCount(this.resolve(token)) ?? this.#refuseNumber(token);
  }

  #refuseNumber(token: QueryToken): never {
    if (token.kind !== 'parameter') this.#lexer.refuseAt(token);
    const value = abbreviate(this.resolve(token));
    return refuse(`Invalid numeric value (${value}) for parameter \`${abbreviate(token.text)}\``);
  }

  /** Parses the parameter that holds a vector. */
  parseVector(field: VectorField): Vector {
    const name = this.#lexer.expectKind('parameter').text;
    const blob = this.#getParameter(name);
    const id = `${field.ordinal} ${name}`;
    const vector =
      this.#vectors.get(id) ??
      decodeVector(field, blob) ??
      refuse(
        `Error parsing vector similarity query: query vector blob size (${blob.length}) does not ` +
          `match index's expected size (${countBlobBytes(field)}).`,
      );
    this.#vectors.set(id, vector);
    return vector;
  }

  /** Parses `{$name: value; …}`. The names are returned in upper case. */
  parseAttributes(): Map<string, string> {
    const lexer = this.#lexer;
    const attributes = new Map<string, string>();
    lexer.expect('{');
    while (!lexer.isAt('}')) {
      const name = lexer.expectKind('parameter').text.toUpperCase();
      lexer.expect(':');
      attributes.set(name, this.resolve(lexer.next()));
      if (!lexer.skip(';')) break;
    }
    lexer.expect('}');
    return attributes;
  }
}

export function requireIndexedEmpty(fields: Iterable<Field>): void {
  for (const field of fields) if (field.flags.has('INDEXEMPTY')) return;
  refuse('Use `INDEXEMPTY` in field creation in order to index and query for empty strings');
}

/**
 * In a wildcard, `*` and `?` have the meanings of a glob, but brackets have none. As in Redis, `?`
 * stands for a character of a word, but for a byte of a tag.
 */
function compileWildcard(text: string, isTag: boolean): Pattern {
  if (text.length > INNER_TOKENS_MAX) {
    refuse(`ERR a wildcard is limited to ${INNER_TOKENS_MAX} bytes. Shorten it.`);
  }
  const escaped = text.replace(/\\.|\[/gs, (match) => (match === '[' ? '\\[' : match));
  const encode = isTag || !text.includes('?') ? toBytes : createCharacterEncoder(text);
  const glob = new Glob(encode(escaped));
  return {
    prefix: literalPrefix(toBytes(escaped)).toString('latin1'),
    matches: (value) => glob.matches(encode(value)),
  };
}

/**
 * Returns an encoding with one byte for each character, which a glob can match. The characters of
 * the wildcard have bytes of their own, and all others beyond ASCII share one byte.
 */
function createCharacterEncoder(wildcard: string): (text: string) => Buffer {
  const codes = new Map<string, number>();
  for (const character of Array.from(splitCharacters(wildcard))) {
    if (character < '\x80' || codes.has(character)) continue;
    if (codes.size === WILDCARD_CHARACTERS_MAX) {
      refuse(
        `ERR a wildcard with ? is limited to ${WILDCARD_CHARACTERS_MAX} different characters ` +
          'beyond ASCII. Shorten it.',
      );
    }
    codes.set(character, 0x80 + codes.size);
  }
  const toCode = (character: string) =>
    character < '\x80' ? character.charCodeAt(0) : (codes.get(character) ?? 0xff);
  return (text) => {
    const characters = splitCharacters(text);
    return characters === text ? toBytes(text) : Buffer.from(Array.from(characters, toCode));
  };
}

/** Matches the words within a Levenshtein distance. It tries at most 27 sequences of edits. */
function compileFuzzy(word: string, editsMax: number): Pattern {
  const sought = splitCharacters(word);
  const matches = (value: string) => {
    const found = splitCharacters(value);
    const isRestNear = (soughtFrom: number, foundFrom: number, edits: number): boolean => {
      const soughtLength = sought.length - soughtFrom;
      const foundLength = found.length - foundFrom;
      if (Math.abs(soughtLength - foundLength) > edits) return false;
      const shorter = Math.min(soughtLength, foundLength);
      let same = 0;
      while (same < shorter && sought[soughtFrom + same] === found[foundFrom + same]) same += 1;
      if (same === shorter) return true;
      return (
        edits > 0 &&
        (isRestNear(soughtFrom + same + 1, foundFrom + same + 1, edits - 1) ||
          isRestNear(soughtFrom + same + 1, foundFrom + same, edits - 1) ||
          isRestNear(soughtFrom + same, foundFrom + same + 1, edits - 1))
      );
    };
    return isRestNear(0, 0, editsMax);
  };
  return { prefix: '', matches };
}

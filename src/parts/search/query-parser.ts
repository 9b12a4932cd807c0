// Parses the query of FT.SEARCH by recursive descent. From dialect 2 on, the grammar is:
//
//   query   = [union] ["=>" "[" "KNN" count @field $vector … "]" ["=>" attributes]]
//   union   = sequence {"|" sequence}
//   sequence = factor {factor}
//   factor  = ("-" | "~") factor | primary {"=>" attributes}
//   primary = "(" union ")" | "*" | term | "%" term "%" | "ismissing(" @field ")"
//           | @field comparison number | @field {"|" name} ":" (tags | range | circle | factor)
//
// Dialect 1 binds differently: `|` is tighter than a sequence, adjacent words form one primary,
// and `-` and `~` extend over the factors that follow. It also matches nothing for a field that is
// unknown or of the wrong kind, where the later dialects report an error.
//
// A stop word is parsed as undefined, and vanishes from the clause around it.

import type { IndexDefinition } from './definition.ts';
import { abbreviate, parseCount, parseNumber, refuse, refuseUnsupported } from './option-reader.ts';
import type { Clause, FieldSet, NearestNeighbors, Proximity, Query } from './query.ts';
import { QueryLexer, type QueryToken } from './query-lexer.ts';
import { isPattern, isTerm, requireIndexedEmpty, TermParser } from './query-terms.ts';
import type { Field, FieldKind, VectorField } from './schema-field.ts';
import type { Scoring } from './scorers.ts';
import { normalize, removeEscapes, splitWords } from './words.ts';

/** Enough for a list of 3,000 escaped UUIDs. Parsing does not pause, and takes about 10 ms then. */
export const QUERY_BYTES_MAX = 128 * 1024;
/** Each candidate is tested against all clauses. A list of tags is one clause. */
export const CLAUSES_MAX = 4_096;
/** redis-om nests one level for each condition. */
export const DEPTH_MAX = 256;

/** These attributes tune an approximate search for vectors, whereas this one is exact. */
const TUNING_ATTRIBUTES = [
  'BATCH_SIZE',
  'EF_RUNTIME',
  'EPSILON',
  'HYBRID_POLICY',
  'SEARCH_BUFFER_CAPACITY',
  'SEARCH_WINDOW_SIZE',
  'SHARD_K_RATIO',
  'USE_SEARCH_HISTORY',
];
const DISTANCE_ATTRIBUTE = 'YIELD_DISTANCE_AS';
const COMPARISONS = ['==', '!=', '<', '<=', '>', '>='];
const NONE: Clause = { kind: 'none' };

export interface QueryOptions {
  readonly dialect: number;
  readonly parameters: ReadonlyMap<string, Buffer>;
  /** The fields in which words are searched. */
  readonly fields: FieldSet;
  readonly stopWords: ReadonlySet<string>;
  readonly isStemmed: boolean;
  readonly proximity: Proximity;
  readonly scoring: Scoring;
}

type Parsed = Clause | undefined;

export function parseQuery(
  definition: IndexDefinition,
  text: Buffer,
  options: QueryOptions,
): Query {
  if (text.length > QUERY_BYTES_MAX) {
    refuse(`ERR the query is longer than ${QUERY_BYTES_MAX} bytes. Split it into several queries.`);
  }
  return new QueryParser(definition, text.toString('latin1'), options).parse();
}

class QueryParser {
  readonly #definition: IndexDefinition;
  readonly #options: QueryOptions;
  readonly #lexer: QueryLexer;
  readonly #terms: TermParser;
  readonly #isDialect1: boolean;
  /** The fields of the innermost `@field:`. */
  #fields: FieldSet;
  /** The TAG field of `@field:({a} | {b})`, which LangChain sends. */
  #tagField: Field | undefined;
  #depth = 0;
  #clauseCount = 0;

  constructor(definition: IndexDefinition, text: string, options: QueryOptions) {
    this.#definition = definition;
    this.#options = options;
    this.#lexer = new QueryLexer(text, {
      dialect: options.dialect,
      isField: (name) => definition.fieldsByName.has(name),
    });
    this.#terms = new TermParser(this.#lexer, options.parameters);
    this.#isDialect1 = options.dialect === 1;
    this.#fields = options.fields;
  }

  parse(): Query {
    const filter = this.#lexer.peek().kind === 'end' ? undefined : this.#parseExpression();
    const nearest = this.#lexer.isAt('=>') ? this.#parseNearest() : undefined;
    this.#lexer.expectKind('end');
    const scoring = { ...this.#options.scoring, measuresSpread: nearest === undefined };
    return { filter: filter ?? (nearest === undefined ? NONE : { kind: 'all' }), nearest, scoring };
  }

  #parseExpression(): Parsed {
    if (this.#isDialect1) return this.#parseSequence();
    return this.#parseUnion(() => this.#parseSequence());
  }

  #parseUnion(parseOperand: () => Parsed): Parsed {
    const operands = [parseOperand()];
    while (this.#lexer.skip('|')) operands.push(parseOperand());
    const children = operands.filter((operand) => operand !== undefined);
    return children.length > 1 ? { kind: 'or', children } : children[0];
  }

  #parseSequence(isEnd = (): boolean => false): Parsed {
    const operands: Parsed[] = [];
    do operands.push(this.#parseOperand());
    while (this.#isAtFactor() && !isEnd());
    return this.#intersect(operands);
  }

  /** Parses what a sequence consists of. */
  #parseOperand(): Parsed {
    return this.#isDialect1 ? this.#parseUnion(() => this.#parseFactor()) : this.#parseFactor();
  }

  #isAtFactor(): boolean {
    const { kind, text } = this.#lexer.peek();
    return kind === 'symbol' ? '(-~%'.includes(text) : kind !== 'end';
  }

  #intersect(operands: readonly Parsed[]): Parsed {
    const { proximity } = this.#options;
    const [first, ...rest] = operands.filter((operand) => operand !== undefined);
    if (first === undefined || rest.length === 0) return first;
    // As in Redis, `(a b) c` is `a b c`, which matters for SLOP and INORDER.
    const start = first.kind === 'and' && first.proximity === proximity ? first.children : [first];
    return { kind: 'and', children: [...start, ...rest], proximity };
  }

  #parseFactor(): Parsed {
    if (++this.#depth > DEPTH_MAX) {
      refuse(`ERR the query is nested more than ${DEPTH_MAX} levels deep. Remove parentheses.`);
    }
    this.#countClause();
    let clause = this.#parseOperator();
    while (this.#lexer.isAt('=>') && this.#lexer.isAt('{', 1)) {
      this.#lexer.next();
      this.#countClause();
      const attributes = this.#terms.parseAttributes();
      clause &&= applyAttributes(clause, attributes);
    }
    this.#depth -= 1;
    return clause;
  }

  #countClause(): void {
    if (++this.#clauseCount <= CLAUSES_MAX) return;
    refuse(`ERR the query has more than ${CLAUSES_MAX} clauses. Split it into several queries.`);
  }

  #parseOperator(): Parsed {
    const lexer = this.#lexer;
    const kind = lexer.skip('-') ? 'not' : lexer.skip('~') ? 'optional' : undefined;
    if (kind === undefined) return this.#parsePrimary();
    const endsOperand = () =>
      lexer.isAt('~') || (kind === 'not' && (lexer.isAt('-') || lexer.peek().kind === 'quoted'));
    const child = this.#isDialect1 ? this.#parseSequence(endsOperand) : this.#parseFactor();
    return child && { kind, child };
  }

  #parsePrimary(): Parsed {
    const lexer = this.#lexer;
    if (lexer.skip('(')) {
      const clause = this.#parseExpression();
      lexer.expect(')');
      return clause;
    }
    if (lexer.skip('*')) return { kind: 'all' };
    if (lexer.isAt('%')) {
      return { kind: 'pattern', fields: this.#fields, pattern: this.#terms.parseFuzzy() };
    }
    if (lexer.isAt('{') && this.#tagField !== undefined)
      return this.#terms.parseTags(this.#tagField);
    if (lexer.peek().kind === 'field') return this.#parseFieldClause();
    if (!this.#isDialect1 && lexer.isAt('(', 1) && lexer.skipKeyword('ISMISSING')) {
      return this.#parseMissing();
    }
    const isPlainWord = (token: QueryToken) =>
      isTerm(token) && token.kind !== 'quoted' && !isPattern(token);
    const startsList = this.#isDialect1 && isPlainWord(lexer.peek());
    const terms = [this.#parseTerm()];
    while (startsList && isPlainWord(lexer.peek())) {
      this.#countClause();
      terms.push(this.#parseTerm());
    }
    return this.#intersect(terms);
  }

  #parseTerm(): Parsed {
    const token = this.#lexer.next();
    const fields = this.#fields;
    const { stopWords, isStemmed } = this.#options;
    if (isPattern(token)) return { kind: 'pattern', fields, pattern: this.#terms.toPattern(token) };
    if (token.kind === 'quoted' && token.text !== '') {
      const words: string[] = [];
      for (const word of splitWords(token.text)) {
        this.#countClause();
        if (!stopWords.has(word)) words.push(word);
      }
      return words.length === 0 ? undefined : { kind: 'phrase', fields, words };
    }
    const word = normalize(this.#terms.resolveTerm(token));
    if (word === '') requireIndexedEmpty(fields);
    return stopWords.has(word) ? undefined : { kind: 'word', fields, word, isStemmed };
  }

  #parseMissing(): Clause {
    this.#lexer.expect('(');
    const field = this.#getField(this.#lexer.expectKind('field'));
    this.#lexer.expect(')');
    if (field.flags.has('INDEXMISSING')) return { kind: 'missing', field };
    return refuse(`'ismissing' requires field '${field.name}' to be defined with 'INDEXMISSING'`);
  }

  #parseFieldClause(): Parsed {
    const lexer = this.#lexer;
    const name = lexer.next();
    if (COMPARISONS.some((operator) => lexer.isAt(operator))) {
      return this.#terms.parseComparison(this.#getField(name, 'NUMERIC'));
    }
    const names = [name];
    while (lexer.skip('|')) names.push(lexer.expectKind('word'));
    lexer.expect(':');
    if (names.length === 1 && lexer.isAt('{')) {
      return this.#terms.parseTags(this.#findField(name, 'TAG'));
    }
    if (names.length === 1 && lexer.skip('[')) {
      if (!lexer.skipKeyword('VECTOR_RANGE')) {
        return this.#terms.parseRangeOrCircle((kind) => this.#findField(name, kind));
      }
      const field = this.#getVectorField(name);
      const radius = this.#terms.parseNumber();
      if (radius < 0) refuse('Error parsing vector similarity query: negative radius');
      const vector = this.#terms.parseVector(field);
      lexer.expect(']');
      return { kind: 'vector-range', radius, probe: { field, vector, distanceName: undefined } };
    }
    const outerFields = this.#fields;
    const outerTagField = this.#tagField;
    if (lexer.isAt('(') && lexer.isAt('{', 1)) this.#tagField = this.#findField(name, 'TAG');
    else {
      const named = names.flatMap((each) => this.#findField(each, 'TEXT') ?? []);
      this.#fields = new Set(named.filter((field) => outerFields.has(field)));
    }
    const clause = this.#parseOperand();
    this.#fields = outerFields;
    this.#tagField = outerTagField;
    return clause;
  }

  /** Like #getField(), but returns undefined instead of an error in dialect 1. */
  #findField(name: QueryToken, kind: FieldKind): Field | undefined {
    if (!this.#isDialect1) return this.#getField(name, kind);
    const field = this.#definition.fieldsByName.get(removeEscapes(name.text));
    return field?.kind === kind ? field : undefined;
  }

  #getField(name: QueryToken, kind?: FieldKind): Field {
    const field = this.#definition.fieldsByName.get(removeEscapes(name.text));
    if (field === undefined) return this.#lexer.refuseAt(name, 'Unknown field');
    if (kind === undefined || field.kind === kind) return field;
    return this.#lexer.refuseAt(name, `Expected a ${kind} field`);
  }

  #getVectorField(name: QueryToken): VectorField {
    if (this.#isDialect1) this.#lexer.refuseAt(name, 'Syntax error: vectors need DIALECT 2,');
    return this.#getField(name, 'VECTOR') as VectorField;
  }

  #parseNearest(): NearestNeighbors {
    const lexer = this.#lexer;
    lexer.expect('=>');
    lexer.expect('[');
    if (!lexer.skipKeyword('KNN')) lexer.refuseAt(lexer.peek());
    const count = this.#terms.parseCount();
    const field = this.#getVectorField(lexer.expectKind('field'));
    const vector = this.#terms.parseVector(field);
    const attributes: [string, string][] = [];
    while (!lexer.skip(']')) {
      const name = lexer.expectKind('word').text.toUpperCase();
      attributes.push([
        name === 'AS' ? DISTANCE_ATTRIBUTE : name,
        this.#terms.resolve(lexer.next()),
      ]);
    }
    if (lexer.skip('=>')) attributes.push(...this.#terms.parseAttributes());
    let distanceName = `__${field.name}_score`;
    for (const [name, value] of attributes) {
      if (name === DISTANCE_ATTRIBUTE) distanceName = value;
      else if (!TUNING_ATTRIBUTES.includes(name)) refuseAttribute(name);
    }
    return { field, vector, count, distanceName };
  }
}

function applyAttributes(original: Clause, attributes: ReadonlyMap<string, string>): Clause {
  let clause = original.kind === 'weighted' ? original.child : original;
  let weight = original.kind === 'weighted' ? original.weight : 1;
  for (const [name, value] of attributes) {
    const refuseValue = () => refuse(`Invalid value (${abbreviate(value)}) for \`${name}\``);
    if (name === 'WEIGHT') {
      weight = parseNumber(value) ?? refuseValue();
      if (weight < 0 || !Number.isFinite(weight)) refuseValue();
    } else if (name === 'SLOP') {
      const slop = value === '-1' ? Number.POSITIVE_INFINITY : (parseCount(value) ?? refuseValue());
      clause = changeProximity(clause, { slop });
    } else if (name === 'INORDER') {
      clause = changeProximity(clause, { isOrdered: parseBoolean(value) ?? refuseValue() });
    } else if (name === 'PHONETIC') {
      if (parseBoolean(value) ?? refuseValue()) refuseUnsupported('PHONETIC matching');
    } else if (clause.kind !== 'vector-range') refuseAttribute(name);
    else if (name === DISTANCE_ATTRIBUTE) {
      clause = { ...clause, probe: { ...clause.probe, distanceName: value } };
    } else if (!TUNING_ATTRIBUTES.includes(name)) refuseAttribute(name);
  }
  return weight === 1 ? clause : { kind: 'weighted', child: clause, weight };
}

/** As in Redis, only an intersection has a proximity. */
function changeProximity(clause: Clause, change: Partial<Proximity>): Clause {
  if (clause.kind !== 'and') return clause;
  return { ...clause, proximity: { ...clause.proximity, ...change } };
}

function parseBoolean(text: string): boolean | undefined {
  if (/^(true|1)$/i.test(text)) return true;
  return /^(false|0)$/i.test(text) ? false : undefined;
}

function refuseAttribute(name: string): never {
  return refuse(`Invalid attribute ${abbreviate(name)}`);
}

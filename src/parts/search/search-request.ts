// Parses the arguments of FT.SEARCH: the query, and the options that select, order and shape its
// results.

import { sumOf } from '../../base/lists/sums.ts';
import { type IndexDefinition, readLanguage } from './definition.ts';
import { createCircle, findMetersPerUnit } from './locations.ts';
import {
  abbreviate,
  OptionReader,
  parseNumber,
  refuse,
  refuseArgument,
  refuseUnsupported,
} from './option-reader.ts';
import {
  ANY_PROXIMITY,
  type Bound,
  type Clause,
  listNamedProbes,
  type Query,
  type VectorProbe,
} from './query.ts';
import { CLAUSES_MAX, parseQuery } from './query-parser.ts';
import { type Field, type Location, parseFieldPath } from './schema-field.ts';
import { DEFAULT_SCORING, isScorerName, type Scoring } from './scorers.ts';

/** The limit of Redis 8 for the arguments of LIMIT. */
export const RESULTS_MAX = 1_000_000;
/** Parsing does not pause, so the row of the command limits INKEYS, PARAMS and RETURN by this. */
export const ARGUMENTS_MAX = 16_384;
/** This limits the paths of RETURN, which are parsed, and then evaluated for each result. */
const RETURN_BYTES_MAX = 64 * 1024;
const DIALECT_MAX = 4;
/** The limit of Redis. */
const TANH_FACTOR_MAX = 10_000;

const FLAGS = [
  'EXPLAINSCORE',
  'INORDER',
  'NOCONTENT',
  'NOSTOPWORDS',
  'VERBATIM',
  'WITHPAYLOADS',
  'WITHSCORES',
  'WITHSORTKEYS',
  // These two choose whether the total may be an estimate. It is always exact.
  'WITHCOUNT',
  'WITHOUTCOUNT',
] as const;
const UNSUPPORTED_OPTIONS = ['EXPANDER', 'HIGHLIGHT', 'SUMMARIZE'];
const UNSUPPORTED_SCORERS = ['BM25STD.NORM', 'HAMMING'];

/** A value in a result: a distance, by its index in `probes`, or a part of the document. */
export type Column =
  | { readonly kind: 'distance'; readonly name: string; readonly probe: number }
  | { readonly kind: 'field'; readonly name: string; readonly field: Field }
  | { readonly kind: 'unindexed'; readonly name: string; readonly location: Location };

export interface SortOrder {
  readonly column: Exclude<Column, { readonly kind: 'unindexed' }>;
  readonly isDescending: boolean;
}

export interface SearchRequest {
  readonly query: Query;
  readonly probes: readonly VectorProbe[];
  /** The keys of INKEYS. */
  readonly keys: ReadonlySet<string> | undefined;
  readonly sortOrder: SortOrder | undefined;
  readonly offset: number;
  readonly limit: number;
  readonly columns: readonly Column[];
  /** Whether a result has only its key, only the columns, or the columns and the document. */
  readonly content: 'none' | 'columns' | 'document';
  readonly hasScores: boolean;
  readonly explainsScores: boolean;
  /** Each payload is null, because FT.CREATE refuses PAYLOAD_FIELD. */
  readonly hasPayloads: boolean;
  readonly hasSortKeys: boolean;
  readonly dialect: number;
  readonly timeoutMs: number | undefined;
}

interface Options {
  readonly flags: Set<(typeof FLAGS)[number]>;
  readonly parameters: Map<string, Buffer>;
  readonly filters: Clause[];
  dialect: number;
  offset: number;
  limit: number;
  slop: number;
  scoring: Scoring;
  keys?: string[];
  fieldNames?: string[];
  returned?: Buffer[];
  sortName?: string;
  isDescending?: boolean;
  timeoutMs?: number;
}

/** `words` are the arguments after the name of the index. */
export function parseSearchRequest(
  definition: IndexDefinition,
  words: readonly Buffer[],
): SearchRequest {
  const reader = new OptionReader(words);
  const text = reader.readBytes('FT.SEARCH');
  const options = readOptions(definition, reader);
  const { flags, returned, sortName } = options;
  if (flags.has('EXPLAINSCORE') && !flags.has('WITHSCORES')) {
    refuse('EXPLAINSCORE must be accompanied with WITHSCORES');
  }
  const query = buildQuery(definition, text, options);
  const probes = listNamedProbes(query);
  const named = nameColumns(definition, probes);
  const sortOrder =
    sortName === undefined
      ? undefined
      : {
          column:
            named.get(sortName) ??
            refuse(`Property \`${abbreviate(sortName)}\` not loaded nor in schema`),
          isDescending: options.isDescending === true,
        };
  const implied: Column[] = [...named.values()].filter(
    (column) => column.kind === 'distance' || column === sortOrder?.column,
  );
  const hasContent = !flags.has('NOCONTENT') && returned?.length !== 0;
  return {
    query,
    probes,
    keys: options.keys && new Set(options.keys),
    sortOrder,
    offset: options.offset,
    limit: options.limit,
    columns: returned === undefined ? implied : parseColumns(definition, returned, named),
    content: hasContent ? (returned === undefined ? 'document' : 'columns') : 'none',
    hasScores: flags.has('WITHSCORES'),
    explainsScores: flags.has('EXPLAINSCORE'),
    hasPayloads: flags.has('WITHPAYLOADS'),
    hasSortKeys: flags.has('WITHSORTKEYS'),
    dialect: options.dialect,
    timeoutMs: options.timeoutMs,
  };
}

function buildQuery(definition: IndexDefinition, text: Buffer, options: Options): Query {
  const { flags, filters } = options;
  const names = new Set(options.fieldNames);
  const query = parseQuery(definition, text, {
    dialect: options.dialect,
    parameters: options.parameters,
    fields: new Set(
      definition.fields.filter(
        ({ kind, name }) => kind === 'TEXT' && (names.size === 0 || names.has(name)),
      ),
    ),
    stopWords: flags.has('NOSTOPWORDS') ? new Set() : definition.stopWords,
    isStemmed: !flags.has('VERBATIM'),
    proximity: { slop: options.slop, isOrdered: flags.has('INORDER') },
    scoring: options.scoring,
  });
  if (filters.length === 0) return query;
  const children = [query.filter, ...filters];
  return { ...query, filter: { kind: 'and', children, proximity: ANY_PROXIMITY } };
}

function readOptions(definition: IndexDefinition, reader: OptionReader): Options {
  const options: Options = {
    flags: new Set(),
    parameters: new Map(),
    filters: [],
    dialect: 1,
    offset: 0,
    limit: 10,
    slop: ANY_PROXIMITY.slop,
    scoring: DEFAULT_SCORING,
  };
  while (!reader.isAtEnd) {
    const option = reader.peekKeyword();
    const spelling = reader.readBytes(option);
    const flag = FLAGS.find((each) => each === option);
    if (flag !== undefined) options.flags.add(flag);
    else if (option === 'LIMIT') readLimit(reader, options);
    else if (option === 'PARAMS') readParameters(reader, options.parameters);
    else if (option === 'RETURN') options.returned = reader.readList(option);
    else if (option === 'INKEYS') options.keys = reader.readTexts(option);
    else if (option === 'INFIELDS') options.fieldNames = reader.readTexts(option);
    else if (option === 'TIMEOUT') options.timeoutMs = reader.readMilliseconds(option);
    else if (option === 'DIALECT') options.dialect = readDialect(reader);
    else if (option === 'LANGUAGE') readLanguage(reader);
    else if (option === 'SCORER') readScorer(reader, options);
    else if (option === 'BM25STD_TANH_FACTOR') readTanhFactor(reader, options);
    // Only the scorer HAMMING would use the payload of a query.
    else if (option === 'PAYLOAD') reader.readBytes(option);
    else if (option === 'FORMAT') readFormat(reader);
    else if (option === 'SLOP') {
      options.slop = reader.skip('-1') ? ANY_PROXIMITY.slop : reader.readCount(option);
    } else if (option === 'FILTER' || option === 'GEOFILTER') {
      const read = option === 'FILTER' ? readFilter : readGeoFilter;
      if (options.filters.push(read(definition, reader)) > CLAUSES_MAX) {
        refuseArgument(option, `Expected at most ${CLAUSES_MAX} filters`);
      }
    } else if (option === 'SORTBY') {
      options.sortName = reader.readText(option).replace(/^@/, '');
      options.isDescending = !reader.skip('ASC') && reader.skip('DESC');
    } else if (UNSUPPORTED_OPTIONS.includes(option)) refuseUnsupported(`${option} in FT.SEARCH`);
    else {
      const name = abbreviate(spelling.toString('latin1'));
      refuse(`Unknown argument \`${name}\` at position ${reader.position - 1} for <main>`);
    }
  }
  return options;
}

function readLimit(reader: OptionReader, options: Options): void {
  options.offset = reader.readCount('LIMIT');
  options.limit = reader.readCount('LIMIT');
  if (options.limit > RESULTS_MAX) refuse(`LIMIT exceeds maximum of ${RESULTS_MAX}`);
  if (options.offset > RESULTS_MAX) refuse(`OFFSET exceeds maximum of ${RESULTS_MAX}`);
}

function readParameters(reader: OptionReader, parameters: Map<string, Buffer>): void {
  const words = reader.readList('PARAMS');
  if (words.length % 2 === 1) refuse('Parameters must be specified in PARAM VALUE pairs');
  for (let at = 0; at < words.length; at += 2) {
    const name = (words[at] as Buffer).toString('latin1');
    if (parameters.has(name)) refuse(`Duplicate parameter \`${abbreviate(name)}\``);
    parameters.set(name, words[at + 1] as Buffer);
  }
}

function readDialect(reader: OptionReader): number {
  const dialect = reader.readCount('DIALECT');
  if (dialect >= 1 && dialect <= DIALECT_MAX) return dialect;
  return refuse(`DIALECT requires a non negative integer >=1 and <= ${DIALECT_MAX}`);
}

function readScorer(reader: OptionReader, options: Options): void {
  const name = reader.readKeyword('SCORER');
  if (UNSUPPORTED_SCORERS.includes(name)) refuseUnsupported(`SCORER ${name}`, 'Use BM25STD.');
  if (!isScorerName(name)) refuse(`No such scorer ${name}`);
  options.scoring = { ...options.scoring, name };
}

function readTanhFactor(reader: OptionReader, options: Options): void {
  const tanhFactor = reader.readCount('BM25STD_TANH_FACTOR');
  if (tanhFactor < 1 || tanhFactor > TANH_FACTOR_MAX) {
    refuse(`BM25STD_TANH_FACTOR must be between 1 and ${TANH_FACTOR_MAX} inclusive`);
  }
  options.scoring = { ...options.scoring, tanhFactor };
}

function readFormat(reader: OptionReader): void {
  const format = reader.readKeyword('FORMAT');
  if (format !== 'STRING') refuseUnsupported(`FORMAT ${format}`, 'Use STRING.');
}

/** Reads `field min max`. */
function readFilter(definition: IndexDefinition, reader: OptionReader): Clause {
  const field = definition.fieldsByName.get(reader.readText('FILTER'));
  const readBound = (): Bound => {
    const text = reader.readText('FILTER');
    const isExclusive = text.startsWith('(');
    const value = parseNumber(isExclusive ? text.slice(1) : text) ?? refuseArgument('FILTER');
    return { value, isExclusive };
  };
  if (field?.kind !== 'NUMERIC') return refuseArgument('FILTER', 'Expected a NUMERIC field');
  return { kind: 'range', field, min: readBound(), max: readBound() };
}

/** Reads `field longitude latitude radius unit`. */
function readGeoFilter(definition: IndexDefinition, reader: OptionReader): Clause {
  const words = Array.from({ length: 5 }, () =>
    reader.isAtEnd ? refuse('GEOFILTER requires 5 arguments') : reader.readBytes('GEOFILTER'),
  );
  const filter = new OptionReader(words);
  const field = definition.fieldsByName.get(filter.readText('<geo property>'));
  const center = { longitude: filter.readNumber('<lon>'), latitude: filter.readNumber('<lat>') };
  const radius = filter.readNumber('<radius>');
  const unit = abbreviate(filter.readText('<unit>'));
  const metersPerUnit = findMetersPerUnit(unit) ?? refuse(`Unknown distance unit ${unit}`);
  if (field?.kind !== 'GEO') return refuseArgument('GEOFILTER', 'Expected a GEO field');
  return { kind: 'circle', field, circle: createCircle(center, radius * metersPerUnit) };
}

type NamedColumns = ReadonlyMap<string, SortOrder['column']>;

function nameColumns(definition: IndexDefinition, probes: readonly VectorProbe[]): NamedColumns {
  const columns = new Map<string, SortOrder['column']>();
  for (const [probe, { distanceName: name = '' }] of probes.entries()) {
    const property = `Property \`${abbreviate(name)}\``;
    if (definition.fieldsByName.has(name)) refuse(`${property} already exists in schema`);
    if (columns.has(name)) refuse(`${property} specified more than once`);
    columns.set(name, { kind: 'distance', name, probe });
  }
  for (const field of definition.fields) {
    columns.set(field.name, { kind: 'field', name: field.name, field });
  }
  return columns;
}

/** Parses the arguments of RETURN: `identifier [AS name] …`. */
function parseColumns(
  { keyType }: IndexDefinition,
  words: readonly Buffer[],
  named: NamedColumns,
): Column[] {
  if (sumOf(words, (word) => word.length) > RETURN_BYTES_MAX) {
    refuseArgument('RETURN', `Expected at most ${RETURN_BYTES_MAX} bytes`);
  }
  const reader = new OptionReader(words);
  const columns = new Map<string, Column>();
  while (!reader.isAtEnd) {
    const identifier = reader.readText('RETURN');
    const name = reader.skip('AS') ? reader.readText('RETURN') : identifier;
    const column = named.get(identifier);
    if (column !== undefined) columns.set(name, { ...column, name });
    else {
      const isPath = keyType === 'json' && identifier.startsWith('$');
      const location = { identifier, path: isPath ? parseFieldPath(identifier) : undefined };
      columns.set(name, { kind: 'unindexed', name, location });
    }
  }
  return [...columns.values()];
}

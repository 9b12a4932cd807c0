// Parses the arguments of FT.AGGREGATE into the query, which has the options of FT.SEARCH, and the
// steps of its pipeline. The names in the steps are resolved later (plan.ts).

import { asciiLowerCase } from '../../../base/byte-text.ts';
import type { IndexDefinition } from '../definition.ts';
import {
  abbreviate,
  OptionReader,
  parseCount,
  refuse,
  refuseArgument,
  refuseUnsupported,
} from '../option-reader.ts';
import { parseSearchRequest, type SearchRequest } from '../search-request.ts';
import { type Expression, parseExpression } from './expression-parser.ts';

/** Each step is a level of recursion while the rows pass through. */
export const STEPS_MAX = 256;
/** Parsing does not pause, so the steps' expressions, paths and names are limited together. */
export const PIPELINE_BYTES_MAX = 256 * 1024;
/** These are the defaults and limits of Redis. */
export const SORT_KEYS_MAX = 8;
export const CURSOR_IDLE_MS_MAX = 300_000;
const CURSOR_ROWS = 1_000;
const SORTED_ROWS = 10;

/** The options of the query, with the number of their arguments. */
const QUERY_OPTIONS = new Map<string, number | 'list'>([
  ...['INORDER', 'NOSTOPWORDS', 'VERBATIM'].map((name) => [name, 0] as const),
  ...[
    'BM25STD_TANH_FACTOR',
    'DIALECT',
    'FORMAT',
    'LANGUAGE',
    'PAYLOAD',
    'SCORER',
    'SLOP',
    'TIMEOUT',
  ].map((name) => [name, 1] as const),
  ...['INFIELDS', 'INKEYS', 'PARAMS'].map((name) => [name, 'list'] as const),
]);
const UNSUPPORTED_OPTIONS = [
  'EXPANDER',
  'EXPLAINSCORE',
  'NOCONTENT',
  'WITHPAYLOADS',
  'WITHSCHEMA',
  'WITHSCORES',
  'WITHSORTKEYS',
];

export interface Loaded {
  /** The name of a field of the index or of a hash, a JSON path, or `__key`. */
  readonly identifier: string;
  readonly name: string;
}

export interface Reduction {
  readonly reducer: string;
  readonly words: readonly Buffer[];
  readonly name: string;
}

export interface SortKey {
  readonly name: string;
  readonly isDescending: boolean;
}

/** As in Redis, SORTBY and LIMIT between the same GROUPBYs act together, at the first of them. */
export interface Arrangement {
  readonly kind: 'arrange';
  sortKeys: readonly SortKey[];
  offset: number;
  count: number;
}

export type Step =
  | { readonly kind: 'load'; readonly loaded: readonly Loaded[] }
  | { readonly kind: 'load-all' }
  | { readonly kind: 'apply'; readonly expression: Expression; readonly name: string }
  | { readonly kind: 'filter'; readonly expression: Expression }
  | { readonly kind: 'group'; readonly names: string[]; readonly reductions: Reduction[] }
  | Arrangement;

export interface CursorSettings {
  /** The rows of one reply. */
  readonly count: number;
  readonly idleMsMax: number;
}

export interface AggregateRequest {
  /** With ADDSCORES, it has scores. */
  readonly search: SearchRequest;
  readonly steps: readonly Step[];
  /** Whether WITHCOUNT asks for the exact total, even if LIMIT needs only the first rows. */
  readonly isCounted: boolean;
  readonly cursor: CursorSettings | undefined;
}

/** `words` are the arguments after the name of the index. The result does not refer to them. */
export function parseAggregateRequest(
  definition: IndexDefinition,
  words: readonly Buffer[],
): AggregateRequest {
  const reader = new OptionReader(words);
  const queryWords = [reader.readBytes('FT.AGGREGATE'), Buffer.from('NOCONTENT')];
  const steps: Step[] = [];
  let pipelineBytes = 0;
  let isCounted = false;
  let cursor: CursorSettings | undefined;
  while (!reader.isAtEnd) {
    const start = reader.position;
    const option = reader.peekKeyword();
    const spelling = reader.readBytes(option);
    const argumentCount = QUERY_OPTIONS.get(option);
    if (argumentCount !== undefined) {
      if (argumentCount === 'list') reader.readList(option);
      else if (argumentCount === 1) reader.readBytes(option);
      queryWords.push(...words.slice(start, reader.position));
    } else if (option === 'ADDSCORES') queryWords.push(Buffer.from('WITHSCORES'));
    else if (option === 'WITHCOUNT' || option === 'WITHOUTCOUNT')
      isCounted = option === 'WITHCOUNT';
    else if (option === 'WITHCURSOR') cursor = readCursorSettings(reader);
    else if (readStep(reader, option, steps)) {
      for (const word of words.slice(start, reader.position)) pipelineBytes += word.length;
      checkPipelineSize(pipelineBytes, steps);
    } else if (UNSUPPORTED_OPTIONS.includes(option)) refuseUnsupported(`${option} in FT.AGGREGATE`);
    else {
      const name = abbreviate(spelling.toString('latin1'));
      refuse(`Unknown argument \`${name}\` at position ${start} for <main>`);
    }
  }
  // A cursor outlives the memory of its command's arguments.
  const keptWords = cursor ? queryWords.map((word) => Buffer.from(word)) : queryWords;
  return { search: parseSearchRequest(definition, keptWords), steps, isCounted, cursor };
}

function checkPipelineSize(bytes: number, steps: readonly Step[] = []): void {
  if (bytes <= PIPELINE_BYTES_MAX && steps.length <= STEPS_MAX) return;
  refuse(
    `ERR an aggregation may have ${STEPS_MAX} steps, with ${PIPELINE_BYTES_MAX} bytes in all. ` +
      'Use fewer or shorter steps.',
  );
}

/** Returns false if the option is not a step. */
function readStep(reader: OptionReader, option: string, steps: Step[]): boolean {
  if (option === 'LOAD') steps.push(readLoad(reader));
  else if (option === 'GROUPBY') steps.push(readGroup(reader));
  else if (option === 'SORTBY') readSort(reader, steps);
  else if (option === 'LIMIT') readLimit(reader, steps);
  else if (option === 'APPLY' || option === 'FILTER') {
    const text = reader.readText('APPLY/FILTER');
    checkPipelineSize(text.length);
    const expression = parseExpression(text);
    if (option === 'FILTER') steps.push({ kind: 'filter', expression });
    else steps.push({ kind: 'apply', expression, name: readAlias(reader) ?? text });
  } else return false;
  return true;
}

function readAlias(reader: OptionReader): string | undefined {
  return reader.skip('AS') ? reader.readText('AS') : undefined;
}

function readLoad(outer: OptionReader): Step {
  if (outer.skip('*')) return { kind: 'load-all' };
  const reader = new OptionReader(outer.readList('LOAD'));
  const loaded: Loaded[] = [];
  while (!reader.isAtEnd) {
    const identifier = reader.readText('LOAD').replace(/^@/, '');
    const hasAlias = reader.skip('AS');
    if (hasAlias && reader.isAtEnd) refuse('LOAD path AS name - must be accompanied with NAME');
    if (hasAlias && reader.skip('AS')) refuse('Alias for LOAD cannot be `AS`');
    loaded.push({ identifier, name: hasAlias ? reader.readText('LOAD') : identifier });
  }
  return { kind: 'load', loaded };
}

function readGroup(reader: OptionReader): Step {
  const names = reader.readTexts('GROUPBY').map((word) => {
    if (word.startsWith('@')) return word.slice(1);
    const name = abbreviate(word);
    return refuseArgument('GROUPBY', `Unknown property \`${name}\`. Did you mean \`@${name}\`?`);
  });
  const reductions: Reduction[] = [];
  while (reader.skip('REDUCE')) {
    const reducer = reader.readText('REDUCE');
    const words = reader.readList(abbreviate(reducer));
    reductions.push({ reducer, words, name: readAlias(reader) ?? generateAlias(reducer, words) });
  }
  return { kind: 'group', names, reductions };
}

function generateAlias(reducer: string, words: readonly Buffer[]): string {
  const names = words.map((word) => word.toString('latin1').replace(/^@+/, ''));
  checkPipelineSize(names.reduce((bytes, name) => bytes + name.length, reducer.length));
  return asciiLowerCase(`__generated_alias${reducer}${names.join(',')}`);
}

/** Returns the SORTBY or LIMIT since the last GROUPBY. */
function findArrangement(steps: readonly Step[]): Arrangement | undefined {
  const step = steps.findLast(({ kind }) => kind === 'group' || kind === 'arrange');
  return step?.kind === 'arrange' ? step : undefined;
}

function addArrangement(steps: Step[]): Arrangement {
  const step: Arrangement = { kind: 'arrange', sortKeys: [], offset: 0, count: SORTED_ROWS };
  steps.push(step);
  return step;
}

function readSort(outer: OptionReader, steps: Step[]): void {
  const reader = new OptionReader(outer.readList('SORTBY'));
  const sortKeys: SortKey[] = [];
  let count: number | undefined;
  while (!reader.isAtEnd) {
    // node-redis counts MAX among the arguments of SORTBY.
    if (reader.skip('MAX')) {
      count = reader.readCount('MAX');
      continue;
    }
    const word = reader.readText('SORTBY');
    if (!word.startsWith('@')) refuse(`MISSING ASC or DESC after sort field (${abbreviate(word)})`);
    sortKeys.push({
      name: word.slice(1),
      isDescending: !reader.skip('ASC') && reader.skip('DESC'),
    });
  }
  if (sortKeys.length > SORT_KEYS_MAX) refuse(`Cannot sort by more than ${SORT_KEYS_MAX} fields`);
  if (outer.skip('MAX')) count = outer.readCount('MAX');
  // Libraries send `SORTBY 0` for an empty list, which must not limit the rows.
  if (sortKeys.length === 0 && !count) return;
  const earlier = findArrangement(steps);
  const step = earlier?.sortKeys.length === 0 ? earlier : addArrangement(steps);
  step.sortKeys = sortKeys;
  if (count !== undefined) step.count = count || SORTED_ROWS;
}

function readLimit(reader: OptionReader, steps: Step[]): void {
  const readNumber = () => {
    if (reader.isAtEnd) refuse('LIMIT requires two arguments');
    return parseCount(reader.readText('LIMIT')) ?? refuse('LIMIT needs two numeric arguments');
  };
  const step = findArrangement(steps) ?? addArrangement(steps);
  step.offset = readNumber();
  step.count = readNumber();
  if (step.count === 0 && step.offset > 0) {
    refuse('The `offset` of the LIMIT must be 0 when `num` is 0');
  }
}

function readCursorSettings(reader: OptionReader): CursorSettings {
  const refuseZero = (option: string) =>
    refuseArgument(option, 'Value is outside acceptable bounds');
  let count = CURSOR_ROWS;
  let idleMsMax = CURSOR_IDLE_MS_MAX;
  for (;;) {
    if (reader.skip('COUNT')) count = reader.readCount('COUNT') || refuseZero('COUNT');
    else if (reader.skip('MAXIDLE')) {
      idleMsMax = reader.readMilliseconds('MAXIDLE') || refuseZero('MAXIDLE');
    } else return { count, idleMsMax: Math.min(idleMsMax, CURSOR_IDLE_MS_MAX) };
  }
}

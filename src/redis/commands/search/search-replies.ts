// The replies of FT.SEARCH and FT.INFO. Their RESP3 forms differ from RESP2 in more than the types,
// and libraries read some entries of FT.INFO by position, so the order is that of Redis.

import { toBytes } from '../../../base/byte-text.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import type { IndexDefinition } from '../../../parts/search/definition.ts';
import type { ResultPage, Row } from '../../../parts/search/result-page.ts';
import { formatNumber } from '../../../parts/search/result-values.ts';
import type { Field, Flag } from '../../../parts/search/schema-field.ts';
import type { SearchIndex } from '../../../parts/search/search-index.ts';
import type { SearchRequest } from '../../../parts/search/search-request.ts';
import type { Explanation } from '../../../parts/search/selection/score-explanation.ts';
import { DEFAULT_STOP_WORDS } from '../../../parts/search/words.ts';
import { map, type Reply, simple } from '../replies/reply.ts';
import { RespWriter } from '../replies/resp-writer.ts';

const MEBIBYTE = 1024 * 1024;
/** Encoding this many results takes about a millisecond. */
const STEP_ROWS = 256;
const FLAG_ORDER: readonly Flag[] = [
  'CASESENSITIVE',
  'SORTABLE',
  'UNF',
  'NOSTEM',
  'NOINDEX',
  'WITHSUFFIXTRIE',
  'INDEXEMPTY',
  'INDEXMISSING',
];
/** Redis reports these attributes of HNSW even if FT.CREATE has not set them. */
const HNSW_DEFAULTS = [
  ['M', '16'],
  ['EF_CONSTRUCTION', '200'],
] as const;

/** Figures of structures that only Redis has. node-redis 4 needs them in their places. */
const UNUSED_FIGURES = [
  'total_inverted_index_blocks',
  'offset_vectors_sz_mb',
  'doc_table_size_mb',
  'sortable_values_size_mb',
  'key_table_size_mb',
  'records_per_doc_avg',
  'bytes_per_record_avg',
  'offsets_per_term_avg',
  'offset_bits_per_record_avg',
];
const UNUSED_GC_FIGURES = ['bytes_collected', 'total_ms_run', 'total_cycles'];

type Entry = readonly [string, Reply];

export interface Recipient {
  readonly protocol: 2 | 3;
  readonly isHttp: boolean;
}

function toDouble(value: number): Reply {
  return { kind: 'double', text: formatNumber(value) };
}

function toMap(entries: readonly Entry[]): Reply {
  return map(entries.map(([name, value]) => [simple(name), value]));
}

function toZeros(names: readonly string[]): Entry[] {
  return names.map((name) => [name, 0]);
}

/** A long reply is encoded step by step, unless the HTTP API needs its values. */
export function* searchReply(page: ResultPage, { protocol, isHttp }: Recipient): Steps<Reply> {
  const { request, total } = page;
  const rows = page.listRows();
  const isEncoded = rows.length > STEP_ROWS && !isHttp;
  const items: Reply[] = protocol === 2 ? [total] : [];
  const parts: Uint8Array[] = [];
  let encodedCount = 0;
  for (let start = 0; start < rows.length; start += STEP_ROWS) {
    if (start > 0) yield;
    for (const row of rows.slice(start, start + STEP_ROWS)) {
      const entries = describeRow(request, row);
      if (protocol === 3) items.push(toMap([...entries, ['values', []]]));
      else items.push(...entries.map(([, value]) => value));
    }
    if (!isEncoded) continue;
    encodedCount += items.length;
    parts.push(...encodeItems(items.splice(0), protocol));
  }
  const results: Reply = isEncoded
    ? { kind: 'encoded', resp2: [Buffer.from(`*${encodedCount}\r\n`), ...parts], resp3: [] }
    : items;
  return protocol === 2 ? results : wrapResults(results, total);
}

/** Returns the reply of a query in RESP3. */
export function wrapResults(results: Reply, total: number): Reply {
  return toMap([
    ['attributes', []],
    ['format', simple('STRING')],
    ['results', results],
    ['total_results', total],
    ['warning', []],
  ]);
}

/** Returns the encoded items in parts. Large values become parts, and are not copied. */
export function encodeItems(items: readonly Reply[], protocol: 2 | 3): Buffer[] {
  const writer = new RespWriter();
  writer.protocol = protocol;
  for (const item of items) writer.write(item);
  const encoded: Buffer[] = [];
  writer.sendTo({ writeAtOnce: () => 0, write: (parts) => encoded.push(...parts) });
  return encoded;
}

function describeRow(request: SearchRequest, row: Row): Entry[] {
  const entries: Entry[] = [['id', toBytes(row.key)]];
  if (request.hasScores) entries.push(['score', describeScore(row)]);
  if (request.hasPayloads) entries.push(['payload', null]);
  if (request.hasSortKeys) entries.push(['sortkey', formatSortKey(row)]);
  if (request.content !== 'none') {
    entries.push([
      'extra_attributes',
      map(row.values.map(([name, value]) => [toBytes(name), value])),
    ]);
  }
  return entries;
}

function describeScore({ score, explanation }: Row): Reply {
  return explanation === undefined ? toDouble(score) : [toDouble(score), toTree(explanation)];
}

function toTree(explanation: Explanation): Reply {
  if (typeof explanation === 'string') return toBytes(explanation);
  const [line, parts] = explanation;
  return [toBytes(line), parts.map(toTree)];
}

function formatSortKey({ sortValue }: Row): Reply {
  if (sortValue === undefined) return null;
  return toBytes(typeof sortValue === 'number' ? `#${formatNumber(sortValue)}` : `$${sortValue}`);
}

/** What this node knows of an index that a node is still building, or that does not fit. */
interface IncompleteIndex {
  readonly memoryBytes: number;
  /** The reason if the index does not fit. */
  readonly overflow: string | undefined;
}

/** The open cursors of this node. */
export interface CursorCounts {
  readonly total: number;
  /** The cursors that no command is reading. */
  readonly idle: number;
  readonly ofIndex: number;
  readonly capacity: number;
}

interface NodeFigures {
  readonly cursors?: CursorCounts;
  readonly incomplete?: IncompleteIndex | undefined;
}

/** `documents` is the number of documents that have not expired. */
export function infoReply(
  index: SearchIndex,
  documents: number,
  protocol: 2 | 3,
  { cursors, incomplete }: NodeFigures = {},
): Reply {
  const { definition, failures } = index;
  const overflow = incomplete?.overflow;
  const entries: Entry[] = [
    ['index_name', toBytes(definition.name)],
    ['index_options', definition.tuningOptions.map(simple)],
    ['index_definition', describeDefinition(definition)],
    ['attributes', definition.fields.map((field) => describeField(field, protocol))],
    ['num_docs', documents],
    ['max_doc_id', documents],
    ['num_terms', index.wordCount],
    ['num_records', index.postingCount],
    ['inverted_sz_mb', toDouble((index.memoryBytes - index.vectorBytes) / MEBIBYTE)],
    ['vector_index_sz_mb', toDouble(index.vectorBytes / MEBIBYTE)],
    ...toZeros(UNUSED_FIGURES),
    ['hash_indexing_failures', failures.count],
    ['indexing', incomplete !== undefined && overflow === undefined ? 1 : 0],
    ['percent_indexed', toDouble(incomplete === undefined ? 1 : 0)],
    ['gc_stats', toMap(toZeros(UNUSED_GC_FIGURES))],
    ['cursor_stats', describeCursors(cursors)],
  ];
  if (definition.stopWords !== DEFAULT_STOP_WORDS) {
    entries.push(['stopwords_list', [...definition.stopWords].map(toBytes)]);
  }
  const errors = toMap([
    ['indexing failures', failures.count],
    [
      'last indexing error',
      overflow === undefined ? toBytes(failures.last?.reason ?? 'N/A') : Buffer.from(overflow),
    ],
    ['last indexing error key', toBytes(failures.last?.key ?? 'N/A')],
    ['background indexing status', simple(overflow === undefined ? 'OK' : 'OOM failure')],
  ]);
  const memory = toDouble((incomplete ?? index).memoryBytes / MEBIBYTE);
  return toMap([...entries, ['total_index_memory_sz_mb', memory], ['Index Errors', errors]]);
}

function describeCursors(cursors: CursorCounts | undefined): Reply {
  return toMap([
    ['global_idle', cursors?.idle ?? 0],
    ['global_total', cursors?.total ?? 0],
    ['index_capacity', cursors?.capacity ?? 0],
    ['index_total', cursors?.ofIndex ?? 0],
  ]);
}

function describeDefinition(definition: IndexDefinition): Reply {
  const entries: Entry[] = [
    ['key_type', simple(definition.keyType.toUpperCase())],
    ['prefixes', definition.prefixes.map(toBytes)],
    ['default_score', toDouble(definition.defaultScore)],
  ];
  const { scoreLocation } = definition;
  if (scoreLocation !== undefined) entries.push(['score_field', toBytes(scoreLocation.identifier)]);
  return toMap(entries);
}

function describeField(field: Field, protocol: 2 | 3): Reply {
  const entries: Entry[] = [
    ['identifier', toBytes(field.identifier)],
    ['attribute', toBytes(field.name)],
    ['type', simple(field.kind)],
  ];
  if (field.kind === 'TEXT') entries.push(['WEIGHT', toDouble(field.weight)]);
  if (field.kind === 'TAG') entries.push(['SEPARATOR', toBytes(field.separator)]);
  if (field.kind === 'VECTOR') {
    entries.push(
      ['algorithm', simple(field.algorithm)],
      ['data_type', simple(field.elementType)],
      ['dim', field.dimensions],
      ['distance_metric', simple(field.metric)],
    );
    const defaults = field.algorithm === 'HNSW' ? HNSW_DEFAULTS : [];
    for (const [name, value] of new Map<string, string>([...defaults, ...field.tuning])) {
      const reply = /^\d{1,15}$/.test(value) ? Number(value) : toBytes(value);
      entries.push([name === 'M' ? name : name.toLowerCase(), reply]);
    }
  }
  const flags = FLAG_ORDER.filter((flag) => field.flags.has(flag)).map(simple);
  if (protocol === 3) return toMap([...entries, ['flags', flags]]);
  return [...entries.flatMap(([name, value]) => [simple(name), value]), ...flags];
}

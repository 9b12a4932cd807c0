// Routes that read, write and delete keys. The body is the value, byte for byte.
//
//   GET     200 the value · 206 a part of it · 300 all siblings · 304 · 404 · 409 · 412 · 416
//   PUT     204, whether the key existed or not · 412
//   DELETE  204 · 404 no such key · 412
//
// Every response has a receipt that lists the nodes that served the read or stored the write, and
// the context for the next write, both as X-Kvorum-Context and as the ETag. In a keyspace with a
// merge function the receipt also reports how many siblings were merged (mergedFrom), or why the
// merge failed and all siblings are returned (mergeFailed).

import type { OutgoingHttpHeaders } from 'node:http';
import type { FastifyReply, FastifyRequest } from 'fastify';
import Type from 'typebox';
import type { Store } from '../../../cluster/node/store.ts';
import {
  type Change,
  countValues,
  type LiveValue,
  type MergeReport,
  type Receipt,
  usableValueCount,
  type WriteOutcome,
} from '../../../dynamo/protocol/request.ts';
import {
  getBatched,
  writeBatched,
} from '../../../dynamo/replication/fast-path/batched-requests.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import { publishWrite } from '../../../redis/commands/keyspace-events.ts';
import { writeWithEvents } from '../../../redis/routing/publishing-commands.ts';
import { DEFAULT_RESP_LIMITS } from '../../../redis/sessions/limits.ts';
import { ExplanationResponse, SiblingsResponse } from '../../api/keys.ts';
import { text } from '../../api/schema.ts';
import { dataCenterCounts } from '../../reports/explanation-text.ts';
import { formatContext } from '../../resp/client-contexts.ts';
import { issuerOf } from '../abandoned-requests.ts';
import {
  badRequest,
  conditionFailed,
  noSuchKey,
  Problem,
  problemOf,
  rangeNotSatisfiable,
  readFailed,
  writeFailed,
  wrongType,
} from '../problem.ts';
import { JSON_TYPE, type ResponseBody, sendPieces } from '../response-body.ts';
import { BYTES, type Call, route } from '../route.ts';
import {
  headerOf,
  type KeyAddress,
  type KeyHeaders,
  parseKey,
  parseLevelParameter,
  parseReadContext,
  parseWriteGuard,
  readCondition,
  tagOf,
} from './key-request.ts';
import {
  DeleteQuery,
  ExplainQuery,
  KEY_HEADERS,
  KeyParams,
  multipartOf,
  ReadHeaders,
  ReadQuery,
  randomBoundary,
  siblingsJson,
  VALUE_HEADERS,
  WriteHeaders,
  WriteQuery,
} from './key-schemas.ts';

type KeyCall<Query = unknown> = Call<{ key: string }, Query & { encoding?: 'utf8' | 'base64url' }>;

const PATH = '/v1/keyspaces/:keyspace/keys/:key';
const NO_KEY = 'There is no such key, or no such keyspace.';
const FAILURES = {
  412: 'The key does not meet the If-Match or If-None-Match condition.',
  414: 'The key is longer than 16 KiB.',
};
const WRITE_FAILURES = {
  ...FAILURES,
  409: 'The write would leave more siblings than the keyspace allows. Read and merge them first.',
  503: 'Too few replicas can be reached. Nothing was written: try again.',
  504: 'Too few replicas confirmed the write in time; it may or may not take effect.',
  507: 'The disks of too many replicas are full. Nothing was written.',
};
const LARGE_VALUE_FIX = 'Compress it, or split it over several keys.';
const PART_HEADERS = {
  ...VALUE_HEADERS,
  'Content-Range': text('The returned range and the total size: `bytes 0-99/70000`.'),
};

export const KEY_ROUTES = [
  route(`GET ${PATH}`, {
    id: 'getKey',
    summary: 'Get the value of a key, or all of its siblings',
    right: 'kv.get',
    params: KeyParams,
    query: ReadQuery,
    headers: ReadHeaders,
    returns: ['The value.', BYTES, VALUE_HEADERS],
    alsoReturns: {
      206: ['The requested range.', BYTES, PART_HEADERS],
      300: [
        'Unresolved siblings. Also available as multipart/mixed through Accept.',
        SiblingsResponse,
        KEY_HEADERS,
      ],
      304: ['The value has not changed.', Type.Null(), KEY_HEADERS],
    },
    problems: {
      ...FAILURES,
      404: { description: NO_KEY, headers: KEY_HEADERS },
      409: { description: 'The key holds a collection.', headers: KEY_HEADERS },
      412: { description: 'The ETag of the key does not match.', headers: KEY_HEADERS },
      416: { description: 'The range starts beyond the end of the value.', headers: PART_HEADERS },
    },
    run: read,
  }),
  route(`PUT ${PATH}`, {
    id: 'putKey',
    summary: 'Store the body under a key',
    description: 'The bytes are stored unchanged, regardless of Content-Type.',
    right: 'kv.put',
    params: KeyParams,
    query: WriteQuery,
    headers: WriteHeaders,
    body: BYTES,
    bodyLimit: DEFAULT_RESP_LIMITS.valueBytesMax,
    errorHandler: rejectLargeValue,
    status: 204,
    returns: ['Written, whether or not the key existed.', Type.Null(), KEY_HEADERS],
    problems: {
      ...WRITE_FAILURES,
      413: 'The value is larger than 16 MiB, or the object exceeds the limit of the keyspace.',
    },
    run(call) {
      const { ttl, keepTtl } = call.query;
      if (keepTtl && ttl !== undefined) {
        throw badRequest('ttl and keepTtl exclude each other', 'Send only one of them.');
      }
      const withoutTtl = keepTtl ? 'keep' : 'default';
      const expiresAt = ttl === undefined ? withoutTtl : call.view.store.wallMs() + ttl;
      return write(call, { kind: 'put', value: call.bytes, expiresAt });
    },
  }),
  route(`DELETE ${PATH}`, {
    id: 'deleteKey',
    summary: 'Delete a key',
    right: 'kv.del',
    params: KeyParams,
    query: DeleteQuery,
    headers: WriteHeaders,
    status: 204,
    returns: ['Deleted.', Type.Null(), KEY_HEADERS],
    problems: { ...WRITE_FAILURES, 404: NO_KEY },
    run: (call) => write(call, { kind: 'delete' }),
  }),
  // A replica that does not respond is reported in the explanation and is not an error.
  route(`GET ${PATH}/explanation`, {
    id: 'explainKey',
    summary: 'Show the state of a key on each replica and explain the result of a read',
    right: 'kv.explain',
    params: KeyParams,
    query: ExplainQuery,
    returns: ['The explanation, even if the key does not exist.', ExplanationResponse],
    problems: { 414: FAILURES[414] },
    isVerbatim: true,
    run(call) {
      const { keyspace, key } = parseKeyAddress(call);
      return call.view.store.explain(keyspace.number, key);
    },
  }),
];

async function read(call: KeyCall<{ r?: string }>): Promise<FastifyReply> {
  const { request, reply, query, shared } = call;
  const { store } = call.view;
  const at = parseKeyAddress(call);
  const r = parseLevelParameter('r', query.r);
  const after = parseReadContext(request.headers, at.keyspace);
  store.limits.touch(at.keyspace.number, { bytes: at.key, from: 0, length: at.key.length });
  const outcome = await getBatched(store, { keyspace: at.keyspace.number, key: at.key, r, after });
  if (outcome.kind === 'no-answer') throw readFailed(outcome);
  const version = { context: outcome.context, valueCount: countValues(outcome) };
  const context = formatContext(store, at.keyspace.number, version);
  const tag = setContextHeaders(reply, context);
  // Only a response with siblings depends on Accept, but caches need the header on every
  // response.
  reply.header('vary', 'accept');
  const merge = outcome.kind === 'found' ? mergeFields(outcome.merge) : {};
  reply.header('x-kvorum-receipt', formatReceipt(store, outcome.receipt, merge));
  if (outcome.kind === 'missing') throw noSuchKey();
  const newest = outcome.values[0] as LiveValue;
  if (newest.isCollection) throw wrongType(typeOfValue(newest));
  const values = outcome.values.filter(({ isCollection }) => !isCollection);
  const condition = readCondition(request.headers, tag);
  if (condition === 'failed') throw conditionFailed();
  if (condition === 'known') return sendNotModified(reply);
  const [only, ...others] = values as [LiveValue, ...LiveValue[]];
  const bytes = values.reduce((sum, { value }) => sum + value.length, 0);
  shared.memory.reserve(reply, bytes);
  if (others.length > 0) {
    return sendPieces(reply.code(300), siblings(request, values, context), shared);
  }
  if (only.expiresAt !== 0) reply.header('x-kvorum-expires', String(only.expiresAt));
  return sendValue(request, reply, only.value, tag);
}

/**
 * Sends 304 directly, because fastify would send a Content-Length of 0 for a HEAD request, as if
 * the value were empty.
 */
function sendNotModified(reply: FastifyReply): FastifyReply {
  reply.hijack();
  reply.raw.writeHead(304, reply.getHeaders() as OutgoingHttpHeaders).end();
  return reply;
}

function sendValue(
  { method, headers }: FastifyRequest,
  reply: FastifyReply,
  value: Buffer,
  tag: string,
): FastifyReply {
  const part = method === 'GET' ? parseRange(headers, tag, value.length) : undefined;
  if (part === 'unsatisfiable') {
    reply.header('content-range', `bytes */${value.length}`);
    throw rangeNotSatisfiable(value.length);
  }
  reply.type('application/octet-stream').header('accept-ranges', 'bytes');
  if (part === undefined) return reply.send(value);
  const { from, end } = part;
  reply.code(206).header('content-range', `bytes ${from}-${end - 1}/${value.length}`);
  return reply.send(value.subarray(from, end));
}

/** Converts a body-too-large error into VALUE_TOO_LARGE and rethrows all other errors. */
function rejectLargeValue(error: unknown): never {
  if (problemOf(error).code !== 'BODY_TOO_LARGE') throw error;
  const { valueBytesMax } = DEFAULT_RESP_LIMITS;
  const message = `the value is larger than ${valueBytesMax} bytes`;
  throw new Problem({ status: 413, code: 'VALUE_TOO_LARGE', message, fix: LARGE_VALUE_FIX });
}

async function write(call: KeyCall<{ w?: string }>, change: Change): Promise<FastifyReply> {
  const { request, reply, query, view } = call;
  const { store } = view;
  const server = view.resp.info;
  const { events } = server;
  const at = parseKeyAddress(call);
  const seen = parseWriteGuard(request.headers, at.keyspace);
  const valueCount = usableValueCount(store.servers, seen.valueCount);
  const w = parseLevelParameter('w', query.w);
  const keyed = { keyspace: at.keyspace.number, key: at.key };
  const issuer = issuerOf(request, view);
  const run = (refusal?: Error) => {
    if (refusal !== undefined) throw refusal;
    const written = { ...keyed, change, w, issuer, ...seen, valueCount };
    return events.isOn ? writeWithEvents({ server, store }, written) : writeBatched(store, written);
  };
  const outcome = await (change.kind === 'put'
    ? store.limits.withRoom(keyed.keyspace, change.value.length, run)
    : run());
  if (outcome.kind !== 'ok') throw failure(outcome, change);
  if (events.isOn) publishWrite(events, { ...keyed, change }, outcome);
  const version = { context: outcome.context, valueCount: change.kind === 'delete' ? 0 : 1 };
  setContextHeaders(reply, formatContext(store, keyed.keyspace, version));
  reply.header('x-kvorum-receipt', formatReceipt(store, outcome.receipt));
  return reply.send();
}

function failure(outcome: Exclude<WriteOutcome, { kind: 'ok' }>, change: Change): Problem {
  if (outcome.kind !== 'condition-failed') return writeFailed(outcome);
  const isMissing = change.kind === 'delete' && outcome.previous === undefined;
  return isMissing ? noSuchKey() : conditionFailed();
}

function siblings(
  { headers }: FastifyRequest,
  values: readonly LiveValue[],
  context: string,
): ResponseBody {
  if (!headers.accept?.includes('multipart/mixed')) {
    return { type: JSON_TYPE, batches: [siblingsJson(values, context)] };
  }
  const boundary = randomBoundary();
  return {
    type: `multipart/mixed; boundary=${boundary}`,
    batches: [multipartOf(values, boundary)],
  };
}

/**
 * Parses the keyspace and key of a request. Throws NO_SUCH_KEYSPACE, KEY_TOO_LONG or BAD_REQUEST.
 */
function parseKeyAddress({ keyspace, params, query }: KeyCall): KeyAddress {
  const key = parseKey(params.key, query.encoding);
  const { keyBytesMax } = DEFAULT_RESP_LIMITS;
  if (key.length <= keyBytesMax) return { keyspace, key };
  const message = `the key has ${key.length} bytes; the maximum is ${keyBytesMax}`;
  const fix = 'Use a hash of the key instead.';
  throw new Problem({ status: 414, code: 'KEY_TOO_LONG', message, fix });
}

/** Sets the context headers and returns the entity tag. */
function setContextHeaders(reply: FastifyReply, context: string): string {
  const tag = tagOf(context);
  reply.header('x-kvorum-context', context).header('etag', tag);
  return tag;
}

function formatReceipt(store: Store, receipt: Receipt, merge: MergeFields = {}): string {
  const { nodes, fallbacks, durability, epoch, token } = receipt;
  const names = (ids: Receipt['nodes']) => ids.map((id) => store.cluster.nodeName(id));
  const nodeNames = { nodes: names(nodes), fallbacks: names(fallbacks) };
  const dataCenters = dataCenterCounts(store, receipt);
  return asciiJson({ ...nodeNames, durability, epoch, dataCenters, token, ...merge });
}

interface MergeFields {
  /** Number of siblings that were merged into the value. */
  readonly mergedFrom?: number;
  /** Why the siblings could not be merged. */
  readonly mergeFailed?: string;
}

function mergeFields(merge: MergeReport | undefined): MergeFields {
  if (merge === undefined) return {};
  return merge.kind === 'merged' ? { mergedFrom: merge.siblingsCount } : { mergeFailed: merge.why };
}

/**
 * Returns JSON with all characters outside printable ASCII escaped. A header must not contain such
 * characters, but the error message of a user's merge function may.
 */
function asciiJson(value: unknown): string {
  const escaped = (character: string) => {
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;
  };
  return JSON.stringify(value).replace(/[^ -~]/g, escaped);
}

export interface ByteRange {
  readonly from: number;
  /** The end offset of the byte range, exclusive. */
  readonly end: number;
}

const ONE_RANGE = /^bytes=(\d*)-(\d*)$/i;

/**
 * Returns the byte range that the Range and If-Range headers request, or undefined for the whole
 * value. `tag` is the entity tag of the response.
 *
 *   bytes=0-99      the first hundred         bytes=100-   from there to the end
 *   bytes=-100      the last hundred
 *
 * Only a single range in bytes is supported. For several ranges, other units and malformed headers
 * the whole value is returned, as RFC 9110, sections 13.1.5 and 14, requires.
 */
export function parseRange(
  headers: KeyHeaders,
  tag: string,
  size: number,
): ByteRange | 'unsatisfiable' | undefined {
  const [, first = '', last = ''] = ONE_RANGE.exec(headerOf(headers, 'range') ?? '') ?? [];
  if (first === '' && last === '') return undefined;
  const ifRange = headerOf(headers, 'if-range');
  if (ifRange !== undefined && ifRange !== tag) return undefined;
  if (first === '') {
    const length = Math.min(Number(last), size);
    return length === 0 ? 'unsatisfiable' : { from: size - length, end: size };
  }
  const from = Number(first);
  if (last !== '' && Number(last) < from) return undefined;
  if (from >= size) return 'unsatisfiable';
  return { from, end: last === '' ? size : Math.min(Number(last) + 1, size) };
}

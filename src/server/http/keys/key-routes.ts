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
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { typeOfValue } from '../../../datatypes/envelope.ts';
import {
  BatchedRequests,
  type Change,
  encodeContext,
  findKeyspace,
  type LiveValue,
  type MergeReport,
  type Receipt,
  type Store,
  type VersionVector,
  type WriteOutcome,
} from '../../../node/store.ts';
import { dataCenterCounts } from '../../explanation-text.ts';
import { type EventSink, publishWrite } from '../../resp/notify/keyspace-events.ts';
import { DEFAULT_RESP_LIMITS } from '../../resp/protocol/limits.ts';
import {
  conditionFailed,
  noSuchKey,
  type Problem,
  ProblemError,
  problemBody,
  problemOf,
  rangeNotSatisfiable,
  readFailed,
  writeFailed,
  wrongType,
} from '../problem.ts';
import {
  JSON_TYPE,
  type ResponseBody,
  type SharedResources,
  sendPieces,
} from '../response-body.ts';
import { problems, SERIALIZE_UNCHANGED } from '../response-schemas.ts';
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
  ExplanationResponse,
  KEY_HEADERS,
  KeyParams,
  multipartOf,
  type ParsedKeyParams,
  type ParsedReadQuery,
  type ParsedWriteQuery,
  ReadHeaders,
  ReadQuery,
  randomBoundary,
  SiblingsResponse,
  siblingsJson,
  VALUE_HEADERS,
  ValueBody,
  WriteHeaders,
  WriteQuery,
} from './key-schemas.ts';

interface ReadRoute {
  Params: ParsedKeyParams;
  Querystring: ParsedReadQuery;
}

interface WriteRoute {
  Params: ParsedKeyParams;
  Querystring: ParsedWriteQuery;
}

const PATH = '/v1/keyspaces/:keyspace/keys/:key';
const RETRY_SECONDS = 1;
const NO_KEYSPACE = 'There is no such keyspace.';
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
const EMPTY_BODY_SCHEMA = { type: 'null' } as const;
const PART_HEADERS = {
  ...VALUE_HEADERS,
  'Content-Range': {
    type: 'string',
    description: 'The returned range and the total size: `bytes 0-99/70000`.',
  },
} as const;

/** Adds the key routes. Writes are published to `events`, like the writes of Redis clients. */
export function addKeyRoutes(
  app: FastifyInstance,
  dependencies: WriteDependencies,
  shared: SharedResources,
): void {
  const { store } = dependencies;
  addRead(app, store, shared);
  addWrites(app, dependencies);
  addExplanation(app, store);
}

/**
 * Adds the route of `kvorum explain`. A replica that does not respond is reported in the
 * explanation and is not an error.
 */
function addExplanation(app: FastifyInstance, store: Store): void {
  const schema = {
    operationId: 'explainKey',
    summary: 'Show the state of a key on each replica and explain the result of a read',
    tags: ['keys'],
    params: KeyParams,
    querystring: ExplainQuery,
    response: {
      200: {
        description: 'The explanation, even if the key does not exist.',
        ...ExplanationResponse,
      },
      ...problems({ 404: NO_KEYSPACE, 414: FAILURES[414] }),
    },
  };
  app.get<ReadRoute>(
    `${PATH}/explanation`,
    { schema, config: { right: 'kv.explain' }, ...SERIALIZE_UNCHANGED },
    async (request) => {
      const { keyspace, key } = parseKeyAddress(store, request);
      return store.explain(keyspace.number, key);
    },
  );
}

function addRead(app: FastifyInstance, store: Store, shared: SharedResources): void {
  const schema = {
    operationId: 'getKey',
    summary: 'Get the value of a key, or all of its siblings',
    tags: ['keys'],
    params: KeyParams,
    querystring: ReadQuery,
    headers: ReadHeaders,
    response: {
      200: { description: 'The value.', headers: VALUE_HEADERS, ...ValueBody },
      206: { description: 'The requested range.', headers: PART_HEADERS, ...ValueBody },
      300: {
        description: 'Unresolved siblings. Also available as multipart/mixed through Accept.',
        headers: KEY_HEADERS,
        ...SiblingsResponse,
      },
      304: {
        description: 'The value has not changed.',
        headers: KEY_HEADERS,
        ...EMPTY_BODY_SCHEMA,
      },
      ...problems({
        ...FAILURES,
        404: {
          description: 'There is no such key, or no such keyspace.',
          headers: KEY_HEADERS,
        },
        409: { description: 'The key holds a collection.', headers: KEY_HEADERS },
        412: { description: 'The ETag of the key does not match.', headers: KEY_HEADERS },
        416: {
          description: 'The range starts beyond the end of the value.',
          headers: PART_HEADERS,
        },
      }),
    },
  };
  app.get<ReadRoute>(PATH, { schema, config: { right: 'kv.get' } }, async (request, reply) => {
    const at = parseKeyAddress(store, request);
    const r = parseLevelParameter('r', request.query.r);
    const after = parseReadContext(request.headers, at.keyspace);
    store.limits.touch(at.keyspace.number, { bytes: at.key, from: 0, length: at.key.length });
    const isPlain = r === undefined && after === undefined;
    const keyed = { keyspace: at.keyspace.number, key: at.key };
    const alone = () => store.get({ ...keyed, r, after });
    const outcome = await (isPlain ? fastPathFor(store, at).getOr(at.key, alone) : alone());
    if (outcome.kind === 'no-answer') throw retryable(reply, readFailed(outcome));
    const tag = setContextHeaders(reply, at, outcome.context);
    // Only a response with siblings depends on Accept, but caches need the header on every
    // response.
    reply.header('vary', 'accept');
    const merge = outcome.kind === 'found' ? mergeFields(outcome.merge) : {};
    reply.header('x-kvorum-receipt', formatReceipt(store, outcome.receipt, merge));
    if (outcome.kind === 'missing') return sendProblem(reply, noSuchKey());
    const newest = outcome.values[0] as LiveValue;
    if (newest.isCollection) return sendProblem(reply, wrongType(typeOfValue(newest)));
    const values = outcome.values.filter(({ isCollection }) => !isCollection);
    const condition = readCondition(request.headers, tag);
    if (condition === 'failed') return sendProblem(reply, conditionFailed());
    if (condition === 'known') return sendNotModified(reply);
    const [only, ...others] = values as [LiveValue, ...LiveValue[]];
    const bytes = values.reduce((sum, { value }) => sum + value.length, 0);
    shared.memory.reserve(reply, bytes);
    if (others.length > 0) {
      const context = encodeContext(outcome.context, at.keyspace.number);
      return sendPieces(reply.code(300), siblings(request, values, context), shared);
    }
    if (only.expiresAt !== 0) reply.header('x-kvorum-expires', String(only.expiresAt));
    return sendValue(request, reply, only.value, tag);
  });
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
  { method, headers }: FastifyRequest<ReadRoute>,
  reply: FastifyReply,
  value: Buffer,
  tag: string,
): FastifyReply {
  const part = method === 'GET' ? parseRange(headers, tag, value.length) : undefined;
  if (part === 'unsatisfiable') {
    reply.header('content-range', `bytes */${value.length}`);
    return sendProblem(reply, rangeNotSatisfiable(value.length));
  }
  reply.type('application/octet-stream').header('accept-ranges', 'bytes');
  if (part === undefined) return reply.send(value);
  const { from, end } = part;
  reply.code(206).header('content-range', `bytes ${from}-${end - 1}/${value.length}`);
  return reply.send(value.subarray(from, end));
}

interface WriteDependencies {
  readonly store: Store;
  readonly events: EventSink;
}

function addWrites(app: FastifyInstance, dependencies: WriteDependencies): void {
  const { store } = dependencies;
  const about = { tags: ['keys'], params: KeyParams, headers: WriteHeaders };
  const done = (description: string) => ({
    description,
    headers: KEY_HEADERS,
    ...EMPTY_BODY_SCHEMA,
  });
  const put = {
    ...about,
    operationId: 'putKey',
    summary: 'Store the body under a key',
    description: 'The bytes are stored unchanged, regardless of Content-Type.',
    body: ValueBody,
    querystring: WriteQuery,
    response: {
      204: done('Written, whether or not the key existed.'),
      ...problems({
        ...WRITE_FAILURES,
        404: NO_KEYSPACE,
        413: 'The value is larger than 16 MiB, or the object exceeds the limit of the keyspace.',
      }),
    },
  };
  const bodyLimit = DEFAULT_RESP_LIMITS.valueBytesMax;
  app.put<WriteRoute>(
    PATH,
    {
      ...{ schema: put, config: { right: 'kv.put' } },
      ...{ bodyLimit, errorHandler: rejectLargeValue },
    },
    async (request, reply) => {
      const { ttl } = request.query;
      const expiresAt = ttl === undefined ? 'default' : store.wallMs() + ttl;
      const value = Buffer.isBuffer(request.body) ? request.body : Buffer.alloc(0);
      return write(dependencies, request, reply, { kind: 'put', value, expiresAt });
    },
  );
  const remove = {
    ...about,
    operationId: 'deleteKey',
    summary: 'Delete a key',
    querystring: DeleteQuery,
    response: {
      204: done('Deleted.'),
      ...problems({ ...WRITE_FAILURES, 404: 'There is no such key, or no such keyspace.' }),
    },
  };
  app.delete<WriteRoute>(
    PATH,
    { schema: remove, config: { right: 'kv.del' } },
    async (request, reply) => {
      return write(dependencies, request, reply, { kind: 'delete' });
    },
  );
}

/** Converts a body-too-large error into VALUE_TOO_LARGE and rethrows all other errors. */
function rejectLargeValue(error: unknown): never {
  if (problemOf(error).code !== 'BODY_TOO_LARGE') throw error;
  const { valueBytesMax } = DEFAULT_RESP_LIMITS;
  const message = `the value is larger than ${valueBytesMax} bytes`;
  throw new ProblemError({ status: 413, code: 'VALUE_TOO_LARGE', message, fix: LARGE_VALUE_FIX });
}

async function write(
  { store, events }: WriteDependencies,
  request: FastifyRequest<WriteRoute>,
  reply: FastifyReply,
  change: Change,
): Promise<FastifyReply> {
  const at = parseKeyAddress(store, request);
  const seen = parseWriteGuard(request.headers, at.keyspace);
  const w = parseLevelParameter('w', request.query.w);
  const keyed = { keyspace: at.keyspace.number, key: at.key };
  const { context, condition } = seen;
  const isPlain = w === undefined && context === undefined && condition === undefined;
  const alone = () => store.write({ ...keyed, change, w, ...seen });
  const run = (refusal?: Error) => {
    if (refusal !== undefined) throw refusal;
    return isPlain ? fastPathFor(store, at).writeOr(at.key, change, alone) : alone();
  };
  const outcome = await (change.kind === 'put'
    ? store.limits.withRoom(keyed.keyspace, change.value.length, run)
    : run());
  if (outcome.kind !== 'ok') throw retryable(reply, failure(outcome, change));
  if (events.isOn) publishWrite(events, { ...keyed, change }, outcome);
  setContextHeaders(reply, at, outcome.context);
  reply.header('x-kvorum-receipt', formatReceipt(store, outcome.receipt));
  return reply.code(204).send();
}

/** Returns the API for fast-path requests, which are batched with the requests of other clients. */
function fastPathFor(store: Store, { keyspace }: KeyAddress): BatchedRequests {
  return new BatchedRequests(store.plain, keyspace.number);
}

function failure(outcome: Exclude<WriteOutcome, { kind: 'ok' }>, change: Change): Problem {
  if (outcome.kind !== 'condition-failed') return writeFailed(outcome);
  const isMissing = change.kind === 'delete' && outcome.previous === undefined;
  return isMissing ? noSuchKey() : conditionFailed();
}

function siblings(
  { headers }: FastifyRequest<ReadRoute>,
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
function parseKeyAddress(
  store: Store,
  { params, query }: { params: ParsedKeyParams; query: { encoding?: 'utf8' | 'base64url' } },
): KeyAddress {
  const keyspace = findKeyspace(store.keyspaces, params.keyspace);
  const key = parseKey(params.key, query.encoding);
  const { keyBytesMax } = DEFAULT_RESP_LIMITS;
  if (key.length <= keyBytesMax) return { keyspace, key };
  const message = `the key has ${key.length} bytes; the maximum is ${keyBytesMax}`;
  const fix = 'Use a hash of the key instead.';
  throw new ProblemError({ status: 414, code: 'KEY_TOO_LONG', message, fix });
}

/** Sets the context headers and returns the entity tag. */
function setContextHeaders(reply: FastifyReply, at: KeyAddress, context: VersionVector): string {
  const tag = tagOf(context, at.keyspace);
  reply.header('x-kvorum-context', tag.slice(1, -1)).header('etag', tag);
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

function sendProblem(reply: FastifyReply, what: Problem): FastifyReply {
  return reply.code(what.status).send(problemBody(what));
}

function retryable(reply: FastifyReply, what: Problem): ProblemError {
  if (what.status === 503) reply.header('retry-after', String(RETRY_SECONDS));
  return new ProblemError(what);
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

// Redis commands over HTTP, in the format of @upstash/redis and compatible clients:
//
//   POST PUT /redis                        a command as a JSON array
//   POST PUT /redis/pipeline               several, each answered on its own
//   POST PUT /redis/multi-exec             several as one transaction
//   GET POST PUT /redis/COMMAND/word/…     a command as a path; the body is its next word
//   GET POST /redis/subscribe/channel      a stream of messages, also /psubscribe/pattern
//
// As with Upstash, every request must carry a token, even if no password is required. A page on
// another site can make its visitor's browser submit forms and fetch images with the passwords that
// the browser remembers, but it cannot set a header of its own choice.

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import Type from 'typebox';
import { KvorumError } from '../../../base/errors.ts';
import type { AccessControl, Account } from '../../../redis/auth/access-control.ts';
import { abortedReply } from '../../../redis/commands/replies/error-replies.ts';
import { isError, isPushes, type Reply } from '../../../redis/commands/replies/reply.ts';
import { LISTENING_COMMANDS } from '../../../redis/services/pubsub/channels.ts';
import { DEFAULT_RESP_LIMITS } from '../../../redis/sessions/limits.ts';
import { boolean, number, optional, text } from '../../api/schema.ts';
import { findCommand } from '../../resp/command-table.ts';
import {
  type HttpSession,
  type ReplyPart,
  WORDS_IN_FLIGHT_MAX,
} from '../../resp/connection/http-session.ts';
import { issuerOf } from '../abandoned-requests.ts';
import type { NodeView } from '../node-view.ts';
import { badRequest, Problem, problemBody, STATUSES } from '../problem.ts';
import { FREE_BYTES, memoryExhausted, onResponseFinished } from '../request-memory.ts';
import { type Pieces, type SharedResources, sendPieces } from '../response-body.ts';
import {
  type Call,
  HIDDEN_AND_OPEN,
  type RouteDependencies,
  route,
  unparsedJson,
} from '../route.ts';
import { addressesOf, authenticate, READ_METHODS } from '../route-rights.ts';
import { type BodyForm, checkBody, parseCommands, type Words } from './command-json.ts';
import { parsePathCommand, parseUrlToken } from './command-path.ts';
import { EventStream } from './event-stream.ts';
import { parseReplyFormat, ReplyEncoder, type ReplyFormat } from './reply-formats.ts';

/** A sequence of commands, with `undefined` wherever the consumer may pause. */
type Steps = Iterable<Words | undefined>;

const PREFIX = '/redis';
/** Memory overhead of a word in addition to its bytes, as in resp-parser.ts. */
const WORD_OVERHEAD_BYTES = 150;
const MULTI = [Buffer.from('MULTI')];
const EXEC = [Buffer.from('EXEC')];
const BEARER = /^bearer +[^ ]/i;
const NO_BODY = Buffer.alloc(0);

const CommandResponse = Type.Object({
  result: optional(
    Type.Unknown({
      description: 'The reply as in RESP2; bytes that are not valid UTF-8 are replaced.',
    }),
  ),
  error: optional(text('Present instead of a result.')),
});
const FAILURES = {
  400: ['The command failed or is invalid.', CommandResponse],
  401: ['The token is missing or wrong.', CommandResponse],
  403: ['The user of the token does not have permission.', CommandResponse],
  413: ['The request is larger than 64 MiB, or a command is too long.', CommandResponse],
  503: ['Temporarily unavailable; nothing was executed.', CommandResponse],
  504: ['A write may or may not take effect.', CommandResponse],
} as const;
const Word = Type.Union([text(), number(), boolean()]);
const Command = Type.Array(Word, { description: 'The name of a command, and its arguments.' });

export function addRedisRoutes(scope: FastifyInstance, shared: RouteDependencies): void {
  const routes = new RedisRoutes(shared);
  scope.addHook('onRequest', (request) => routes.admit(request));
  addCommands(scope, routes, shared);
  addStreams(scope, routes);
}

/** Whether the URL is under /redis, even if no route matches it. */
export function isRedisUrl(url: string): boolean {
  return url.startsWith(PREFIX) && ['', '/', '?'].includes(url.charAt(PREFIX.length));
}

/**
 * Escapes non-ASCII percent escapes a second time, because the router rejects escapes that are not
 * UTF-8, but the words of a command are bytes. The handlers read the original URL.
 */
export function routableUrl(url: string): string {
  return isRedisUrl(url) ? url.replace(/%(?=[89a-f][0-9a-f])/gi, '%25') : url;
}

/** Returns the standard HTTP error body plus the field `error`, which @upstash/redis displays. */
export function redisProblemBody(problem: Problem): Record<string, unknown> {
  const { code, message, fix } = problem;
  const error = `${code === 'LOGIN_REFUSED' ? 'NOAUTH' : 'ERR'} ${message}: ${fix}`;
  return { error, ...problemBody(problem) };
}

function addCommands(scope: FastifyInstance, routes: RedisRoutes, shared: RouteDependencies): void {
  const bodyLimit = DEFAULT_RESP_LIMITS.commandBytesMax;
  const common = {
    right: 'open',
    bodyLimit,
    isVerbatim: true,
    alsoReturns: FAILURES,
    problems: 'none',
  } as const;
  const list = {
    body: unparsedJson(Type.Array(Command)),
    returns: ['One reply per command.', Type.Array(CommandResponse) as Type.TSchema] as const,
  };
  const specs = {
    '': {
      id: 'runRedisCommand',
      summary: 'Run a Redis command',
      description:
        'The body is `["SET", "key", "value"]`. A command can also be sent as a path: `GET ' +
        '/redis/get/key`.',
      body: unparsedJson(Command),
      returns: ['The reply.', CommandResponse] as const,
      run: ({ reply }: Call) => routes.runBody(reply, 'command'),
    },
    '/pipeline': {
      id: 'runRedisPipeline',
      summary: 'Run several independent Redis commands',
      ...list,
      run: ({ reply }: Call) => routes.runBody(reply, 'list'),
    },
    '/multi-exec': {
      id: 'runRedisTransaction',
      summary: 'Run several Redis commands as one transaction',
      ...list,
      run: ({ reply }: Call) => routes.runTransaction(reply),
    },
  };
  for (const [path, own] of Object.entries(specs)) {
    const post = { ...common, ...own };
    const put = { ...post, id: `${post.id}ByPut`, summary: 'The same as POST' };
    route(`POST ${PREFIX}${path}`, post)(scope, 'redis', shared);
    route(`PUT ${PREFIX}${path}`, put)(scope, 'redis', shared);
  }
  scope.route({
    method: ['GET', 'POST', 'PUT'],
    url: `${PREFIX}/*`,
    bodyLimit,
    ...HIDDEN_AND_OPEN,
    handler(request, reply) {
      const path = request.originalUrl.slice(PREFIX.length + 1);
      if (path === '' || path.startsWith('?')) return routes.runBody(reply, 'command');
      return routes.runCommand(reply, parsePathCommand(path, declaredBody(request)));
    },
  });
}

function addStreams(scope: FastifyInstance, routes: RedisRoutes): void {
  for (const name of [LISTENING_COMMANDS.channels, LISTENING_COMMANDS.patterns]) {
    scope.route({
      method: ['GET', 'POST'],
      url: `${PREFIX}/${name}/*`,
      exposeHeadRoute: false,
      ...HIDDEN_AND_OPEN,
      handler(request, reply) {
        const path = request.originalUrl.slice(PREFIX.length + 1);
        return routes.subscribe(reply, parsePathCommand(path, undefined));
      },
    });
  }
  // End the event streams on close, because an open stream would otherwise block the node's
  // shutdown.
  scope.addHook('preClose', async () => routes.endStreams());
}

class RedisRoutes {
  readonly #view: NodeView;
  readonly #access: AccessControl;
  readonly #shared: SharedResources;
  readonly #accounts = new WeakMap<FastifyRequest, Account>();
  readonly #streams = new Set<EventStream>();
  readonly #pause = () => this.#shared.slices.next();

  constructor(shared: RouteDependencies) {
    this.#view = shared.view;
    this.#access = shared.view.resp.info.access;
    this.#shared = shared;
  }

  /** Checks the token before the body is read. */
  async admit(request: FastifyRequest): Promise<void> {
    const { headers } = request;
    const token = parseUrlToken(request.originalUrl);
    const hasHeader = BEARER.test(headers.authorization ?? '');
    if (!hasHeader) headers.authorization = token === undefined ? undefined : `Bearer ${token}`;
    const account = await authenticate(request, this.#access);
    if (account.user === undefined) throw noToken('the token is missing or wrong');
    if (!hasHeader && token === undefined) {
      throw noToken('every request needs a token; if no password is set, any token is accepted');
    }
    if (!hasHeader && account.user.isOpen) {
      throw noToken('_token works only for a user with a password, because any page can send it');
    }
    this.#accounts.set(request, account);
  }

  /** Runs the command or the pipeline in the body. */
  async runBody(reply: FastifyReply, form: BodyForm): Promise<FastifyReply> {
    const format = parseReplyFormat(reply.request.headers);
    const steps = await this.#commandsOfBody(reply, form);
    const replies = this.#repliesTo(this.#openSession(reply), steps);
    return this.#send(reply, replies, { format, form });
  }

  async runCommand(reply: FastifyReply, command: Words): Promise<FastifyReply> {
    const format = parseReplyFormat(reply.request.headers);
    const replies = this.#repliesTo(this.#openSession(reply), [command]);
    return this.#send(reply, replies, { format, form: 'command' });
  }

  /** Runs a transaction. Responds with an array of replies, or one error if it was discarded. */
  async runTransaction(reply: FastifyReply): Promise<FastifyReply> {
    // As with Upstash, the replies of a transaction are always JSON.
    const format = parseReplyFormat(reply.request.headers) === 'base64' ? 'base64' : 'utf8';
    const fail = (failure: Reply) => this.#sendError(reply, failure, format);
    const steps = await this.#commandsOfBody(reply, 'list');
    const httpSession = this.#openSession(reply);
    // If MULTI was rejected, the commands would otherwise run outside a transaction.
    const [multiReply = null] = await httpSession.run([MULTI]);
    if (isError(multiReply)) return fail(multiReply);
    for await (const parts of this.#repliesTo(httpSession, withoutTransactionControl(steps))) {
      const refusal = parts.map(replyOfPart).find(isError);
      if (refusal === undefined) continue;
      return fail(abortedReply(refusal));
    }
    // The stream is not advanced further, so the reply's memory stays reserved until the session
    // ends.
    const { value: [outcome] = [] } = await this.#repliesTo(httpSession, [EXEC]).next();
    const results = outcome === undefined ? null : replyOfPart(outcome);
    if (!Array.isArray(results)) return fail(results);
    const parts = results.values().map((each): ReplyPart => ({ kind: 'reply', reply: each }));
    return this.#send(reply, [parts], { format, form: 'list' });
  }

  async subscribe(reply: FastifyReply, command: Words): Promise<FastifyReply> {
    const { outputBytesMax } = this.#view.resp.info.limits;
    const stream = new EventStream(reply, this.#shared, outputBytesMax);
    this.#streams.add(stream);
    onResponseFinished(reply, () => {
      this.#streams.delete(stream);
      stream.close();
    });
    const httpSession = this.#openSession(reply, stream);
    const [first = null] = await httpSession.run([command]);
    if (!isPushes(first)) return this.#sendError(reply, first, 'utf8');
    await stream.send(first.messages);
    return reply;
  }

  endStreams(): void {
    for (const stream of this.#streams) stream.close();
  }

  /** Validates the whole body and reserves memory for the words that can be in flight at once. */
  async #commandsOfBody(reply: FastifyReply, form: BodyForm): Promise<Steps> {
    const { resp } = this.#view;
    const body = declaredBody(reply.request) ?? NO_BODY;
    const check = checkBody(body, form, resp.info.limits.argumentsMax);
    let step = check.next();
    for (; !step.done; step = check.next()) {
      await this.#pause();
      // Stop if the client has disconnected, because the body's memory is no longer reserved.
      if (reply.request.socket.destroyed) throw interrupted();
    }
    const { words, longest } = step.value;
    const bytes = Math.min(words, longest + WORDS_IN_FLIGHT_MAX) * WORD_OVERHEAD_BYTES;
    if (bytes > FREE_BYTES) {
      if (!resp.info.commandMemory.take(bytes)) throw memoryExhausted();
      onResponseFinished(reply, () => resp.info.commandMemory.take(-bytes));
    }
    const encoding = reply.request.headers['x-kvorum-encoding'];
    if (encoding === undefined) return parseCommands(body, form);
    if (encoding !== 'base64') {
      throw badRequest(
        `unknown X-Kvorum-Encoding "${encoding}"`,
        'Use base64, or omit the header.',
      );
    }
    // The words are decoded twice, so that a malformed request runs no command.
    for (const _ of decodeWords(parseCommands(body, form))) await this.#pause();
    return decodeWords(parseCommands(body, form));
  }

  /**
   * Yields the replies. Throws if the session ends early, so that the response never looks
   * complete.
   */
  async *#repliesTo(
    httpSession: HttpSession,
    steps: Steps,
  ): AsyncGenerator<readonly ReplyPart[], undefined> {
    yield* httpSession.stream(steps, this.#pause);
    if (httpSession.session.isClosed) throw interrupted();
  }

  #sendError(reply: FastifyReply, failure: Reply, format: ReplyFormat): Promise<FastifyReply> {
    return this.#send(reply, [[{ kind: 'reply', reply: failure }]], { format, form: 'command' });
  }

  /**
   * Sends the replies. The status reflects the outcome of a single command; for a list it is 200.
   */
  #send(
    reply: FastifyReply,
    replies: AsyncIterable<Iterable<ReplyPart>> | Iterable<Iterable<ReplyPart>>,
    { format, form }: { readonly format: ReplyFormat; readonly form: BodyForm },
  ): Promise<FastifyReply> {
    const encoder = new ReplyEncoder(format, form);
    function* encode(parts: Iterable<ReplyPart>): Pieces {
      for (const part of parts) {
        if (form === 'command' && part.kind === 'reply' && isError(part.reply)) {
          reply.code(statusOf(part.reply.text));
          if (reply.statusCode === 503) reply.header('retry-after', '1');
        }
        yield* encoder.encode(part);
      }
    }
    async function* batches(): AsyncGenerator<Pieces> {
      for await (const parts of replies) yield encode(parts);
      yield encoder.end();
    }
    const heldBytesMax = form === 'list' ? this.#view.resp.info.limits.outputBytesMax : 0;
    const body = { type: encoder.contentType, batches: batches(), heldBytesMax };
    return sendPieces(reply, body, this.#shared);
  }

  #openSession(reply: FastifyReply, stream?: EventStream): HttpSession {
    const { request } = reply;
    const httpSession = this.#view.resp.openHttpSession({
      account: this.#accounts.get(request) ?? this.#access.anonymous,
      ...addressesOf(request),
      ...(stream && { onMessage: (each) => stream.add(each), onDisconnect: () => stream.close() }),
    });
    httpSession.session.issuer = issuerOf(request, this.#view);
    onResponseFinished(reply, () => httpSession.end());
    return httpSession;
  }
}

/** Returns the body, or undefined if the request declares no body, not even an empty one. */
function declaredBody({ body, headers, method }: FastifyRequest): Buffer | undefined {
  if (Buffer.isBuffer(body)) return body;
  return headers['content-length'] === '0' && !READ_METHODS.includes(method) ? NO_BODY : undefined;
}

function replyOfPart(part: ReplyPart): Reply {
  return part.kind === 'array' ? null : part.reply;
}

/** Decodes every word from base64, which lets JSON carry any bytes. Throws BAD_REQUEST. */
function* decodeWords(steps: Steps): Steps {
  for (const words of steps) {
    yield words?.map((word) => {
      const bytes = Buffer.from(word.toString('latin1'), 'base64');
      if (bytes.toString('base64') === word.toString('latin1')) return bytes;
      throw badRequest('a word is not base64', 'Encode every word, with padding.');
    });
  }
}

/** Passes commands through, but throws BAD_REQUEST for any that would end the transaction early. */
function* withoutTransactionControl(steps: Steps): Steps {
  for (const args of steps) {
    const found = args && findCommand(args);
    const { name = '', docs, traits } = found?.kind === 'command' ? found.command : {};
    if (docs?.group === 'transactions' || traits?.inTransaction === 'immediate') {
      const fix = 'Send only the commands between MULTI and EXEC; nothing was executed.';
      throw badRequest(`${name.toUpperCase()} does not belong in a transaction`, fix);
    }
    yield args;
  }
}

function interrupted(): KvorumError {
  const fix = 'Some of its commands may have run: read their keys before you repeat them.';
  return new KvorumError('INDETERMINATE', 'the request was interrupted', fix);
}

const WORD_STATUSES: Readonly<Record<string, number>> = { LOADING: 503, NOAUTH: 401, NOPERM: 403 };

/**
 * Returns the HTTP status for an error reply. Kvorum errors end with a code that maps to a status;
 * Redis errors are client errors.
 */
function statusOf(failure: string): number {
  const [, code = ''] = /\[([A-Z_]+)\]$/.exec(failure.slice(-64)) ?? [];
  const [word = ''] = failure.split(' ', 1);
  const statuses: Readonly<Record<string, number>> = STATUSES;
  return statuses[code] ?? WORD_STATUSES[word] ?? 400;
}

function noToken(message: string): Problem {
  const fix = 'Send Authorization: Bearer TOKEN (docs/reference/http.md).';
  return new Problem({ status: 401, code: 'LOGIN_REFUSED', message, fix });
}

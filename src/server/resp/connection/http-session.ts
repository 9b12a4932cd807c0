// The session for Redis commands that arrive in an HTTP request instead of on a Redis connection.
// They go through their own pipeline, so that all rules for commands apply to them too: ordering,
// permissions, limits, transactions and counters.
//
// As on a connection, the next command starts only while there is room, and replies are produced
// only as fast as the caller consumes them. So a request of any length uses little memory.

import type { Clock } from '../../../base/host/host.ts';
import type { SharedBudget } from '../../../base/shared-budget.ts';
import type { Account } from '../../../redis/auth/access-control.ts';
import type { CommandSpec } from '../../../redis/commands/command-spec.ts';
import { replyOf } from '../../../redis/commands/replies/error-replies.ts';
import { bytesOf, type Reply } from '../../../redis/commands/replies/reply.ts';
import { newSession, type Session } from '../../../redis/sessions/session.ts';
import type { ReplySink } from './ordered-replies.ts';
import { Pipeline, type PipelineDependencies } from './pipeline.ts';

export interface HttpSessionOptions {
  readonly account: Account;
  readonly remoteAddress: string;
  readonly localAddress: string;
  /** Receives pub/sub messages. Without this callback the session cannot subscribe. */
  readonly onMessage?: (message: readonly Reply[]) => void;
  /** Ends the response of a subscriber whose user has lost the permission to subscribe. */
  readonly onDisconnect?: () => void;
}

type HttpSessionDependencies = Omit<
  PipelineDependencies,
  'session' | 'writer' | 'onProgress' | 'roomToWrite' | 'abort'
> & { readonly clock: Clock; readonly replyMemory: SharedBudget };

/** A whole reply, or the start or an item of a reply that is a long array. */
export type ReplyPart =
  | { readonly kind: 'reply'; readonly reply: Reply }
  | { readonly kind: 'array'; readonly count: number }
  | { readonly kind: 'item'; readonly reply: Reply; readonly isLast: boolean };

/** No further command starts while the in-flight commands have this many words. */
export const WORDS_IN_FLIGHT_MAX = 16_384;
/** No further command starts while this many bytes of replies wait for the caller. */
const WAITING_BYTES_MAX = 64 * 1024;
const NO_REPLY_MEMORY = replyOf(
  'OVERLOADED',
  "this node's memory budget for unsent replies is exhausted; nothing was changed",
);

export class HttpSession {
  readonly session: Session;
  readonly #parts: HttpSessionDependencies;
  readonly #pipeline: Pipeline;
  readonly #replies: ReplyQueue;
  readonly #maySubscribe: boolean;
  #onProgress = Promise.withResolvers<void>();
  /** Number of words in the commands that have started since the pipeline was last empty. */
  #wordsInFlight = 0;

  constructor(
    id: number,
    { onMessage, ...from }: HttpSessionOptions,
    parts: HttpSessionDependencies,
  ) {
    this.#parts = parts;
    this.#maySubscribe = onMessage !== undefined;
    this.session = newSession({ ...from, id, connectedAtMs: parts.clock.monotonicMs() });
    this.session.isHttp = true;
    if (onMessage !== undefined) this.session.push = onMessage;
    this.#replies = new ReplyQueue(parts.replyMemory);
    this.#pipeline = new Pipeline({
      ...parts,
      session: this.session,
      writer: this.#replies,
      onProgress: () => this.#onProgress.resolve(),
      roomToWrite: () => {
        this.#onProgress.resolve();
        return this.#replies.whenConsumed();
      },
      abort: () => this.end(),
    });
  }

  /**
   * Runs commands as a connection does, and yields their replies in order. Before every step but
   * the first it awaits `pause`; a step that is `undefined` only offers that pause. If the session
   * ends meanwhile, the remaining replies are omitted.
   */
  async *stream(
    steps: Iterable<readonly Buffer[] | undefined>,
    pause: () => Promise<void> | undefined = () => undefined,
  ): AsyncGenerator<readonly ReplyPart[]> {
    const { session } = this;
    let isFirst = true;
    for (const args of steps) {
      const paused = isFirst ? undefined : pause();
      isFirst = false;
      if (paused !== undefined) await paused;
      if (session.isClosed) return;
      if (args !== undefined) this.#start(args);
      while (this.#isFull && !session.isClosed) yield* this.#advance();
    }
    while (!session.isClosed && (this.#pipeline.inFlight > 0 || this.#replies.length > 0)) {
      yield* this.#advance();
    }
  }

  /** Like stream(), for a few commands with short replies. */
  async run(commands: readonly (readonly Buffer[])[]): Promise<readonly Reply[]> {
    const replies: Reply[] = [];
    for await (const parts of this.stream(commands)) {
      for (const part of parts) {
        if (part.kind === 'item') (replies.at(-1) as Reply[]).push(part.reply);
        else replies.push(part.kind === 'array' ? [] : part.reply);
      }
    }
    return replies;
  }

  /**
   * Ends the session when the request has finished or its client has disconnected. Commands that
   * have not started never will.
   */
  end(): void {
    if (this.session.isClosed) return;
    this.#pipeline.close();
    this.#replies.close();
    this.#parts.server.channels.leaveAll(this.session);
    this.#parts.server.tracking.stop(this.session);
    this.#onProgress.resolve();
  }

  #start(args: readonly Buffer[]): void {
    const found = this.#parts.commands.find(args);
    const command = found.kind === 'command' ? found.command : undefined;
    if (this.#pipeline.inFlight === 0) this.#wordsInFlight = 0;
    this.#wordsInFlight += args.length;
    this.#replies.expect(command?.flags.includes('readonly') ?? false);
    const refusal = this.#refusalOf(command, args);
    if (refusal === undefined) this.#pipeline.execute(args, false, 0);
    else this.#pipeline.refuse(refusal);
  }

  get #isFull(): boolean {
    const { inFlight, unfinished, window } = this.#pipeline;
    const { inFlightMax } = this.#parts.server.limits;
    if (this.#replies.length >= inFlightMax || this.#replies.bytes >= WAITING_BYTES_MAX)
      return true;
    if (inFlight === 0) return false;
    if (this.#parts.replyMemory.isSpent || this.#wordsInFlight >= WORDS_IN_FLIGHT_MAX) return true;
    return unfinished >= window || inFlight >= inFlightMax;
  }

  /** Yields the waiting replies; if there are none, waits until a command makes progress. */
  async *#advance(): AsyncGenerator<readonly ReplyPart[]> {
    if (this.#replies.length > 0) {
      yield* this.#replies.consume();
      return;
    }
    await this.#onProgress.promise;
    this.#onProgress = Promise.withResolvers<void>();
  }

  #refusalOf(command: CommandSpec | undefined, args: readonly Buffer[]): string | undefined {
    if (!this.#maySubscribe && command?.traits.needsConnection) {
      const { name } = command;
      return `ERR ${name.replace('|', ' ').toUpperCase()} requires a Redis protocol connection`;
    }
    const { bulkBytesMax } = this.#parts.server.limits;
    if (args.every(({ length }) => length <= bulkBytesMax)) return undefined;
    const advice = 'compress it, or split it over several keys';
    return `ERR value is larger than ${bulkBytesMax} bytes; ${advice} [VALUE_TOO_LARGE]`;
  }
}

/**
 * The replies that the caller has not consumed yet. They count towards the budget that they share
 * with the unsent replies of connections. While that budget is exhausted, a large reply to a read
 * is replaced by an error; the reply to a write is kept, because the client could not get it again.
 */
class ReplyQueue implements ReplySink {
  protocol: 2 | 3 = 2;
  /** Total size of the parts that are waiting or being consumed. */
  bytes = 0;
  readonly #budget: SharedBudget;
  #parts: ReplyPart[] = [];
  /** For each command whose reply has not begun, whether the command is read-only. */
  readonly #expected: boolean[] = [];
  #isReadReply = false;
  /** Number of items of the last reply that are still to come. */
  #itemsLeft = 0;
  #consumed: PromiseWithResolvers<void> | undefined;
  #isClosed = false;

  constructor(budget: SharedBudget) {
    this.#budget = budget;
  }

  get length(): number {
    return this.#parts.length;
  }

  expect(isRead: boolean): void {
    this.#expected.push(isRead);
  }

  arrayOf(count: number): void {
    this.#isReadReply = this.#expected.shift() ?? false;
    this.#itemsLeft = count;
    this.#parts.push({ kind: 'array', count });
  }

  write(written: Reply): void {
    if (this.#isClosed || isSilence(written)) return;
    if (this.#itemsLeft === 0) this.#isReadReply = this.#expected.shift() ?? false;
    const bytes = bytesOf(written);
    const isDropped = this.#isReadReply && bytes > WAITING_BYTES_MAX && this.#budget.isSpent;
    const reply = isDropped ? NO_REPLY_MEMORY : written;
    if (!isDropped) this.#charge(bytes);
    if (this.#itemsLeft === 0) this.#parts.push({ kind: 'reply', reply });
    else this.#parts.push({ kind: 'item', reply, isLast: --this.#itemsLeft === 0 });
  }

  /** Yields the waiting parts, and releases their memory when the caller asks for more. */
  *consume(): Generator<readonly ReplyPart[]> {
    const { bytes } = this;
    yield this.#parts.splice(0);
    if (this.#isClosed) return;
    this.#charge(-bytes);
    this.#consumed?.resolve();
    this.#consumed = undefined;
  }

  /**
   * Returns a promise that resolves when the waiting parts are consumed; undefined if none are
   * waiting.
   */
  whenConsumed(): Promise<void> | undefined {
    if (this.#isClosed || this.length === 0) return undefined;
    this.#consumed ??= Promise.withResolvers();
    return this.#consumed.promise;
  }

  close(): void {
    this.#isClosed = true;
    this.#parts = [];
    this.#charge(-this.bytes);
    this.#consumed?.resolve();
  }

  #charge(bytes: number): void {
    this.bytes += bytes;
    this.#budget.add(bytes);
  }
}

function isSilence(reply: Reply): boolean {
  return typeof reply === 'object' && reply !== null && 'kind' in reply && reply.kind === 'silence';
}

// The fast path of a connection: `GET key`, `SET key value` (optionally with a TTL), SETEX, the
// corresponding KV.GET and KV.PUT, DEL and UNLINK with one key, and the commands that return a
// property of one key, such as EXISTS and TTL. Most requests have this form, so they allocate no
// object, no view of the received bytes and no promise:
//
//   parser ──► store.plain ──► expected reply ──confirmed──► writer
//
// This file decides whether a command may start, and starts it. plain/ has the later steps: the
// reply is encoded at once from the local replica (expected-replies.ts), and held (held-replies.ts)
// until the store confirms or corrects it. request-table.ts and key-wait.ts draw the states.
//
// All other commands, and requests that the store declines, take the regular path through
// pipeline.ts, which also merges the replies of both paths. A request uses the fast path only if no
// unfinished regular command has its key, so a slow command delays neither earlier nor later
// requests.
//
// The store declines a key for which this node is not a primary if the client may need a MOVED.

import { ByteSpan } from '../../../base/bytes.ts';
import {
  BATCHED_VALUE_BYTES_MAX,
  FastPathValue,
  SMALL_PART_BYTES_MAX,
} from '../../../dynamo/protocol/request.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { addsData } from '../../../redis/commands/command-keys.ts';
import { callsOf, isNextTimed } from '../../../redis/diagnostics/counters.ts';
import type { ServerCommand } from '../../../redis/server-state/client-call.ts';
import { mayRunOnFastPath } from '../../../redis/server-state/client-rights.ts';
import type { PlainLimits, RespParser } from '../protocol/resp-parser.ts';
import { ExpectedReplies, type ExpectedRepliesDependencies } from './plain/expected-replies.ts';
import { HeldReplies, type HeldRepliesDependencies } from './plain/held-replies.ts';
import { KeyWait } from './plain/key-wait.ts';
import { COMMANDS_BY_NAME, DELETE, type PlainCommand, WRITE } from './plain/request-state.ts';
import { RequestTable } from './plain/request-table.ts';
import { RequestTimes, type RequestTimesDependencies } from './plain/request-times.ts';

export interface PlainCommandsDependencies
  extends ExpectedRepliesDependencies,
    HeldRepliesDependencies,
    RequestTimesDependencies {
  isReady(): boolean;
  /** See Pipeline.allowsFastPath(). */
  allowsFastPath(key: ByteSpan, command: ServerCommand): boolean;
  /** Called when replies can be released. */
  onProgress(): void;
}

/** The arguments of the current command. No command retains them, so all connections share them. */
const key = new ByteSpan();
const value = new FastPathValue();

export type TakeResult = 'taken' | 'loading' | 'incomplete' | 'other';

export class PlainCommands {
  readonly replies: HeldReplies;
  readonly #dependencies: PlainCommandsDependencies;
  readonly #limits: PlainLimits;
  readonly #loginLimits: PlainLimits;
  readonly #requests = new RequestTable();
  readonly #expected: ExpectedReplies;
  readonly #wait: KeyWait;
  readonly #times: RequestTimes;
  /** The room that the open writes have reserved under a size limit. Only the sum matters. */
  readonly #reservations: number[] = [];
  /** Maps the reply numbers of the open writes with large values to the sizes of those values. */
  readonly #largeValues = new Map<number, number>();
  #largeValueBytes = 0;

  constructor(dependencies: PlainCommandsDependencies) {
    this.#dependencies = dependencies;
    this.replies = new HeldReplies(dependencies, this.#requests);
    this.#wait = new KeyWait(dependencies);
    this.#times = new RequestTimes(dependencies, this.#requests);
    this.#expected = new ExpectedReplies(dependencies, {
      requests: this.#requests,
      held: this.replies,
      wait: this.#wait,
      onFinal: (reply, state) => this.#finish(reply, state),
    });
    const { argumentsMax, bulkBytesMax, commandBytesMax, keyBytesMax, valueBytesMax } =
      dependencies.server.limits;
    const partMax = Math.min(keyBytesMax, valueBytesMax, bulkBytesMax, commandBytesMax / 4);
    const smallMax = argumentsMax < 3 ? -1 : Math.min(partMax, SMALL_PART_BYTES_MAX);
    const largeMax = Math.min(valueBytesMax, bulkBytesMax, commandBytesMax / 4);
    this.#loginLimits = { keyBytesMax: smallMax, valueBytesMax: smallMax };
    this.#limits = {
      keyBytesMax: smallMax,
      valueBytesMax: Math.min(largeMax, BATCHED_VALUE_BYTES_MAX),
    };
  }

  /** Total size of the large values whose writes are open. */
  get largeValueBytes(): number {
    return this.#largeValueBytes;
  }

  /** Number of replies that are not released. */
  get count(): number {
    return this.#requests.count;
  }

  get hasOpenWrite(): boolean {
    return this.#requests.hasOpenWrite;
  }

  get awaitedBytes(): number {
    return this.#expected.awaitedBytes;
  }

  /** Whether the next command waits for its key. onProgress() is called when that ends. */
  get isLoading(): boolean {
    return this.#wait.isWaiting;
  }

  /** Call this before the commands that start together. See PreparedReplies.leaseCheck. */
  beginRun(): void {
    this.#expected.leaseCheck.running = undefined;
  }

  /**
   * Starts the next command if it qualifies for the fast path. The result `other` means that
   * nothing has happened and the command must take the regular path. After `loading`, the command
   * must be offered again when `isLoading` has become false.
   */
  take(parser: RespParser): TakeResult {
    const result = this.#take(parser);
    if (result === 'taken' || result === 'other') this.#wait.advance();
    return result;
  }

  #take(parser: RespParser): TakeResult {
    const { session, server, isReady } = this.#dependencies;
    if (session.transaction !== undefined || session.whyNoKeyspace !== undefined) return 'other';
    if (session.replyMode !== 'on' || !isReady()) return 'other';
    if (server.diagnostics.bypassesFastPath || server.databases.isClosing) return 'other';
    // The parser must refuse a large argument before the login, instead of collecting it.
    const limits = session.account.user === undefined ? this.#loginLimits : this.#limits;
    const found = parser.findPlain(key, value, limits);
    if (found === 'incomplete' || found === 'other') return found;
    // A command usually has the same name as the previous command.
    let { command } = this.#expected;
    if (command.name !== found) command = COMMANDS_BY_NAME.get(found) as PlainCommand;
    if (!session.account.mayAll && !mayRunOnFastPath(session, command.spec, key)) return 'other';
    if (!this.#dependencies.allowsFastPath(key, command.spec)) return 'other';
    if (!this.#dependencies.redirects.allowsFastPath(key)) return 'other';
    if (!this.#followRemoteWrite()) return 'loading';
    const ttlMs = parser.plainTtlMs;
    value.expiresAt = ttlMs === 0 ? 0 : this.#dependencies.store.wallMs() + ttlMs;
    const before = this.count;
    try {
      if (!this.#begin(command)) {
        return this.#wait.load(key, parser, this.#limits) ? 'loading' : 'other';
      }
    } catch (thrown) {
      // The regular path reports what is wrong with the command.
      if (this.count === before) return 'other';
      throw thrown;
    }
    parser.skipPlain();
    return 'taken';
  }

  /** Sets `follows` for the current key. Returns false if its request must wait instead. */
  #followRemoteWrite(): boolean {
    const write = this.#requests.findRemoteWrite(key);
    const batch = write < 0 ? undefined : this.#requests.batchOf(write);
    this.#expected.follows = batch;
    if (batch === undefined || batch.hasRoom) return true;
    this.#wait.awaitWrite(write);
    return false;
  }

  #begin(command: PlainCommand): boolean {
    const { clock, session, server, store } = this.#dependencies;
    const expected = this.#expected;
    expected.command = command;
    const isGet = (expected.command.state & WRITE) === 0;
    // Only the regular path publishes keyspace events.
    if (server.events.isOn && (!isGet || server.events.wants('keymiss'))) return false;
    if (session.clientDetector.isUndecided)
      session.clientDetector.record(slotOf(key.view()), server.ownSlots, addsData(command.spec));
    const counts = callsOf(server.counters, expected.command);
    const isTimed = isNextTimed(counts);
    const fromMs = isTimed ? clock.monotonicMs() : 0;
    const reply = this.#requests.nextNumber;
    if (!this.#offer(reply)) return false;
    const { limits } = store;
    if (limits.isOn && !session.isNoTouch && command.spec.traits.touchesKeys)
      limits.touch(session.keyspace, key);
    this.#requests.setKey(reply, key);
    if (isTimed) {
      server.diagnostics.hotKeys.record(session.keyspace, key.view());
      this.#times.addSample(reply, { chunk: key.bytes, keyStart: key.from, counts, fromMs });
    } else this.#times.noteStarted(reply, key);
    counts.calls += 1;
    server.counters.commands += 1;
    session.commandCount += 1;
    if (session.isKvorumClient) store.servers.kvorumClientCommands += 1;
    session.lastCommand = command.name;
    return true;
  }

  /** Offers the current command to the store, unless an open request of its key is in the way. */
  #offer(reply: number): boolean {
    const { session, store } = this.#dependencies;
    const requests = this.#requests;
    const expected = this.#expected;
    const { state } = expected.command;
    // A delete takes effect some time after it starts, so it must not overlap other requests on its
    // key.
    if (requests.isDeleting(key)) return false;
    if ((state & DELETE) !== 0) {
      return !requests.isUsing(key) && store.plain.delete(session.keyspace, key, expected);
    }
    if ((state & WRITE) === 0) return store.plain.get(session.keyspace, key, expected);
    // The store may have to repeat an earlier in-flight read, which must not see this write.
    if (requests.isReading(key)) return false;
    const isStarted = store.limits.isOn
      ? this.#putWithRoom()
      : store.plain.put(session.keyspace, key, value, expected);
    if (isStarted && value.length > SMALL_PART_BYTES_MAX) {
      this.#largeValues.set(reply, value.length);
      this.#largeValueBytes += value.length;
    }
    return isStarted;
  }

  /** Starts a write under a size limit. Returns false if the write must take the regular path. */
  #putWithRoom(): boolean {
    const { session, store } = this.#dependencies;
    const bytes = key.length + value.length;
    if (!store.limits.tryReserve(session.keyspace, bytes)) return false;
    let isStarted = false;
    try {
      isStarted = store.plain.put(session.keyspace, key, value, this.#expected);
      return isStarted;
    } finally {
      if (isStarted) this.#reservations.push(bytes);
      else store.limits.release(session.keyspace, bytes);
    }
  }

  /** Returns what a request has held while it was open. */
  #finish(reply: number, state: number): void {
    if ((state & (WRITE + DELETE)) === WRITE && this.#reservations.length > 0) {
      const { session, store } = this.#dependencies;
      store.limits.release(session.keyspace, this.#reservations.shift() as number);
    }
    if (this.#largeValueBytes > 0) {
      this.#largeValueBytes -= this.#largeValues.get(reply) ?? 0;
      this.#largeValues.delete(reply);
    }
    this.#times.noteFinal(reply, state);
    const wasAwaited = this.#wait.noteFinal(reply);
    const requests = this.#requests;
    if (wasAwaited || requests.stageOf(requests.firstNumber) === 'final') {
      this.#dependencies.onProgress();
    }
  }
}

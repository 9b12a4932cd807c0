// The fast path of a connection: `GET key`, `SET key value` (optionally with a TTL), SETEX, the
// corresponding KV.GET and KV.PUT, DEL and UNLINK with one key, and the commands that return a
// property of one key, such as EXISTS and TTL. Most requests have this form, so they allocate no
// object, no view of the received bytes and no promise:
//
//   parser ──► store.plain ──► expected reply ──confirmed──► writer
//
// The reply is encoded immediately from the local replica, and held until the store confirms or
// corrects it. Replies are sent in command order. Replies to KV.GET and KV.PUT end with a receipt,
// which is appended when they are sent.
//
// All other commands, and requests that the store declines, take the regular path through
// pipeline.ts, which also merges the replies of both paths. A request uses the fast path only if no
// unfinished regular command has its key, so a slow command delays neither earlier nor later
// requests.
//
// If the key of a write is on disk, the connection starts nothing more until that key is loaded, so
// its requests need no other means to stay in order. The keys of the requests behind the write are
// loaded at the same time. The connection also pauses for a forwarded write of the request's key,
// unless the request can still join the batch of that write.
//
// The store declines a key for which this node is not a primary if the client may need a MOVED.

import { ByteSpan } from '../../../base/bytes.ts';
import { countRead, newestOf } from '../../../commands/access/key-access.ts';
import { writtenCount } from '../../../commands/access/outcome-replies.ts';
import {
  KEY_PROPERTIES,
  type KeyProperty,
  PROPERTY_NAMES,
  propertyReply,
} from '../../../commands/keys/key-properties.ts';
import { replyOfFailure } from '../../../commands/replies/error-replies.ts';
import { bytesOf, isError, OK, type Reply } from '../../../commands/replies/reply.ts';
import { COPIED_BYTES_MAX, RespWriter } from '../../../commands/replies/resp-writer.ts';
import { commandOf } from '../../../commands/run-commands.ts';
import { valueReply, writtenReply } from '../../../commands/strings/strings.ts';
import { NO_RANGES } from '../../../datatypes/strings/excerpt.ts';
import {
  type CallCounts,
  callsOf,
  countError,
  countTime,
  isNextTimed,
} from '../../../diagnostics/counters.ts';
import type { Clock, Log } from '../../../host/host.ts';
import {
  BATCHED_VALUE_BYTES_MAX,
  type Dot,
  type Failure,
  FastPathValue,
  type FoundCopy,
  type GetOutcome,
  type OrderedBatch,
  type PreparedReplies,
  type Receipt,
  SMALL_PART_BYTES_MAX,
  type Store,
  type VersionVector,
  type WriteOutcome,
  type WriteReceipt,
} from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';
import type { Effect } from '../../../routing/client-command.ts';
import { mayRunOnFastPath } from '../../../server-state/client-rights.ts';
import type { RespServerInfo } from '../../../server-state/server-state.ts';
import type { RespLimits } from '../../../sessions/limits.ts';
import { recordWrite, type Session } from '../../../sessions/session.ts';
import { readReply, writeReply } from '../commands/kv-commands.ts';
import { type PlainLimits, type PlainName, RespParser } from '../protocol/resp-parser.ts';
import type { FastPathReplies } from './fast-path-replies.ts';
import { beginFound, beginMissing, beginWritten, type ReceiptEncoder } from './kv-replies.ts';
import type { Redirects } from './redirects.ts';

export interface PlainCommandsDependencies {
  readonly session: Session;
  readonly store: Store;
  readonly server: RespServerInfo;
  readonly clock: Clock;
  readonly log: Log;
  /** The receipt encoder, shared by all connections. */
  readonly receipts: ReceiptEncoder;
  readonly writer: RespWriter;
  readonly redirects: Redirects;
  isReady(): boolean;
  /** See Pipeline.allowsFastPath(). */
  allowsFastPath(key: ByteSpan, name: PlainName): boolean;
  /** Called when replies can be released. */
  onProgress(): void;
}

/**
 * The assumed size of a value that another node returns, until replies show the size. It halves
 * with each smaller reply.
 */
const FIRST_UNKNOWN_READ_BYTES = 8 * 1024 * 1024;

/** The state of an expected reply is a sum of the following flags. */
const OPEN = 1;
const WRITE = 2;
const FOUND = 4;
const TIMED = 8;
/** State flag: the reply is stored in `#others` instead of among the encoded replies. */
const OTHER = 16;
/**
 * State flag: the command is KV.GET or KV.PUT, and the encoded reply is still missing its receipt.
 */
const KV = 32;
/** State flag: the command is DEL or UNLINK. */
const DELETE = 64;
/** State flag: the outcome comes from another node, or from the disk. */
const REMOTE = 128;
/** The bits above the flags hold the index of the command in COMMANDS. */
const COMMAND_SHIFT = 8;

interface PlainCommand {
  readonly name: PlainName;
  /** The part of the state that all requests of the command share. */
  readonly state: number;
  readonly property: KeyProperty | undefined;
}

const ROWS: readonly (readonly [name: PlainName, flags: number, property?: KeyProperty])[] = [
  ['get', 0],
  ['set', WRITE],
  ['setex', WRITE],
  ['kv.get', KV],
  ['kv.put', WRITE + KV],
  ['del', WRITE + DELETE],
  ['unlink', WRITE + DELETE],
  ...PROPERTY_NAMES.map((name) => [name, 0, KEY_PROPERTIES[name]] as const),
];
const COMMANDS = ROWS.map(([name, flags, property], index): PlainCommand => {
  return { name, state: flags + (index << COMMAND_SHIFT), property };
});
const COMMANDS_BY_NAME = new Map(COMMANDS.map((command) => [command.name, command]));

/** The arguments of the current command. No command retains them, so all connections share them. */
const key = new ByteSpan();
const value = new FastPathValue();
const otherKey = new ByteSpan();

const NO_CHUNK: Buffer = Buffer.alloc(0);

export type TakeResult = 'taken' | 'loading' | 'incomplete' | 'other';

interface TimedCall {
  /** The received chunk and the key's offset in it: see argumentsAround(). */
  readonly chunk: Buffer;
  readonly keyStart: number;
  readonly counts: CallCounts;
  readonly fromMs: number;
}

export class PlainCommands implements PreparedReplies, FastPathReplies {
  readonly isForwarded = false;
  follows: OrderedBatch | undefined;
  readonly #dependencies: PlainCommandsDependencies;
  readonly #limits: PlainLimits;
  readonly #loginLimits: PlainLimits;
  /** The expected replies, already encoded. */
  readonly #replies = new RespWriter();
  /** Number of the first reply that has not been released. It is at index 0 of the arrays below. */
  #first = 0;
  #count = 0;
  readonly #states: number[] = [];
  /** The end offset of each reply in `#replies`. */
  readonly #ends: number[] = [];
  /**
   * For each request, the received chunk that holds its key, and the key's position in that chunk.
   */
  readonly #chunks: (Buffer | undefined)[] = [];
  readonly #keyStarts: number[] = [];
  readonly #keyLengths: number[] = [];
  readonly #writeReceipts: (WriteReceipt | undefined)[] = [];
  /** The batch of each open write with the flag REMOTE. */
  readonly #batches: (OrderedBatch | undefined)[] = [];
  #remoteWrites = 0;
  /** The number of the forwarded write for which the next command waits, or -1. */
  #awaitedWrite = -1;
  #pendingCount = 0;
  #pendingReads = 0;
  #pendingDeletes = 0;
  /** The open reads with the flag REMOTE, and the size that their replies are assumed to have. */
  #unknownReads = 0;
  #unknownReadBytes = FIRST_UNKNOWN_READ_BYTES;
  /** The room that the open writes have reserved under a size limit. Only the sum matters. */
  readonly #reservations: number[] = [];
  /** Maps the reply numbers of the open writes with large values to the sizes of those values. */
  readonly #largeValues = new Map<number, number>();
  #largeValueBytes = 0;
  /** Maps reply numbers to large and corrected replies. */
  readonly #others = new Map<number, Reply>();
  /** The receipts of the unreleased KV.GET and KV.PUT replies, in order. */
  readonly #receipts: Receipt[] = [];
  /** The current command. The next command usually has the same name. */
  #command = COMMANDS[0] as PlainCommand;
  #otherBytes = 0;
  /** Whether the store has just declined the current command because its key must be loaded. */
  #isKeyOnDisk = false;
  #isLoading = false;
  /** Whether the current command has waited for its key. It waits only once. */
  #hasWaited = false;
  /** Number of commands, from the current command on, whose keys have been prefetched. */
  #prefetchedCount = 0;
  /** Whether one of those commands has waited in vain. */
  #isDiskSlow = false;
  readonly #timed = new Map<number, TimedCall>();
  /**
   * The command that arrived on an idle connection, while it waits for other nodes or the disk. It
   * is timed for SLOWLOG without an allocation, so no slow command is missed unless it is
   * pipelined.
   */
  readonly #leading = { reply: -1, chunk: NO_CHUNK, keyStart: 0, fromMs: 0 };

  constructor(dependencies: PlainCommandsDependencies) {
    this.#dependencies = dependencies;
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

  /** Number of replies that are not released. */
  get count(): number {
    return this.#count;
  }

  get hasOpenWrite(): boolean {
    return this.#pendingCount > this.#pendingReads;
  }

  get nextNumber(): number {
    return this.#first + this.#count;
  }

  firstOpenNumber(): number {
    return this.#first + this.#countLeadingFinal(this.#count);
  }

  conflictsWith(other: Buffer, effect: Effect): boolean {
    if (this.#pendingCount === 0) return false;
    otherKey.pointAt(other);
    return effect === 'read'
      ? this.#hasRequest(otherKey, OPEN + WRITE, OPEN + WRITE)
      : this.#hasRequest(otherKey, OPEN, OPEN);
  }

  /** Total size of the replies that have not been released. */
  get bytes(): number {
    return this.#replies.length + this.#otherBytes;
  }

  /** Total size of the large values whose writes are open. */
  get largeValueBytes(): number {
    return this.#largeValueBytes;
  }

  /** Estimated size of the values that are still to come from other nodes. */
  get awaitedBytes(): number {
    return this.#unknownReads * this.#unknownReadBytes;
  }

  /**
   * Starts the next command if it qualifies for the fast path. The result `other` means that
   * nothing has happened and the command must take the regular path. After `loading`, the command
   * must be offered again when `isLoading` has become false.
   */
  take(parser: RespParser): TakeResult {
    const result = this.#take(parser);
    if (result === 'loading' || result === 'incomplete') return result;
    this.#hasWaited = false;
    if (this.#prefetchedCount > 0 && --this.#prefetchedCount === 0) this.#isDiskSlow = false;
    return result;
  }

  /** Whether the next command waits for its key. onProgress() is called when that ends. */
  get isLoading(): boolean {
    return this.#isLoading || this.#awaitedWrite >= 0;
  }

  waitForKey(): boolean {
    // The commands that were prefetched together do not wait for a slow disk one after the other.
    if (this.#hasWaited && this.#prefetchedCount > 0) this.#isDiskSlow = true;
    this.#isKeyOnDisk = !this.#hasWaited && !this.#isDiskSlow;
    return this.#isKeyOnDisk;
  }

  /** Starts to load the current key and those that follow. Returns false if that would not help. */
  #load(parser: RespParser): boolean {
    const { onProgress, server, session, store } = this.#dependencies;
    const loading = store.plain.load(session.keyspace, key);
    if (loading === undefined) return false;
    if (this.#prefetchedCount === 0) {
      const prefetch = (next: ByteSpan) => store.plain.prefetch?.(session.keyspace, next);
      this.#prefetchedCount =
        1 + parser.lookAhead(this.#limits, server.limits.inFlightMax, prefetch);
    }
    this.#isLoading = true;
    this.#hasWaited = true;
    void loading.then(() => {
      this.#isLoading = false;
      onProgress();
    });
    return true;
  }

  #take(parser: RespParser): TakeResult {
    const { session, server, isReady } = this.#dependencies;
    if (session.transaction !== undefined || session.refusedKeyspace !== undefined) return 'other';
    if (session.replyMode !== 'on' || !isReady()) return 'other';
    if (server.diagnostics.bypassesFastPath || server.databases.isClosing) return 'other';
    // The parser must refuse a large argument before the login, instead of collecting it.
    const limits = session.account.user === undefined ? this.#loginLimits : this.#limits;
    const found = parser.findPlain(key, value, limits);
    if (found === 'incomplete' || found === 'other') return found;
    if (!session.account.mayAll && !mayRunOnFastPath(session, found, key)) return 'other';
    if (!this.#dependencies.allowsFastPath(key, found)) return 'other';
    if (!this.#dependencies.redirects.allowsFastPath(key)) return 'other';
    if (!this.#followRemoteWrite()) return 'loading';
    const ttlMs = parser.plainTtlMs;
    value.expiresAt = ttlMs === 0 ? 0 : this.#dependencies.store.wallMs() + ttlMs;
    const before = this.#count;
    this.#isKeyOnDisk = false;
    try {
      if (!this.#begin(found)) return this.#isKeyOnDisk && this.#load(parser) ? 'loading' : 'other';
    } catch (thrown) {
      // The regular path reports what is wrong with the command.
      if (this.#count === before) return 'other';
      throw thrown;
    }
    parser.skipPlain();
    return 'taken';
  }

  /** Sets `follows` for the current key. Returns false if its request must wait instead. */
  #followRemoteWrite(): boolean {
    const bits = OPEN + WRITE + REMOTE;
    const at = this.#remoteWrites === 0 ? -1 : this.#findLast(key, bits, bits);
    this.follows = at < 0 ? undefined : this.#batches[at];
    if (this.follows === undefined || this.follows.hasRoom) return true;
    this.#awaitedWrite = this.#first + at;
    return false;
  }

  /** Whether requests may be forwarded; false if the client might get MOVED instead. */
  get mayForward(): boolean {
    const { redirects, server } = this.#dependencies;
    return server.redirect !== 'moved' && redirects.start !== 'anywhere';
  }

  get #isKv(): boolean {
    return (this.#command.state & KV) !== 0;
  }

  get ignoresValue(): boolean {
    return this.#command.property !== undefined;
  }

  /** Returns cluster time, for the properties of keys. */
  nowMs(): number {
    return this.#dependencies.store.wallMs();
  }

  get valueBytesMax(): number {
    return this.#isKv ? COPIED_BYTES_MAX : Number.POSITIVE_INFINITY;
  }

  expectValue(found: FoundCopy, receipt: Receipt, isFinal: boolean): number {
    const { value } = found;
    const state = isFinal ? FOUND : OPEN + FOUND;
    if (this.#isKv) {
      beginFound(this.#kvWriter(), this.#dependencies.session.keyspace, found, receipt);
      return this.#expectKv(state, receipt);
    }
    const { property } = this.#command;
    if (property !== undefined) {
      this.#replies.write(property.of(found, this));
      return this.#expect(state);
    }
    if (value.length <= COPIED_BYTES_MAX) {
      this.#replies.writeSpan(value);
      return this.#expect(state);
    }
    const number = this.#expect(state);
    this.#setOther(number, found.isValueStable ? value.view() : Buffer.from(value.view()));
    return number;
  }

  expectMissing(
    context: VersionVector | ByteSpan,
    receipt: Receipt,
    isFinal: boolean,
    isRemote = false,
  ): number {
    const state = (isFinal ? 0 : OPEN) + (isRemote ? REMOTE : 0);
    if (this.#isKv) {
      const writer = this.#kvWriter();
      beginMissing(writer, this.#dependencies.session.keyspace, context, receipt);
      return this.#expectKv(state, receipt);
    }
    this.#replies.protocol = this.#dependencies.session.protocol;
    this.#replies.write(this.#command.property?.missing ?? null);
    return this.#expect(state);
  }

  expectWritten(receipt: WriteReceipt, _: Dot, context: ByteSpan, batch?: OrderedBatch): number {
    const state = batch === undefined ? OPEN : OPEN + REMOTE;
    if (batch !== undefined) this.#remoteWrites += 1;
    this.#batches[this.#count] = batch;
    this.#writeReceipts[this.#count] = receipt;
    if (this.#isKv) {
      const writer = this.#kvWriter();
      beginWritten(writer, this.#dependencies.session.keyspace, context, receipt);
      return this.#expectKv(state, receipt);
    }
    this.#replies.write(OK);
    return this.#expect(state);
  }

  rangesOf(reply: number) {
    const state = this.#states[reply - this.#first] as number;
    return COMMANDS[state >> COMMAND_SHIFT]?.property && NO_RANGES;
  }

  confirm(reply: number): void {
    this.#countRead(this.#states[reply - this.#first] as number);
    this.#finish(reply);
  }

  correct(reply: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    const at = reply - this.#first;
    const state = this.#states[at] as number;
    const corrected = this.#replyOf(outcome, state);
    if ((state & WRITE) !== 0) {
      this.#writeReceipts[at] = outcome.kind === 'ok' ? outcome.receipt : undefined;
      this.#batches[at] = undefined;
      if ((state & REMOTE) !== 0 && --this.#remoteWrites === 0) this.follows = undefined;
    } else if ((state & REMOTE) !== 0) {
      const valueBytes = newestOf(outcome as GetOutcome)?.value.length ?? 0;
      this.#unknownReads -= 1;
      this.#unknownReadBytes = Math.max(
        valueBytes,
        bytesOf(corrected),
        this.#unknownReadBytes >>> 1,
      );
    }
    // A forwarded SET nearly always gets the reply that was prepared for it.
    const isPrepared = corrected === OK && (state & (WRITE + KV)) === WRITE;
    if (!isPrepared) this.#setOther(reply, corrected);
    this.#finish(reply);
  }

  releaseBefore(end: number): boolean {
    const wanted = end - this.#first;
    const done = this.#countLeadingFinal(wanted);
    if (done === 0) return wanted <= 0;
    const { writer } = this.#dependencies;
    this.#rememberWrite(done);
    if (this.#others.size + this.#receipts.length > 0) this.#releaseOneByOne(done, writer);
    else this.#replies.moveTo(writer, this.#ends[done - 1] as number);
    this.#forget(done);
    return done === wanted;
  }

  /** Counts the final replies at the front, up to `max`. */
  #countLeadingFinal(max: number): number {
    const states = this.#states;
    let done = 0;
    while (done < max && ((states[done] as number) & OPEN) === 0) done++;
    return done;
  }

  #begin(name: PlainName): boolean {
    const { clock, session, server, store } = this.#dependencies;
    if (this.#command.name !== name) this.#command = COMMANDS_BY_NAME.get(name) as PlainCommand;
    const isGet = (this.#command.state & WRITE) === 0;
    // Only the regular path publishes keyspace events.
    if (server.events.isOn && (!isGet || server.events.wants('keymiss'))) return false;
    if (session.clientDetector.isUndecided)
      session.clientDetector.record(slotOf(key.view()), server.ownSlots);
    const counts = callsOf(server.counters, this.#command);
    const isTimed = isNextTimed(counts);
    const fromMs = isTimed ? clock.monotonicMs() : 0;
    const at = this.#count;
    const { limits } = store;
    // A delete takes effect some time after it starts, so it must not overlap other requests on its
    // key.
    if (this.#pendingDeletes > 0 && this.#hasRequest(key, OPEN + DELETE, OPEN + DELETE))
      return false;
    const isDelete = (this.#command.state & DELETE) !== 0;
    if (isDelete) {
      if (this.#hasRequest(key, OPEN, OPEN)) return false;
      if (!store.plain.delete(session.keyspace, key, this)) return false;
      this.#pendingDeletes += 1;
    } else if (isGet) {
      if (!store.plain.get(session.keyspace, key, this)) return false;
    } else {
      // The store may have to repeat an earlier in-flight read, which must not see this write.
      if (this.#pendingReads > 0 && this.#hasRequest(key, OPEN + WRITE, OPEN)) return false;
      if (
        !(limits.isOn ? this.#putWithRoom() : store.plain.put(session.keyspace, key, value, this))
      )
        return false;
      if (value.length > SMALL_PART_BYTES_MAX) {
        this.#largeValues.set(this.#first + at, value.length);
        this.#largeValueBytes += value.length;
      }
    }
    if (limits.isOn && !session.isNoTouch && server.commands.named(name)?.traits.touchesKeys)
      limits.touch(session.keyspace, key);
    this.#chunks[at] = key.bytes;
    this.#keyStarts[at] = key.from;
    this.#keyLengths[at] = key.length;
    if (isTimed) {
      server.diagnostics.hotKeys.record(session.keyspace, key.view());
      this.#timed.set(this.#first + at, { chunk: key.bytes, keyStart: key.from, counts, fromMs });
      if (((this.#states[at] as number) & OPEN) === 0) this.#countTime(this.#first + at);
      else (this.#states[at] as number) |= TIMED;
    } else if (at === 0 && this.#pendingCount > 0) {
      const leading = this.#leading;
      leading.reply = this.#first;
      leading.chunk = key.bytes;
      leading.keyStart = key.from;
      leading.fromMs = clock.monotonicMs();
    }
    counts.calls += 1;
    server.counters.commands += 1;
    session.commandCount += 1;
    session.lastCommand = name;
    return true;
  }

  /** Starts a write under a size limit. Returns false if the write must take the regular path. */
  #putWithRoom(): boolean {
    const { session, store } = this.#dependencies;
    const bytes = key.length + value.length;
    if (!store.limits.tryReserve(session.keyspace, bytes)) return false;
    let isStarted = false;
    try {
      isStarted = store.plain.put(session.keyspace, key, value, this);
      return isStarted;
    } finally {
      if (isStarted) this.#reservations.push(bytes);
      else store.limits.release(session.keyspace, bytes);
    }
  }

  /** Returns the writer for a KV.GET or KV.PUT reply. The receipt is appended later. */
  #kvWriter(): RespWriter {
    this.#replies.protocol = this.#dependencies.session.protocol;
    return this.#replies;
  }

  #replyOf(outcome: GetOutcome | WriteOutcome | Failure, state: number): Reply {
    const { log, server, session, store } = this.#dependencies;
    if (outcome.kind === 'failed') return replyOfFailure(outcome.error, commandOfState(state), log);
    const isKv = (state & KV) !== 0;
    if ((state & WRITE) !== 0) {
      const written = outcome as WriteOutcome;
      if ((state & DELETE) !== 0) {
        return writtenCount(written);
      }
      return isKv ? writeReply(store, session.keyspace, written) : writtenReply(written);
    }
    const read = outcome as GetOutcome;
    countRead(server.counters, read.kind);
    const { property } = commandOfState(state);
    if (property !== undefined) return propertyReply(property, read, this);
    return isKv ? readReply(store, session.keyspace, read) : valueReply(read);
  }

  /** Whether there is a request for `wanted` whose state has exactly `bits` among `mask`. */
  #hasRequest(wanted: ByteSpan, mask: number, bits: number): boolean {
    return this.#findLast(wanted, mask, bits) >= 0;
  }

  /** Returns the index of the last such request, or -1. */
  #findLast(wanted: ByteSpan, mask: number, bits: number): number {
    for (let at = this.#count - 1; at >= 0; at--) {
      if (((this.#states[at] as number) & mask) !== bits) continue;
      if (this.#keyLengths[at] !== wanted.length) continue;
      if (isKeyAt(wanted, this.#chunks[at] as Buffer, this.#keyStarts[at] as number)) return at;
    }
    return -1;
  }

  /** Adds a reply that ends where `#replies` ends; returns its number. */
  #expect(flags: number): number {
    const state = flags + this.#command.state;
    const at = this.#count++;
    this.#states[at] = state;
    this.#ends[at] = this.#replies.length;
    if ((state & OPEN) === 0) {
      this.#countRead(state);
      return this.#first + at;
    }
    this.#pendingCount += 1;
    if ((state & WRITE) === 0) this.#pendingReads += 1;
    if ((state & (WRITE + REMOTE)) === REMOTE) this.#unknownReads += 1;
    return this.#first + at;
  }

  #expectKv(state: number, receipt: Receipt): number {
    this.#receipts.push(receipt);
    return this.#expect(state);
  }

  #countRead(state: number): void {
    if ((state & WRITE) !== 0) return;
    countRead(this.#dependencies.server.counters, (state & FOUND) === 0 ? 'missing' : 'found');
  }

  #setOther(answer: number, reply: Reply): void {
    const before = this.#others.get(answer);
    if (before !== undefined) this.#otherBytes -= bytesOf(before);
    this.#others.set(answer, reply);
    this.#otherBytes += bytesOf(reply);
    (this.#states[answer - this.#first] as number) |= OTHER;
  }

  #finish(reply: number): void {
    const at = reply - this.#first;
    const state = this.#states[at] as number;
    this.#states[at] = state & ~OPEN;
    this.#pendingCount -= 1;
    if ((state & WRITE) === 0) this.#pendingReads -= 1;
    else if ((state & DELETE) !== 0) this.#pendingDeletes -= 1;
    else if (this.#reservations.length > 0) {
      const { session, store } = this.#dependencies;
      store.limits.release(session.keyspace, this.#reservations.shift() as number);
    }
    if (this.#largeValueBytes > 0) {
      this.#largeValueBytes -= this.#largeValues.get(reply) ?? 0;
      this.#largeValues.delete(reply);
    }
    if ((state & TIMED) !== 0) this.#countTime(reply);
    const leading = this.#leading;
    if (reply === leading.reply) {
      this.#logIfSlow(leading, this.#dependencies.clock.monotonicMs() - leading.fromMs);
      leading.reply = -1;
      leading.chunk = NO_CHUNK;
    }
    const isAwaited = reply === this.#awaitedWrite;
    if (isAwaited) this.#awaitedWrite = -1;
    if (isAwaited || ((this.#states[0] as number) & OPEN) === 0) this.#dependencies.onProgress();
  }

  #countTime(reply: number): void {
    const call = this.#timed.get(reply) as TimedCall;
    this.#timed.delete(reply);
    const tookMs = this.#dependencies.clock.monotonicMs() - call.fromMs;
    countTime(call.counts, tookMs);
    this.#dependencies.server.diagnostics.latency.offer(['fast'], tookMs);
    this.#logIfSlow(call, tookMs);
  }

  #logIfSlow({ chunk, fromMs, keyStart }: Omit<TimedCall, 'counts'>, tookMs: number): void {
    const { server, session } = this.#dependencies;
    const { slowLog } = server.diagnostics;
    const wait = { tookMs, nowMs: fromMs + tookMs, waitingCount: this.#count };
    if (!slowLog.endWait(session, wait)) return;
    const args = argumentsAround(chunk, keyStart, server.limits);
    if (args.length === 0) return;
    slowLog.offer({ args, command: commandOf(server, args) }, tookMs, session);
  }

  /** Stores the receipt of the last write among the first `done` commands, for WAIT. */
  #rememberWrite(done: number): void {
    for (let at = done - 1; at >= 0; at--) {
      if (((this.#states[at] as number) & WRITE) === 0) continue;
      const receipt = this.#writeReceipts[at];
      if (receipt === undefined) continue;
      recordWrite(this.#dependencies.session, receipt);
      return;
    }
  }

  /**
   * Releases `done` replies one by one, because some are not encoded yet or are missing a receipt.
   */
  #releaseOneByOne(done: number, writer: RespWriter): void {
    const { receipts, server, session } = this.#dependencies;
    let copied = 0;
    let end = 0;
    for (let at = 0; at < done; at++) {
      const state = this.#states[at] as number;
      const before = end;
      end = this.#ends[at] as number;
      if ((state & (OTHER + KV)) === 0) continue;
      const number = this.#first + at;
      const receipt = (state & KV) === 0 ? undefined : this.#receipts.shift();
      this.#replies.copyTo(writer, copied, (state & OTHER) === 0 ? end : before);
      copied = end;
      if ((state & OTHER) === 0) {
        receipts.append(writer, receipt as Receipt, session.protocol);
        continue;
      }
      const reply = this.#takeOther(number);
      if (isError(reply)) {
        countError(server.counters, reply.text, 1);
        callsOf(server.counters, commandOfState(state)).failed += 1;
      }
      writer.protocol = session.protocol;
      writer.write(reply);
    }
    this.#replies.copyTo(writer, copied, end);
    this.#replies.drop(end);
  }

  #takeOther(answer: number): Reply {
    const reply = this.#others.get(answer) as Reply;
    this.#others.delete(answer);
    this.#otherBytes -= bytesOf(reply);
    return reply;
  }

  /** Removes the first `done` replies from the arrays. */
  #forget(done: number): void {
    const left = this.#count - done;
    const releasedBytes = this.#ends[done - 1] as number;
    for (let at = 0; at < left; at++) {
      const from = at + done;
      this.#states[at] = this.#states[from] as number;
      this.#ends[at] = (this.#ends[from] as number) - releasedBytes;
      this.#writeReceipts[at] = this.#writeReceipts[from];
      this.#batches[at] = this.#batches[from];
      this.#chunks[at] = this.#chunks[from];
      this.#keyStarts[at] = this.#keyStarts[from] as number;
      this.#keyLengths[at] = this.#keyLengths[from] as number;
    }
    // Clear the references, so that an idle connection does not retain its last chunk.
    for (let at = left; at < this.#count; at++) {
      this.#writeReceipts[at] = undefined;
      this.#batches[at] = undefined;
      this.#chunks[at] = undefined;
    }
    this.#first += done;
    this.#count = left;
  }
}

/**
 * Returns the arguments of the fast-path command whose key begins at `keyStart`. The parser has
 * validated the command, and its first byte is the only asterisk before its key.
 */
function argumentsAround(chunk: Buffer, keyStart: number, limits: RespLimits): Buffer[] {
  const parser = new RespParser(limits);
  parser.push(chunk.subarray(chunk.lastIndexOf('*', keyStart - 1)));
  return parser.next() ?? [];
}

function commandOfState(state: number): PlainCommand {
  return COMMANDS[state >> COMMAND_SHIFT] as PlainCommand;
}

/**
 * Whether `wanted` is at `start`. Compares backwards, because keys usually differ at their ends.
 */
function isKeyAt(wanted: ByteSpan, bytes: Buffer, start: number): boolean {
  for (let i = wanted.length - 1; i >= 0; i--) {
    if (bytes[start + i] !== wanted.bytes[wanted.from + i]) return false;
  }
  return true;
}

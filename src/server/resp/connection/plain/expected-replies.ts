// What the store sees of a connection on the fast path. It encodes the reply that the store expects
// for the current command, and later turns an unexpected outcome into another reply.

import type { ByteSpan } from '../../../../base/bytes.ts';
import type { Log } from '../../../../base/host/host.ts';
import type { Store } from '../../../../cluster/node/store.ts';
import type { Dot } from '../../../../dynamo/causality/dot.ts';
import type { VersionVector } from '../../../../dynamo/causality/version-vector.ts';
import type {
  Failure,
  FoundCopy,
  GetOutcome,
  OrderedBatch,
  PreparedReplies,
  Receipt,
  WriteOutcome,
  WriteReceipt,
} from '../../../../dynamo/protocol/request.ts';
import { NO_RANGES } from '../../../../parts/datatypes/strings/excerpt.ts';
import { countRead, newestOf } from '../../../../redis/commands/access/key-access.ts';
import { writtenCount } from '../../../../redis/commands/access/outcome-replies.ts';
import { propertyReply, type TimeSource } from '../../../../redis/commands/keys/key-properties.ts';
import { replyOfFailure } from '../../../../redis/commands/replies/error-replies.ts';
import { bytesOf, OK, type Reply } from '../../../../redis/commands/replies/reply.ts';
import {
  COPIED_BYTES_MAX,
  type RespWriter,
} from '../../../../redis/commands/replies/resp-writer.ts';
import { valueReply, writtenReply } from '../../../../redis/commands/strings/strings.ts';
import type { RespServerInfo } from '../../../../redis/server-state/server-state.ts';
import type { Session } from '../../../../redis/sessions/session.ts';
import { formatContext } from '../../client-contexts.ts';
import { readReply, writeReply } from '../../commands/kv-commands.ts';
import { beginFound, beginMissing, beginWritten } from '../kv-replies.ts';
import type { Redirects } from '../redirects.ts';
import type { HeldReplies } from './held-replies.ts';
import type { KeyWait } from './key-wait.ts';
import {
  COMMANDS,
  commandOfState,
  DELETE,
  FOUND,
  KV,
  OPEN,
  type PlainCommand,
  REMOTE,
  WRITE,
} from './request-state.ts';
import type { RequestTable } from './request-table.ts';

export interface ExpectedRepliesDependencies {
  readonly session: Session;
  readonly store: Store;
  readonly server: RespServerInfo;
  readonly log: Log;
  readonly redirects: Redirects;
}

interface ExpectedRepliesParts {
  readonly requests: RequestTable;
  readonly held: HeldReplies;
  readonly wait: Pick<KeyWait, 'noteOnDisk'>;
  /** Called when a reply has been confirmed or corrected, with the state of its request. */
  onFinal(reply: number, state: number): void;
}

/**
 * The assumed size of a value that another node returns, until replies show the size. It halves
 * with each smaller reply.
 */
const FIRST_UNKNOWN_READ_BYTES = 8 * 1024 * 1024;

export class ExpectedReplies implements PreparedReplies {
  readonly isForwarded = false;
  readonly leaseCheck: { running: object | undefined } = { running: undefined };
  follows: OrderedBatch | undefined;
  /** The command that is being offered to the store. */
  command = COMMANDS[0] as PlainCommand;
  readonly #dependencies: ExpectedRepliesDependencies;
  readonly #time: TimeSource;
  readonly #requests: RequestTable;
  readonly #held: HeldReplies;
  readonly #replies: RespWriter;
  readonly #wait: ExpectedRepliesParts['wait'];
  readonly #onFinal: ExpectedRepliesParts['onFinal'];
  #unknownReadBytes = FIRST_UNKNOWN_READ_BYTES;

  constructor(dependencies: ExpectedRepliesDependencies, parts: ExpectedRepliesParts) {
    this.#dependencies = dependencies;
    const { server, store } = dependencies;
    this.#time = { keys: { nowMs: () => store.wallMs() }, environment: server };
    this.#requests = parts.requests;
    this.#held = parts.held;
    this.#replies = parts.held.encoded;
    this.#wait = parts.wait;
    this.#onFinal = parts.onFinal;
  }

  get issuer(): Session['issuer'] {
    return this.#dependencies.session.issuer;
  }

  /** Estimated size of the values that are still to come from other nodes. */
  get awaitedBytes(): number {
    return this.#requests.remoteReads * this.#unknownReadBytes;
  }

  /** Whether requests may be forwarded; false if the client might get MOVED instead. */
  get mayForward(): boolean {
    const { redirects, server } = this.#dependencies;
    return server.redirect !== 'moved' && redirects.start !== 'anywhere';
  }

  get #isKv(): boolean {
    return (this.command.state & KV) !== 0;
  }

  get ignoresValue(): boolean {
    return this.command.property !== undefined;
  }

  get valueBytesMax(): number {
    return this.#isKv ? COPIED_BYTES_MAX : Number.POSITIVE_INFINITY;
  }

  waitForKey(): boolean {
    return this.#wait.noteOnDisk();
  }

  expectValue(found: FoundCopy, receipt: Receipt, isFinal: boolean): number {
    const { value } = found;
    const state = isFinal ? FOUND : OPEN + FOUND;
    if (this.#isKv) {
      beginFound(this.#kvWriter(), this.#dependencies.session.keyspace, found, receipt);
      return this.#expectKv(state, receipt);
    }
    const { property } = this.command;
    if (property !== undefined) {
      this.#replies.write(property.of(found, this.#time));
      return this.#expect(state);
    }
    if (value.length <= COPIED_BYTES_MAX) {
      this.#replies.writeSpan(value);
      return this.#expect(state);
    }
    const number = this.#expect(state);
    this.#held.replace(number, found.isValueStable ? value.view() : Buffer.from(value.view()));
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
      const { session, store } = this.#dependencies;
      const text = formatContext(store, session.keyspace, { context, valueCount: 0 });
      beginMissing(this.#kvWriter(), text, receipt);
      return this.#expectKv(state, receipt);
    }
    this.#replies.protocol = this.#dependencies.session.protocol;
    this.#replies.write(this.command.property?.missing ?? null);
    return this.#expect(state);
  }

  expectWritten(receipt: WriteReceipt, _: Dot, context: ByteSpan, batch?: OrderedBatch): number {
    const state = batch === undefined ? OPEN : OPEN + REMOTE;
    this.#requests.setWrite(this.#requests.nextNumber, receipt, batch);
    if (this.#isKv) {
      beginWritten(this.#kvWriter(), this.#dependencies.session.keyspace, context, receipt);
      return this.#expectKv(state, receipt);
    }
    this.#replies.write(OK);
    return this.#expect(state);
  }

  rangesOf(reply: number) {
    return commandOfState(this.#requests.stateOf(reply)).property && NO_RANGES;
  }

  confirm(reply: number): void {
    const state = this.#requests.finish(reply);
    this.#countRead(state);
    this.#onFinal(reply, state);
  }

  correct(reply: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    const corrected = this.#replyOf(outcome, this.#requests.stateOf(reply));
    const state = this.#requests.finish(reply);
    if ((state & WRITE) !== 0) {
      this.#requests.setWrite(reply, outcome.kind === 'ok' ? outcome.receipt : undefined);
      if ((state & REMOTE) !== 0 && !this.#requests.hasRemoteWrite) this.follows = undefined;
    } else if ((state & REMOTE) !== 0) {
      const valueBytes = newestOf(outcome as GetOutcome)?.value.length ?? 0;
      this.#unknownReadBytes = Math.max(
        valueBytes,
        bytesOf(corrected),
        this.#unknownReadBytes >>> 1,
      );
    }
    // A forwarded SET nearly always gets the reply that was prepared for it.
    const isPrepared = corrected === OK && (state & (WRITE + KV)) === WRITE;
    if (!isPrepared) this.#held.replace(reply, corrected);
    this.#onFinal(reply, state);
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
      return isKv ? writeReply(store, session.keyspace, written, 'put') : writtenReply(written);
    }
    const read = outcome as GetOutcome;
    countRead(server.counters, read.kind);
    const { property } = commandOfState(state);
    if (property === undefined) {
      return isKv ? readReply(store, session.keyspace, read) : valueReply(read);
    }
    try {
      return propertyReply(property, read, this.#time);
    } catch (error) {
      // TYPE decodes the head of a collection, which may be of an unknown type.
      return replyOfFailure(error, commandOfState(state), log);
    }
  }

  /** Returns the writer for a KV.GET or KV.PUT reply. The receipt is appended later. */
  #kvWriter(): RespWriter {
    this.#replies.protocol = this.#dependencies.session.protocol;
    return this.#replies;
  }

  /** Adds the request whose reply has just been encoded, and returns its number. */
  #expect(flags: number): number {
    const state = flags + this.command.state;
    if ((state & OPEN) === 0) this.#countRead(state);
    return this.#requests.add(state, this.#replies.length);
  }

  #expectKv(state: number, receipt: Receipt): number {
    this.#held.addReceipt(receipt);
    return this.#expect(state);
  }

  #countRead(state: number): void {
    if ((state & WRITE) !== 0) return;
    countRead(this.#dependencies.server.counters, (state & FOUND) === 0 ? 'missing' : 'found');
  }
}

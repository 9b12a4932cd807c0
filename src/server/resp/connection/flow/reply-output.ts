// Writes the replies of a connection to its socket, and tracks whether the client reads them. No
// command starts unless the output is flowing, so a client that does not read its replies cannot
// make the node produce more.
//
//   flowing ── too much is unsent ──► backlogged ── the client hardly writes ──► stalled
//      ▲                                  │                                         │
//      └──────────────────────────────────┴────── the socket has drained ───────────┘
//
// The socket of a backlogged client times out after halfCommandMs. Any input restarts that time, so
// the input of a stalled client is not read.

import type { Socket } from 'node:net';
import type { Clock } from '../../../../base/host/host.ts';
import { writeAtOnce, writeTogether } from '../../../../base/host/network/cheap-sockets.ts';
import type { SharedBudget } from '../../../../base/shared-budget.ts';
import { type Output, RespWriter } from '../../../../redis/commands/replies/resp-writer.ts';
import type { RespServerInfo } from '../../../../redis/server-state/server-state.ts';
import type { Session } from '../../../../redis/sessions/session.ts';
import type { ConnectionState } from './connection-state.ts';

export interface OutputDependencies {
  readonly server: RespServerInfo;
  readonly clock: Clock;
  /** Shared by all connections: memory for large replies that are not sent yet. */
  readonly replyMemory: SharedBudget;
}

interface OutputParts {
  readonly socket: Socket;
  readonly session: Session;
  readonly connection: Pick<ConnectionState, 'isClosed'>;
}

type State = 'flowing' | 'backlogged' | 'stalled';

/** Replies are sent before the end of the chunk when they reach this size. */
const SEND_EARLY_BYTES = 64 * 1024;
/** Unsent output smaller than this does not count towards the shared budget. */
const COUNTED_OUTPUT_BYTES = 64 * 1024;
/** Beyond this share of the budget for unsent replies, connections produce few replies ahead. */
const SCARCE_REPLY_MEMORY_SHARE = 1 / 8;
/** A client that sends less in halfCommandMs is not writing a pipeline. */
const PIPELINE_GROWTH_BYTES_MIN = 1024;
/** Interval at which a waiting connection checks whether other connections have freed memory. */
const BUDGET_POLL_MS = 20;

export class ReplyOutput {
  readonly writer = new RespWriter();
  readonly backlogBytesMax: number;
  /** The monotonic time at which replies were last sent. */
  sentMs = 0;
  readonly #dependencies: OutputDependencies;
  readonly #socket: Socket;
  readonly #session: Session;
  readonly #connection: Pick<ConnectionState, 'isClosed'>;
  readonly #output: Output;
  #state: State = 'flowing';
  /** When a backlogged client was last seen to extend its pipeline, and its input until then. */
  #lastGrowth: { readonly atMs: number; readonly bytesIn: number } | undefined;
  /** Unsent bytes, as counted by the shared budget. */
  #unsentBytes = 0;
  /** Resumes the reply that waits until the client has read more. */
  #onDrained: (() => void) | undefined;

  constructor(dependencies: OutputDependencies, parts: OutputParts) {
    this.#dependencies = dependencies;
    this.#socket = parts.socket;
    this.#session = parts.session;
    this.#connection = parts.connection;
    const { socket } = parts;
    this.#output = {
      writeAtOnce: (bytes, length) => writeAtOnce(socket, bytes, length),
      write: (parts) => writeTogether(socket, parts),
    };
    const part = dependencies.server.limits.outputBytesMax / 16;
    // A socket reports that it has drained only if it was above its high-water mark.
    this.backlogBytesMax = Math.max(part, socket.writableHighWaterMark);
  }

  get isFlowing(): boolean {
    return this.#state === 'flowing';
  }

  get isStalled(): boolean {
    return this.#state === 'stalled';
  }

  /** The size of the replies that wait in the writer or in the socket. */
  get waitingBytes(): number {
    return this.writer.length + this.#socket.writableLength;
  }

  get shouldSendEarly(): boolean {
    return this.writer.length >= SEND_EARLY_BYTES;
  }

  get isReplyMemoryScarce(): boolean {
    const { bytes, bytesMax } = this.#dependencies.replyMemory;
    return bytes > SCARCE_REPLY_MEMORY_SHARE * bytesMax;
  }

  send(): void {
    const { limits, counters } = this.#dependencies.server;
    const { length } = this.writer;
    if (length === 0 || this.#connection.isClosed) return;
    const socket = this.#socket;
    this.#session.bytesOut += length;
    counters.bytesOut += length;
    this.sentMs = this.#dependencies.clock.monotonicMs();
    this.writer.sendTo(this.#output);
    const unsent = socket.writableLength;
    if (unsent > COUNTED_OUTPUT_BYTES || this.#unsentBytes > 0) this.#countUnsent(unsent);
    if (!this.isFlowing || unsent <= socket.writableHighWaterMark) return;
    if (unsent <= this.backlogBytesMax && !this.isReplyMemoryScarce) return;
    this.#state = 'backlogged';
    socket.setTimeout(limits.halfCommandMs);
  }

  /** Flushes buffered replies. Returns a promise if the caller must wait for output to drain. */
  flushAndAwaitDrain(): Promise<void> | undefined {
    this.send();
    const { clock, replyMemory, server } = this.#dependencies;
    // The results of queries do not count, because their replies may be waiting behind this reply.
    const isSpent = replyMemory.bytes - server.resultMemory.bytes >= replyMemory.bytesMax;
    if (this.#connection.isClosed || (this.isFlowing && !isSpent)) return undefined;
    return new Promise((resolve) => {
      if (this.isFlowing) clock.after(BUDGET_POLL_MS, resolve);
      else this.#onDrained = resolve;
    });
  }

  /** Whether a subscriber has too much unread output, with `heldBytes` still to be written. */
  isOverfull(heldBytes: number): boolean {
    const { replyMemory, server } = this.#dependencies;
    const bytes = heldBytes + this.waitingBytes;
    return (
      bytes > server.limits.outputBytesMax || (replyMemory.isSpent && bytes > this.backlogBytesMax)
    );
  }

  /** Checks whether a backlogged client, which has sent `bytesIn`, still extends its pipeline. */
  checkGrowth(nowMs: number, bytesIn: number): void {
    if (this.#state !== 'backlogged') return;
    const last = this.#lastGrowth;
    if (last === undefined || bytesIn - last.bytesIn >= PIPELINE_GROWTH_BYTES_MIN) {
      this.#lastGrowth = { atMs: nowMs, bytesIn };
    } else if (nowMs - last.atMs >= this.#dependencies.server.limits.halfCommandMs) {
      this.#state = 'stalled';
    }
  }

  /** Records that the socket holds no output, because it has drained or closed. */
  noteEmpty(): void {
    this.#state = 'flowing';
    this.#lastGrowth = undefined;
    this.#countUnsent(0);
    this.#onDrained?.();
  }

  #countUnsent(bytes: number): void {
    this.#dependencies.replyMemory.add(bytes - this.#unsentBytes);
    this.#unsentBytes = bytes;
  }
}

// Sends the messages of a subscription as server-sent events: `data: message,CHANNEL,TEXT`.
// Messages wait in a queue and are encoded as fast as the client reads. A client that falls too far
// behind is disconnected, as it is on the Redis port.

import type { OutgoingHttpHeaders } from 'node:http';
import type { FastifyReply } from 'fastify';
import { bytesOf, type Reply } from '../../../redis/commands/replies/reply.ts';
import { COPIED_BYTES_MAX } from '../../../redis/commands/replies/resp-writer.ts';
import { FREE_BYTES } from '../request-memory.ts';
import { type SharedResources, textPieces, UNBUFFERED_HEADERS } from '../response-body.ts';

/** Memory overhead of a queued message, in addition to its bytes. */
const MESSAGE_OVERHEAD_BYTES = 400;
const WRITE_CHARACTERS = 64 * 1024;
/**
 * An idle stream gets a comment at this interval, because proxies close a response that is silent
 * for 30 or 60 seconds. The write also reveals a client that has vanished.
 */
const HEARTBEAT_MS = 15_000;
const HEARTBEAT = ': keep-alive\n\n';

export class EventStream {
  readonly #reply: FastifyReply;
  readonly #shared: SharedResources;
  readonly #bytesMax: number;
  #queue: (readonly Reply[])[] = [];
  /**
   * Memory used by the messages that are queued or being sent. It counts towards the shared budget.
   */
  #bytes = 0;
  #isClosed = false;
  /** Resolves when a message arrives, the socket drains, or the stream is closed. */
  #change = Promise.withResolvers<void>();

  constructor(reply: FastifyReply, shared: SharedResources, bytesMax: number) {
    this.#reply = reply;
    this.#shared = shared;
    this.#bytesMax = bytesMax;
    reply.raw.on('drain', () => this.#change.resolve());
  }

  add(message: readonly Reply[]): void {
    if (this.#isClosed) return;
    const isBehind = this.#shared.memory.budget.isSpent && this.#bytes > FREE_BYTES;
    if (isBehind || this.#bytes > this.#bytesMax) {
      this.close();
      this.#reply.request.socket.destroy();
      return;
    }
    this.#charge(sizeOf(message));
    // Small buffers must be copied, because they are views of a receive buffer that is reused.
    const isView = (item: Reply) => Buffer.isBuffer(item) && item.length <= COPIED_BYTES_MAX;
    this.#queue.push(message.map((item) => (isView(item) ? Buffer.from(item as Buffer) : item)));
    this.#change.resolve();
  }

  /** Drops the queued messages and makes send() return. */
  close(): void {
    this.#charge(-this.#bytes);
    this.#isClosed = true;
    this.#queue = [];
    this.#change.resolve();
  }

  /** Sends the headers, `first`, and then the added messages until the stream is closed. */
  async send(first: readonly (readonly Reply[])[]): Promise<void> {
    const { raw } = this.#reply;
    this.#reply.header('content-type', 'text/event-stream').headers(UNBUFFERED_HEADERS).hijack();
    raw.writeHead(200, this.#reply.getHeaders() as OutgoingHttpHeaders);
    raw.write(first.flatMap((message) => [...eventPieces(message)]).join(''));
    while (!this.#isClosed) {
      if (this.#queue.length === 0) await this.#waitWithHeartbeats();
      else await this.#sendBatch(this.#queue.splice(0));
    }
    raw.end();
  }

  async #sendBatch(messages: readonly (readonly Reply[])[]): Promise<void> {
    const { raw } = this.#reply;
    let text = '';
    const flush = async () => {
      raw.write(text);
      text = '';
      while (raw.writableNeedDrain && !this.#isClosed) await this.#nextChange();
      await this.#shared.slices.next();
    };
    for (const message of messages) {
      for (const piece of eventPieces(message)) {
        text += piece;
        if (text.length >= WRITE_CHARACTERS) await flush();
        if (this.#isClosed) return;
      }
      this.#charge(-sizeOf(message));
    }
    await flush();
  }

  async #waitWithHeartbeats(): Promise<void> {
    const { raw } = this.#reply;
    const timer = setInterval(() => {
      if (!raw.writableNeedDrain) raw.write(HEARTBEAT);
    }, HEARTBEAT_MS);
    await this.#nextChange();
    clearInterval(timer);
  }

  async #nextChange(): Promise<void> {
    await this.#change.promise;
    this.#change = Promise.withResolvers();
  }

  #charge(bytes: number): void {
    this.#bytes += bytes;
    this.#shared.memory.budget.add(bytes);
  }
}

function sizeOf(message: readonly Reply[]): number {
  return bytesOf(message) + MESSAGE_OVERHEAD_BYTES;
}

/**
 * Encodes a message as an event. Every line gets a `data: ` prefix, so no text can end the event.
 */
export function* eventPieces(message: readonly Reply[]): Generator<string> {
  for (const [index, item] of message.entries()) {
    yield index === 0 ? 'data: ' : ',';
    let isAfterReturn = false;
    for (const text of Buffer.isBuffer(item) ? textPieces(item, 'utf8') : [String(item)]) {
      const rest = isAfterReturn && text.startsWith('\n') ? text.slice(1) : text;
      isAfterReturn = text.endsWith('\r');
      yield rest.replace(/\r\n|\r|\n/g, '\ndata: ');
    }
  }
  yield '\n\n';
}

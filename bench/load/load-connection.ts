// A connection of a load generator. It sends requests in batches, verifies every reply and records
// the outcome of each operation. The generator shares its cores with the servers, so a batch is one
// socket write and no request needs a promise.

import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { ReplyError, ReplyParser, type RespValue } from '../../src/tools/client/reply-parser.ts';
import type { LoadFigures } from './load-figures.ts';
import { command, type Request, WrongReply, wrongReply } from './request.ts';

export interface Endpoint {
  /** Loopback ports; the connections are spread evenly over them. */
  readonly ports: readonly number[];
  /** Appends `WAIT 1` to each batch that contains a write, and waits for its reply. */
  readonly waitsForReplica?: boolean;
}

interface Operation {
  readonly request: Request;
  readonly startMs: number;
  readonly figures: LoadFigures;
  /**
   * The operation's follow-up request or error. Undefined until the reply has arrived, and after a
   * correct final reply.
   */
  outcome: Request | ReplyError | WrongReply | undefined;
}

interface Batch {
  readonly operations: readonly Operation[];
  readonly hasWait: boolean;
}

const WAIT = command('WAIT', '1', '0');
/** All connections read into this buffer, and copy the bytes before they return. */
const READ_BUFFER = Buffer.alloc(256 * 1024);

export class LoadConnection {
  /** Called when a batch is complete, and when the connection closes. */
  onProgress: () => void = () => undefined;
  /** The number of operations that were added and are not complete. */
  pendingCount = 0;
  readonly #socket: Socket;
  readonly #waitsForReplica: boolean;
  #unsent: Operation[] = [];
  /** Batches that await replies, oldest first. */
  readonly #batches: Batch[] = [];
  /** The index in the oldest batch of the operation that the next reply belongs to. */
  #index = 0;
  /** The number of replies that this operation has received. */
  #replyCount = 0;
  #closeReason = 'no reply';

  static async openAll(endpoint: Endpoint, count: number): Promise<LoadConnection[]> {
    const { ports, waitsForReplica = false } = endpoint;
    const connections = Array.from({ length: count }, (_, index) => {
      return new LoadConnection(ports[index % ports.length] as number, waitsForReplica);
    });
    try {
      await Promise.all(connections.map((each) => once(each.#socket, 'connect')));
    } catch (error) {
      for (const each of connections) each.close();
      throw error;
    }
    return connections;
  }

  private constructor(port: number, waitsForReplica: boolean) {
    this.#waitsForReplica = waitsForReplica;
    const parser = new ReplyParser((reply) => this.#receive(reply));
    const callback = (length: number) => {
      parser.push(Buffer.from(READ_BUFFER.subarray(0, length)));
      return true;
    };
    const onread = { buffer: READ_BUFFER, callback };
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true, onread });
    this.#socket.on('error', (error) => {
      this.#closeReason = error.message;
    });
    this.#socket.once('close', () => {
      this.close();
      this.onProgress();
    });
  }

  get isClosed(): boolean {
    return this.#socket.destroyed;
  }

  /** Queues an operation for the next batch. Its latency counts from `startMs`. */
  add(request: Request, startMs: number, figures: LoadFigures): void {
    this.pendingCount += 1;
    this.#unsent.push({ request, startMs, figures, outcome: undefined });
  }

  flush(): void {
    const operations = this.#unsent;
    if (operations.length === 0) return;
    this.#unsent = [];
    let text = '';
    let hasWait = false;
    for (const { request } of operations) {
      text += request.text;
      hasWait ||= this.#waitsForReplica && request.isWrite;
    }
    this.#batches.push({ operations, hasWait });
    this.#socket.write(hasWait ? text + WAIT : text, 'latin1');
  }

  /** Counts all pending operations as unanswered. */
  close(): void {
    this.#socket.destroy();
    const sent = this.#batches.splice(0).flatMap(({ operations }) => operations);
    for (const [index, { request, figures }] of [...sent, ...this.#unsent.splice(0)].entries()) {
      figures.unanswered += 1;
      figures.lastError ||= this.#closeReason;
      if (index >= this.#index) request.onFailure?.();
    }
    this.pendingCount = 0;
  }

  #receive(reply: RespValue): void {
    const batch = this.#batches[0];
    if (batch === undefined) throw new Error(`received a reply without a request: ${reply}`);
    const operation = batch.operations[this.#index];
    if (operation === undefined) {
      this.#complete(batch, waitFailure(reply));
      return;
    }
    const { request } = operation;
    if (reply instanceof ReplyError) operation.outcome ??= reply;
    if (++this.#replyCount < (request.commandCount ?? 1)) return;
    if (operation.outcome === undefined) operation.outcome = verify(request, reply);
    else request.onFailure?.();
    this.#replyCount = 0;
    this.#index += 1;
    if (this.#index === batch.operations.length && !batch.hasWait) this.#complete(batch, undefined);
  }

  #complete({ operations }: Batch, writeFailure: ReplyError | WrongReply | undefined): void {
    this.#batches.shift();
    this.#index = 0;
    this.pendingCount -= operations.length;
    const nowMs = performance.now();
    for (const operation of operations) {
      const { request, startMs, figures } = operation;
      const outcome = (request.isWrite ? writeFailure : undefined) ?? operation.outcome;
      if (outcome === undefined) {
        figures.addDone(nowMs - startMs);
      } else if (outcome instanceof ReplyError) {
        figures.addError(outcome.text);
      } else if (outcome instanceof WrongReply) {
        figures.wrong += 1;
        figures.lastWrongReply = outcome.message;
      } else {
        this.add(outcome, startMs, figures);
      }
    }
    this.onProgress();
  }
}

function verify(request: Request, reply: RespValue): Request | WrongReply | undefined {
  try {
    return request.verify(reply);
  } catch (error) {
    if (error instanceof WrongReply) return error;
    throw error;
  }
}

function waitFailure(reply: RespValue): ReplyError | WrongReply | undefined {
  if (reply instanceof ReplyError) return reply;
  return typeof reply === 'number' && reply >= 1 ? undefined : wrongReply('WAIT', reply, '1 or 2');
}

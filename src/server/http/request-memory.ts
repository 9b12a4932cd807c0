// The memory budget for the bodies of all HTTP requests, and for values that wait to be sent. A
// body is charged as it arrives, so a client that announces a large body and sends nothing holds
// nothing. Only the batch of a load is charged at once, because its memory is taken in advance.

import type { Socket } from 'node:net';
import { finished } from 'node:stream/promises';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { SharedBudget } from '../../base/shared-budget.ts';
import { badRequest, Problem } from './problem.ts';

/** Total budget: enough for sixteen values of the maximum size. */
const IN_FLIGHT_BYTES_MAX = 256 * 1024 ** 2;
/**
 * A request may use this many bytes outside the budget, so large requests never starve small ones.
 */
export const FREE_BYTES = 64 * 1024;
/**
 * Number of tiny chunks allowed per body. Handling a chunk costs as much as a kilobyte of data, so
 * further chunks must reach a minimum average size.
 */
export const FREE_CHUNKS = 65_536;
const CHUNK_BYTES_MIN = 32;
const EMPTY: Buffer = Buffer.alloc(0);

export class RequestMemory {
  readonly budget: SharedBudget;

  constructor(bytesMax = IN_FLIGHT_BYTES_MAX) {
    this.budget = new SharedBudget(bytesMax);
  }

  /**
   * Reserves `bytes` until the response has finished. Throws OVERLOADED if the budget is exhausted.
   */
  reserve(reply: FastifyReply, bytes: number): void {
    if (bytes > FREE_BYTES && !this.tryReserve(reply, bytes)) throw memoryExhausted();
  }

  /** Like reserve(), for any size; returns false instead of throwing. */
  tryReserve(reply: FastifyReply, bytes: number): boolean {
    if (!this.budget.take(bytes)) return false;
    onResponseFinished(reply, () => this.budget.take(-bytes));
    return true;
  }

  /**
   * Reads the body of a request. Rejects with OVERLOADED immediately, but with BODY_TOO_LARGE only
   * at the end of the body, so that a client that asked to close the connection still sees the
   * error. The rest of a rejected body is read and discarded. The body is read into `memory` if
   * it fits, which the caller must then have reserved.
   */
  async readBody(request: FastifyRequest, reply: FastifyReply, memory = EMPTY): Promise<Buffer> {
    const { bodyLimit } = request.routeOptions;
    const declared = Number(request.headers['content-length'] ?? 0);
    let refusal = declared > bodyLimit ? bodyTooLarge(bodyLimit) : undefined;
    // The body is collected in one growing buffer, because a list of tiny chunks would take many
    // times their size.
    let body = memory;
    let length = 0;
    let chunks = 0;
    let received = 0;
    let reserved = 0;
    const resize = (capacity: number): boolean => {
      const charge = capacity > FREE_BYTES ? capacity : 0;
      if (!this.budget.take(charge - reserved)) return false;
      reserved = charge;
      const previous = body;
      body = Buffer.allocUnsafe(capacity);
      previous.copy(body, 0, 0, length);
      return true;
    };
    const overload = Promise.withResolvers<never>();
    request.raw.on('data', (chunk: Buffer) => {
      received += chunk.length;
      if (++chunks > FREE_CHUNKS + received / CHUNK_BYTES_MIN) request.socket.destroy();
      if (refusal !== undefined) return;
      const needed = length + chunk.length;
      const capacity = Math.min(Math.max(needed, 2 * body.length), declared || bodyLimit);
      if (needed > bodyLimit) refusal = bodyTooLarge(bodyLimit);
      else if (needed > body.length && !resize(capacity)) {
        refusal = memoryExhausted();
        overload.reject(refusal);
      }
      if (refusal === undefined) length += chunk.copy(body, length);
      else resize(0);
    });
    const arrival = finished(request.raw).catch(() => {
      throw badRequest(
        'the connection was closed before the end of the body',
        'Send the request again.',
      );
    });
    try {
      await Promise.race([arrival, overload.promise]);
    } finally {
      if (reserved > 0) onResponseFinished(reply, () => this.budget.take(-reserved));
    }
    if (refusal !== undefined) throw refusal;
    return body.subarray(0, length);
  }
}

/**
 * Waits for the end of a body that nobody has begun to read. An earlier response would reset the
 * connection of a client that asked to close it, and that client would not see the response.
 */
export async function discardUnreadBody({ raw }: FastifyRequest): Promise<void> {
  if (raw.readableFlowing === null) await Promise.allSettled([finished(raw.resume())]);
}

/** Maps each connection to its pending onResponseFinished() callbacks. */
const waitingBySocket = new WeakMap<Socket, Set<() => void>>();

/**
 * Calls `run` once, when the response has been sent or its client has disconnected, or immediately
 * if that has already happened. The `close` event is not enough, because a response that is queued
 * behind another one on the same connection never emits it.
 */
export function onResponseFinished({ raw, request }: FastifyReply, run: () => void): void {
  const { socket } = request.raw;
  if (raw.closed || socket.destroyed) {
    run();
    return;
  }
  const waiting = waitingBySocket.get(socket) ?? new Set();
  if (!waitingBySocket.has(socket)) {
    waitingBySocket.set(socket, waiting);
    socket.once('close', () => {
      for (const each of waiting) each();
    });
  }
  const finish = () => {
    if (waiting.delete(finish)) run();
  };
  waiting.add(finish);
  raw.setMaxListeners(0).once('close', finish);
}

export function memoryExhausted(): Problem {
  const message = "this node's memory budget for large requests and responses is exhausted";
  const fix = 'Retry in a second, or use another node; nothing was written.';
  return new Problem({ status: 503, code: 'OVERLOADED', message, fix });
}

function bodyTooLarge(bytesMax: number): Problem {
  const message = `the body is larger than ${bytesMax} bytes`;
  const fix = 'Split it into several requests; nothing was executed.';
  return new Problem({ status: 413, code: 'BODY_TOO_LARGE', message, fix });
}

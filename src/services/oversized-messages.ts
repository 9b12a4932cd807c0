// The words of a transaction may exceed what a frame holds, although its writes fit into an entry.
// The client's node then keeps the message and submits a reference, and the leader fetches the
// message in parts for each run.
//
//   reference   u8 3 │ varint node number │ varint id │ varint length
//   request     u8 21 │ varint id │ varint offset   → the next part; nothing if it was withdrawn

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import { KvorumError } from '../base/errors.ts';
import type { MaybePromise } from '../base/maybe-promise.ts';
import type { SharedBudget } from '../base/shared-budget.ts';
import {
  MESSAGE_KIND,
  type TransactionMessage,
} from '../commands/transactions/transaction-message.ts';
import type { Payload, Store } from '../node/store.ts';

export const MESSAGE_PART = 21;
const PART_BYTES = 4 * 1024 * 1024;
const PART_TIMEOUT_MS = 5_000;
const NOTHING = Buffer.alloc(0);
const FIX = 'Nothing was done. Retry the request, or send less at a time.';

export function isReference(payload: Payload): payload is Buffer {
  return payload instanceof Uint8Array && payload[0] === MESSAGE_KIND.oversized;
}

export class OversizedMessages {
  readonly #offered = new Map<number, Buffer>();

  /** Returns the reference to a message, which is kept until withdraw(). */
  offer(message: TransactionMessage, { servers }: Pick<Store, 'servers'>): Buffer {
    const bytes = message.encode();
    // The seed is random, so a reference from before a restart finds nothing.
    let id = message.seed;
    while (this.#offered.has(id)) id++;
    this.#offered.set(id, bytes);
    const w = new ByteWriter();
    w.u8(MESSAGE_KIND.oversized);
    w.varint(servers.number);
    w.varint(id);
    w.varint(bytes.length);
    return w.view();
  }

  withdraw(reference: Buffer): void {
    this.#offered.delete(readReference(reference).id);
  }

  /** Returns the response to the request of a leader. Throws BAD_BYTES. */
  respond(request: Buffer): Buffer {
    const r = new ByteReader(request, 1);
    const bytes = this.#offered.get(r.varint()) ?? NOTHING;
    const offset = r.varint();
    return bytes.subarray(offset, offset + PART_BYTES);
  }

  /**
   * Calls `run` with the message, which counts against `memory` meanwhile. Rejects with OVERLOADED.
   */
  async withMessage(
    reference: Buffer,
    { memory, servers }: Pick<Store, 'servers'> & { readonly memory: SharedBudget },
    run: (message: Buffer) => MaybePromise<Payload>,
  ): Promise<Payload> {
    const { id, length, node } = readReference(reference);
    if (node === servers.number) return await run(this.#offered.get(id) ?? throwUnavailable());
    if (!memory.take(length)) {
      throw new KvorumError(
        'OVERLOADED',
        `the leader has no memory for a transaction of ${length} bytes`,
        FIX,
      );
    }
    try {
      const message = Buffer.allocUnsafe(length);
      for (let offset = 0; offset < length; ) {
        const w = new ByteWriter();
        w.u8(MESSAGE_PART);
        w.varint(id);
        w.varint(offset);
        const part = await servers.request(node, w.view(), PART_TIMEOUT_MS);
        if (part === undefined || part.length === 0) throwUnavailable();
        offset += part.copy(message, offset);
      }
      return await run(message);
    } finally {
      memory.take(-length);
    }
  }
}

function readReference(reference: Buffer) {
  const r = new ByteReader(reference, 1);
  return { node: r.varint(), id: r.varint(), length: r.varint() };
}

function throwUnavailable(): never {
  throw new KvorumError(
    'OVERLOADED',
    'the leader did not receive a large transaction in time',
    FIX,
  );
}

// The words of a transaction may exceed what a frame holds, although its writes fit into an entry.
// The client's node then keeps the message and submits a reference, and the leader fetches the
// message in parts for each run.
//
//   reference   u8 3 │ varint node number │ varint id │ varint length

import { ByteReader, ByteWriter, NO_BYTES } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { SharedBudget } from '../../base/shared-budget.ts';
import type { ServerLink } from '../../cluster/node/server-link.ts';
import type { Store } from '../../cluster/node/store.ts';
import { REMAINING_BYTES } from '../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../dynamo/protocol/calls/peer-call.ts';
import { record, VARINT } from '../../dynamo/protocol/field-codec.ts';
import type { Payload } from '../../dynamo/protocol/payload.ts';
import {
  MESSAGE_KIND,
  type TransactionMessage,
} from '../commands/transactions/transaction-message.ts';

/** Returns the next part of a message, or no bytes if the message was withdrawn. */
export const FETCH_PART = new PeerCall('fetch-message-part', {
  request: record({ id: VARINT, offset: VARINT }),
  response: REMAINING_BYTES,
});
const PART_BYTES = 4 * 1024 * 1024;
const PART_TIMEOUT_MS = 5_000;
const FIX = 'Nothing was done. Retry the request, or send less at a time.';

export function isReference(payload: Payload): payload is Buffer {
  return payload instanceof Uint8Array && payload[0] === MESSAGE_KIND.oversized;
}

export class OversizedMessages {
  readonly #offered = new Map<number, Buffer>();

  constructor(servers: ServerLink) {
    servers.handle(FETCH_PART, ({ id, offset }) => {
      return this.#offered.get(id)?.subarray(offset, offset + PART_BYTES) ?? NO_BYTES;
    });
  }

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
      for (let offset = 0; offset < length;) {
        const request = FETCH_PART.encode({ id, offset });
        const part = await servers.request(node, request, PART_TIMEOUT_MS);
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

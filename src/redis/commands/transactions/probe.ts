// The transaction of a watcher (leader/blocking/key-watchers.ts). It replies with the
// number of blocked commands that a key could serve, and declines if that is 0.
//
//   u8 4 │ bytes key │ text need
//
// datatypes/needs.ts lists the needs.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { WaitedKey } from '../../../dynamo/protocol/execution.ts';
import type { Payload } from '../../../dynamo/protocol/payload.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { countServableCommands } from '../../../parts/datatypes/needs.ts';
import { onLeader } from '../access/collection-keys.ts';
import { type Call, DECLINED } from '../call.ts';
import type { Reply } from '../replies/reply.ts';
import { FLAG, MESSAGE_KIND, TransactionMessage } from './transaction-message.ts';
import { resultOf } from './transaction-result.ts';

/** The most commands that one probe wakes. The next probe wakes the others. */
const WOKEN_MAX = 1_024;
/** A probe reads its key like this command. */
const TYPE = Buffer.from('type');

export function encodeProbe({ key, need }: WaitedKey): Buffer {
  const w = new ByteWriter();
  w.u8(MESSAGE_KIND.probe);
  w.bytes(key);
  w.text(need);
  return w.view();
}

/** After an error, the commands run and get that error themselves. */
export function countServable(result: Payload): number {
  const { reply } = resultOf(result);
  return typeof reply === 'number' ? reply : WOKEN_MAX;
}

export class Probe extends TransactionMessage {
  readonly #waited: WaitedKey;

  /** Throws BAD_BYTES. */
  constructor(bytes: Buffer) {
    super();
    const r = new ByteReader(bytes, 1);
    this.#waited = { key: r.bytes(), need: r.text() };
    r.end();
    this.args = [TYPE, this.#waited.key];
    this.slot = slotOf(this.#waited.key);
    this.flags = FLAG.isWaiting;
  }

  run(call: Call): MaybePromise<Reply> {
    const handler = onLeader((_, keys) => {
      const { key, need } = this.#waited;
      const found = keys.updateAny(key);
      const count = countServableCommands(found instanceof Collection ? found : undefined, need);
      if (count === 0) throw DECLINED;
      return Math.min(count, WOKEN_MAX);
    });
    return handler(call);
  }
}

// The transaction of a watcher (replication/leader/blocking/key-watchers.ts). It replies with the
// number of blocked commands that a key could serve, and declines if that is 0.
//
//   u8 4 │ bytes key │ text need
//
// The needs are those of the blocking commands: `list`, `zset`, `after ID`, `group NAME` and
// `claim MS NAME`.

import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { Collection } from '../../datatypes/collection.ts';
import { findGroup } from '../../datatypes/streams/consumer-groups.ts';
import { MAX_ID, type StreamId } from '../../datatypes/streams/stream-id.ts';
import type { Stream } from '../../datatypes/streams/streams.ts';
import type { WaitedKey } from '../../protocol/execution.ts';
import type { Payload } from '../../protocol/payload.ts';
import { slotOf } from '../../ring/slot.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { type Call, DECLINED } from '../call.ts';
import type { Reply } from '../replies/reply.ts';
import { parseStrictId, streamOf } from '../streams/stream-arguments.ts';
import { FLAG, MESSAGE_KIND, TransactionMessage } from './transaction-message.ts';
import { resultOf } from './transaction-result.ts';

/** The most commands that one probe wakes. The next probe wakes the others. */
const WOKEN_MAX = 1_024;
/** A probe reads its key like this command. */
const TYPE = Buffer.from('type');
const GROUP_NEED = /^(group|claim \S+) /;
const ENTRY_NEED = 'after ';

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
      const count = countElements(call, keys, this.#waited);
      if (count === 0) throw DECLINED;
      return Math.min(count, WOKEN_MAX);
    });
    return handler(call);
  }
}

function countElements(call: Call, keys: CollectionKeys, { key, need }: WaitedKey): number {
  const found = keys.updateAny(key);
  const collection = found instanceof Collection ? found : undefined;
  const stream = collection?.type === 'stream' ? streamOf(call, collection) : undefined;
  if (GROUP_NEED.test(need)) {
    const group = stream && findGroup(stream, Buffer.from(need.replace(GROUP_NEED, ''), 'latin1'));
    // All consumers get an error if their stream or group is gone.
    return group === undefined ? WOKEN_MAX : countEntries(group.stream, group.position.lastId);
  }
  if (need.startsWith(ENTRY_NEED)) {
    const after = parseStrictId(Buffer.from(need.slice(ENTRY_NEED.length)));
    return stream !== undefined && countEntries(stream, after) > 0 ? WOKEN_MAX : 0;
  }
  return collection?.type === need ? collection.count : 0;
}

function countEntries(stream: Stream, after: StreamId): number {
  return stream.select({ first: after + 1n, last: MAX_ID, count: WOKEN_MAX }, false).count;
}

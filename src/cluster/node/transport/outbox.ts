// Collects the messages for one node during an event-loop tick into one frame. A large frame is
// sent before the tick ends, so that it does not delay other messages.

import { ByteWriter } from '../../../base/bytes.ts';
import { FRAME_BYTES_MAX } from '../../../base/host/host.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import {
  type DiskStates,
  reserveDiskStates,
  setDiskStates,
} from '../../../dynamo/protocol/disk-state.ts';
import type { Reply } from '../../../dynamo/protocol/messages/messages.ts';
import {
  FRAME_HEADER_BYTES_MAX,
  reserveClusterTime,
  type SenderIdentity,
  setClusterTime,
  setTime,
  writeHeader,
} from '../../../dynamo/protocol/wire/wire.ts';
import type { ClusterMap } from '../cluster-map.ts';

/** Size at which a frame is sent early. Beyond it, sharing a frame saves nothing. */
const FULL_BYTES = 64 * 1024;
/** The buffer of a frame larger than this is not reused for the next frame. */
const REUSED_BUFFER_BYTES_MAX = 1024 * 1024;

/** The longest message that add() accepts: a frame that is not full has room for one more. */
export const MESSAGE_BYTES_MAX = FRAME_BYTES_MAX - FULL_BYTES - FRAME_HEADER_BYTES_MAX;

export function refuseTooLarge(bytes: number): Reply {
  const why = `a message of ${bytes} bytes exceeds the limit of the other node`;
  const fix = 'Request less at a time, or split the value over several keys.';
  return { kind: 'refused', code: 'VALUE_TOO_LARGE', why, fix };
}

type TimeSource = Pick<ClusterMap, 'erasableMs'>;

export class Outbox {
  readonly #sender: SenderIdentity;
  readonly #map: TimeSource;
  #frame = new ByteWriter(1024);
  /** The offset of the disk states in the frame. */
  #diskStatesAt = 0;
  /** The offset of the cluster time in the frame. */
  #clusterTimeAt = 0;

  constructor(sender: SenderIdentity, map: TimeSource) {
    this.#map = map;
    this.#sender = sender;
  }

  get isEmpty(): boolean {
    return this.#frame.length === 0;
  }

  get isFull(): boolean {
    return this.#frame.length >= FULL_BYTES;
  }

  /** Copies the content of `message` into the frame. */
  add(message: ByteWriter): void {
    if (this.#frame.length === 0) this.#begin(this.#sender);
    this.#frame.append(message);
  }

  /** Like add(), for a message that has waited. All messages of a frame have the same epoch. */
  addRouted(message: Buffer, epoch: number): void {
    if (this.#frame.length === 0) this.#begin({ ...this.#sender, epoch });
    this.#frame.raw(message);
  }

  #begin(sender: SenderIdentity): void {
    writeHeader(this.#frame, sender);
    this.#diskStatesAt = reserveDiskStates(this.#frame);
    this.#clusterTimeAt = reserveClusterTime(this.#frame);
  }

  /** Returns the finished frame, valid until the next add(). The outbox must not be empty. */
  take(time: HybridTime, diskStates: DiskStates): Buffer {
    setTime(this.#frame, time);
    const frame = this.#frame.view();
    setDiskStates(frame, this.#diskStatesAt, diskStates);
    setClusterTime(frame, this.#clusterTimeAt, this.#map.erasableMs());
    if (frame.length > REUSED_BUFFER_BYTES_MAX) this.#frame = new ByteWriter(1024);
    else this.#frame.clear();
    return frame;
  }
}

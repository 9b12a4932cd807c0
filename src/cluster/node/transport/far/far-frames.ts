// Builds the frames for members of other data centers, and puts them into envelopes
// (protocol/wire/envelope.ts).

import { ByteWriter, copyUnpooled } from '../../../../base/bytes.ts';
import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import {
  countFragments,
  tryWriteCompressed,
  WHOLE_BYTES_MAX,
  writeFragment,
} from '../../../../dynamo/protocol/wire/envelope.ts';
import { type SenderIdentity, writeMessage } from '../../../../dynamo/protocol/wire/wire.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import { Outbox } from '../outbox.ts';

export interface FarFramesDependencies {
  readonly map: ClusterMap;
  readonly sender: SenderIdentity;
  /** Finishes the frame of an outbox. */
  readonly takeFrame: (outbox: Outbox, receiver: MemberIndex) => Buffer;
  readonly nextRequestId: () => number;
}

/** A frame that leaves in one or more parts. */
export interface OutgoingFrame {
  partsLeft: number;
  /** Returns the next part, which is valid until a part of any frame is taken or built. */
  takePart(): Buffer;
}

export class FarFrames {
  readonly #dependencies: FarFramesDependencies;
  readonly #outbox: Outbox;
  readonly #fragment = new ByteWriter();
  readonly #compressed = new ByteWriter();

  constructor(dependencies: FarFramesDependencies) {
    this.#dependencies = dependencies;
    this.#outbox = new Outbox(dependencies.sender, dependencies.map);
  }

  /** `epoch` is the epoch by which the messages were routed, however long they have waited. */
  build(receiver: MemberIndex, messages: readonly Buffer[], epoch: number): OutgoingFrame {
    const { nextRequestId, takeFrame } = this.#dependencies;
    for (const message of messages) this.#outbox.addRouted(message, epoch);
    const frame = takeFrame(this.#outbox, receiver);
    if (frame.length > WHOLE_BYTES_MAX) {
      return this.#cut(copyUnpooled(frame), nextRequestId());
    }
    const whole = {
      partsLeft: 1,
      takePart: () => {
        whole.partsLeft = 0;
        return this.#compress(frame);
      },
    };
    return whole;
  }

  /** Returns a frame with a request that every release answers at once. */
  buildPing(receiver: MemberIndex, requestId: number): Buffer {
    const w = this.#fragment;
    w.clear();
    writeMessage(w, { kind: 'request', requestId, request: { kind: 'read-clock' } });
    this.#outbox.add(w);
    return this.#dependencies.takeFrame(this.#outbox, receiver);
  }

  #cut(frame: Buffer, id: number): OutgoingFrame {
    const count = countFragments(frame.length);
    const fragments = {
      partsLeft: count,
      takePart: () => {
        this.#fragment.clear();
        writeFragment(this.#fragment, frame, { id, index: count - fragments.partsLeft });
        fragments.partsLeft -= 1;
        return this.#compress(this.#fragment.view());
      },
    };
    return fragments;
  }

  #compress(bytes: Buffer): Buffer {
    this.#compressed.clear();
    return tryWriteCompressed(this.#compressed, bytes) ? this.#compressed.view() : bytes;
  }
}

// Admits and measures the single reads and writes of this node's clients, and passes them to the
// coordinator.

import { KvorumError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { carriedBytesOf, valueBytesOf } from '../../dynamo/admission/admission.ts';
import { createEditQueue } from '../../dynamo/admission/growing-edits.ts';
import type { Meters } from '../../dynamo/admission/request-meter.ts';
import type {
  GetOutcome,
  GetRequest,
  IssuedWrite,
  WriteOutcome,
} from '../../dynamo/protocol/request.ts';
import type { Coordinator } from '../../dynamo/replication/coordinator/coordinator.ts';
import type { ClusterMap } from './cluster-map.ts';
import { MESSAGE_BYTES_MAX } from './transport/outbox.ts';

/** Maximum size of a message apart from its value: the key and the causal context. */
const MESSAGE_OVERHEAD_BYTES = 64 * 1024;

export class KeyRequests {
  readonly #meters: Meters;
  readonly #map: ClusterMap;
  readonly #coordinator: Coordinator;
  readonly #growingEdits = createEditQueue();

  constructor(meters: Meters, map: ClusterMap, coordinator: Coordinator) {
    this.#meters = meters;
    this.#map = map;
    this.#coordinator = coordinator;
  }

  get(request: GetRequest): MaybePromise<GetOutcome> {
    return this.#meters.gets.measure(0, () => this.#coordinator.get(request));
  }

  write(request: IssuedWrite): MaybePromise<WriteOutcome> {
    const carried = carriedBytesOf(request);
    const bytes = valueBytesOf(request);
    return this.#meters.puts.measure(carried, () => {
      this.#refuseTooLarge(bytes);
      // A command of a stream must not wait here, because later commands would overtake it.
      if (bytes === carried || request.stream) return this.#coordinator.write(request);
      return this.#growingEdits.run(bytes, () => this.#coordinator.write(request));
    });
  }

  /** Rejects a write before it is applied anywhere if its copies would not fit in a message. */
  #refuseTooLarge(bytes: number): void {
    const bytesMax = MESSAGE_BYTES_MAX - MESSAGE_OVERHEAD_BYTES;
    if (bytes <= bytesMax || this.#map.present.length === 1) return;
    const message = `the write has ${bytes} bytes, but nodes can exchange at most ${bytesMax}`;
    const fix = 'Nothing was written. Write less at a time, or split the value over several keys.';
    throw new KvorumError('VALUE_TOO_LARGE', message, fix);
  }
}

// Limits the bytes that are under way to one member of another data center. Bytes that a socket has
// taken can be neither overtaken nor withdrawn, so it gets little more than keeps the link busy:
// the delivery rate times the round-trip time. Both are measured from acknowledgements.
//
// While the link has room, a full window comes back within one round trip, and the window grows by
// its headroom. When queues build up, the measured rate stops growing, and so does the window. The
// headroom of clients is larger than that of background work, which therefore yields even to the
// clients of other nodes.
//
// Sources: Cardwell et al.: "BBR: Congestion-Based Congestion Control" (ACM Queue, 2016), and
// RFC 6817 (LEDBAT).

import type { Priority } from '../../../../dynamo/protocol/peers.ts';

const SIZE_BYTES = { min: 32 * 1024, max: 16 * 1024 * 1024 };
/** The window covers this many round trips, and the time for which a busy process may not read. */
const HEADROOM = { roundTrips: 1.5, ms: 20 };
/** The limit of each priority. Urgent messages need not wait for the window to grow. */
const LIMITS = {
  urgent: { windows: 2, extraBytes: 1024 * 1024 },
  deferred: { windows: 1.5, extraBytes: 32 * 1024 },
  background: { windows: 1, extraBytes: 0 },
} as const;
/** The share by which a measurement moves an estimate, unless it shows a higher rate. */
const SAMPLE_WEIGHT = 1 / 4;

/** The state of the window at the time at which a frame was sent. */
export interface Departure {
  readonly sentMs: number;
  /** The total of the bytes that had been sent, including the frame. */
  readonly sentBytes: number;
  readonly acknowledgedBytes: number;
  /** Whether so little was ahead of the frame that its delay is the round-trip time. */
  readonly isFirst: boolean;
  /** Whether the window was so full that a low rate is the fault of the link. */
  readonly isLimited: boolean;
}

export class SendWindow {
  #sentBytes = 0;
  #acknowledgedBytes = 0;
  #bytesPerMs = 0;
  #roundTripMs: number | undefined;

  get bytesInFlight(): number {
    return this.#sentBytes - this.#acknowledgedBytes;
  }

  get bytesPerMs(): number {
    return this.#bytesPerMs;
  }

  /** The round-trip time without queues; undefined until the first acknowledgement. */
  get roundTripMs(): number | undefined {
    return this.#roundTripMs;
  }

  get #sizeBytes(): number {
    const coveredMs = HEADROOM.roundTrips * (this.#roundTripMs ?? 0) + HEADROOM.ms;
    return Math.min(SIZE_BYTES.max, Math.max(SIZE_BYTES.min, this.#bytesPerMs * coveredMs));
  }

  hasRoomFor(priority: Priority): boolean {
    const { windows, extraBytes } = LIMITS[priority];
    return this.bytesInFlight < windows * this.#sizeBytes + extraBytes;
  }

  recordSent(bytes: number, nowMs: number): Departure {
    const isFirst = this.bytesInFlight < SIZE_BYTES.min / 2;
    this.#sentBytes += bytes;
    return {
      sentMs: nowMs,
      sentBytes: this.#sentBytes,
      acknowledgedBytes: this.#acknowledgedBytes,
      isFirst,
      isLimited: this.bytesInFlight >= this.#sizeBytes,
    };
  }

  /**
   * Records that a frame and all earlier frames have left the link. `isPrompt` says that the member
   * has answered at once. Any other answer may have waited for a disk, and proves no slowness.
   */
  recordAcknowledged(departure: Departure, nowMs: number, isPrompt: boolean): void {
    const newBytes = departure.sentBytes - this.#acknowledgedBytes;
    this.#acknowledgedBytes = departure.sentBytes;
    const tookMs = Math.max(1, nowMs - departure.sentMs);
    const knownMs = this.#roundTripMs ?? (isPrompt ? tookMs : undefined);
    if (knownMs !== undefined && (tookMs < knownMs || (isPrompt && departure.isFirst))) {
      // The limit keeps one stop of the link from counting as distance.
      this.#roundTripMs = knownMs + SAMPLE_WEIGHT * (Math.min(tookMs, 2 * knownMs) - knownMs);
    } else this.#roundTripMs = knownMs;
    const rate = (departure.sentBytes - departure.acknowledgedBytes) / tookMs;
    if (rate > this.#bytesPerMs) this.#bytesPerMs = rate;
    else if (isPrompt && departure.isLimited) {
      const weight = SAMPLE_WEIGHT * Math.min(1, newBytes / this.#sizeBytes);
      this.#bytesPerMs += weight * (rate - this.#bytesPerMs);
    }
  }
}

// The link from one data center to another, in one direction. All connections between their nodes
// share its bandwidth. As with TCP, each connection has its own queue and gets an equal share, so a
// small frame waits for the backlog of its own connection, but not for that of another.
//
// The link can stop for a while. Its connections stay open, and it carries their backlog later.
// A connection that ends takes its backlog with it. Slow start and packet loss are not modeled.

import type { SimEvents } from './sim-events.ts';

export interface LongLinkQuality {
  /** The delay in one direction. */
  readonly delayMs: number;
  /** The bandwidth in one direction; unlimited by default. */
  readonly bytesPerSecond?: number;
}

/** A connection whose frames cross the link. */
export interface Flow {
  /** Whether the connection has ended, so that its queued frames are dropped. */
  readonly hasEnded: boolean;
}

interface QueuedFrame {
  bytesLeft: number;
  readonly onSent: () => void;
}

interface Backlog {
  bytes: number;
  readonly frames: QueuedFrame[];
}

/** A connection sends for this long in its turn, but at least one packet. */
const TURN_MS = 1;
const PACKET_BYTES = 1_460;

export class SimLongLink {
  /** May change while the world runs. */
  quality: LongLinkQuality;
  /** The bytes that have crossed the link, including gossip and probes. */
  bytesCrossed = 0;
  readonly #events: SimEvents;
  readonly #name: string;
  /** The connections that have queued frames, in the order of their turns. */
  readonly #backlogs = new Map<Flow, Backlog>();
  #isStopped = false;
  #isSending = false;

  constructor(events: SimEvents, name: string, quality: LongLinkQuality) {
    this.#events = events;
    this.#name = name;
    this.quality = quality;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** The bytes that the nodes have sent and that wait for the link. */
  get bytesQueued(): number {
    return this.#backlogs.keys().reduce((sum, flow) => sum + this.bytesQueuedBy(flow), 0);
  }

  bytesQueuedBy(flow: Flow): number {
    return flow.hasEnded ? 0 : (this.#backlogs.get(flow)?.bytes ?? 0);
  }

  stop(): void {
    this.#isStopped = true;
    this.#events.note(`stop ${this.#name}`);
  }

  resume(): void {
    if (!this.#isStopped) return;
    this.#isStopped = false;
    this.#events.note(`resume ${this.#name}`);
    this.#sendNext();
  }

  /** Queues a frame, and calls `onSent` when its last byte has left. The delay follows. */
  enqueue(flow: Flow, bytes: number, onSent: () => void): void {
    const backlog = this.#backlogs.get(flow) ?? { bytes: 0, frames: [] };
    this.#backlogs.set(flow, backlog);
    backlog.bytes += bytes;
    backlog.frames.push({ bytesLeft: bytes, onSent });
    this.#sendNext();
  }

  #sendNext(): void {
    for (const [flow, backlog] of this.#backlogs) {
      if (this.#isSending || this.#isStopped) return;
      const { bytesPerSecond = Number.POSITIVE_INFINITY } = this.quality;
      const bytesPerMs = bytesPerSecond / 1_000;
      const turnBytes = Math.max(PACKET_BYTES, Math.floor(TURN_MS * bytesPerMs));
      const bytes = Math.min(backlog.bytes, turnBytes);
      if (flow.hasEnded || bytesPerMs === Number.POSITIVE_INFINITY) {
        this.#finishTurn(flow, backlog, bytes);
        continue;
      }
      this.#isSending = true;
      this.#events.afterWithoutDraw(bytes / bytesPerMs, `${this.#name} carries ${bytes}`, () => {
        this.#isSending = false;
        this.#finishTurn(flow, backlog, bytes);
        this.#sendNext();
      });
    }
  }

  #finishTurn(flow: Flow, backlog: Backlog, bytes: number): void {
    this.#backlogs.delete(flow);
    if (flow.hasEnded) return;
    this.bytesCrossed += bytes;
    backlog.bytes -= bytes;
    let unspent = bytes;
    let sentCount = 0;
    for (const frame of backlog.frames) {
      const part = Math.min(frame.bytesLeft, unspent);
      frame.bytesLeft -= part;
      unspent -= part;
      if (frame.bytesLeft > 0) break;
      sentCount += 1;
    }
    const sent = backlog.frames.splice(0, sentCount);
    if (backlog.frames.length > 0) this.#backlogs.set(flow, backlog);
    for (const { onSent } of sent) onSent();
  }
}

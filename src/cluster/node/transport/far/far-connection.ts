// The messages for one member of another data center. They wait in a queue for each priority until
// the window (send-window.ts) has room, and are in flight until the member has acknowledged them:
//
//   queued ──► in flight ──► crossed
//      │           │
//      └───────────┴───────► dropped: it has waited too long, or the member is gone
//
// A connection delivers frames in order. So a reply to any request acknowledges all earlier frames:
// they have arrived, or never will. Where replies may be rare or late, a ping follows the frames.

import type { MemberIndex } from '../../../../dynamo/protocol/addressing.ts';
import type { Priority } from '../../../../dynamo/protocol/peers.ts';
import { FRAGMENT_BYTES } from '../../../../dynamo/protocol/wire/envelope.ts';
import type { ClusterMap } from '../../cluster-map.ts';
import type { FarFrames, OutgoingFrame } from './far-frames.ts';
import { type Departure, SendWindow } from './send-window.ts';

/** A ping follows after this many bytes, so every full window contains a ping. */
const PING_BYTES = 16 * 1024;
/** An acknowledgement is late after this many round trips, but no sooner than `msMin`. */
const LATE = { roundTrips: 2, msMin: 40 };
/** Other connections may have the link for this long between two acknowledgements. */
const WORKING_MS = 900;
const ROUND_TRIP_MS_UNKNOWN = 200;
/** The rate that is assumed for a link until it has shown more: 400 kbit/s. */
const BYTES_PER_MS_MIN = 50;
/** Approximately what a queued message keeps in memory besides its bytes. */
const OVERHEAD_BYTES = 2 * 1024;

const PRIORITIES = ['urgent', 'deferred', 'background'] as const;

export interface FarMessage {
  readonly bytes: Buffer;
  readonly priority: Priority;
  /** The epoch of the topology by which the message was routed. */
  readonly epoch: number;
  /** The monotonic time at which the message is dropped if it is still queued. */
  readonly expiresMs: number;
  /** Undefined for a reply. */
  readonly requestId?: number;
  /** If defined, the member is pinged until it has acknowledged the message. */
  readonly onCrossed?: (() => void) | undefined;
  readonly onDropped?: () => void;
}

export interface FarConnectionDependencies {
  readonly map: ClusterMap;
  readonly frames: FarFrames;
  readonly send: (member: MemberIndex, frame: Buffer) => void;
  readonly nextRequestId: () => number;
}

/** What remains of a message that has left, so that its bytes are free. */
type SentMessage = Pick<FarMessage, 'requestId' | 'onCrossed' | 'onDropped'>;

interface Queue {
  messages: FarMessage[];
  /** The memory that the messages hold, including those of `current`. */
  memoryBytes: number;
  /** The frame of which some fragments have left. */
  current: { readonly frame: OutgoingFrame; readonly messages: FarMessage[] } | undefined;
}

/** A frame, a fragment or a ping that is in flight. */
interface Flight {
  readonly departure: Departure;
  readonly bytes: number;
  /** The messages that end with it. */
  readonly messages: readonly SentMessage[];
  pingId: number | undefined;
}

export class FarConnection {
  readonly member: MemberIndex;
  /** The monotonic time at which the latest acknowledged frame was sent. */
  answeredMs = Number.NEGATIVE_INFINITY;
  readonly #dependencies: FarConnectionDependencies;
  readonly #queues = { urgent: createQueue(), deferred: createQueue(), background: createQueue() };
  #window = new SendWindow();
  readonly #flights: Flight[] = [];
  /** The flights by the ids of their requests and pings. */
  readonly #flightsById = new Map<number, Flight>();
  /** The flights that must be acknowledged: pings, and messages with `onCrossed`. */
  readonly #awaited: Flight[] = [];
  #unpingedBytes = 0;
  #pingedMs = Number.NEGATIVE_INFINITY;
  #acknowledgedMs = Number.NEGATIVE_INFINITY;

  constructor(dependencies: FarConnectionDependencies, member: MemberIndex) {
    this.#dependencies = dependencies;
    this.member = member;
  }

  /** The bytes that are queued or must yet be acknowledged. */
  get backlogBytes(): number {
    const queued = PRIORITIES.reduce((sum, priority) => {
      const { current, memoryBytes, messages } = this.#queues[priority];
      const count = messages.length + (current?.messages.length ?? 0);
      return sum + memoryBytes - count * OVERHEAD_BYTES;
    }, 0);
    return queued + (this.#awaited.length > 0 ? this.#window.bytesInFlight : 0);
  }

  /** The monotonic time since which an acknowledgement is awaited; Infinity if none is. */
  get silentSinceMs(): number {
    const sentMs = this.#awaited[0]?.departure.sentMs ?? Number.POSITIVE_INFINITY;
    return Math.max(sentMs, this.#acknowledgedMs);
  }

  /** The time within which a member that keeps up acknowledges the next frame. */
  get dueMs(): number {
    const { detector } = this.#dependencies.map.gossip;
    const roundTripMs = this.#window.roundTripMs ?? detector.answerMs(this.member);
    const lateMs = LATE.roundTrips * (roundTripMs ?? ROUND_TRIP_MS_UNKNOWN);
    const bytesPerMs = Math.max(BYTES_PER_MS_MIN, this.#window.bytesPerMs / 2);
    return Math.max(LATE.msMin, lateMs) + (this.#awaited[0]?.bytes ?? 0) / bytesPerMs;
  }

  /** Whether the member has lately acknowledged frames, none of which was sent after `sentMs`. */
  isWorkingOff(sentMs: number, nowMs: number): boolean {
    return this.answeredMs <= sentMs && nowMs - this.#acknowledgedMs < WORKING_MS + this.dueMs;
  }

  memoryBytesOf(priority: Priority): number {
    return this.#queues[priority].memoryBytes;
  }

  hasRoomFor(priority: Priority): boolean {
    return this.#window.hasRoomFor(priority);
  }

  add(message: FarMessage): void {
    const queue = this.#queues[message.priority];
    queue.messages.push(message);
    queue.memoryBytes += memoryBytesOf(message);
  }

  /** Withdraws those of the requests that are still queued. No callback is called. */
  withdraw(requestIds: ReadonlySet<number | undefined>): void {
    this.#remove(({ requestId }) => requestIds.has(requestId));
  }

  /** Sends a frame or a fragment from a queue that is not empty. Returns its size. */
  sendNext(priority: Priority, nowMs: number): number {
    const queue = this.#queues[priority];
    const { frame, messages } = (queue.current ??= this.#beginFrame(queue));
    const part = frame.takePart();
    const { length } = part;
    this.#dependencies.send(this.member, part);
    const ended = frame.partsLeft === 0 ? messages : [];
    if (frame.partsLeft === 0) queue.current = undefined;
    for (const message of ended) queue.memoryBytes -= memoryBytesOf(message);
    this.#unpingedBytes += length;
    const sent = ended.map(({ requestId, onCrossed, onDropped }) => {
      return { requestId, onCrossed, onDropped } as SentMessage;
    });
    this.#addFlight({ bytes: length, messages: sent }, nowMs, this.#unpingedBytes >= PING_BYTES);
    return length;
  }

  /** Makes `answeredMs` reach `sinceMs`, if the member responds. Call it until then. */
  pingUnlessAnswered(sinceMs: number, nowMs: number): void {
    if (nowMs < sinceMs || this.answeredMs >= sinceMs) return;
    if (this.#pingedMs < sinceMs || this.#awaited.length === 0) this.#ping(nowMs);
  }

  /** Handles the id of a reply. Returns whether it acknowledges any frame. */
  acknowledge(requestId: number, nowMs: number): boolean {
    const last = this.#flightsById.get(requestId);
    if (last === undefined) return false;
    this.#window.recordAcknowledged(last.departure, nowMs, requestId === last.pingId);
    this.answeredMs = last.departure.sentMs;
    this.#acknowledgedMs = nowMs;
    for (const flight of this.#flights.splice(0, this.#flights.indexOf(last) + 1)) {
      if (flight === this.#awaited[0]) this.#awaited.shift();
      if (flight.pingId !== undefined) this.#flightsById.delete(flight.pingId);
      for (const { requestId: id, onCrossed } of flight.messages) {
        if (id !== undefined && this.#flightsById.get(id) === flight) this.#flightsById.delete(id);
        onCrossed?.();
      }
    }
    return true;
  }

  /** Drops the expired messages, and repeats a ping that may have been lost. */
  sweep(nowMs: number): void {
    const hasExpired = ({ expiresMs }: FarMessage) => expiresMs <= nowMs;
    for (const { onDropped } of this.#remove(hasExpired)) onDropped?.();
    if (nowMs - Math.max(this.silentSinceMs, this.#pingedMs) >= this.dueMs) this.#ping(nowMs);
  }

  /** Drops all messages, because the connection has broken or the member is down. */
  reset(): void {
    const dropped = this.#flights.splice(0).flatMap(({ messages }) => messages);
    for (const priority of PRIORITIES) {
      const { current, messages } = this.#queues[priority];
      for (const message of [...(current?.messages ?? []), ...messages]) dropped.push(message);
      this.#queues[priority] = createQueue();
    }
    this.#flightsById.clear();
    this.#awaited.length = 0;
    this.#unpingedBytes = 0;
    this.#window = new SendWindow();
    for (const { onDropped } of dropped) onDropped?.();
  }

  #beginFrame(queue: Queue) {
    const { epoch } = queue.messages[0] as FarMessage;
    let count = 0;
    let bytes = 0;
    for (const message of queue.messages) {
      bytes += message.bytes.length;
      if (count > 0 && (bytes > FRAGMENT_BYTES || message.epoch !== epoch)) break;
      count += 1;
    }
    const messages = queue.messages.splice(0, count);
    const contents = messages.map((message) => message.bytes);
    return { frame: this.#dependencies.frames.build(this.member, contents, epoch), messages };
  }

  #ping(nowMs: number): void {
    this.#addFlight({ bytes: 0, messages: [] }, nowMs, true);
  }

  #addFlight(content: Pick<Flight, 'bytes' | 'messages'>, nowMs: number, isPinged: boolean): void {
    const { frames, nextRequestId, send } = this.#dependencies;
    const departure = this.#window.recordSent(content.bytes, nowMs);
    const pingId = isPinged ? nextRequestId() : undefined;
    const flight = { ...content, departure, pingId };
    this.#flights.push(flight);
    for (const { requestId } of content.messages) {
      if (requestId !== undefined) this.#flightsById.set(requestId, flight);
    }
    const isAwaited = isPinged || content.messages.some(({ onCrossed }) => onCrossed !== undefined);
    if (isAwaited) this.#awaited.push(flight);
    if (pingId === undefined) return;
    this.#flightsById.set(pingId, flight);
    this.#unpingedBytes = 0;
    this.#pingedMs = nowMs;
    send(this.member, frames.buildPing(this.member, pingId));
  }

  #remove(isRemoved: (message: FarMessage) => boolean): FarMessage[] {
    const removed: FarMessage[] = [];
    for (const priority of PRIORITIES) {
      const queue = this.#queues[priority];
      if (!queue.messages.some(isRemoved)) continue;
      for (const message of queue.messages.filter(isRemoved)) {
        queue.memoryBytes -= memoryBytesOf(message);
        removed.push(message);
      }
      queue.messages = queue.messages.filter((message) => !isRemoved(message));
    }
    return removed;
  }
}

function createQueue(): Queue {
  return { messages: [], memoryBytes: 0, current: undefined };
}

function memoryBytesOf({ bytes }: FarMessage): number {
  return bytes.length + OVERHEAD_BYTES;
}

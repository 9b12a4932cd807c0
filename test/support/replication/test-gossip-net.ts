// Many gossip cores on one virtual clock, connected by a network that loses, duplicates and delays
// messages as configured. Used by the tests of membership and by `npm run bench -- gossip`. One
// seed determines the whole run.

import { GOSSIP_TICK_MS, Gossip, type Outgoing } from '../../../src/dynamo/membership/gossip.ts';
import {
  type GossipMessage,
  heartbeatBytes,
  IDLE,
  type Load,
  MESSAGE_OVERHEAD_BYTES,
  stampBytes,
} from '../../../src/dynamo/membership/gossip-message.ts';
import type { GossipPreset } from '../../../src/dynamo/membership/gossip-preset.ts';

export interface GossipNetOptions {
  readonly nodes: number;
  readonly preset: GossipPreset;
  /** Returns a random integer from 0 to `below` - 1. */
  readonly rng: (below: number) => number;
  /** Fractions of all messages, 0 … 1. */
  readonly lossRate?: number;
  readonly duplicateRate?: number;
  /** Maximum message delay in whole milliseconds, below RING_BUFFER_MS. */
  readonly delayMsMax?: number;
  /** The load that each node reports; idle by default. */
  readonly load?: Load;
}

/** Size of the ring buffer for messages in flight, with one slot for each millisecond. */
const RING_BUFFER_MS = 1_024;

/** Resolution of the random fractions. */
const RANDOM_RESOLUTION = 1_000_000;

export class GossipNet {
  readonly nodes: (Gossip | undefined)[] = [];
  /** Number of bytes sent, by node. */
  readonly bytes: Float64Array;
  readonly #options: GossipNetOptions;
  readonly #slots: (() => void)[][] = Array.from({ length: RING_BUFFER_MS }, () => []);
  /** When each node ticks next. */
  readonly #ticksMs: number[] = [];
  readonly #cuts = new Set<string>();
  nowMs = 0;

  constructor(options: GossipNetOptions) {
    this.#options = options;
    this.bytes = new Float64Array(options.nodes);
    for (let index = 0; index < options.nodes; index++) {
      this.#ticksMs.push(options.rng(GOSSIP_TICK_MS));
      this.start(index, 1);
    }
  }

  start(index: number, generation: number): void {
    const { nodes, preset, rng } = this.#options;
    this.nodes[index] = new Gossip({
      members: Array.from({ length: nodes }, (_, member) => 1_000 + member),
      self: index,
      generation,
      epoch: 1,
      preset,
      rng,
      nowMs: this.nowMs,
    });
  }

  /** Stops a node without a leave message and without breaking its connections. */
  silence(index: number): void {
    this.nodes[index] = undefined;
  }

  leave(index: number): void {
    this.#send(index, this.nodes[index]?.leave() ?? []);
    this.nodes[index] = undefined;
  }

  /** Drops all messages from `from` to `to` from now on. */
  cut(from: number, to: number): void {
    this.#cuts.add(`${from}>${to}`);
  }

  heal(): void {
    this.#cuts.clear();
  }

  /** Advances the clock by `ms`, calling `atSecond` after each whole second. */
  run(ms: number, atSecond = () => {}): void {
    const untilMs = this.nowMs + ms;
    while (this.nowMs < untilMs) {
      this.#step();
      if (this.nowMs % 1_000 === 0) atSecond();
    }
  }

  /**
   * Runs until the condition holds, checking it every 10 ms, for at most `msMax`. Returns the
   * elapsed milliseconds.
   */
  until(condition: () => boolean, msMax: number): number {
    const fromMs = this.nowMs;
    while (!condition() && this.nowMs - fromMs < msMax) this.run(10);
    return this.nowMs - fromMs;
  }

  #step(): void {
    this.nowMs += 1;
    const slot = this.nowMs % RING_BUFFER_MS;
    const due = this.#slots[slot] as (() => void)[];
    this.#slots[slot] = [];
    for (const deliver of due) deliver();
    for (const [index, node] of this.nodes.entries()) {
      if (node === undefined || this.nowMs < (this.#ticksMs[index] as number)) continue;
      const moment = { nowMs: this.nowMs, wallMs: this.nowMs };
      this.#send(
        index,
        node.tick(moment, () => this.#options.load ?? IDLE),
      );
      this.#ticksMs[index] = this.nowMs + node.nextTickMs(moment);
    }
  }

  #send(from: number, list: readonly Outgoing[]): void {
    for (const outgoing of list) {
      this.bytes[from] = (this.bytes[from] as number) + messageBytes(outgoing.message);
      this.#deliver(from, outgoing);
      if (this.#chance(this.#options.duplicateRate ?? 0)) this.#deliver(from, outgoing);
    }
  }

  #deliver(from: number, { to, exchange, message }: Outgoing): void {
    if (this.#chance(this.#options.lossRate ?? 0) || this.#cuts.has(`${from}>${to}`)) return;
    const delayMs = 1 + this.#options.rng(this.#options.delayMsMax ?? 1);
    this.#slots[(this.nowMs + delayMs) % RING_BUFFER_MS]?.push(() => {
      const replies = this.nodes[to]?.receive(from, exchange, message, this.nowMs);
      if (replies !== undefined) this.#send(to, replies);
    });
  }

  #chance(rate: number): boolean {
    return rate > 0 && this.#options.rng(RANDOM_RESOLUTION) < rate * RANDOM_RESOLUTION;
  }
}

/** Returns the size that the member table assumes for a message. */
export function messageBytes(message: GossipMessage): number {
  let bytes = MESSAGE_OVERHEAD_BYTES;
  const stamps = message.kind === 'digest' ? message.stamps : [];
  const wanted = message.kind === 'answer' ? message.wanted : stamps;
  for (const stamp of wanted) bytes += stampBytes(stamp);
  if (message.kind === 'digest') return bytes;
  for (const heartbeat of message.heartbeats) bytes += heartbeatBytes(heartbeat);
  return bytes;
}

// The TCP connection between a simulated Redis client and a node. The server gets a real stream, so
// its backpressure and half-close handling run as in production; the bytes travel on virtual time.
//
//   client ──toServer()──▶ delay ──▶ the node's clock ──▶ 'data'
//   client ◀──onData()──── delay ◀── write()
//
// Bytes arrive in order. They reach the server through the clock of its node, so they wait while
// the node is paused and are dropped after it has crashed. Partitions between nodes do not affect
// clients.

import { Duplex } from 'node:stream';
import type { Clock, Timer } from '../../src/base/host/host.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';

export interface ClientEnd {
  onData(bytes: Buffer): void;
  /** Called once, after all bytes that the server sent before it closed or crashed. */
  onClose(): void;
}

export interface SocketOptions {
  readonly world: SimWorld;
  readonly random: SimRandom;
  /** The clock of the node that accepts the connection. */
  readonly clock: Clock;
  readonly node: string;
  readonly port: number;
  readonly clientPort: number;
  readonly client: ClientEnd;
}

/** One-way delay in a data center: a fixed part, and a tail with this mean. */
const DELAY_MS_MIN = 0.05;
const DELAY_TAIL_MS = 0.1;

export class SimSocket extends Duplex {
  readonly remoteAddress = 'client';
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
  readonly #options: SocketOptions;
  /** Bytes in flight in each direction, oldest first. Null marks the end of the stream. */
  readonly #inbound: (Buffer | null)[] = [];
  readonly #outbound: (Buffer | null)[] = [];
  #hasEnded = false;
  #idleTimer: Timer | undefined;

  constructor(options: SocketOptions) {
    super({ allowHalfOpen: true });
    this.#options = options;
    this.remotePort = options.clientPort;
    this.localAddress = options.node;
    this.localPort = options.port;
  }

  /** Sends bytes from the client to the server; null closes the client's side. */
  toServer(bytes: Buffer | null): void {
    const { clock, node, world } = this.#options;
    const { pausedInput } = world.node(node);
    const receive = () => {
      const next = this.#inbound.shift();
      if (!this.destroyed) this.push(next);
    };
    this.#inbound.push(bytes);
    if (pausedInput === undefined) clock.after(this.#delayMs(), receive);
    else pausedInput.addFromClient(this, receive);
  }

  /** Ends the connection for the client without running any code of the server, as a crash does. */
  reset(): void {
    this.#toClient(null);
  }

  setTimeout(ms: number): this {
    this.#idleTimer?.cancel();
    if (ms > 0) this.#idleTimer = this.#options.clock.after(ms, () => this.emit('timeout'));
    return this;
  }

  override _read(): void {
    // `_read()` has nothing to do, because bytes are pushed into the stream when they arrive.
  }

  override _write(bytes: Buffer, _encoding: string, done: () => void): void {
    this.#toClient(Buffer.from(bytes));
    done();
  }

  override _final(done: () => void): void {
    this.#toClient(null);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#idleTimer?.cancel();
    this.#toClient(null);
    done(error);
  }

  #toClient(bytes: Buffer | null): void {
    if (this.#hasEnded) return;
    this.#hasEnded = bytes === null;
    this.#outbound.push(bytes);
    const { world, client, node } = this.#options;
    const what = bytes === null ? 'the end' : `${bytes.length} bytes`;
    world.after(this.#delayMs(), `client ${this.remotePort} receives ${what} from ${node}`, () => {
      const next = this.#outbound.shift();
      if (next) client.onData(next);
      else client.onClose();
    });
  }

  #delayMs(): number {
    return DELAY_MS_MIN + this.#options.random.exponential(DELAY_TAIL_MS);
  }
}

// The connection over which a node sends to one peer. It is opened by the first send, and opened
// again after a loss; there is at most one socket.
//
//        send             greeted             error, end, bad answer, overflow
//   idle ----> connecting ---------> open ------------------------------------> waiting
//     ^                               |                                           |
//     +--- reconnect(): peer silent --+                                           |
//     +--------------- the first send after the back-off connects again ----------+
//
// A frame is written at once. Only while the socket is connecting or a write is in progress, frames
// collect in a buffer and are then written together. So there are usually two buffers: one that the
// kernel reads and one that is filled. For a slow peer, full buffers queue in the socket. If the
// connection breaks, all are dropped and onLost is called once, never within send().
//
// TCP notices a broken connection with keep-alive only while no data is in flight. Otherwise it
// retransmits for a quarter of an hour, at intervals that double up to two minutes. So a caller
// that misses answers calls reconnect().

import { connect, type Socket } from 'node:net';
import { TLSSocket, connect as tlsConnect } from 'node:tls';
import { messageOf } from '../base/errors.ts';
import { type Address, splitAddress } from '../base/ids.ts';
import { reasonOfFailure } from '../base/tls-fault.ts';
import { writeAtOnce } from './cheap-sockets.ts';
import { FrameReader, FrameWriter, PREAMBLE_BYTES_MAX } from './frame-stream.ts';
import type { Lane, Log } from './host.ts';
import { CallerGreeting } from './peer-greeting.ts';
import type { PeerNames } from './peer-names.ts';
import type { PeerSecurity } from './peer-security.ts';

/**
 * Most bytes queued for one peer: four of the largest frames. Beyond it the connection counts as
 * broken.
 */
export const QUEUED_BYTES_MAX = 96 * 1024 * 1024;

/** A buffer of this size is queued, because growing it by doubling would take twice the memory. */
const FULL_BUFFER_BYTES = 512 * 1024;

/**
 * Connecting takes less than 1 ms on loopback and in a data center; a lost first SYN is repeated
 * after 1 s.
 */
const CONNECT_TIMEOUT_MS = 2000;

export const KEEP_ALIVE_MS = 5000;

const BACK_OFF_MS_MIN = 50;
const BACK_OFF_MS_MAX = 1000;

export interface OutgoingOptions {
  readonly peer: Address;
  readonly lane: Lane;
  /** The address of this node, with which it greets its peer. */
  readonly own: Address;
  readonly security: PeerSecurity;
  readonly names: PeerNames;
  readonly log: Log;
  readonly onLost: (peer: Address) => void;
}

export class OutgoingConnection {
  readonly #options: OutgoingOptions;
  #socket: Socket | undefined;
  /** Since when the peer takes frames, by performance.now(); undefined if it does not. */
  #openedMs: number | undefined;
  #isClosed = false;
  #writer: FrameWriter | undefined;
  #backOffMs = BACK_OFF_MS_MIN;
  #mayDialAtMs = 0;
  #isLossScheduled = false;
  /** Reason of the last loss. The same reason is not logged again before the peer has answered. */
  #loggedReason: string | undefined;

  constructor(options: OutgoingOptions) {
    this.#options = options;
  }

  /** Copies `frame` and sends it, and opens the connection first if necessary. */
  send(frame: Uint8Array): void {
    if (this.#isClosed) return;
    if (this.#socket === undefined && performance.now() < this.#mayDialAtMs) {
      this.#reportLoss();
      return;
    }
    this.#writer ??= new FrameWriter();
    this.#writer.write(frame);
    if (this.#writer.length + (this.#socket?.writableLength ?? 0) > QUEUED_BYTES_MAX) {
      this.#break(`more than ${QUEUED_BYTES_MAX} bytes wait for it`);
      return;
    }
    this.#socket ??= this.#dial();
    this.#flush();
  }

  /** The peer has called, so it runs: the next send dials at once. */
  endBackOff(): void {
    this.#mayDialAtMs = 0;
  }

  /**
   * Closes a connection that has been open for `forMs` milliseconds, and returns whether there was
   * one. See Endpoint.reconnect().
   */
  reconnect(forMs: number): boolean {
    const socket = this.#socket;
    if (socket === undefined || this.#openedMs === undefined) return false;
    if (performance.now() - this.#openedMs < forMs) return false;
    this.#release();
    // An orderly close would keep the data in flight in the memory of the kernel; a reset does not.
    // Node.js resets no TLS sockets.
    if (!(socket instanceof TLSSocket)) socket.resetAndDestroy();
    socket.destroy();
    this.#options.log.info('peer-silent', { ...this.#logFields, forMs });
    return true;
  }

  /**
   * Closes the connection after sending what the kernel accepts of the queue. onLost is not called
   * any more.
   */
  close(): void {
    this.#flush();
    this.#isClosed = true;
    this.#release()?.destroy();
  }

  /** Writes the buffer, unless the dial is under way, or a write and the buffer has room. */
  #flush(): void {
    const [socket, writer] = [this.#socket, this.#writer];
    if (socket === undefined || this.#openedMs === undefined) return;
    if (writer === undefined || writer.length === 0) return;
    if (socket.writableLength > 0 && writer.length < FULL_BUFFER_BYTES) return;
    const bytes = writer.view();
    const sent = writeAtOnce(socket, bytes, bytes.length);
    if (sent < bytes.length) socket.write(bytes.subarray(sent), this.#onWritten);
    // Most writes fit into the kernel's buffer; then this memory can be used again at once.
    if (socket.writableLength === 0) writer.clear();
    else writer.startAfresh();
  }

  readonly #onWritten = (error?: Error | null): void => {
    if (error) return;
    // A later write may be in progress already.
    if (this.#socket?.writableLength === 0) this.#writer?.written();
    this.#flush();
  };

  /** Dials with TLS if the node has it; `isPlain` if the peer has turned out not to speak it. */
  #dial(isPlain = false): Socket {
    const { peer, names, security } = this.#options;
    const address = { ...splitAddress(peer), lookup: names.lookup, timeout: CONNECT_TIMEOUT_MS };
    const tls = isPlain ? undefined : security.dialOptions();
    const socket = tls === undefined ? connect(address) : tlsConnect({ ...address, ...tls });
    let isConnected = false;
    let isReady = false;
    const lost = (why: string) => {
      if (this.#socket !== socket) return;
      if (tls === undefined || isReady || !isConnected || !security.mayBePlain) {
        return this.#break(why);
      }
      this.#options.log.info('peer-not-encrypted', { ...this.#logFields, why });
      this.#socket = this.#dial(true);
      socket.destroy();
    };
    socket.on('connect', () => {
      isConnected = true;
      socket.setNoDelay(true);
      socket.setKeepAlive(true, KEEP_ALIVE_MS);
    });
    socket.on(tls === undefined ? 'connect' : 'secureConnect', () => {
      isReady = true;
      this.#greet(socket, lost);
    });
    socket.on('timeout', () => {
      if (this.#socket === socket) this.#break(`no connection within ${CONNECT_TIMEOUT_MS} ms`);
    });
    socket.on('error', (error) => lost(reasonOf(error)));
    socket.on('end', () => lost('it closed the connection'));
    socket.on('close', () => lost('the connection closed'));
    return socket;
  }

  #greet(socket: Socket, lost: (why: string) => void): void {
    const { own, security } = this.#options;
    const send = (bytes: Buffer) => socket.write(bytes, this.#onWritten);
    const greeting = new CallerGreeting({ socket, send, own, ...security.proofs() });
    const open = () => {
      socket.setTimeout(0);
      this.#openedMs = performance.now();
      this.#flush();
    };
    let isAnswered = false;
    const reader = new FrameReader((frame) => {
      if (isAnswered) return lost('it sent frames the wrong way');
      const answerer = greeting.read(frame);
      if (answerer === undefined || this.#socket !== socket) return;
      isAnswered = true;
      this.#onAnswer(answerer, socket);
      if (this.#openedMs === undefined) open();
    }, PREAMBLE_BYTES_MAX);
    socket.on('data', (chunk: Buffer) => {
      try {
        reader.read(chunk);
      } catch (error) {
        lost(messageOf(error));
      }
    });
    if (greeting.begin()) open();
  }

  #onAnswer(answerer: Address, socket: Socket): void {
    this.#backOffMs = BACK_OFF_MS_MIN;
    this.#loggedReason = undefined;
    // If names or published ports are mixed up, another node than expected answers.
    const callsItself = answerer === this.#options.peer ? undefined : answerer;
    const tls = socket instanceof TLSSocket ? (socket.getProtocol() ?? undefined) : undefined;
    this.#options.log.info('peer-connected', { ...this.#logFields, callsItself, tls });
  }

  get #logFields() {
    return { peer: this.#options.peer, lane: this.#options.lane };
  }

  #break(why: string): void {
    this.#release()?.destroy();
    if (this.#isClosed) return;
    this.#mayDialAtMs = performance.now() + this.#backOffMs;
    this.#backOffMs = Math.min(this.#backOffMs * 2, BACK_OFF_MS_MAX);
    if (why !== this.#loggedReason)
      this.#options.log.info('peer-lost', { ...this.#logFields, why });
    this.#loggedReason = why;
    this.#reportLoss();
  }

  /** Detaches the socket and returns it; drops the queue. */
  #release(): Socket | undefined {
    const socket = this.#socket;
    this.#socket = undefined;
    this.#openedMs = undefined;
    this.#writer = undefined;
    return socket;
  }

  /** Calls onLost once for all losses of this turn of the event loop. */
  #reportLoss(): void {
    if (this.#isLossScheduled) return;
    this.#isLossScheduled = true;
    setImmediate(() => {
      this.#isLossScheduled = false;
      if (!this.#isClosed) this.#options.onLost(this.#options.peer);
    });
  }
}

/** If a name has several addresses, each may have failed for a different reason. */
function reasonOf(error: Error): string {
  if (error instanceof AggregateError) return error.errors.map(messageOf).join(', ');
  return reasonOfFailure(error);
}

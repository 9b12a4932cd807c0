// The connection over which a node sends to one peer. It is opened by the first send, and opened
// again after a loss; there is at most one socket.
//
//        send             greeted             error, end, bad answer, overflow
//   idle ----> connecting ---------> open ------------------------------------> waiting
//     ^                               |                                           |
//     +--- reconnect(): peer silent --+                                           |
//     +--------------- the first send after the back-off connects again ----------+
//
// A frame is normally written immediately. While the socket is connecting or a write is in
// progress, frames collect in a buffer and are then written together. So there are usually two
// buffers: one that the kernel reads and one that is being filled. For a slow peer, full buffers
// queue in the socket. If the connection breaks, all buffers are dropped and onLost is called once,
// never from within send().
//
// TCP keep-alive detects a broken connection only while no data is in flight. Otherwise TCP
// retransmits for 15 minutes, at intervals that double up to two minutes. A caller that gets no
// responses must therefore call reconnect().

import { connect, type Socket } from 'node:net';
import { TLSSocket, connect as tlsConnect } from 'node:tls';
import { messageOf } from '../../errors.ts';
import { type Address, splitAddress } from '../../ids.ts';
import { type LinkFault, NO_RESPONSE } from '../../link-fault.ts';
import { reasonOfFailure } from '../../tls-fault.ts';
import type { Channel, Log } from '../host.ts';
import { writeAtOnce } from './cheap-sockets.ts';
import { FrameReader, FrameWriter, PREAMBLE_BYTES_MAX } from './frame-stream.ts';
import { diagnoseLink, type FailedAttempt } from './link-diagnosis.ts';
import { CallerHandshake } from './peer-greeting.ts';
import type { PeerNames } from './peer-names.ts';
import type { PeerSecurity } from './peer-security.ts';

/**
 * Maximum number of bytes queued for one peer: four frames of the maximum size. A connection that
 * exceeds this limit is treated as broken.
 */
export const QUEUED_BYTES_MAX = 96 * 1024 * 1024;

/** A buffer of this size is queued, because growing it by doubling would take twice the memory. */
const FULL_BUFFER_BYTES = 512 * 1024;

/**
 * Connecting takes less than 1 ms on loopback and in a data center; a lost first SYN is repeated
 * after 1 s.
 */
export const CONNECT_TIMEOUT_MS = 2000;

export const KEEP_ALIVE_MS = 5000;

const BACK_OFF_MS_MIN = 50;
const BACK_OFF_MS_MAX = 1000;

export interface OutgoingOptions {
  readonly peer: Address;
  readonly channel: Channel;
  /** The address of this node, which it sends to the peer in the handshake. */
  readonly own: Address;
  readonly security: PeerSecurity;
  readonly names: PeerNames;
  readonly log: Log;
  readonly onLost: (peer: Address, fault?: LinkFault) => void;
  /** Called after each handshake, with the address that the other node advertises. */
  readonly onGreeted?: (answerer: Address) => void;
}

export class OutgoingConnection {
  readonly #options: OutgoingOptions;
  #socket: Socket | undefined;
  /**
   * The time (performance.now()) at which the connection became ready for frames; undefined if it
   * is not ready.
   */
  #openedMs: number | undefined;
  #step: FailedAttempt['step'] = 'connect';
  /** Why the last connection failed; undefined if this node has given it up. */
  #fault: LinkFault | undefined;
  #isClosed = false;
  #writer: FrameWriter | undefined;
  #backOffMs = BACK_OFF_MS_MIN;
  #mayDialAtMs = 0;
  #isLossScheduled = false;
  /**
   * The reason for the last connection loss. The same reason is not logged again until the peer has
   * responded.
   */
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
      this.#fail(`more than ${QUEUED_BYTES_MAX} bytes are queued for the peer`);
      return;
    }
    this.connect();
    this.#flush();
  }

  /** Opens the connection, unless it is open or its back-off lasts. */
  prepare(): void {
    if (this.#socket === undefined && performance.now() >= this.#mayDialAtMs) this.connect();
  }

  connect(): void {
    this.#socket ??= this.#dial();
  }

  /**
   * Ends the back-off so that the next send connects immediately. Called when the peer has
   * connected to this node, which proves that it is up.
   */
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
    // Reset the connection, because a graceful close would keep in-flight data in kernel memory.
    // Node.js cannot reset TLS sockets.
    if (!(socket instanceof TLSSocket)) socket.resetAndDestroy();
    socket.destroy();
    this.#options.log.info('peer-silent', { ...this.#logFields, forMs });
    return true;
  }

  /**
   * Closes the connection after sending as much queued data as the kernel accepts. onLost is not
   * called afterwards.
   */
  close(): void {
    this.#flush();
    this.#isClosed = true;
    this.#release()?.destroy();
  }

  /**
   * Writes the buffer to the socket. Does nothing while connecting, or while a write is in progress
   * and the buffer is not full.
   */
  #flush(): void {
    const socket = this.#socket;
    const writer = this.#writer;
    if (socket === undefined || this.#openedMs === undefined) return;
    if (writer === undefined || writer.length === 0) return;
    if (socket.writableLength > 0 && writer.length < FULL_BUFFER_BYTES) return;
    const { buffer, length } = writer;
    const sent = writeAtOnce(socket, buffer, length);
    if (sent < length) socket.write(buffer.subarray(sent, length), this.#onWritten);
    // Most writes fit into the kernel's buffer, so the writer's memory can be reused immediately.
    if (socket.writableLength === 0) writer.clear();
    else writer.switchBuffer();
  }

  readonly #onWritten = (error?: Error | null): void => {
    if (error) return;
    // A later write may be in progress already.
    if (this.#socket?.writableLength === 0) this.#writer?.written();
    this.#flush();
  };

  /**
   * Connects to the peer, with TLS if it is configured. `isPlain` forces plaintext for a peer that
   * turned out not to support TLS.
   */
  #dial(isPlain = false): Socket {
    const { peer, names, security } = this.#options;
    const address = { ...splitAddress(peer), lookup: names.lookup, timeout: CONNECT_TIMEOUT_MS };
    const tls = isPlain ? undefined : security.dialOptions(peer);
    const socket = tls === undefined ? connect(address) : tlsConnect({ ...address, ...tls });
    this.#step = 'connect';
    const lost = (why: string, error?: unknown) => {
      if (this.#socket !== socket) return;
      const step = this.#step;
      if (step !== 'tls' || !security.mayBePlain) {
        const usesTls = tls !== undefined;
        const hasSecret = security.proofs().secrets.length > 0;
        return this.#fail(why, diagnoseLink({ step, usesTls, hasSecret, error }));
      }
      this.#options.log.info('peer-not-encrypted', { ...this.#logFields, why });
      this.#socket = this.#dial(true);
      socket.destroy();
    };
    socket.on('connect', () => {
      if (tls !== undefined) this.#step = 'tls';
      socket.setNoDelay(true);
      socket.setKeepAlive(true, KEEP_ALIVE_MS);
    });
    socket.on(tls === undefined ? 'connect' : 'secureConnect', () => {
      this.#step = 'preamble';
      this.#startHandshake(socket, lost);
    });
    socket.on('timeout', () => {
      if (this.#socket !== socket) return;
      this.#fail(`no connection within ${CONNECT_TIMEOUT_MS} ms`, NO_RESPONSE);
    });
    socket.on('error', (error) => lost(reasonOf(error), error));
    socket.on('end', () => lost('the peer closed the connection'));
    socket.on('close', () => lost('the connection closed'));
    return socket;
  }

  #startHandshake(socket: Socket, lost: (why: string, error?: unknown) => void): void {
    const { own, security } = this.#options;
    const send = (bytes: Buffer) => socket.write(bytes, this.#onWritten);
    const greeting = new CallerHandshake({ socket, send, own, ...security.proofs() });
    const open = () => {
      socket.setTimeout(0);
      this.#openedMs = performance.now();
      this.#flush();
    };
    let isAnswered = false;
    const reader = new FrameReader((frame) => {
      if (isAnswered) return lost('the peer sent frames in the wrong direction');
      const answerer = greeting.read(frame);
      if (this.#socket !== socket) return;
      if (greeting.hasSentProof) this.#step = 'proof';
      if (answerer === undefined) return;
      isAnswered = true;
      this.#handleHandshakeDone(answerer, socket);
      if (this.#openedMs === undefined) open();
    }, PREAMBLE_BYTES_MAX);
    socket.on('data', (chunk: Buffer) => {
      try {
        reader.read(chunk);
      } catch (error) {
        lost(messageOf(error), error);
      }
    });
    if (greeting.begin()) open();
  }

  #handleHandshakeDone(answerer: Address, socket: Socket): void {
    this.#backOffMs = BACK_OFF_MS_MIN;
    this.#loggedReason = undefined;
    this.#step = 'open';
    // If host names or published ports are misconfigured, a different node than expected responds.
    const callsItself = answerer === this.#options.peer ? undefined : answerer;
    const tls = socket instanceof TLSSocket ? (socket.getProtocol() ?? undefined) : undefined;
    this.#options.log.info('peer-connected', { ...this.#logFields, callsItself, tls });
    this.#options.onGreeted?.(answerer);
  }

  get #logFields() {
    return { peer: this.#options.peer, lane: this.#options.channel };
  }

  #fail(why: string, fault?: LinkFault): void {
    this.#fault = fault;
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

  /** Calls onLost once for all losses in the current event-loop tick. */
  #reportLoss(): void {
    const { channel } = this.#options;
    if (this.#isLossScheduled || channel === 'probe' || channel === 'revocation') return;
    this.#isLossScheduled = true;
    setImmediate(() => {
      this.#isLossScheduled = false;
      if (!this.#isClosed) this.#options.onLost(this.#options.peer, this.#fault);
    });
  }
}

/**
 * Describes a connection error. If a host name has several addresses, each may have failed for a
 * different reason.
 */
function reasonOf(error: Error): string {
  if (error instanceof AggregateError) return error.errors.map(messageOf).join(', ');
  return reasonOfFailure(error);
}

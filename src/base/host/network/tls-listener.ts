// Adds TLS termination to a server's port. It sits between incoming connections and the server's
// listener, which receives decrypted sockets and is unaware of TLS. The first byte identifies the
// protocol: 0x16 starts a TLS handshake, and never starts RESP, HTTP or a peer frame. One port can
// therefore accept both TLS and plaintext while clients are migrated, and can send plaintext
// clients a helpful error.
//
//   connection ──first byte──▶ 0x16 ──handshake──▶ listener
//                            └▶ other ──▶ listener, or answered if it is a probe, or refused
//
// One deadline covers the first byte and the handshake, however slowly the bytes trickle in.

import type { Server, Socket } from 'node:net';
import { createServer, TLSSocket, type TlsOptions, type Server as TlsServer } from 'node:tls';
import { joinAddress } from '../../ids.ts';
import { NOT_TLS, reasonOfFailure } from '../../tls-fault.ts';
import type { LiveFiles } from '../live-files.ts';
import type { ConnectionBudget } from './connection-budget.ts';
import type { Credentials } from './tls-files.ts';

export interface TlsListenerOptions {
  readonly credentials: LiveFiles<Credentials>;
  /**
   * The message sent to plaintext connections before they are closed; undefined if plaintext is
   * accepted.
   */
  readonly plainRefusal: string | undefined;
  /**
   * Returns the response if the first bytes of a plaintext connection are a health check. It is
   * sent in place of `plainRefusal`.
   */
  readonly answerProbe?: ((request: Buffer) => string | undefined) | undefined;
  /**
   * Maximum number of pending connections, which have sent nothing yet or are in their handshake.
   * The oldest gives way to a new connection, so idle connections lock nobody out.
   */
  readonly pendingMax: number;
  /**
   * Returns why a client is rejected after its handshake, and the message that it is sent;
   * undefined if the client is accepted.
   */
  readonly screen?: (socket: TLSSocket) => { why: string; message: string } | undefined;
  /** Selects the authorities that verify the certificates of connecting parties. */
  readonly authorities?: 'ca' | 'clientCa';
  readonly onEntered?: (isEncrypted: boolean) => void;
  /** Called for each rejected connection. */
  readonly onRefused: (from: string, why: string) => void;
  readonly tls?: TlsOptions;
  /** Counts the pending connections, and closes some of them if files are short. */
  readonly budget?: ConnectionBudget | undefined;
}

export const TLS_FIRST_BYTE = 0x16;
/**
 * Maximum time from accepting the TCP connection to the end of the TLS handshake. Ten thousand
 * simultaneous handshakes keep a process, or a client with such a pool, busy for tens of seconds.
 */
export const HANDSHAKE_MS_MAX = 60_000;
/** How long a client has to read the last message. */
const LINGER_MS = 1_000;

/**
 * Adds TLS termination to `server`. Must be called after the server's connection listener is
 * registered.
 */
export function addTlsListener(server: Server, options: TlsListenerOptions): void {
  const tlsListener = new TlsListener(server, options);
  server.on('connection', (socket) => tlsListener.handleConnection(socket));
  // Close pending connections too: server.close() waits for all connections, but the listener knows
  // only the accepted ones.
  const close = server.close.bind(server);
  server.close = (onClosed) => {
    tlsListener.close();
    return close(onClosed);
  };
}

class TlsListener {
  readonly #options: TlsListenerOptions;
  readonly #accept: (socket: Socket) => void;
  /** A TLS server that only performs handshakes and listens on no port. */
  readonly #tlsServer: TlsServer;
  /** Maps a remote address to its pending connection, oldest first. */
  readonly #pending = new Map<string, Socket>();

  constructor(server: Server, options: TlsListenerOptions) {
    this.#options = options;
    const { credentials } = options;
    options.budget?.trackNewcomers(this.#pending);
    const listeners = server.listeners('connection');
    server.removeAllListeners('connection');
    this.#accept = (socket) => {
      this.#pending.delete(addressOf(socket));
      options.onEntered?.(socket instanceof TLSSocket);
      for (const listener of listeners) listener.call(server, socket);
    };
    const settings = (): TlsOptions => {
      const { cert, key, [options.authorities ?? 'ca']: ca } = credentials.content;
      return { minVersion: 'TLSv1.2', ...options.tls, cert, key, ca };
    };
    this.#tlsServer = createServer(settings());
    this.#tlsServer.on('secureConnection', (socket) => {
      const refusal = options.screen?.(socket);
      if (refusal === undefined) return this.#accept(socket);
      socket.on('error', () => socket.destroy());
      this.#reject(socket, refusal);
    });
    this.#tlsServer.on('tlsClientError', (error, socket) => {
      const from = addressOf(socket);
      socket.destroy();
      // Do not log clients that have already disconnected.
      if (this.#pending.delete(from)) options.onRefused(from, reasonOfFailure(error));
    });
    // Existing connections keep the previous certificate.
    credentials.onChange(() => this.#tlsServer.setSecureContext(settings()));
  }

  /** Routes a new connection to TLS or plaintext according to its first byte. */
  handleConnection(socket: Socket): void {
    const { plainRefusal } = this.#options;
    const from = addressOf(socket);
    this.#addPending(from, socket);
    const leave = () => socket.destroy();
    socket.on('error', leave).on('end', leave);
    const acceptPlaintext = () => {
      this.#accept(socket);
      socket.resume();
    };
    const onFirstChunk = (chunk: Buffer) => {
      socket.off('end', leave);
      // Put the chunk back, so that the next reader receives it.
      socket.pause();
      socket.unshift(chunk);
      if (chunk[0] === TLS_FIRST_BYTE) this.#tlsServer.emit('connection', socket);
      else if (plainRefusal === undefined) acceptPlaintext();
      else {
        const response = this.#options.answerProbe?.(chunk);
        if (response === undefined) this.#reject(socket, { why: NOT_TLS, message: plainRefusal });
        else sendAndClose(socket, response);
      }
    };
    socket.once('data', onFirstChunk);
    const deadline = setTimeout(() => {
      if (this.#pending.get(from) !== socket) return;
      // A TLS client sends immediately, but a plaintext Redis connection pool may open idle
      // connections in advance. The listener applies its own timeouts.
      if (plainRefusal === undefined && socket.bytesRead === 0) {
        socket.off('data', onFirstChunk).off('end', leave);
        acceptPlaintext();
        return;
      }
      this.#pending.delete(from);
      socket.destroy();
      const why = `it did not complete a TLS handshake in ${HANDSHAKE_MS_MAX} ms`;
      this.#options.onRefused(from, why);
    }, HANDSHAKE_MS_MAX).unref();
    socket.once('close', () => clearTimeout(deadline));
  }

  close(): void {
    for (const socket of this.#pending.values()) socket.destroy();
  }

  #addPending(from: string, socket: Socket): void {
    this.#pending.set(from, socket);
    socket.on('close', () => {
      if (this.#pending.get(from) === socket) this.#pending.delete(from);
    });
    this.#options.budget?.makeRoom();
    if (this.#pending.size <= this.#options.pendingMax) return;
    // A destroyed socket closes only later, so it must stop counting here.
    for (const [address, oldest] of this.#pending.entries().take(1)) {
      this.#pending.delete(address);
      oldest.destroy();
    }
  }

  #reject(socket: Socket, { why, message }: { why: string; message: string }): void {
    this.#options.onRefused(addressOf(socket), why);
    sendAndClose(socket, message);
  }
}

function sendAndClose(socket: Socket, message: string): void {
  socket.end(message);
  // Discard the input, because closing with unread input sends a reset and the client might miss
  // the message.
  socket.resume();
  const timer = setTimeout(() => socket.destroy(), LINGER_MS).unref();
  socket.on('close', () => clearTimeout(timer));
}

/** Returns the remote address and port, which are unique among the connections of one server. */
function addressOf({ remoteAddress = '', remotePort = 0 }: Socket): string {
  return joinAddress(remoteAddress, remotePort);
}

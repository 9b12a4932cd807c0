// The production network: TCP between nodes. There is one connection for each direction and channel
// in use, so that gossip does not wait behind client traffic.
//
// A node sends over connections that it opened (outgoing-connection.ts) and receives over
// connections that it accepted, so a response travels over the responding node's connection. Two
// nodes that connect to each other at the same time therefore need not agree on which connection to
// keep.
//
// The only allocation per frame is the view passed to the receiver. Invalid data from an unknown
// peer is logged and closes its connection, but never crashes the process. Until a peer has
// identified itself as a node, it gets only a small buffer, and at most UNIDENTIFIED_MAX such
// connections are kept.

import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { KvorumError, messageOf } from '../../errors.ts';
import { type Address, joinAddress, splitAddress } from '../../ids.ts';
import {
  type Channel,
  type Endpoint,
  FRAME_BYTES_MAX,
  type Log,
  type Network,
  type Receiver,
  type Sender,
} from '../host.ts';
import { withCheapReads } from './cheap-sockets.ts';
import type { ConnectionBudget } from './connection-budget.ts';
import { FrameReader, PREAMBLE_BYTES_MAX } from './frame-stream.ts';
import { listenOn } from './listen-error.ts';
import { KEEP_ALIVE_MS, OutgoingConnection } from './outgoing-connection.ts';
import { AcceptorHandshake } from './peer-greeting.ts';
import { PeerNames } from './peer-names.ts';
import { OPEN_PEERS, type PeerSecurity } from './peer-security.ts';
import { TLS_FIRST_BYTE } from './tls-listener.ts';

/**
 * A node sends its preamble as soon as it is connected. A peer that takes longer than this is not a
 * node.
 */
const PREAMBLE_TIMEOUT_MS = 5000;

/**
 * Maximum number of connections whose peer has not identified itself as a node. Exceeding it closes
 * the oldest such connection.
 */
const UNIDENTIFIED_MAX = 256;

/** Default for TcpOptions.quietMsMax. */
const QUIET_MS_MAX = 60_000;

/**
 * Maximum number of incoming connections: two channels from each of a thousand nodes, plus as many
 * half-open connections.
 */
const CONNECTIONS_MAX = 4096;

/**
 * How long the messages of one connection may occupy an event-loop tick. Node.js reads up to 2 MiB
 * from a socket before it turns to the next socket. A replica that has fallen behind during a flush
 * would handle thousands of writes of each peer at once, and answer no gossip or read meanwhile.
 */
export const READ_SLICE_MS = 25;
/** The time is measured only after this many bytes, so that small messages need no timer. */
const UNTIMED_BYTES = 64 * 1024;

export interface TcpOptions {
  readonly log: Log;
  /**
   * How long an incoming connection of an unresponsive peer may be idle before it is closed.
   * Defaults to one minute.
   */
  readonly quietMsMax?: number;
  /** How nodes authenticate each other. By default there is no authentication. */
  readonly security?: PeerSecurity;
  /** Counts the connections of unidentified peers, and closes some of them if files are short. */
  readonly budget?: ConnectionBudget | undefined;
}

export function tcpNetwork(options: TcpOptions): Network {
  return {
    async open(address, receiver, bind) {
      const server = createServer({
        noDelay: true,
        keepAlive: true,
        keepAliveInitialDelay: KEEP_ALIVE_MS,
      });
      const bound = await listen(server, bind ?? address);
      const published = bind === undefined ? bound : address;
      return new TcpEndpoint(published, server, receiver, options);
    },
  };
}

/** A connection that a peer opened. */
interface Incoming {
  /** The identity of the peer; undefined until it has identified itself as a node. */
  sender: Sender | undefined;
  /**
   * The number of bytes received as of the last check, and the time since which no more have
   * arrived.
   */
  bytesRead: number;
  quietSinceMs: number;
}

class TcpEndpoint implements Endpoint {
  readonly address: Address;
  readonly #server: Server;
  readonly #receiver: Receiver;
  readonly #log: Log;
  readonly #quietMsMax: number;
  readonly #security: PeerSecurity;
  readonly #budget: ConnectionBudget | undefined;
  readonly #names: PeerNames;
  readonly #incoming = new Map<Socket, Incoming>();
  /** Connections whose peer has not identified itself yet, oldest first. */
  readonly #unidentified = new Set<Socket>();
  readonly #outgoing: Readonly<Record<Channel, Map<Address, OutgoingConnection>>> = {
    data: new Map(),
    gossip: new Map(),
    probe: new Map(),
    revocation: new Map(),
  };
  #closed: Promise<void> | undefined;

  constructor(address: Address, server: Server, receiver: Receiver, options: TcpOptions) {
    const { log, quietMsMax = QUIET_MS_MAX, security = OPEN_PEERS } = options;
    this.address = address;
    this.#server = server;
    this.#receiver = receiver;
    this.#log = log;
    this.#quietMsMax = quietMsMax;
    this.#security = security;
    this.#budget = options.budget;
    this.#budget?.trackNewcomers(this.#unidentified);
    this.#names = new PeerNames(log);
    server.maxConnections = CONNECTIONS_MAX;
    server.on('connection', (socket) => this.#accept(withCheapReads(socket)));
    security.guard(server, this.#budget);
    server.on('error', (error) => log.error('peer-server-failed', { why: error.message }));
  }

  send(to: Address, frame: Uint8Array, channel: Channel = 'data'): void {
    if (this.#closed !== undefined) return;
    const connection = this.#outgoing[channel].get(to) ?? this.#connectionTo(to, channel);
    connection.send(frame);
  }

  connect(to: Address, channel: Channel): void {
    if (this.#closed !== undefined) return;
    (this.#outgoing[channel].get(to) ?? this.#connectionTo(to, channel)).prepare();
  }

  reconnect(peer: Address, channel: Channel, forMs: number): boolean {
    this.#closeIdleConnections(peer);
    return this.#outgoing[channel].get(peer)?.reconnect(forMs) ?? false;
  }

  close(): Promise<void> {
    this.#closed ??= new Promise((resolve) => {
      this.#server.close(() => resolve());
      for (const connections of Object.values(this.#outgoing)) {
        for (const connection of connections.values()) connection.close();
      }
      for (const socket of this.#incoming.keys()) socket.destroy();
    });
    return this.#closed;
  }

  #connectionTo(peer: Address, channel: Channel): OutgoingConnection {
    const connection = new OutgoingConnection({
      peer,
      channel,
      own: this.address,
      security: this.#security,
      names: this.#names,
      log: this.#log,
      onLost: (lost, fault) => this.#receiver.onLost(lost, fault),
    });
    this.#outgoing[channel].set(peer, connection);
    return connection;
  }

  /** Closes the idle incoming connections of a peer that is frozen or has left them half-open. */
  #closeIdleConnections(peer: Address): void {
    const nowMs = performance.now();
    for (const [socket, incoming] of this.#incoming) {
      if (incoming.sender?.address !== peer) continue;
      if (socket.bytesRead !== incoming.bytesRead) {
        incoming.bytesRead = socket.bytesRead;
        incoming.quietSinceMs = nowMs;
      } else if (nowMs - incoming.quietSinceMs >= this.#quietMsMax) {
        this.#log.info('connection-closed', { from: peer, why: 'the peer is unresponsive' });
        socket.destroy();
      }
    }
  }

  #accept(socket: Socket): void {
    const from = joinAddress(socket.remoteAddress ?? '', socket.remotePort ?? 0);
    const incoming: Incoming = { sender: undefined, bytesRead: 0, quietSinceMs: 0 };
    const security = this.#security;
    const greeting = new AcceptorHandshake({
      socket,
      send: (bytes) => socket.write(bytes),
      own: this.address,
      ...security.proofs(),
      refusalOf: (caller) => security.refusalOf(socket, caller),
    });
    const refuse = (why: string) => {
      this.#log.warn('connection-refused', { from, sender: greeting.caller, why });
      socket.destroy();
    };
    const reader = new FrameReader((frame) => {
      if (socket.destroyed) return;
      if (incoming.sender !== undefined) return this.#receiver.onFrame(frame, incoming.sender);
      const caller = greeting.read(frame);
      if (caller === undefined) return;
      this.#unidentified.delete(socket);
      clearTimeout(deadline);
      incoming.sender = { address: caller, machine: machineOf(socket) };
      reader.bytesMax = FRAME_BYTES_MAX;
      for (const connections of Object.values(this.#outgoing))
        connections.get(caller)?.endBackOff();
    }, PREAMBLE_BYTES_MAX);
    this.#incoming.set(socket, incoming);
    this.#addUnidentified(socket);
    // Use a separate timer, because the socket's idle timeout would restart with every byte that
    // trickles in.
    const deadline = setTimeout(() => {
      refuse(`it did not identify itself as a node in ${PREAMBLE_TIMEOUT_MS} ms`);
    }, PREAMBLE_TIMEOUT_MS).unref();
    // The event 'close' comes only after the end of the tick.
    const hangUp = () => {
      if (incoming.sender !== undefined && this.#closed === undefined)
        this.#receiver.onHangUp?.(incoming.sender.address);
    };
    socket.on('end', hangUp);
    socket.on('error', (error) => {
      this.#log.info('connection-broke', { from, why: error.message });
      hangUp();
    });
    socket.on('close', (hadError) => {
      if (!hadError && !socket.readableEnded) hangUp();
      clearTimeout(deadline);
      this.#incoming.delete(socket);
      this.#unidentified.delete(socket);
    });
    readInSlices(socket, (chunk) => {
      try {
        reader.read(chunk);
      } catch (error) {
        // Only a KvorumError is caused by the sender's bytes. Others are bugs in the receiver.
        if (!(error instanceof KvorumError)) throw error;
        const isTls = greeting.caller === undefined && chunk[0] === TLS_FIRST_BYTE;
        refuse(isTls ? 'it speaks TLS, and this node has no tls-cert' : messageOf(error));
      }
    });
  }

  #addUnidentified(socket: Socket): void {
    this.#unidentified.add(socket);
    this.#budget?.makeRoom();
    if (this.#unidentified.size <= UNIDENTIFIED_MAX) return;
    const [oldest] = this.#unidentified;
    this.#unidentified.delete(oldest as Socket);
    oldest?.destroy();
  }
}

/** Passes on the chunks of a socket, and pauses it until the next tick after READ_SLICE_MS. */
function readInSlices(socket: Socket, onChunk: (chunk: Buffer) => void): void {
  let untimedBytes = 0;
  let sliceEndMs: number | undefined;
  const endSlice = () => {
    sliceEndMs = undefined;
    untimedBytes = 0;
    if (socket.isPaused()) socket.resume();
  };
  socket.on('data', (chunk: Buffer) => {
    untimedBytes += chunk.length;
    if (sliceEndMs === undefined && untimedBytes >= UNTIMED_BYTES) {
      sliceEndMs = performance.now() + READ_SLICE_MS;
      setImmediate(endSlice);
    }
    onChunk(chunk);
    if (sliceEndMs !== undefined && performance.now() >= sliceEndMs) socket.pause();
  });
}

/** Returns the remote IP address without the port, which is random for each connection. */
function machineOf({ remoteAddress = '' }: Socket): string {
  return remoteAddress.replace(/^::ffff:(?=\d+\.)/, '');
}

/** Resolves with the address, in which port 0 is replaced by the assigned port. */
async function listen(server: Server, address: Address): Promise<Address> {
  await listenOn(server, address, { flag: '--peer' });
  return joinAddress(splitAddress(address).host, (server.address() as AddressInfo).port);
}

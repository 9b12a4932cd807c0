// A software switch between real node processes that can drop, delay and block frames. Nodes send
// their Ethernet frames to the relay in UDP datagrams (VXLAN, RFC 7348: an 8-byte header before the
// frame), and receive the frames addressed to them. The kernels at both ends do the rest, so a
// dropped frame is a lost packet of a real TCP connection.
//
//   node ── vxlan ──> relay: blocked? lost? delayed? ──> vxlan ── node

import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { writeTcpChecksum } from './tcp-checksum.ts';

export interface LinkQuality {
  /** Probability that a frame is lost. */
  readonly lossRate: number;
  /** Minimum delay of a frame, and the range of additional random delay, in milliseconds. */
  readonly delayMs: number;
  readonly jitterMs: number;
}

export const PERFECT_LINKS: LinkQuality = { lossRate: 0, delayMs: 0, jitterMs: 0 };

const HEADER_BYTES = 8;
/** The lowest bit of the first byte of a MAC address. If it is set, the frame goes to all nodes. */
const GROUP_BIT = 1;
/** Offset of the node's number in addresses made by hardwareAddress(). */
const NUMBER_AT = HEADER_BYTES + 5;

export class FrameRelay {
  readonly #socket: Socket;
  /** Address of each node outside the tunnel. */
  readonly #hosts: readonly string[];
  readonly #blockedLinks = new Set<string>();
  #quality = PERFECT_LINKS;
  /** Number of frames that were dropped at random or because their link was blocked. */
  lost = 0;

  private constructor(socket: Socket, hosts: readonly string[]) {
    this.#socket = socket;
    this.#hosts = hosts;
    socket.on('message', (datagram, { address }) =>
      this.#handleDatagram(datagram, hosts.indexOf(address)),
    );
    // Ignores errors about unreachable nodes.
    socket.on('error', () => undefined);
  }

  static async open(hosts: readonly string[]): Promise<FrameRelay> {
    const socket = createSocket({ type: 'udp4', recvBufferSize: 8 * 1024 ** 2 });
    socket.bind(0);
    await once(socket, 'listening');
    return new FrameRelay(socket, hosts);
  }

  get port(): number {
    return (this.#socket.address() as AddressInfo).port;
  }

  close(): void {
    this.#socket.close();
  }

  /** Sets the link quality for all subsequent frames. */
  set quality(quality: LinkQuality) {
    this.#quality = quality;
  }

  setLinkOpen(from: number, to: number, isOpen: boolean): void {
    if (isOpen) this.#blockedLinks.delete(`${from}>${to}`);
    else this.#blockedLinks.add(`${from}>${to}`);
  }

  #handleDatagram(datagram: Buffer, from: number): void {
    writeTcpChecksum(datagram.subarray(HEADER_BYTES));
    const isForAll = ((datagram[HEADER_BYTES] as number) & GROUP_BIT) !== 0;
    const only = (datagram[NUMBER_AT] as number) - 1;
    for (const to of this.#hosts.keys()) {
      if (to !== from && (isForAll || to === only)) this.#forward(datagram, from, to);
    }
  }

  #forward(datagram: Buffer, from: number, to: number): void {
    const { lossRate, delayMs, jitterMs } = this.#quality;
    if (this.#blockedLinks.has(`${from}>${to}`) || Math.random() < lossRate) {
      this.lost += 1;
      return;
    }
    const lateMs = delayMs + Math.random() * jitterMs;
    if (lateMs === 0) this.#send(datagram, to);
    else setTimeout(() => this.#send(datagram, to), lateMs);
  }

  #send(datagram: Buffer, to: number): void {
    this.#socket.send(datagram, this.port, this.#hosts[to], () => undefined);
  }
}

/**
 * Returns a node's MAC address: locally administered (IEEE 802), with the node's number in the last
 * byte.
 */
export function hardwareAddress(node: number): string {
  return `02:00:00:00:00:${(node + 1).toString(16).padStart(2, '0')}`;
}

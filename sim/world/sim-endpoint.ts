// An open address in a simulated world, through which a node sends and receives frames.

import { assert } from '../../src/base/assert.ts';
import {
  type Channel,
  type Endpoint,
  FRAME_BYTES_MAX,
  type Receiver,
  type Sender,
} from '../../src/base/host/host.ts';
import type { Address } from '../../src/base/ids.ts';
import type { LinkFault } from '../../src/base/link-fault.ts';
import { SimConnection } from './sim-connection.ts';
import type { SimProcess } from './sim-process.ts';

const CLOSE_MS = 0.05;

/** The part of the simulated network that endpoints use. */
export interface Carrier {
  /** Sends a frame. The carrier takes ownership of the frame's buffer. */
  transmit(from: SimEndpoint, to: Address, frame: Buffer, channel: Channel): void;
  /** Whether the link from this node to `to` is cut. */
  isCutOff(from: SimEndpoint, to: Address): boolean;
  losesLargeFrames(from: string, to: string): boolean;
  /** Removes a closed endpoint. */
  drop(endpoint: SimEndpoint): void;
}

export class SimEndpoint implements Endpoint {
  readonly address: Address;
  readonly life: SimProcess;
  /** Peers that have a connection with this endpoint and would notice if it closed. */
  readonly connectedPeers = new Set<Address>();
  /** Peers for which a connection-loss notification is pending. */
  readonly lossesDue = new Set<Address>();
  readonly #receiver: Receiver;
  readonly #carrier: Carrier;
  readonly #connections: Readonly<Record<Channel, Map<Address, SimConnection>>> = {
    data: new Map(),
    gossip: new Map(),
    probe: new Map(),
    revocation: new Map(),
  };
  #isClosed = false;

  constructor(address: Address, receiver: Receiver, life: SimProcess, carrier: Carrier) {
    this.address = address;
    this.#receiver = receiver;
    this.life = life;
    this.#carrier = carrier;
  }

  send(to: Address, frame: Uint8Array, channel: Channel = 'data'): void {
    assert(frame.length <= FRAME_BYTES_MAX, `a frame of ${frame.length} bytes is too long`);
    if (this.#isClosed || !this.life.isAlive) return;
    this.#carrier.transmit(this, to, Buffer.from(frame), channel);
  }

  /** A simulated connection needs no handshake, so its first frame opens it. */
  connect(): void {}

  reconnect(peer: Address, channel: Channel, forMs: number): boolean {
    const connection = this.#connections[channel].get(peer);
    if (connection === undefined || this.life.nowMs - connection.openedMs < forMs) return false;
    connection.giveUp();
    this.#connections[channel].delete(peer);
    return true;
  }

  /** Returns the connection to `peer`, opening it if necessary. */
  connectionTo(peer: Address, channel: Channel): SimConnection {
    const known = this.#connections[channel].get(peer);
    if (known !== undefined) return known;
    const connection = new SimConnection({
      isCut: () => this.#carrier.isCutOff(this, peer),
      isSenderAlive: () => this.life.isAlive,
      losesLargeFrames: () => this.#carrier.losesLargeFrames(this.life.node, nodeOf(peer)),
      after: (ms, label, run) => this.life.after(ms, label, run),
    });
    this.#connections[channel].set(peer, connection);
    return connection;
  }

  close(): Promise<void> {
    if (!this.#isClosed && this.life.isAlive) {
      this.#isClosed = true;
      this.#carrier.drop(this);
    }
    return this.life.perform(CLOSE_MS, `closed ${this.address}`, () => undefined);
  }

  /**
   * Passes a frame to the receiver in a buffer that is overwritten after the call, so that code
   * that retains a view of the buffer fails.
   */
  deliver(frame: Buffer, from: Sender): void {
    if (this.#isClosed) return;
    const view = Buffer.from(frame);
    this.#receiver.onFrame(view, from);
    view.fill(0xdb);
  }

  /**
   * Resets the connections to `peer` because the remote end is gone. Frames in flight to the peer
   * are lost.
   */
  reset(peer: Address): void {
    for (const connections of Object.values(this.#connections)) {
      const connection = connections.get(peer);
      if (connection !== undefined) connection.isReset = true;
    }
  }

  /** Breaks one connection, and drops the frames on it. */
  fail(peer: Address, channel: Channel, fault?: LinkFault): void {
    this.#connections[channel].get(peer)?.giveUp();
    this.#connections[channel].delete(peer);
    if (channel === 'probe' || channel === 'revocation') return;
    this.life.after(0, `loses ${peer}`, () => {
      if (!this.#isClosed) this.#receiver.onLost(peer, fault);
    });
  }

  lose(peer: Address): void {
    this.lossesDue.delete(peer);
    for (const connections of Object.values(this.#connections)) {
      connections.get(peer)?.giveUp();
      connections.delete(peer);
    }
    if (!this.#isClosed) this.#receiver.onLost(peer);
  }
}

/** Each frame looks up its nodes in several maps, which would have to hash a new string. */
const nodesByAddress = new Map<Address, string>();

/** Returns the host part of an address. Node names never contain brackets. */
export function nodeOf(address: Address): string {
  return nodesByAddress.getOrInsertComputed(address, cutOffPort);
}

function cutOffPort(address: Address): string {
  return address.slice(0, address.lastIndexOf(':'));
}

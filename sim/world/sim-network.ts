// The network of a simulated world. The host part of an address is the name of its node: `n1:7000`.
//
// Each ordered pair of nodes has a link with its own quality: delay with a tail, loss, duplicates
// and reordering. A link can also be cut, in one direction or both. All of this can change while
// the world runs. A frame is lost, or late, if its link is cut when it is sent or when it arrives.
//
// If a peer has crashed or is not listening, the sender gets `onLost()` after a delay, as after a
// connection reset. A cut link is silent, like a pulled cable, and its connections stay silent for
// a while after it is restored (sim-connection.ts). `reset()` breaks the connections between two
// running nodes, like a firewall that has dropped its connection state.
//
// A link can also lose only large frames. Such a frame blocks its connection, while other
// connections keep carrying small frames.
//
// Frames between data centers can also cross a long link, which has a finite bandwidth
// (sim-geography.ts). Sending never blocks, and the limits of the real network apply: a connection
// breaks if too many bytes are queued on it, or if it cannot be opened in time.
//
// The nodes' probes of their links suffer cuts and size limits, but no random faults. So their
// schedule does not change the random numbers that a seed gives to all other frames.

import { crc32 } from '../../src/base/checksum.ts';
import { KvorumError } from '../../src/base/errors.ts';
import type { Channel, Endpoint, Network, Receiver } from '../../src/base/host/host.ts';
import {
  CONNECT_TIMEOUT_MS,
  QUEUED_BYTES_MAX,
} from '../../src/base/host/network/outgoing-connection.ts';
import { type Address, joinAddress, splitAddress } from '../../src/base/ids.ts';
import { NO_RESPONSE } from '../../src/base/link-fault.ts';
import { PROBE_PADDING } from '../../src/cluster/node/transport/link-probes.ts';
import { EnvelopeReader } from '../../src/dynamo/protocol/wire/envelope.ts';
import type { SimConnection } from './sim-connection.ts';
import { type Carrier, nodeOf, SimEndpoint } from './sim-endpoint.ts';
import type { SimEvents } from './sim-events.ts';
import { SimGeography } from './sim-geography.ts';
import { type LinkQuality, QUIET_LINK, SimLink } from './sim-link.ts';
import type { SimProcess } from './sim-process.ts';
import type { SimRandom } from './sim-random.ts';

const FIRST_EPHEMERAL_PORT = 40_000;
const BIND_MS = 0.05;
const SMALL_FRAME_BYTES_MAX = 1_400;

export class SimNetwork implements Carrier {
  readonly geography: SimGeography;
  readonly #events: SimEvents;
  readonly #random: SimRandom;
  readonly #endpoints = new Map<Address, SimEndpoint>();
  /** The links by sender and receiver. */
  readonly #links = new Map<string, Map<string, SimLink>>();
  readonly #isolated = new Set<string>();
  readonly #envelopes = new EnvelopeReader();
  /**
   * Called with every frame that is sent, even if it gets lost, except for link probes. A frame in
   * envelopes is reported without them, when its last fragment is sent.
   */
  onFrame: ((from: string, to: string, frame: Buffer) => void) | undefined;
  /** Called with every link probe and echo that is sent. */
  onLinkProbe: ((from: string, to: string, frame: Buffer) => void) | undefined;
  #quality = QUIET_LINK;
  #nextPort = FIRST_EPHEMERAL_PORT;

  constructor(events: SimEvents, random: SimRandom) {
    this.#events = events;
    this.#random = random;
    this.geography = new SimGeography(events);
  }

  /** Returns the network interface for one process run of a node. */
  seenBy(life: SimProcess): Network {
    return {
      open: (address, receiver, bind = address) =>
        life.perform(BIND_MS, `listens on ${bind}`, () => {
          checkLocalAddress(life, address, bind);
          return this.#bind(address, receiver, life);
        }),
    };
  }

  /** Sets the default quality, which applies to all links without overrides. */
  setQuality(quality: Partial<LinkQuality>): void {
    this.#quality = { ...QUIET_LINK, ...quality };
  }

  /** Overrides the default quality for one link in one direction. */
  setLink(from: string, to: string, quality: Partial<LinkQuality>): void {
    this.#link(from, to).overrides = quality;
  }

  /** Cuts the link from `from` to `to`; the other direction stays open. */
  cut(from: string, to: string): void {
    this.#link(from, to).isCut = true;
    this.#events.note(`cut ${from}>${to}`);
  }

  heal(from: string, to: string): void {
    this.#link(from, to).isCut = false;
    this.#events.note(`heal ${from}>${to}`);
  }

  /**
   * Makes the link from `from` to `to` lose the frames above `bytesMax`, until `carryLargeFrames()`
   * or `healAll()`. The other direction is not changed.
   */
  loseLargeFrames(from: string, to: string, bytesMax = SMALL_FRAME_BYTES_MAX): void {
    this.#link(from, to).frameBytesMax = bytesMax;
    this.#events.note(`limit ${from}>${to} to ${bytesMax} bytes`);
  }

  carryLargeFrames(from: string, to: string): void {
    this.#link(from, to).frameBytesMax = Number.POSITIVE_INFINITY;
    this.#events.note(`lift the limit ${from}>${to}`);
  }

  losesLargeFrames(from: string, to: string): boolean {
    return this.#link(from, to).frameBytesMax < Number.POSITIVE_INFINITY;
  }

  /** Cuts every link from one group to the other; the other direction stays open. */
  cutAll(group: readonly string[], others: readonly string[]): void {
    for (const from of group) for (const to of others) if (from !== to) this.cut(from, to);
  }

  /** Cuts every link between the two groups, both ways. */
  partition(group: readonly string[], others: readonly string[]): void {
    this.cutAll(group, others);
    this.cutAll(others, group);
  }

  /**
   * Cuts a node off from all other nodes, including nodes that start later, until `rejoin()` or
   * `healAll()`.
   */
  isolate(node: string): void {
    this.#isolated.add(node);
    this.#events.note(`isolate ${node}`);
  }

  rejoin(node: string): void {
    this.#isolated.delete(node);
    this.#events.note(`rejoin ${node}`);
  }

  /** Restores all cut and stopped links, and removes all size limits and quality overrides. */
  healAll(): void {
    for (const link of this.#links.values().flatMap((links) => links.values())) {
      link.isCut = false;
      link.frameBytesMax = Number.POSITIVE_INFINITY;
      link.overrides = undefined;
    }
    for (const link of this.geography.links.values()) link.resume();
    this.#isolated.clear();
    this.#events.note('heal all');
  }

  /**
   * Breaks the connections between two nodes. Frames in flight are lost, and both nodes are
   * notified.
   */
  reset(one: string, other: string): void {
    this.#events.note(`reset ${one}-${other}`);
    for (const endpoint of this.#endpoints.values()) {
      const far = { [one]: other, [other]: one }[endpoint.life.node];
      for (const peer of far === undefined ? [] : endpoint.connectedPeers) {
        if (nodeOf(peer) !== far) continue;
        endpoint.reset(peer);
        endpoint.life.deliver(() => endpoint.lose(peer));
      }
    }
  }

  isCut(from: string, to: string): boolean {
    if (from !== to && (this.#isolated.has(from) || this.#isolated.has(to))) return true;
    return this.#link(from, to).isCut;
  }

  /** Whether the link is open, loses no frames and has a delay of at most `delayMsMax`. */
  isReliable(from: string, to: string, delayMsMax: number): boolean {
    const { delayMsMean, delayMsMin, lossChance } = this.#qualityOf(from, to);
    if (this.#isSilent(from, to) || this.losesLargeFrames(from, to)) return false;
    return lossChance === 0 && delayMsMin + delayMsMean <= delayMsMax;
  }

  /** Like isReliable(), for a link that also has no long tail of delays, and no backlog. */
  isPrompt(from: string, to: string, delayMsMax: number): boolean {
    const link = this.#link(from, to);
    const quality = this.#qualityOf(from, to);
    if (quality.tailChance > 0 && quality.tailMs > delayMsMax) return false;
    const hasBacklog = link.meanDelayMs(quality, this.#events.nowMs) > delayMsMax;
    return !hasBacklog && this.isReliable(from, to, delayMsMax);
  }

  /** All addresses on which a node listens. */
  listening(): Address[] {
    return [...this.#endpoints.keys()];
  }

  /** Closes the endpoints of a process that has ended, and may notify their peers. */
  crash(life: SimProcess): void {
    for (const endpoint of [...this.#endpoints.values()]) {
      if (endpoint.life === life) this.drop(endpoint);
    }
  }

  drop(gone: SimEndpoint): void {
    this.#endpoints.delete(gone.address);
    for (const endpoint of this.#endpoints.values()) {
      if (!endpoint.connectedPeers.delete(gone.address)) continue;
      const isFar = this.geography.linkOfNodes(endpoint.life.node, gone.life.node) !== undefined;
      if (this.#quality.isLikeTcp || isFar) endpoint.reset(gone.address);
      this.#notifyLoss(endpoint, gone.address);
    }
  }

  isCutOff(from: SimEndpoint, to: Address): boolean {
    return this.isCut(from.life.node, nodeOf(to));
  }

  transmit(from: SimEndpoint, to: Address, frame: Buffer, channel: Channel): void {
    const [fromNode, toNode] = [from.life.node, nodeOf(to)];
    const isProbe = isLinkProbe(frame);
    const observer = isProbe ? this.onLinkProbe : this.onFrame;
    const content = observer && this.#envelopes.read(frame, from.address);
    if (content !== undefined) observer?.(fromNode, toNode, content);
    const link = this.#link(fromNode, toNode);
    const quality = this.#qualityOf(fromNode, toNode);
    const what = `${from.address}>${to} ${frame.length} ${crc32(frame)}`;
    from.connectedPeers.add(to);
    const isLost = !isProbe && this.#random.chance(quality.lossChance);
    const copies = !isProbe && this.#random.chance(quality.duplicateChance) ? 2 : 1;
    const connection = from.connectionTo(to, channel);
    const isCut = this.isCut(fromNode, toNode);
    if (isCut) connection.stall();
    if (isLost || (isCut && !(quality.isLikeTcp && connection.isStalled))) {
      this.#events.note(`lost ${what}`);
      return;
    }
    if (frame.length > link.frameBytesMax) connection.block(this.#events.nowMs);
    const propagate = () => {
      const arrive = () => this.#arrive(from, to, frame, connection);
      if (isProbe) {
        const delayMs = link.meanDelayMs(quality, this.#events.nowMs);
        this.#events.afterWithoutDraw(delayMs, `probe ${what}`, arrive);
        return;
      }
      for (let copy = 0; copy < copies; copy++) {
        const delayMs = link.randomDelayMs(quality, this.#events.nowMs, this.#random);
        this.#events.after(delayMs, `frame ${what}`, arrive);
      }
    };
    const longLink = this.geography.linkOfNodes(fromNode, toNode);
    if (longLink === undefined) {
      connection.transmit(this.#events.nowMs, propagate);
    } else if (longLink.bytesQueuedBy(connection) + frame.length > QUEUED_BYTES_MAX) {
      from.fail(to, channel);
    } else {
      const isOpen = connection.openedMs <= this.#events.nowMs;
      if (!isOpen && longLink.isStopped) this.#limitConnecting(from, to, channel);
      const enqueue = () => longLink.enqueue(connection, frame.length, propagate);
      connection.transmit(this.#events.nowMs, enqueue);
    }
  }

  /** Breaks a new connection unless its long link, which is stopped, resumes in time. */
  #limitConnecting(from: SimEndpoint, to: Address, channel: Channel): void {
    const connection = from.connectionTo(to, channel);
    const longLink = this.geography.linkOfNodes(from.life.node, nodeOf(to));
    const crossedBefore = longLink?.bytesCrossed;
    from.life.after(CONNECT_TIMEOUT_MS, `connects to ${to}`, () => {
      if (connection.hasEnded || longLink?.bytesCrossed !== crossedBefore) return;
      from.fail(to, channel, NO_RESPONSE);
    });
  }

  #isSilent(from: string, to: string): boolean {
    return this.isCut(from, to) || this.geography.linkOfNodes(from, to)?.isStopped === true;
  }

  #arrive(from: SimEndpoint, to: Address, frame: Buffer, connection: SimConnection): void {
    // The process that now owns the address does not know this connection.
    if (connection.isReset) {
      if (!connection.isGivenUp) this.#notifyLoss(from, to);
      return;
    }
    if (this.isCutOff(from, to)) {
      connection.stall();
      const { isLikeTcp } = this.#qualityOf(from.life.node, nodeOf(to));
      if (isLikeTcp) connection.retransmit(() => this.#arrive(from, to, frame, connection));
      return;
    }
    const endpoint = this.#endpoints.get(to);
    const sender = { address: from.address, machine: from.life.node };
    if (endpoint === undefined) this.#notifyLoss(from, to);
    else endpoint.life.deliver(() => endpoint.deliver(frame, sender));
    endpoint?.life.pausedInput?.noteFrame();
  }

  #bind(address: Address, receiver: Receiver, life: SimProcess): Endpoint {
    const { host, port } = splitAddress(address);
    const bound = joinAddress(host, port === 0 ? this.#nextPort++ : port);
    if (this.#endpoints.has(bound)) {
      const fix = 'Stop the process that uses the port, or choose another one.';
      throw new KvorumError('PORT_IN_USE', `cannot listen on ${bound}: it is in use`, fix);
    }
    const endpoint = new SimEndpoint(bound, receiver, life, this);
    this.#endpoints.set(bound, endpoint);
    return endpoint;
  }

  /**
   * Notifies `endpoint`, after a delay, that it has lost its connection to `peer`. At most one
   * notification per peer is pending.
   */
  #notifyLoss(endpoint: SimEndpoint, peer: Address): void {
    const [from, to] = [nodeOf(peer), endpoint.life.node];
    const quality = this.#qualityOf(from, to);
    const isNotified = this.#random.chance(quality.lossNoticeChance);
    if (!isNotified || this.#isSilent(from, to) || endpoint.lossesDue.has(peer)) return;
    endpoint.lossesDue.add(peer);
    const delayMs = quality.delayMsMin + this.#random.exponential(quality.delayMsMean);
    endpoint.life.after(delayMs, `loses ${peer}`, () => endpoint.lose(peer));
  }

  #qualityOf(from: string, to: string): LinkQuality {
    const { overrides } = this.#link(from, to);
    const quality = overrides === undefined ? this.#quality : { ...this.#quality, ...overrides };
    const longLink = this.geography.linkOfNodes(from, to);
    if (longLink === undefined) return quality;
    const delayMsMin = quality.delayMsMin + longLink.quality.delayMs;
    return { ...quality, delayMsMin, isLikeTcp: true };
  }

  #link(from: string, to: string): SimLink {
    let links = this.#links.get(from);
    if (links === undefined) {
      links = new Map();
      this.#links.set(from, links);
    }
    let link = links.get(to);
    if (link === undefined) {
      link = new SimLink();
      links.set(to, link);
    }
    return link;
  }
}

/**
 * Throws unless the addresses belong to the machine. A machine's only address is its name, but it
 * may also bind to `0.0.0.0`.
 */
function checkLocalAddress({ node }: SimProcess, address: Address, bind: Address): void {
  if (nodeOf(address) === node && [node, '0.0.0.0'].includes(nodeOf(bind))) return;
  throw new KvorumError('BAD_OPTION', `${node} cannot listen on ${bind}`, `Use ${node}:port.`);
}

function isLinkProbe(frame: Buffer): boolean {
  const at = frame.length - PROBE_PADDING.length;
  return at > 0 && PROBE_PADDING.compare(frame, at) === 0;
}

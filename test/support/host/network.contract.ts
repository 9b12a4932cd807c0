// Contract tests for Network; disk.contract.ts describes how they are registered. A network may
// lose frames, so it is tested on links without faults, on which every implementation delivers all
// frames.

import { deepEqual, equal, notEqual, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../../src/base/errors.ts';
import {
  type Clock,
  type Endpoint,
  FRAME_BYTES_MAX,
  type Network,
  type Receiver,
  type Sender,
  sleep,
} from '../../../src/base/host/host.ts';
import { type Address, joinAddress, splitAddress } from '../../../src/base/ids.ts';

/** Two nodes that can reach each other. */
export interface NetworkPair {
  readonly here: Network;
  readonly there: Network;
  /** Local addresses of the two nodes, with port 0. */
  readonly hereAddress: Address;
  readonly thereAddress: Address;
  readonly clock: Clock;
}

type Guarantee = (pair: NetworkPair) => Promise<void>;
export type WithNetworks = (body: Guarantee) => Promise<void>;

export function networkContract(kind: string, withNetworks: WithNetworks): void {
  for (const [guarantee, body] of Object.entries(guarantees)) {
    test(`${kind}: ${guarantee}`, () => withNetworks((pair) => runAndClose(body, pair)));
  }
}

/** An endpoint that a failed test has left open would keep its process alive. */
async function runAndClose(body: Guarantee, pair: NetworkPair): Promise<void> {
  await using endpoints = new AsyncDisposableStack();
  const track = (network: Network): Network => ({
    open: async (...args) => endpoints.adopt(await network.open(...args), (each) => each.close()),
  });
  await body({ ...pair, here: track(pair.here), there: track(pair.there) });
}

/** A receiver that records what it receives. */
export class Listener implements Receiver {
  readonly frames: Buffer[] = [];
  /** The sender of each frame. */
  readonly senders: Address[] = [];
  readonly lost: Address[] = [];

  onFrame(frame: Buffer, from: Sender): void {
    this.frames.push(Buffer.from(frame));
    this.senders.push(from.address);
  }

  onLost(peer: Address): void {
    this.lost.push(peer);
  }
}

/**
 * Waits until `condition` holds. Checks every millisecond, and fails after five seconds on `clock`.
 */
export async function eventually(clock: Clock, condition: () => boolean): Promise<void> {
  const from = clock.monotonicMs();
  while (!condition()) {
    ok(clock.monotonicMs() - from < 5000, `within 5 s: ${condition}`);
    await sleep(clock, 1);
  }
}

const guarantees: Record<string, Guarantee> = {
  'frames arrive whole in both directions': async (pair) => {
    const [a, b] = [new Listener(), new Listener()];
    const { here, there } = await openBoth(pair, a, b);
    const frames = [0, 1, 100, 70_000, FRAME_BYTES_MAX].map((size) => Buffer.alloc(size, size));
    for (const frame of frames) here.send(there.address, frame);
    there.send(here.address, Buffer.from('and back'));
    await eventually(pair.clock, () => b.frames.length === 5 && a.frames.length === 1);
    deepEqual(sortedBySize(b.frames), frames);
    equal(a.frames[0]?.toString(), 'and back');
    deepEqual([a.senders, new Set(b.senders)], [[there.address], new Set([here.address])]);
    await Promise.all([here.close(), there.close()]);
  },

  'frames of either channel arrive': async (pair) => {
    const b = new Listener();
    const { here, there } = await openBoth(pair, new Listener(), b);
    here.send(there.address, Buffer.from('data'));
    here.send(there.address, Buffer.from('gossip'), 'gossip');
    await eventually(pair.clock, () => b.frames.length === 2);
    deepEqual(b.frames.map(String).sort(), ['data', 'gossip']);
    await Promise.all([here.close(), there.close()]);
  },

  'thousands of frames sent in one tick all arrive, each once': async (pair) => {
    const b = new Listener();
    const { here, there } = await openBoth(pair, new Listener(), b);
    const count = 5000;
    for (let n = 0; n < count; n++) here.send(there.address, Buffer.from(`frame ${n}`));
    await eventually(pair.clock, () => b.frames.length === count);
    equal(new Set(b.frames.map(String)).size, count);
    await Promise.all([here.close(), there.close()]);
  },

  'many megabytes over many ticks arrive unaltered': async (pair) => {
    const b = new Listener();
    const { here, there } = await openBoth(pair, new Listener(), b);
    const count = 600;
    for (let n = 0; n < count; n++) {
      here.send(there.address, Buffer.alloc(50_000 + n, n));
      if (n % 20 === 0) await sleep(pair.clock, 0);
    }
    await eventually(pair.clock, () => b.frames.length === count);
    for (const frame of b.frames) {
      ok(frame.equals(Buffer.alloc(frame.length, frame.length - 50_000)));
    }
    await Promise.all([here.close(), there.close()]);
  },

  'send copies: the sender may reuse its buffer at once': async (pair) => {
    const b = new Listener();
    const { here, there } = await openBoth(pair, new Listener(), b);
    const buffer = Buffer.from('first');
    here.send(there.address, buffer);
    buffer.fill('x');
    await eventually(pair.clock, () => b.frames.length === 1);
    equal(b.frames[0]?.toString(), 'first');
    await Promise.all([here.close(), there.close()]);
  },

  'port 0 becomes a real one, and an address is bound only once': async (pair) => {
    const { here, there } = await openBoth(pair, new Listener(), new Listener());
    ok(!here.address.endsWith(':0'));
    notEqual(here.address, there.address);
    const secondOpen = pair.here.open(here.address, new Listener());
    await rejects(secondOpen, (error) => {
      ok(hasCode(error, 'PORT_IN_USE'), String(error));
      ok(error.message.includes(here.address), error.message);
      return true;
    });
    await Promise.all([here.close(), there.close()]);
  },

  'a node bound to a wildcard address is reachable at its advertised address': async (pair) => {
    const [a, b] = [new Listener(), new Listener()];
    const { here, there } = await openBoth(pair, a, new Listener());
    await there.close();
    const { port } = splitAddress(there.address);
    const advertised = await pair.there.open(there.address, b, joinAddress('0.0.0.0', port));
    equal(advertised.address, there.address);
    here.send(advertised.address, Buffer.from('hello'));
    advertised.send(here.address, Buffer.from('and back'));
    await eventually(pair.clock, () => b.frames.length === 1 && a.frames.length === 1);
    await Promise.all([here.close(), advertised.close()]);
  },

  'a peer that does not listen is reported lost, but not synchronously': async (pair) => {
    const a = new Listener();
    const { here, there } = await openBoth(pair, a, new Listener());
    await there.close();
    for (let n = 0; n < 20; n++) {
      here.send(there.address, Buffer.from('anyone?'));
      equal(a.lost.length, 0, 'not reported synchronously');
    }
    await eventually(pair.clock, () => a.lost.length > 0);
    deepEqual(new Set(a.lost), new Set([there.address]));
    await here.close();
  },

  'a peer that closes is lost even when nothing is sent, and found again later': async (pair) => {
    const [a, b, later] = [new Listener(), new Listener(), new Listener()];
    const { here, there } = await openBoth(pair, a, b);
    here.send(there.address, Buffer.from('hello'));
    await eventually(pair.clock, () => b.frames.length === 1);
    await there.close();
    await eventually(pair.clock, () => a.lost.length > 0);
    const again = await pair.there.open(there.address, later);
    await eventually(pair.clock, () => {
      here.send(again.address, Buffer.from('welcome back'));
      return later.frames.length > 0;
    });
    await Promise.all([here.close(), again.close()]);
  },

  'reconnect replaces a connection without calling onLost': async (pair) => {
    const [a, b] = [new Listener(), new Listener()];
    const { here, there } = await openBoth(pair, a, b);
    for (const channel of ['data', 'gossip'] as const) {
      equal(here.reconnect(there.address, channel, 0), false, 'there was no connection');
      here.send(there.address, Buffer.from(`first ${channel}`), channel);
      await eventually(pair.clock, () => here.reconnect(there.address, channel, 0));
      here.send(there.address, Buffer.from(`second ${channel}`), channel);
      await eventually(pair.clock, () => b.frames.map(String).includes(`second ${channel}`));
      equal(here.reconnect(there.address, channel, 60_000), false, 'the connection is too new');
    }
    there.send(here.address, Buffer.from('and back'));
    await eventually(pair.clock, () => a.frames.length === 1);
    deepEqual([a.lost, b.lost], [[], []]);
    await Promise.all([here.close(), there.close()]);
  },

  'a closed endpoint neither sends nor receives': async (pair) => {
    const [a, b] = [new Listener(), new Listener()];
    const { here, there } = await openBoth(pair, a, b);
    await here.close();
    await here.close();
    here.send(there.address, Buffer.from('from the grave'));
    there.send(here.address, Buffer.from('anyone?'));
    await eventually(pair.clock, () => b.lost.length > 0);
    deepEqual([a.frames, b.frames, a.lost], [[], [], []]);
    await there.close();
  },
};

interface Endpoints {
  readonly here: Endpoint;
  readonly there: Endpoint;
}

async function openBoth(pair: NetworkPair, a: Receiver, b: Receiver): Promise<Endpoints> {
  const here = await pair.here.open(pair.hereAddress, a);
  const there = await pair.there.open(pair.thereAddress, b);
  return { here, there };
}

function sortedBySize(frames: readonly Buffer[]): Buffer[] {
  return frames.toSorted((one, other) => one.length - other.length);
}

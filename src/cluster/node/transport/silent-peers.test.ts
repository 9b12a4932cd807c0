import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import type { Channel, Endpoint } from '../../../base/host/host.ts';
import type { Address } from '../../../base/ids.ts';
import { SilentPeers } from './silent-peers.ts';

const PEER = 'n2:9000' as Address;

/**
 * Gossips with member 1 every 250 ms and records when a connection is replaced. New ones open
 * instantly.
 */
class Calls {
  readonly silent = new SilentPeers();
  readonly replaced: string[] = [];
  readonly #openedMs = { data: 0, gossip: 0, probe: 0, revocation: 0 };
  #nowMs = 0;
  readonly #endpoint: Endpoint = {
    address: 'n1:9000' as Address,
    send: () => undefined,
    connect: () => undefined,
    close: async () => undefined,
    reconnect: (_: Address, channel: Channel, forMs: number) => {
      if (this.#nowMs - this.#openedMs[channel] < forMs) return false;
      this.#openedMs[channel] = this.#nowMs;
      this.replaced.push(`${channel} ${this.#nowMs / 1_000}`);
      return true;
    },
  };

  until(seconds: number, onTick: (nowMs: number) => void = () => undefined): void {
    for (; this.#nowMs <= seconds * 1_000; this.#nowMs += 250) {
      this.silent.beforeGossip(this.#endpoint, 1, PEER, this.#nowMs);
      onTick(this.#nowMs);
    }
  }

  pause(seconds: number): void {
    this.#nowMs += seconds * 1_000;
  }
}

test('connections to a member that responds are kept, however rarely it does', () => {
  const calls = new Calls();
  calls.until(60, (nowMs) => {
    if (nowMs % 4_000 === 0) calls.silent.recordResponse(1, 'gossip');
  });
  deepEqual(calls.replaced, []);
});

test('connections to a silent member are replaced, at growing intervals', () => {
  const calls = new Calls();
  calls.until(200);
  const gossip = calls.replaced.filter((line) => line.startsWith('gossip'));
  deepEqual(gossip, [
    'gossip 5',
    'gossip 15',
    'gossip 35',
    'gossip 75',
    'gossip 135',
    'gossip 195',
  ]);
  deepEqual(calls.replaced.length, 2 * gossip.length, 'data connections are replaced too');
  calls.silent.recordResponse(1, 'gossip');
  calls.replaced.length = 0;
  calls.until(206);
  deepEqual(calls.replaced, ['gossip 205.25', 'data 205.25'], 'a response resets the timeout');
});

test('only the data connection is replaced if only it is silent', () => {
  const calls = new Calls();
  calls.until(0);
  calls.silent.recordSent(1, 'data', 250);
  calls.until(12, () => calls.silent.recordResponse(1, 'gossip'));
  deepEqual(calls.replaced, ['data 5.25']);
});

test('after its own pause a node does not replace connections immediately', () => {
  const calls = new Calls();
  calls.until(1);
  calls.pause(30);
  calls.until(36);
  deepEqual(calls.replaced, []);
});

// A host with a processor that takes time. The code of a simulated node takes none, so a simulated
// cluster is never busy. Here each frame and each request of a client occupies the processor for a
// while, one after the other, and timers run late accordingly. The share of the time in which it
// works is what the node tells others of its load.

import type { Clock, Host, Network, Receiver } from '../../src/host/host.ts';

/** What an arriving frame costs, in milliseconds. */
const FRAME_MS = 0.5;

export class Meter {
  readonly #clock: Clock;
  /** Monotonic time at which the processor has done all that waits for it. */
  #freeMs = 0;
  #workedMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** How long the processor has worked until now. */
  get busyMs(): number {
    return this.#workedMs - Math.max(0, this.#freeMs - this.#clock.monotonicMs());
  }

  /** Runs this when the processor has spent `costMs` on it, after all that came before. */
  work(costMs: number, run: () => void): void {
    const nowMs = this.#clock.monotonicMs();
    this.#freeMs = Math.max(nowMs, this.#freeMs) + costMs;
    this.#workedMs += costMs;
    this.#clock.after(this.#freeMs - nowMs, run);
  }

  /** The host as the node sees it. */
  host(host: Host): Host {
    const { clock } = host;
    const late = (run: () => void) => () => {
      if (this.#freeMs <= clock.monotonicMs()) run();
      else this.work(0, run);
    };
    const metered: Clock = {
      monotonicMs: () => clock.monotonicMs(),
      wallMs: () => clock.wallMs(),
      busyMs: () => this.busyMs,
      after: (ms, run) => clock.after(ms, late(run)),
      about: (ms, run) => clock.about(ms, late(run)),
      atTurnEnd: (run) => clock.atTurnEnd(run),
    };
    return { ...host, clock: metered, network: this.#network(host.network) };
  }

  #network(network: Network): Network {
    return {
      open: (address, receiver, bind) => network.open(address, this.#receiver(receiver), bind),
    };
  }

  #receiver(receiver: Receiver): Receiver {
    return {
      onFrame: (frame, from) => {
        const copy = Buffer.from(frame);
        this.work(FRAME_MS, () => receiver.onFrame(copy, from));
      },
      onLost: (peer) => receiver.onLost(peer),
    };
  }
}

// A host with a simulated CPU. Simulated code normally takes no time, so a simulated cluster is
// never busy. On this host, each frame and each client request occupies the CPU for a while,
// sequentially, and timers are delayed accordingly. The node reports the CPU's utilization to its
// peers as its load.

import type { Clock, Host, Network, Receiver, Timer } from '../../src/base/host/host.ts';

/** The default CPU time per received frame, in milliseconds. */
const FRAME_MS = 0.5;

export class Meter {
  readonly #clock: Clock;
  readonly #computeFrameMs: (frame: Buffer) => number;
  /** The monotonic time at which the CPU will have finished all queued work. */
  #freeMs = 0;
  #workedMs = 0;

  constructor(clock: Clock, computeFrameMs: (frame: Buffer) => number = () => FRAME_MS) {
    this.#computeFrameMs = computeFrameMs;
    this.#clock = clock;
  }

  /** Total CPU time used so far. */
  get busyMs(): number {
    return this.#workedMs - Math.max(0, this.#freeMs - this.#clock.monotonicMs());
  }

  /** Queues `costMs` of CPU work behind all earlier work, and calls `run` when it has finished. */
  work(costMs: number, run: () => void): Timer {
    const nowMs = this.#clock.monotonicMs();
    this.#freeMs = Math.max(nowMs, this.#freeMs) + costMs;
    this.#workedMs += costMs;
    return this.#clock.after(this.#freeMs - nowMs, run);
  }

  /** Wraps the host so that its timers and incoming frames go through the simulated CPU. */
  host(host: Host): Host {
    const { clock } = host;
    const metered: Clock = {
      monotonicMs: () => clock.monotonicMs(),
      wallMs: () => clock.wallMs(),
      wallUs: () => clock.wallUs(),
      busyMs: () => this.busyMs,
      cpuMs: () => this.busyMs,
      after: (ms, run) => this.#schedule(ms, run),
      about: (ms, run) => this.#schedule(ms, run),
      atTickEnd: (run) => clock.atTickEnd(run),
      afterPoll: (run) => clock.afterPoll(run),
      afterNextPoll: (run) => clock.afterNextPoll(run),
      afterPromiseJobs: (run) => clock.afterPromiseJobs(run),
    };
    return { ...host, clock: metered, network: this.#network(host.network) };
  }

  /** A timer that is due waits for the earlier work, and can be cancelled until it runs. */
  #schedule(ms: number, run: () => void): Timer {
    let timer = this.#clock.after(ms, () => {
      if (this.#freeMs <= this.#clock.monotonicMs()) run();
      else timer = this.work(0, run);
    });
    return { cancel: () => timer.cancel() };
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
        this.work(this.#computeFrameMs(copy), () => receiver.onFrame(copy, from));
      },
      onLost: (peer) => receiver.onLost(peer),
    };
  }
}

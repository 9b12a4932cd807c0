// When cluster time may be about to step forward, as after a sleep, the node asks all members for
// their clocks, and starts no command until they have answered. With the old time it would serve
// keys that have expired, and set expiry times that the step is about to pass.

import { type Clock, sleep } from '../../../base/host/host.ts';
import type { ClusterTime } from './cluster-time.ts';

/** The interval at which an open inquiry is checked. Most take one round trip. */
const POLL_MS = 2;
/** The question is repeated, because a connection may not have outlived a sleep. */
const POLLS_PER_QUESTION = 100;

export class ClockInquiry {
  readonly #time: ClusterTime;
  readonly #clock: Clock;
  readonly #askMembers: () => void;
  #end: Promise<void> | undefined;

  constructor(time: ClusterTime, clock: Clock, askMembers: () => void) {
    this.#time = time;
    this.#clock = clock;
    this.#askMembers = askMembers;
  }

  /** Asks the members if cluster time is in doubt. Returns a promise for as long as it is. */
  check(): Promise<void> | undefined {
    if (this.#end === undefined && this.#time.isInDoubt) this.#end = this.#run();
    return this.#end;
  }

  async #run(): Promise<void> {
    let polls = 0;
    do {
      if (polls++ % POLLS_PER_QUESTION === 0) this.#askMembers();
      await sleep(this.#clock, POLL_MS);
    } while (this.#time.isInDoubt);
    this.#end = undefined;
  }
}

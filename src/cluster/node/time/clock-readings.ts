// What a node knows of the wall clocks of the other machines. Gossip digests and answers contain
// the wall clock of their sender. A clock is kept as its offset from our monotonic clock, so it
// keeps counting while its machine is silent.
//
// A clock was read before its message arrived, and after we began the last exchange that its
// machine had answered by then. These two times bound the offset, so a delayed message widens the
// interval, and is never mistaken for a clock that is behind.
//
// Source: Cristian: "Probabilistic clock synchronization" (Distributed Computing, 1989).

import { ClockVotes, type Interval } from './clock-votes.ts';

interface Reading extends Interval {
  /** The clock was read after this monotonic time. */
  readonly askedMs: number;
}

export class ClockReadings {
  /** The votes of all clocks that have ever been read. */
  known = new ClockVotes([], 0);
  /** The votes without the machines that are down, whose readings miss every slew and sleep. */
  live = this.known;
  /** The names of the other machines. */
  #machines: ReadonlySet<string> = new Set();
  #down: ReadonlySet<string> = new Set();
  readonly #readings = new Map<string, Reading>();
  /** The monotonic time at which the last answered exchange began, by machine. */
  readonly #askedMs = new Map<string, number>();

  get isAlone(): boolean {
    return this.#machines.size === 0;
  }

  /** Sets the other machines of the cluster, and forgets the machines that have left. */
  setMachines(machines: ReadonlySet<string>): void {
    this.#machines = machines;
    for (const byMachine of [this.#readings, this.#askedMs]) {
      for (const machine of byMachine.keys()) if (!machines.has(machine)) byMachine.delete(machine);
    }
    this.#countVotes();
  }

  setLiveMachines(live: ReadonlySet<string>): void {
    this.#down = new Set([...this.#machines].filter((machine) => !live.has(machine)));
    this.#countVotes();
  }

  /** Records that a machine has answered an exchange that began at this monotonic time. */
  recordAnswer(machine: string, askedMs: number): void {
    if (this.#machines.has(machine)) this.#askedMs.set(machine, askedMs);
  }

  /** Records the wall clock in a message, and the monotonic time of its arrival. */
  record(machine: string, { receivedMs, sentMs }: { sentMs: number; receivedMs: number }): void {
    if (!this.#machines.has(machine)) return;
    const askedMs = this.#askedMs.get(machine) ?? Number.NEGATIVE_INFINITY;
    // The wall clock is rounded down to whole milliseconds.
    const reading = { min: sentMs - receivedMs, max: sentMs + 1 - askedMs, askedMs };
    const last = this.#readings.get(machine);
    // The first reading after an answer is the most exact, unless the clock has jumped since.
    const isLastBetter = last?.askedMs === askedMs && reading.min <= last.max;
    if (isLastBetter && Number.isFinite(askedMs)) return;
    this.#readings.set(machine, reading);
    this.#countVotes();
  }

  offsetOf(machine: string): Interval | undefined {
    return this.#readings.get(machine);
  }

  /** Returns the votes of the clocks that were read after this monotonic time. */
  readSince(sinceMs: number): ClockVotes {
    const recent = [...this.#readings.values()].filter(({ askedMs }) => askedMs >= sinceMs);
    return new ClockVotes(recent, this.#machines.size);
  }

  /** Whether the clocks of all live machines were read after this monotonic time. */
  hasReadAllSince(sinceMs: number): boolean {
    return [...this.#machines].every((machine) => {
      const reading = this.#readings.get(machine);
      return this.#down.has(machine) || (reading !== undefined && reading.askedMs >= sinceMs);
    });
  }

  #countVotes(): void {
    const { size } = this.#machines;
    const live = [...this.#readings].flatMap(([name, each]) => (this.#down.has(name) ? [] : each));
    this.live = new ClockVotes(live, size);
    const isAllLive = live.length === this.#readings.size;
    this.known = isAllLive ? this.live : new ClockVotes([...this.#readings.values()], size);
  }
}

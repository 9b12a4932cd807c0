// When the writes of a log were made. In a linearizable keyspace, a version has its position in
// place of a timestamp, but the guard for abandoned writes needs a time (protocol/write-guard.ts).
//
// A leader knows the times of its own writes. Every member also records when it has logged each
// entry, which bounds the times of an earlier leader's writes once this member leads.

import { bisect } from '../../../base/lists/bisect.ts';
import { fromMillis, type HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';

/** Times are rounded down to this step, so that a busy leader records few of them. */
const STEP = fromMillis(32);
/** At this many runs, the older half is forgotten. The rest usually covers 8 minutes or more. */
const RUNS_MAX = 32_768;

export class WriteTimes {
  /** Each run has the positions after its start, up to and including the start of the next run. */
  readonly #starts: number[] = [];
  readonly #times: HybridTime[] = [];
  readonly #earlier: WriteTimes | undefined;

  /** `earlier` is asked for the positions before the first record. */
  constructor(earlier?: WriteTimes) {
    this.#earlier = earlier;
  }

  /**
   * Records the time of the writes after `position`. That replaces all earlier records of these
   * positions, whose writes have been discarded.
   */
  recordAfter(position: number, exactTime: HybridTime): void {
    const time = exactTime - (exactTime % STEP);
    while ((this.#starts.at(-1) ?? -1) >= position) {
      this.#starts.pop();
      this.#times.pop();
    }
    if (this.#times.at(-1) === time) return;
    if (this.#starts.length === RUNS_MAX) {
      this.#starts.splice(0, RUNS_MAX / 2);
      this.#times.splice(0, RUNS_MAX / 2);
    }
    this.#starts.push(position);
    this.#times.push(time);
  }

  /** Returns undefined for a write that precedes all remembered records. */
  timeOf(position: number): HybridTime | undefined {
    const begun = bisect(this.#starts.length, (at) => this.#starts[at]! < position);
    return this.#times[begun - 1] ?? this.#earlier?.timeOf(position);
  }
}

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock, Jobs, Timer } from '../host/host.ts';
import { nextPace, PACE_START, PACE_WINDOW_MS, paceOfWrites, startPacedJob } from './paced-job.ts';

/** A manually advanced clock whose timers fire with a delay that the test chooses. */
class LateClock implements Clock {
  #nowMs = 0;
  #timer: { readonly dueMs: number; readonly run: () => void } | undefined;

  monotonicMs(): number {
    return this.#nowMs;
  }

  cpuMs(): number {
    return 0;
  }

  busyMs(): number {
    return 0;
  }

  wallUs(): number {
    return 0;
  }

  wallMs(): number {
    return this.#nowMs;
  }

  after(ms: number, run: () => void): Timer {
    const timer = { dueMs: this.#nowMs + ms, run };
    this.#timer = timer;
    return {
      cancel: () => {
        if (this.#timer === timer) this.#timer = undefined;
      },
    };
  }

  about(ms: number, run: () => void): Timer {
    return this.after(ms, run);
  }

  atTickEnd(run: () => void): void {
    run();
  }

  get hasPendingTimer(): boolean {
    return this.#timer !== undefined;
  }

  /** Advances the clock by the given number of pacing windows. */
  pass(windows: number, latenessMs: number): void {
    for (const endMs = this.#nowMs + windows * PACE_WINDOW_MS; this.#nowMs < endMs; ) {
      const timer = this.#timer;
      ok(timer !== undefined, 'a timer is pending');
      this.#nowMs = timer.dueMs + latenessMs;
      timer.run();
    }
  }
}

/** Returns fake jobs that record their pace and run until the test cancels them. */
function recordingJobs() {
  const paces: number[] = [];
  const { promise, resolve } = Promise.withResolvers<unknown>();
  const jobs: Jobs = {
    start: () => ({
      done: promise,
      setPace: (bytesPerSecond) => void paces.push(bytesPerSecond),
      cancel: () => resolve('cancelled'),
      abort: () => undefined,
    }),
    close: async () => undefined,
  };
  return { jobs, paces };
}

test("in each window, late timers halve a job's pace and punctual timers raise it", async () => {
  const clock = new LateClock();
  const { jobs, paces } = recordingJobs();
  const job = startPacedJob({ jobs, clock }, { name: 'scrub', order: {} });
  deepEqual(paces, [PACE_START]);
  clock.pass(1, 30);
  deepEqual(paces, [PACE_START, PACE_START / 2]);
  clock.pass(1, 0);
  const raised = nextPace(PACE_START / 2, 0);
  deepEqual(paces.slice(2), [raised]);
  ok(raised > PACE_START / 2);
  job.cancel();
  equal(await job.done, 'cancelled');
  equal(clock.hasPendingTimer, false, 'no timer is pending');
});

const CALM_MS = 1;
const LATE_MS = 5;

function after(windows: number, latenessMs: number, from = PACE_START): number {
  let pace = from;
  for (let window = 0; window < windows; window++) pace = nextPace(pace, latenessMs);
  return pace;
}

test('the pace rises to its maximum without lag and falls to its minimum with lag', () => {
  ok(nextPace(PACE_START, CALM_MS) > PACE_START);
  equal(nextPace(PACE_START, LATE_MS), PACE_START / 2);
  const maximum = after(100, CALM_MS);
  const minimum = after(100, LATE_MS);
  equal(nextPace(maximum, CALM_MS), maximum);
  equal(nextPace(minimum, LATE_MS), minimum);
  ok(minimum > 0 && after(6, LATE_MS, maximum) <= minimum, 'six late windows reach the minimum');
  ok(after(45, CALM_MS, minimum) === maximum, '4.5 seconds without lag reach the maximum');
});

test('a job keeps up with writes from its start, however late timers are', () => {
  const clock = new LateClock();
  const { jobs, paces } = recordingJobs();
  let bytesPerMs = 100_000;
  let [bytes, atMs] = [0, clock.monotonicMs()];
  const leastPace = paceOfWrites(clock, () => {
    bytes += bytesPerMs * (clock.monotonicMs() - atMs);
    atMs = clock.monotonicMs();
    return bytes;
  });
  clock.after(PACE_WINDOW_MS, () => undefined);
  clock.pass(1, 0);
  startPacedJob({ jobs, clock }, { name: 'flush', order: {}, leastPace });
  clock.pass(1, 30);
  deepEqual(paces, [400e6, 400e6]);
  bytesPerMs = 0;
  clock.pass(1, 30);
  equal(paces.at(-1), after(2, LATE_MS));
});

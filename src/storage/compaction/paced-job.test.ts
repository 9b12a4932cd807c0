import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock, Jobs, Timer } from '../../host/host.ts';
import { nextPace, PACE_START, PACE_WINDOW_MS, paceOfWrites, startPacedJob } from './paced-job.ts';

/** A manually advanced clock whose timers fire with a delay that the test chooses. */
class LateClock implements Clock {
  #nowMs = 0;
  #timer: { readonly dueMs: number; readonly run: () => void } | undefined;

  monotonicMs(): number {
    return this.#nowMs;
  }

  busyMs(): number {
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

  atTurnEnd(run: () => void): void {
    run();
  }

  get isAwaited(): boolean {
    return this.#timer !== undefined;
  }

  /** Advances the clock by the given number of pacing windows. */
  pass(windows: number, latenessMs: number): void {
    for (const endMs = this.#nowMs + windows * PACE_WINDOW_MS; this.#nowMs < endMs; ) {
      const timer = this.#timer;
      ok(timer !== undefined, 'somebody looks at the clock');
      this.#nowMs = timer.dueMs + latenessMs;
      timer.run();
    }
  }
}

/** Returns fake jobs that record their pace and run until the test cancels them. */
function recorded() {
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
  const { jobs, paces } = recorded();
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
  equal(clock.isAwaited, false, 'nobody looks at the clock any more');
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
  const most = after(100, CALM_MS);
  const least = after(100, LATE_MS);
  equal(nextPace(most, CALM_MS), most);
  equal(nextPace(least, LATE_MS), least);
  ok(least > 0 && after(6, LATE_MS, most) <= least, 'six late windows are enough');
  ok(after(45, CALM_MS, least) === most, 'and four and a half calm seconds lead back');
});

test('a job keeps up with writes from its start, however late timers are', () => {
  const clock = new LateClock();
  const { jobs, paces } = recorded();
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

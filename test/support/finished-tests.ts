// node:test keeps the functions of all tests and hooks until the process ends, and with them every
// simulated cluster that they refer to. This module drops the functions of finished tests.
// A cluster in a top-level variable of a test file stays, because modules are never unloaded.

/** The internal object of node:test for a test, a suite or a hook. A hook never finishes. */
interface InternalTest {
  readonly finished: boolean;
  readonly passed: boolean;
  readonly hookType?: string;
  readonly hooks: { readonly before: InternalTest[]; readonly after: InternalTest[] };
  fn: unknown;
}

const GROWTH_BYTES_MAX = 1024 ** 3;

const unfinished = new Set<InternalTest>();
let collectedRssBytes = 0;

export function trackTest(resource: object): void {
  unfinished.add(resource as InternalTest);
}

export function releaseFinishedTests(): void {
  for (const test of unfinished) {
    // A cancelled test counts as finished before its hooks have run.
    if (test.finished && test.passed) {
      for (const each of [test, ...test.hooks.before, ...test.hooks.after]) each.fn = undefined;
    }
    if (test.finished || test.hookType !== undefined) unfinished.delete(test);
  }
  collectIfGrown();
}

/** The shared buffers of simulated nodes do not count towards any limit of V8. */
function collectIfGrown(): void {
  if (process.memoryUsage.rss() < collectedRssBytes + GROWTH_BYTES_MAX) return;
  globalThis.gc?.();
  collectedRssBytes = process.memoryUsage.rss();
}

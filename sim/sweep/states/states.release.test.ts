// The whole sweep of states. It also checks that the exceptions of the manual are needed.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { installStepCounter } from '../step-counter.ts';
import { EXCEPTIONS, findException } from './exceptions.ts';

installStepCounter();
const { listComparisons } = await import('./comparisons.ts');
const { StateSweep } = await import('./state-sweep.ts');
const sweep = new StateSweep();
const byException = Map.groupBy(listComparisons('full'), findException);
const regular = byException.get(undefined) ?? [];

for (const [command, comparisons] of Map.groupBy(regular, (each) => each.command)) {
  test(`${command.toUpperCase()} costs about the same in every state`, async () => {
    deepEqual(await sweep.runAll(comparisons), []);
  });
}

for (const exception of EXCEPTIONS) {
  test(`an exception: ${exception.reason}`, async (t) => {
    const findings = await sweep.runAll(byException.get(exception) ?? []);
    for (const finding of findings) t.diagnostic(finding);
    const { counts, error, isOccasional } = exception;
    ok(isOccasional || findings.length > 0, 'remove it from exceptions.ts and from the manual');
    for (const [finding, name] of findings.join().matchAll(/(\w+) \d+ → \d+/g)) {
      ok(counts?.some((each) => each === name) ?? true, `the exception does not cover ${finding}`);
    }
    const failures = findings.filter((each) => each.includes('failed: '));
    deepEqual(
      failures.filter((each) => error === undefined || !each.includes(error)),
      [],
    );
  });
}

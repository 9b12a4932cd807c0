// Runs the usual features of job queue libraries, and a batch of jobs whose producers and workers
// use different endpoints.

import { deepEqual } from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { isThorough } from '../support/inputs/test-repeats.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { LibraryRun } from '../support/library-run.ts';
import { useSharedCluster } from '../support/shapes/shared-cluster.ts';
import { requires } from '../support/tools.ts';
import { LIBRARIES } from './test-job-libraries.ts';

const JOBS = 50;

const TESTED = LIBRARIES.filter(({ name }) => isThorough || name === 'BullMQ');
const TOOLS = TESTED.flatMap(({ tools }) => tools);

test('job queues work with their default settings', requires(...TOOLS), async (t) => {
  const folder = join(installLibraries(t), 'jobs');
  const cluster = await useSharedCluster(t);
  const selectDatabase = (index: number) => {
    return { url: cluster.endpoint(index).url };
  };
  for (const library of TESTED) {
    await t.test(library.name, async (t) => {
      const run = new LibraryRun(t, library, folder);
      await run.runExample(selectDatabase(0));
      const stopWorkers = run.startWorkers(selectDatabase(1));
      await run.runBatch(selectDatabase(2), JOBS);
      await stopWorkers();
      deepEqual(
        run.doneJobs().sort((a, b) => a - b),
        [...Array(JOBS).keys()],
      );
    });
  }
});

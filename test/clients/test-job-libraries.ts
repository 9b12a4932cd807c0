// The job queue libraries that the tests run: all in the release suite, and otherwise BullMQ.

import { isThorough } from '../support/inputs/test-repeats.ts';
import { BULLMQ, type Library } from '../support/library-run.ts';
import { toolPath } from '../support/tools.ts';

const ALL_LIBRARIES: readonly Library[] = [
  BULLMQ,
  {
    name: 'Sidekiq',
    tools: ['ruby', 'sidekiq'],
    client: () => [toolPath('ruby'), 'sidekiq_jobs.rb'],
    worker: () => [toolPath('sidekiq'), '--require', './sidekiq_jobs.rb'],
  },
  {
    name: 'Celery',
    tools: ['celery'],
    client: () => [toolPath('celery'), 'celery_jobs.py'],
    worker: () => [toolPath('celery'), '-m', 'celery', '--app', 'celery_jobs', 'worker'],
  },
  {
    name: 'RQ',
    tools: ['rq'],
    workerCount: 4,
    client: () => [toolPath('rq'), 'rq_jobs.py'],
    worker: (url) => [
      toolPath('rq'),
      '-c',
      'from rq.cli import main; main()',
      'worker',
      '--url',
      url,
    ],
  },
];

export const LIBRARIES = ALL_LIBRARIES.filter(({ name }) => isThorough || name === 'BullMQ');
export const TOOLS = LIBRARIES.flatMap(({ tools }) => tools);

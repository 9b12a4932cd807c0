// The job queue libraries that the tests run.

import { BULLMQ, type Library } from '../support/library-run.ts';
import { toolPath } from '../support/tools.ts';

const SIDEKIQ: Library = {
  name: 'Sidekiq',
  tools: ['ruby', 'sidekiq'],
  client: () => [toolPath('ruby'), 'sidekiq_jobs.rb'],
  worker: () => [toolPath('sidekiq'), '--require', './sidekiq_jobs.rb'],
};

const CELERY: Library = {
  name: 'Celery',
  tools: ['celery'],
  client: () => [toolPath('celery'), 'celery_jobs.py'],
  worker: () => [toolPath('celery'), '-m', 'celery', '--app', 'celery_jobs', 'worker'],
};

export const LIBRARIES: readonly Library[] = [
  BULLMQ,
  SIDEKIQ,
  CELERY,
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

export const TOOLS = LIBRARIES.flatMap(({ tools }) => tools);

/** Returns Sidekiq and Celery with clients that use the queues in turn, and workers for all. */
export function configureQueues(count: number): Library[] {
  const queues = Array.from({ length: count }, (_, number) => `tenant-${number}`);
  const env = { QUEUES: queues.join(',') };
  const sidekiqFlags = queues.flatMap((queue) => ['--queue', queue]);
  return [
    { ...SIDEKIQ, env, worker: (url) => [...SIDEKIQ.worker(url), ...sidekiqFlags] },
    { ...CELERY, env, worker: (url) => [...CELERY.worker(url), '--queues', env.QUEUES] },
  ];
}

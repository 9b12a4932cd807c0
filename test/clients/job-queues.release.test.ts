// Runs BullMQ, Sidekiq, Celery and RQ on their default settings against three nodes: first their
// usual features, then 10,000 jobs while the leader is killed twice. Each program in
// test/libraries/jobs/ has these roles:
//
//   example          uses the library's features and checks the results
//   add FIRST END    adds a job for each number of the range, and fails if one is not acknowledged
//   a worker         appends the number of each job to DONE_FILE
//
// The clients use a node that stays up. Sidekiq and RQ remove a job from its queue as they fetch
// it, so with any server they lose that job if their own connection breaks at that moment.

import { deepEqual, equal } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type RunningCluster, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { metricsOf } from '../support/node-metrics.ts';
import { requires, type Tool, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

const JOBS = Number(process.env.KVORUM_JOBS ?? 10_000);
const KILLS = 2;
const ROUND_MS_MAX = 10 * 60_000;
const OUTPUT_CHARACTERS_KEPT = 4_000;

interface Library {
  readonly name: string;
  readonly tools: readonly Tool[];
  client(): readonly string[];
  worker(url: string): readonly string[];
}

const LIBRARIES: readonly Library[] = [
  {
    name: 'BullMQ',
    tools: [],
    client: () => [process.execPath, 'bullmq.js'],
    worker: () => [process.execPath, 'bullmq.js', 'work'],
  },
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

test('job queues work on their defaults, and lose no job when the leader dies', async (t) => {
  const folder = join(installLibraries(t), 'jobs');
  const cluster = await startCluster({ nodes: 3, owner: t });
  for (const library of LIBRARIES) {
    await t.test(library.name, requires(...library.tools), async (t) => {
      const run = new LibraryRun(t, library, folder);
      await run.withWorker(cluster.nodes[0] as RunningNode, ['example'], async () => undefined);
      writeFileSync(run.doneFile, '');
      for (let round = 0; round < KILLS; round++) await runRound(cluster, run, round);
      const done = run.doneJobs();
      deepEqual(new Set(done), new Set(Array.from({ length: JOBS }, (_, number) => number)));
      t.diagnostic(`${JOBS} jobs are done, and ${done.length - JOBS} ran twice`);
    });
  }
});

/** Runs a share of the jobs, and kills the leader when a third of that share is done. */
async function runRound(cluster: RunningCluster, run: LibraryRun, round: number): Promise<void> {
  const [first, end] = [round, round + 1].map((each) => Math.round((each * JOBS) / KILLS)) as [
    number,
    number,
  ];
  const leader = await findLeader(cluster);
  const follower = cluster.nodes[(leader + 1) % cluster.nodes.length] as RunningNode;
  const untilDone = (count: number) => {
    return until(`${count} jobs are done`, () => run.hasFinished(count), {
      msMax: ROUND_MS_MAX,
      everyMs: 100,
    });
  };
  await run.withWorker(follower, ['add', String(first), String(end)], async () => {
    await untilDone(first + Math.ceil((end - first) / 3));
    equal(await findLeader(cluster), leader);
    await cluster.kill(leader);
    await untilDone(end);
  });
  await cluster.restart(leader);
}

async function findLeader(cluster: RunningCluster): Promise<number> {
  const executed = () =>
    Promise.all(
      cluster.nodes.map(async (node) => (await metricsOf(node))('kvorum_leader_commands_total')),
    );
  const before = await executed();
  const connection = await cluster.connect(0);
  await connection.send('LLEN', 'probe');
  await connection.close();
  return (await executed()).findIndex((count, index) => count > (before[index] as number));
}

class LibraryRun {
  readonly doneFile: string;
  readonly #t: TestContext;
  readonly #library: Library;
  readonly #folder: string;
  #failure: Error | undefined;

  constructor(t: TestContext, library: Library, folder: string) {
    this.#t = t;
    this.#library = library;
    this.#folder = folder;
    this.doneFile = join(folder, `${library.name}.done`);
    writeFileSync(this.doneFile, '');
  }

  doneJobs(): number[] {
    return readFileSync(this.doneFile, 'latin1').split('\n').slice(0, -1).map(Number);
  }

  /** Whether `count` different jobs are done. Throws if a program has failed. */
  hasFinished(count: number): boolean {
    if (this.#failure !== undefined) throw this.#failure;
    return new Set(this.doneJobs()).size >= count;
  }

  /** Runs a worker until both the client, with these arguments, and `meanwhile` have finished. */
  async withWorker(node: RunningNode, role: readonly string[], meanwhile: () => Promise<void>) {
    const worker = this.#start(node, this.#library.worker(node.url));
    const client = this.#start(node, [...this.#library.client(), ...role]);
    await Promise.all([meanwhile(), client.closed]);
    worker.child.kill('SIGTERM');
    await worker.closed;
    if (this.#failure !== undefined) throw this.#failure;
  }

  #start(node: RunningNode, [command = '', ...args]: readonly string[]) {
    const env = { KVORUM_PORT: String(node.port), REDIS_URL: node.url, DONE_FILE: this.doneFile };
    const child = spawn(command, args, {
      cwd: this.#folder,
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
      // Workers fork, so a failed test kills the whole process group.
      detached: true,
    });
    let output = '';
    let isRunning = true;
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk) => {
        output = `${output}${chunk}`.slice(-OUTPUT_CHARACTERS_KEPT);
      });
    }
    this.#t.after(() => isRunning && process.kill(-(child.pid as number), 'SIGKILL'));
    const closed = once(child, 'close').then(([code, signal]) => {
      isRunning = false;
      if (code === 0 || (child.killed && signal === 'SIGTERM')) return;
      this.#failure ??= new Error(`${args.join(' ')} ended with ${code ?? signal}:\n${output}`);
    });
    return { child, closed };
  }
}

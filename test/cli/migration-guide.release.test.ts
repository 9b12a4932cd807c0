// Runs the commands of the migration guide in a shell. They move a BullMQ application from Valkey
// to three nodes and back, with waiting jobs at each switch.

import { deepEqual, equal } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { PROGRAM, type RunningNode, startCluster } from '../support/cluster-fixture.ts';
import { installLibraries } from '../support/install-libraries.ts';
import { BULLMQ, LibraryRun } from '../support/library-run.ts';
import { requires } from '../support/tools.ts';
import { PROMPT_SOURCE } from '../support/transfer/test-importer.ts';
import { TestSource } from '../support/transfer/test-source-server.ts';
import { until } from '../support/until.ts';

const GUIDE = readFileSync(new URL('../../docs/guides/migration.md', import.meta.url), 'utf8');
const STEPS = [...GUIDE.matchAll(/^\*\*\d\. .*?```sh\n(.*?)```/gms)].map(([, script]) => script);
const JOBS = 100;

function startStep(t: TestContext, step: number, place: { cwd: string; env: NodeJS.ProcessEnv }) {
  const script = `kvorum() { "${process.execPath}" "${PROGRAM}" "$@"; }\n${STEPS[step - 1]}`;
  const child = spawn('bash', ['-c', script], { ...place, detached: true });
  let output = '';
  let isRunning = true;
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk) => {
      output += chunk;
    });
  }
  const closed = once(child, 'close').finally(() => (isRunning = false));
  const stop = async (signal: NodeJS.Signals) => {
    if (isRunning) process.kill(-(child.pid as number), signal);
    await closed;
  };
  t.after(() => stop('SIGKILL'));
  return { stop, output: () => output, succeed: async () => equal((await closed)[0], 0, output) };
}

test('BullMQ moves from Valkey to three nodes and back', requires('valkey9'), async (t) => {
  equal(STEPS.length, 6);
  const application = new LibraryRun(t, BULLMQ, join(installLibraries(t), 'jobs'));
  const valkey = await TestSource.start('valkey9', ...PROMPT_SOURCE);
  t.after(() => valkey.stop());
  const cluster = await startCluster({ nodes: 3, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const env = { PATH: process.env.PATH, REDIS: valkey.url, KVORUM_URL: node.url };
  const start = (step: number) => startStep(t, step, { cwd: cluster.directory, env });

  const stopOnValkey = application.startWorkers(valkey);
  await application.runJobs(valkey, 0, JOBS);
  await start(1).succeed();
  const importer = start(2);
  await application.runJobs(valkey, JOBS, 2 * JOBS);
  await until('the import follows', () => importer.output().includes('following:'));
  await start(3).succeed();
  await application.runJobs(valkey, 2 * JOBS, 3 * JOBS);
  await stopOnValkey();
  await application.addJobs(valkey, 3 * JOBS, 4 * JOBS);
  await start(4).succeed();
  await importer.succeed();

  const stopOnCluster = application.startWorkers(node);
  const wayBack = start(5);
  await until('the pipe runs', () => existsSync(join(cluster.directory, 'back.cursor')));
  await application.runJobs(node, 4 * JOBS, 5 * JOBS);
  await stopOnCluster();
  await application.addJobs(node, 5 * JOBS, 6 * JOBS);
  await wayBack.stop('SIGINT');
  await start(6).succeed();

  const stopAtLast = application.startWorkers(valkey);
  await application.runJobs(valkey, 6 * JOBS, 7 * JOBS);
  await stopAtLast();
  const done = application.doneJobs().sort((a, b) => a - b);
  deepEqual(done, [...Array(7 * JOBS).keys()]);
  equal(await valkey.run('ZCARD', 'bull:numbers:completed'), 7 * JOBS);
});

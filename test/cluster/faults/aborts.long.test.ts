// Aborts a real node, and reads the reports that it leaves (docs/operating/troubleshoot.md).

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { readdir, readFile, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { test } from 'node:test';
import {
  ABORT_REPORTS_NAME,
  REPORTS_PER_KIND_MAX,
} from '../../../src/tools/daemon/abort-reports.ts';
import { type RunningNode, runKvorum, startCluster } from '../../support/cluster-fixture.ts';

const SECRET = 'never-in-a-report';
/** This module fills the heap when the process gets SIGUSR2. */
const LEAK = `data:text/javascript,process.on('SIGUSR2', () => {
  for (const kept = []; ; ) kept.push(new Array(1e5).fill(process.env.TOKEN));
})`;

test('an aborted node leaves a report without secrets, and its next start names it', async (t) => {
  const runtimeFlags = ['--max-old-space-size=160', '--import', LEAK];
  const cluster = await startCluster({ nodes: 1, runtimeFlags, env: { TOKEN: SECRET }, owner: t });
  const node = cluster.nodes[0] as RunningNode;
  const folder = join(node.directory, ABORT_REPORTS_NAME);
  const send = async (...words: readonly string[]) => {
    const connection = await cluster.connect(0);
    return String(await connection.send(...words).finally(() => connection.close()));
  };
  /** Returns the path and the content of the report that the next start names. */
  const abort = async (signal: NodeJS.Signals) => {
    await node.kill(signal);
    const text = await readFile(join(folder, 'current.json'), 'utf8');
    ok(!text.includes(SECRET), text);
    await node.start();
    const [, path = ''] = /"report":"([^"]+)".*"previous run aborted"/.exec(node.log) ?? [];
    equal(await readFile(path, 'utf8'), text);
    equal((await stat(path)).mode & 0o077, 0);
    return { path, report: JSON.parse(text) };
  };

  await t.test('an exhausted heap leaves the diagnostic report of Node.js', async () => {
    await send('SET', SECRET, SECRET);
    const { path, report } = await abort('SIGUSR2');
    match(path, /fatal-error-\d{8}T\d{9}Z\.json$/);
    match(report.header.event, /out of memory/);
    ok(report.nativeStack.length > 0);
    equal(await send('GET', SECRET), SECRET);
  });

  await t.test(
    'a native crash leaves a report, which displaces the oldest of its kind',
    async () => {
      const older = Array.from(
        { length: REPORTS_PER_KIND_MAX },
        (_, at) => `no-exit-200${at}.json`,
      );
      for (const name of older) await writeFile(join(folder, name), '');
      const { pid } = node;
      const { path, report } = await abort('SIGABRT');
      equal(report.processId, pid);
      ok(report.residentBytes > report.heapBytes && report.heapBytes > 0);
      const [current, fatal = '', ...others] = (await readdir(folder)).sort();
      equal(current, 'current.json');
      match(fatal, /^fatal-error-/);
      deepEqual(others, [...older.slice(1), path.slice(folder.length + 1)]);
    },
  );

  await t.test('a clean stop leaves no report, and the check accepts earlier reports', async () => {
    doesNotMatch(node.log, /not prepared/);
    await node.kill('SIGTERM');
    equal(existsSync(join(folder, 'current.json')), false);
    const { code, stdout } = await runKvorum(['doctor', node.directory]);
    equal(code, 0, stdout);
  });
});

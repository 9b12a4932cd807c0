import { deepEqual, equal, ok } from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { silentLog } from '../../base/host/node-log.ts';
import { JOB_OPEN_FILES_MAX, OPEN_FILES_MAX } from '../../parts/storage/files/open-files.ts';
import { computeConnectionLimit, computeDataFileLimit, OpenFiles } from './open-files.ts';

async function startOpenFiles(t: TestContext, limit: number) {
  const dataDirectory = await mkdtemp(join(tmpdir(), 'kvorum-open-files-'));
  t.after(() => rm(dataDirectory, { recursive: true }));
  const machine = { limit, nowMs: 0, tick: (): void => undefined };
  const warnings: string[] = [];
  const files = new OpenFiles({
    dataDirectory,
    clock: {
      monotonicMs: () => machine.nowMs,
      about(_, run) {
        machine.tick = run;
        return { cancel: () => undefined };
      },
    },
    log: { ...silentLog, warn: (event) => warnings.push(event) },
    countMembers: () => 3,
    readLimit: () => machine.limit,
  });
  await files.start();
  return { dataDirectory, files, machine, warnings };
}

test('connections leave files for the data, the peers and the process', () => {
  for (const limit of [1_024, 4_096, 65_536, 1_048_576]) {
    for (const dataFiles of [0, 10, limit / 2]) {
      const left =
        limit - computeConnectionLimit({ limit, limitMax: limit, dataFiles, members: 50 });
      const read = Math.min(dataFiles, computeDataFileLimit(limit));
      const open =
        (limit < 4_096 ? 1 : 2) * read + Math.min(dataFiles - read, 8 * JOB_OPEN_FILES_MAX);
      ok(left > open + 4 * 50 + 64 && left < open + 1_200, `${limit}: ${left}`);
    }
  }
});

test('data files follow the limit, and leave most of a low limit to connections', async (t) => {
  const limits = [128, 1_024, 4_096, 16_000, 65_536];
  deepEqual(limits.map(computeDataFileLimit), [OPEN_FILES_MAX, 512, 512, 2_000, 24_576]);
  const leftOf = (limit: number) => {
    return computeConnectionLimit({ limit, limitMax: limit, dataFiles: 1e6, members: 50 });
  };
  ok(leftOf(16_000) > 10_000 && leftOf(65_536) > 15_000);
  const { files, machine } = await startOpenFiles(t, 1_024);
  const maximums = [];
  for (const limit of [1_024, 65_536, 1_024]) {
    machine.limit = limit;
    await files.measure();
    maximums.push(files.dataFilesMax);
  }
  deepEqual(maximums, [512, 24_576, 24_576]);
});

test('the recommended limit, or none, leaves the default of maxclients', async (t) => {
  for (const limit of [65_536, Number.POSITIVE_INFINITY]) {
    const { files, warnings } = await startOpenFiles(t, limit);
    deepEqual([files.clientsMax, warnings], [10_000, []]);
  }
});

test('maxclients falls as the data grows, and rises with the limit', async (t) => {
  const { dataDirectory, files, machine, warnings } = await startOpenFiles(t, 256);
  equal(files.clientsMax, 108);
  for (let number = 0; number < 64; number++) await writeFile(join(dataDirectory, `${number}`), '');
  await files.measure();
  equal(files.clientsMax, 60);
  machine.limit = 65_536;
  await files.measure();
  deepEqual([files.clientsMax, warnings], [10_000, ['maxclients lowered', 'maxclients lowered']]);
});

test('refusals are logged once, and reported for a minute after the last', async (t) => {
  const { files, machine, warnings } = await startOpenFiles(t, 65_536);
  const pass = (ms: number) => {
    machine.nowMs += ms;
    machine.tick();
    return files.hasRefusedRecently;
  };
  equal(pass(1_000), false);
  files.budget.refusals += 1;
  equal(pass(1_000), true);
  files.budget.refusals += 1;
  deepEqual([pass(30_000), pass(59_000), pass(1_000)], [true, true, false]);
  deepEqual(warnings, ['clients refused']);
});

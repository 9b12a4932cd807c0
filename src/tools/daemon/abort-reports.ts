// Leaves a report in the data directory if the process of a node ends without exiting.
//
// No JavaScript runs after a segmentation fault, a failed check of V8 or SIGKILL. So the report is
// written in advance, and deleted when the process exits. If the heap is exhausted, or Node.js
// finds another fatal error, it replaces the file with its diagnostic report, which has the stacks.
// The next start renames the file that it finds:
//
//   abort-reports/current.json           the running process, or the last process if it aborted
//   abort-reports/fatal-error-TIME.json  a diagnostic report of Node.js
//   abort-reports/no-exit-TIME.json      the versions, and the memory within the last minute
//
// Neither kind has the environment or any content of the heap. The standard error of the process
// is not copied, because V8 prints the arguments of functions there after some failures.

import { rmdirSync, rmSync } from 'node:fs';
import {
  type FileHandle,
  mkdir,
  open,
  readdir,
  readFile,
  rename,
  rm,
  stat,
} from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { getHeapStatistics } from 'node:v8';
import { messageOf } from '../../base/errors.ts';
import { readSharedGroupMode } from '../../base/host/disk/node-disk.ts';
import { errnoOf } from '../../base/host/disk/node-disk-file.ts';
import type { Log } from '../../base/host/host.ts';
import { KVORUM_VERSION } from '../../base/versions.ts';

export const ABORT_REPORTS_NAME = 'abort-reports';
/** Each kind has this limit, so that routine kills do not displace the report of a fatal error. */
export const REPORTS_PER_KIND_MAX = 5;
const CURRENT_NAME = 'current.json';
const REFRESH_MS = 60_000;
/** The report is padded to one sector and overwritten in place, which a full disk allows too. */
const REPORT_BYTES = 512;
/** Passwords and keys are named by their files, but a URL or a command can contain a token. */
const MAY_HAVE_SECRET = /:\/\/|^--scale-(command|webhook)/;

const CAUSES = {
  'fatal-error': 'Node.js reported a fatal error, such as an exhausted heap',
  'no-exit': 'the process was killed, it crashed in native code, or its machine went down',
};
const FIX = 'See docs/operating/troubleshoot.md#a-node-has-aborted.';

/** A node that rejoins its cluster opens its directory again in the same process. */
let isPrepared = false;

/**
 * Logs the report of the previous process, if it has left any, and prepares the report of this
 * process. The directory must be locked. Never rejects, because a node can run without reports.
 */
export async function prepareAbortReport(directory: string, log: Pick<Log, 'warn'>): Promise<void> {
  if (isPrepared) return;
  isPrepared = true;
  const folder = resolve(directory, ABORT_REPORTS_NAME);
  try {
    const mode = 0o700 | (await readSharedGroupMode(directory));
    await mkdir(folder, { recursive: true, mode });
    await keepPreviousReport(folder, log);
    const file = await open(join(folder, CURRENT_NAME), 'wx', mode & 0o660);
    process.once('exit', () => deleteCurrentReport(folder));
    enableDiagnosticReport(folder);
    await refreshRegularly(file);
  } catch (error) {
    log.warn('abort report not prepared', { directory: folder, why: messageOf(error) });
  }
}

async function keepPreviousReport(folder: string, log: Pick<Log, 'warn'>): Promise<void> {
  const current = join(folder, CURRENT_NAME);
  const status = await stat(current).catch((error) => {
    if (errnoOf(error) !== 'ENOENT') throw error;
  });
  if (status === undefined) return;
  // The process may have died while it wrote the report, so the text need not be valid JSON.
  const isFatal = (await readFile(current, 'latin1')).includes('"reportVersion"');
  const kind = isFatal ? 'fatal-error' : 'no-exit';
  const name = `${kind}-${status.mtime.toISOString().replace(/[-:.]/g, '')}.json`;
  const older = (await readdir(folder)).filter((each) => each.startsWith(`${kind}-`)).sort();
  const report = join(folder, name);
  await rename(current, report);
  log.warn('previous run aborted', { why: CAUSES[kind], report, fix: FIX });
  for (const each of older.slice(0, 1 - REPORTS_PER_KIND_MAX)) await rm(join(folder, each));
}

function enableDiagnosticReport(folder: string): void {
  const { report } = process;
  // The settings of an operator who has asked Node.js for reports stay as they are.
  if (report.reportOnFatalError || report.reportOnSignal || report.reportOnUncaughtException)
    return;
  // Node.js cannot leave the command line out.
  if ([...process.execArgv, ...process.argv].some((word) => MAY_HAVE_SECRET.test(word))) return;
  report.excludeEnv = true;
  // Otherwise the dying process would look up the name of each client. The types lack this field.
  Object.assign(report, { excludeNetwork: true });
  report.directory = folder;
  report.filename = CURRENT_NAME;
  report.reportOnFatalError = true;
}

/** Resolves after the first write. A frozen disk holds only one write. */
async function refreshRegularly(file: FileHandle): Promise<void> {
  // After a failed refresh, the report has older figures, and shows their time.
  const refresh = () => refreshRegularly(file).catch(() => undefined);
  try {
    await file.write(`${describeProcess().padEnd(REPORT_BYTES - 1)}\n`, 0);
  } finally {
    setTimeout(refresh, REFRESH_MS).unref();
  }
}

function describeProcess(): string {
  const heap = getHeapStatistics();
  const description = {
    kvorum: KVORUM_VERSION,
    node: process.versions.node,
    v8: process.versions.v8,
    platform: `${process.platform} ${process.arch}`,
    processId: process.pid,
    startedAt: new Date(performance.timeOrigin),
    measuredAt: new Date(),
    residentBytes: process.memoryUsage.rss(),
    heapBytes: heap.used_heap_size,
    heapBytesMax: heap.heap_size_limit,
    bufferBytes: heap.external_memory,
  };
  return JSON.stringify(description, undefined, 2);
}

function deleteCurrentReport(folder: string): void {
  try {
    rmSync(join(folder, CURRENT_NAME));
    rmdirSync(folder);
  } catch {
    // The folder has earlier reports, or the disk has failed. Neither may change the exit code.
  }
}

// Controls and measures whether the tables of a system are in the page cache of the operating
// system. Other files of the machine are not affected.

import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { UsageError } from '../usage-error.ts';
import type { System } from './systems.ts';

const execute = promisify(execFile);

/** The tables and value files of Kvorum, and the tables of RocksDB, as an expression of `find`. */
const TABLES = [
  '(',
  '-name',
  '*.kvtable',
  '-o',
  '-name',
  '*.kvvalues',
  '-o',
  '-name',
  '*.sst',
  ')',
];
/** With these operands, GNU dd drops the pages of its input file (POSIX_FADV_DONTNEED). */
const DROP = ['iflag=nocache', 'count=0'];
const READ = ['of=/dev/null', 'bs=1048576'];
/** A device delivers only a small part of a large data set between two drops. */
const DROP_INTERVAL_MS = 250;

/** Rejects with a UsageError if this machine cannot drop the pages of a file. */
export async function checkPagesCanBeDropped(): Promise<void> {
  await execute('dd', [`if=${import.meta.filename}`, ...DROP]).catch(() => {
    throw new UsageError('A cold cache needs GNU dd. Choose other workloads with --only.');
  });
}

/** Reads all tables of a system, because a virtual machine may have dropped idle pages. */
export function warmPageCache(system: System): Promise<void> {
  return runDdOnTables(system, READ);
}

/** Runs `load` while the tables of a system are dropped from the page cache again and again. */
export async function withColdPageCache<T>(system: System, load: () => Promise<T>): Promise<T> {
  let isLoading = true;
  const dropRepeatedly = async () => {
    for (await sleep(DROP_INTERVAL_MS); isLoading; await sleep(DROP_INTERVAL_MS)) {
      await runDdOnTables(system, DROP);
    }
  };
  await runDdOnTables(system, DROP);
  const loaded = load().finally(() => {
    isLoading = false;
  });
  const [result] = await Promise.all([loaded, dropRepeatedly()]);
  return result;
}

/** Returns the share of the tables' bytes that is in the page cache. It needs util-linux. */
export async function measureCachedShare({ servers }: System): Promise<number> {
  const fincore = ['fincore', '--bytes', '--noheadings', '--output', 'RES,SIZE'];
  const directories = servers.map(({ directory }) => directory);
  const args = [...directories, ...TABLES, '-exec', ...fincore, '{}', '+'];
  // A compaction may remove a file after `find` has listed it.
  const { stdout } = await execute('find', args).catch((error: { stdout: string }) => error);
  let cachedBytes = 0;
  let totalBytes = 0;
  for (const [, cached, total] of stdout.matchAll(/(\d+) +(\d+)/g)) {
    cachedBytes += Number(cached);
    totalBytes += Number(total);
  }
  return cachedBytes / totalBytes;
}

/** Returns the bytes that the servers have fetched from the device since they started. */
export function countDeviceBytes({ servers }: System): number {
  let bytes = 0;
  for (const { pid } of servers) {
    bytes += Number(/^read_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]);
  }
  return bytes;
}

async function runDdOnTables({ servers }: System, operands: readonly string[]): Promise<void> {
  const directories = servers.map(({ directory }) => directory);
  const args = [...directories, ...TABLES, '-exec', 'dd', 'if={}', ...operands, ';'];
  await execute('find', args).catch((error: { readonly code?: unknown }) => {
    // The exit code is 1 if a compaction has removed a file since `find` listed it.
    if (error.code !== 1) throw error;
  });
}

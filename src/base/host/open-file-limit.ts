// Reads how many files this process may have open. Node.js raises its soft limit to the hard limit
// when it starts, and `prlimit` can change the limit of a running process.

import { existsSync, openSync, readSync } from 'node:fs';
import { badOption } from '../errors.ts';

/** The files that a node without data needs for itself, its peers and a dozen clients. */
const OPEN_FILES_MIN = 128;

/** With a lower limit, data files get no second descriptor for direct reads (direct-reads.ts). */
export const DIRECT_READS_LIMIT_MIN = 4096;

export const RAISE_LIMIT_FIX =
  'Raise the limit of open files to 65536: with LimitNOFILE in a systemd unit, --ulimit nofile ' +
  'in Docker, or ulimit -n in a shell.';

const LIMITS = '/proc/self/limits';
/** Buffer size for the limits file, which has about 1,300 bytes. */
const LIMITS_BYTES_MAX = 4096;

interface Report {
  readonly userLimits?: { readonly open_files?: { readonly soft: number | 'unlimited' } };
}

/** The limits file. It stays open, because a very low limit would prevent opening it again. */
let limitsDescriptor: number | undefined;
/** The limit on systems without /proc, where it is slow to read and cannot change. */
let reported: number | undefined;

/** Returns how many files this process may have open; Infinity if there is no limit. */
export function readOpenFileLimit(): number {
  if (hasLimitsFile()) {
    limitsDescriptor ??= openSync(LIMITS, 'r');
    const bytes = Buffer.alloc(LIMITS_BYTES_MAX);
    const length = readSync(limitsDescriptor, bytes, 0, bytes.length, 0);
    return parseLimit(/^Max open files +(\S+)/m.exec(bytes.toString('latin1', 0, length))?.[1]);
  }
  reported ??= parseLimit((process.report.getReport() as Report).userLimits?.open_files?.soft);
  return reported;
}

/** Throws BAD_OPTION if a node cannot run within the limit. */
export function requireOpenFiles(): void {
  const limit = readOpenFileLimit();
  if (limit >= OPEN_FILES_MIN) return;
  const why = `this process may open ${limit} files, and a node needs at least ${OPEN_FILES_MIN}`;
  throw badOption(why, RAISE_LIMIT_FIX);
}

/** Whether the limits file exists and the permission model of Node.js allows reading it. */
function hasLimitsFile(): boolean {
  return process.permission?.has('fs.read', LIMITS) !== false && existsSync(LIMITS);
}

function parseLimit(limit: number | string | undefined): number {
  return Number(limit) || Number.POSITIVE_INFINITY;
}

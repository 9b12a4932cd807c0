// The ways in which a disk can fail its node, and the errors for writes that they prevent.

import { hasCode, KvorumError, messageOf } from '../../base/errors.ts';

/**
 * `failing` stands for all errors of the disk that have no name of their own. In `no-descriptors`,
 * the process or the system has reached its limit of open files.
 */
export type DiskFault = 'full' | 'read-only' | 'failing' | 'frozen' | 'no-descriptors';

// The errors of other threads keep only their code and their message. That names the errno, or
// describes it if the error comes from the module loader.
const DESCRIPTOR_ERRNO = /\b(EMFILE|ENFILE|too many open files|file table overflow)\b/;
const READ_ONLY_ERRNO = /\b(EROFS|EACCES|EPERM)\b/;

/** Returns the fault that a failed operation on the disk indicates. */
export function faultOf(error: unknown): DiskFault {
  if (hasCode(error, 'DISK_FULL')) return 'full';
  const message = messageOf(error);
  if (DESCRIPTOR_ERRNO.test(message)) return 'no-descriptors';
  return READ_ONLY_ERRNO.test(message) ? 'read-only' : 'failing';
}

const REFUSALS = {
  'read-only': [
    "this node's data directory is read-only",
    'Check the mount and the permissions of the directory.',
  ],
  failing: [
    "this node's disk is failing, or its data directory is gone",
    "The node's log has the error. Repair or replace the disk.",
  ],
  frozen: [
    "this node's disk has not completed a write for several seconds",
    'Thaw the file system, or check the volume.',
  ],
  'no-descriptors': [
    'this node has too many open files to continue its commit log',
    'Close client connections, or raise the limit of open files (ulimit -n).',
  ],
} as const;

/** Returns the IO_ERROR for the writes that a fault prevents. */
export function faultRefusal(fault: Exclude<DiskFault, 'full'>): KvorumError {
  const [why, remedy] = REFUSALS[fault];
  const fix = `${remedy} The node then accepts writes again; until then, use another node.`;
  return new KvorumError('IO_ERROR', `${why}: it rejects all writes`, fix);
}

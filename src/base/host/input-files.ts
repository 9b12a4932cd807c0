// Reads the files that settings name: configuration, passwords, ACL rules, secrets, certificates.
//
// Such a path may be a stream: a pipe, /dev/stdin or /dev/fd/3. A second read of a stream would
// find nothing, which for an ACL file means "no rules". So the process keeps the contents of each
// stream, and an empty stream is an error. A parent passes all files that it keeps to its child
// nodes, on their standard input, where no other process can see them. A child opens no stream.

import type { ChildProcess } from 'node:child_process';
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  lstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  type Stats,
  statSync,
} from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { json } from 'node:stream/consumers';
import { badOption } from '../errors.ts';

/** The contents of a file at one time, in a form that can be sent as JSON. */
export interface InputFile {
  /** The absolute path. */
  readonly path: string;
  readonly base64: string;
  readonly isStream: boolean;
  /** The time of the read on the monotonic clock, which the processes of a host share. */
  readonly readAtUs: number;
}

/** The flag of `kvorum start` that announces the files of the parent. */
export const INHERIT_FILES_FLAG = '--inherit-files';

/** A stream may be endless. The largest usual input, a bundle of all public CAs, has 0.3 MB. */
const STREAM_BYTES_MAX = 16 * 1024 * 1024;
const CHUNK_BYTES = 64 * 1024;
/** Interval between reads of a non-blocking descriptor whose writer is not ready. */
const POLL_MS = 10;
const DESCRIPTOR_PATH = /^\/(?:dev\/stdin|(?:dev|proc\/self)\/fd\/(\d{1,9}))$/;
const OWN_DESCRIPTORS = '/proc/self/fd';

const keptFiles = new Map<string, InputFile>();
let isChild = false;

/** Returns the kept contents of a file, or else reads it. Errors name the absolute path. */
export function readInputFile(path: string): Buffer {
  return contentsOf(keptFiles.get(resolve(path)) ?? captureInputFile(path));
}

/** Like readInputFile(), but a slow file system does not block the event loop. */
export async function loadInputFile(path: string): Promise<Buffer> {
  const absolute = resolve(path);
  const mayBeRegular = !keptFiles.has(absolute) && !DESCRIPTOR_PATH.test(absolute);
  if (mayBeRegular && (await stat(absolute)).isFile()) return await readFile(absolute);
  return readInputFile(absolute);
}

/** Reads the current contents of a file, even if it is kept. A stream is read only once. */
export function captureInputFile(relative: string): InputFile {
  const path = resolve(relative);
  const kept = keptFiles.get(path);
  if (kept?.isStream) return kept;
  const readAtUs = Number(process.hrtime.bigint() / 1_000n);
  const isStream = isInputStream(path);
  const base64 = (isStream ? readStream(path) : readFileSync(path)).toString('base64');
  const file = { path, base64, isStream, readAtUs };
  if (isStream) keptFiles.set(path, file);
  return file;
}

export function contentsOf({ base64 }: InputFile): Buffer {
  return Buffer.from(base64, 'base64');
}

/** Whether a path can be read only once, or only by this process. */
export function isInputStream(relative: string): boolean {
  const path = resolve(relative);
  if (keptFiles.get(path)?.isStream || DESCRIPTOR_PATH.test(path)) return true;
  return path !== '/dev/null' && existsSync(path) && isSequential(statSync(path));
}

/** Makes later reads and child processes use these contents, unless newer contents are kept. */
export function keepInputFiles(files: readonly InputFile[]): void {
  for (const file of files) {
    if (file.readAtUs >= (keptFiles.get(file.path)?.readAtUs ?? 0)) keptFiles.set(file.path, file);
  }
}

/** Sends the kept files to a child that has INHERIT_FILES_FLAG, and a pipe as standard input. */
export function passInputFiles({ stdin }: ChildProcess): void {
  // The write fails only if the child has exited, which its parent reports.
  stdin?.on('error', () => undefined).end(JSON.stringify([...keptFiles.values()]));
}

/** Receives the files from passInputFiles(). Rejects with BAD_OPTION unless all have arrived. */
export async function inheritInputFiles(): Promise<void> {
  isChild = true;
  try {
    keepInputFiles((await json(process.stdin)) as InputFile[]);
  } catch {
    // The cause is left out, because it may quote a secret.
    const fix = `Start again. ${INHERIT_FILES_FLAG} is only for processes that kvorum starts.`;
    throw badOption('the parent process has not passed its files', fix);
  }
}

function isSequential(stats: Stats): boolean {
  return stats.isFIFO() || stats.isSocket() || stats.isCharacterDevice();
}

function readStream(path: string): Buffer {
  if (isChild) throw new Error('it is a stream that the parent process has not read');
  const match = DESCRIPTOR_PATH.exec(path);
  if (match !== null) {
    // The path cannot be opened if it stands for a socket, or for a file of another user.
    const fd = Number(match[1] ?? 0);
    if (existsSync(path) && !isInternal(fd)) return readToEnd(fd);
    throw new Error(`descriptor ${fd} was not passed to this process (npx and sudo close it)`);
  }
  const fd = openSync(path, 'r');
  try {
    return readToEnd(fd);
  } finally {
    closeSync(fd);
  }
}

/** Whether Node.js has opened a descriptor for itself. A read of its pipes would never end. */
function isInternal(fd: number): boolean {
  const stats = fstatSync(fd);
  if (!stats.isFile() && !isSequential(stats)) return true;
  if (!stats.isFIFO() || !existsSync(OWN_DESCRIPTORS)) return false;
  return readdirSync(OWN_DESCRIPTORS).some((name) => {
    const link = `${OWN_DESCRIPTORS}/${name}`;
    const other = statSync(link, { throwIfNoEntry: false });
    if (other?.ino !== stats.ino || other.dev !== stats.dev) return false;
    return (lstatSync(link).mode & constants.S_IWUSR) !== 0;
  });
}

function readToEnd(fd: number): Buffer {
  // The offset in a regular file is shared with every process that has inherited the descriptor.
  const isRegular = fstatSync(fd).isFile();
  const chunk = Buffer.alloc(CHUNK_BYTES);
  const chunks: Buffer[] = [];
  for (let total = 0; total <= STREAM_BYTES_MAX;) {
    const count = readBlocking(fd, chunk, isRegular ? total : null);
    if (total + count === 0) throw new Error('the stream is empty, so its writer may have failed');
    if (count === 0) return Buffer.concat(chunks);
    chunks.push(Buffer.from(chunk.subarray(0, count)));
    total += count;
  }
  throw new Error(`the stream has more than ${STREAM_BYTES_MAX} bytes`);
}

function readBlocking(fd: number, into: Buffer, position: number | null): number {
  for (;;) {
    try {
      return readSync(fd, into, 0, into.length, position);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, POLL_MS);
    }
  }
}

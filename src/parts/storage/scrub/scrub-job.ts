// The "scrub" background job reads a whole file, bypassing the cache, and verifies all its
// checksums. A file that fails is read a second time before it is reported, because the fault may
// have been in a cable or in memory rather than on the disk. EIO (an unreadable sector) counts as
// corruption. Any other operating system error says nothing about the file, so the job rejects with
// that error.

import { KvorumError, messageOf } from '../../../base/errors.ts';
import type { Disk, JobPace } from '../../../base/host/host.ts';
import { decodeFramed, encodeFramed, readWhole, replaceWhole } from '../files/whole-file.ts';
import { segmentName } from '../log/log-format.ts';
import { verifySegment } from '../log/segment-reader.ts';
import { BlockCache } from '../sstable/block-cache.ts';
import { openTable } from '../sstable/table-reader.ts';
import { engineClosed, isCorruption } from '../storage-errors.ts';
import { tableName } from '../table-entry.ts';
import { openValueFile, valuesName } from '../values/value-file.ts';

export type ScrubRequest =
  | { readonly kind: 'table' | 'values'; readonly number: number }
  /** The durable part of a log segment. */
  | { readonly kind: 'log'; readonly number: number; readonly bytes: number };

export type ScrubVerdict =
  | { readonly kind: 'sound'; readonly bytesRead: number }
  | { readonly kind: 'bad'; readonly why: string; readonly bytesRead: number }
  | { readonly kind: 'missing' };

type OnRead = (bytes: number) => Promise<void>;

const NAMES = { table: tableName, values: valuesName, log: segmentName } as const;

export function scrubbedName({ kind, number }: ScrubRequest): string {
  return NAMES[kind](number);
}

/** Returns what is wrong with a verified file, or undefined if it is sound. */
export function damageOf(verdict: ScrubVerdict): string | undefined {
  if (verdict.kind === 'sound') return undefined;
  return verdict.kind === 'bad' ? verdict.why : 'the file is missing';
}

/** Verifies a file. Rejects with CLOSED if the job is cancelled, or with IO_ERROR. */
export async function scrub(
  disk: Disk,
  request: ScrubRequest,
  pace: JobPace,
): Promise<ScrubVerdict> {
  if (!(await disk.list()).includes(scrubbedName(request))) return { kind: 'missing' };
  let bytesRead = 0;
  const onRead = async (bytes: number) => {
    bytesRead += bytes;
    await pace.spend(bytes);
    if (pace.isCancelled) throw engineClosed();
  };
  const first = await detectCorruption(() => verify(disk, request, onRead));
  const why =
    first === undefined ? undefined : await detectCorruption(() => verify(disk, request, onRead));
  return why === undefined ? { kind: 'sound', bytesRead } : { kind: 'bad', why, bytesRead };
}

async function verify(disk: Disk, request: ScrubRequest, onRead: OnRead): Promise<void> {
  const { kind, number } = request;
  if (kind === 'log') return verifySegment(disk, { number, bytes: request.bytes }, onRead);
  await using file =
    kind === 'table'
      ? await openTable(disk, number, new BlockCache(0))
      : await openValueFile(disk, number);
  await file.verify(onRead);
}

/**
 * Runs `act` and returns the error message if it detects corruption, or undefined if it succeeds.
 */
async function detectCorruption(act: () => Promise<void>): Promise<string | undefined> {
  try {
    await act();
    return undefined;
  } catch (error) {
    if (isCorruption(error)) return messageOf(error);
    throw error;
  }
}

/** Entry point of the background job. */
export async function runJob(disk: Disk, request: unknown, pace: JobPace): Promise<unknown> {
  return scrub(disk, request as ScrubRequest, pace);
}

export const SCRUB_NAME = 'scrub';
const FRAME = { name: SCRUB_NAME, magic: 'KVSC', format: 1 };

/**
 * Scrub progress is stored in the file `scrub`, so that a node that restarts often still completes
 * its passes:
 *
 *   magic "KVSC" u32 · format u32 · began varint · next varint · end varint ·
 *   checked as of varint · crc32 u32 of everything before
 *
 * ScrubPass explains the fields; times are in milliseconds since 1970. If the file cannot be read,
 * the current pass starts again.
 */
export interface ScrubProgress {
  readonly pass: ScrubPass;
  /** Start time of the last complete pass; 0 if there is none. */
  readonly checkedAsOfMs: number;
}

/**
 * Reads the scrub progress file. Resolves with undefined if the file is missing or unreadable.
 * Rejects with IO_ERROR.
 */
export async function readScrubProgress(disk: Disk): Promise<ScrubProgress | undefined> {
  const bytes = await readWhole(disk, SCRUB_NAME);
  return bytes === undefined ? undefined : decodeScrubProgress(bytes);
}

export function writeScrubProgress(disk: Disk, progress: ScrubProgress): Promise<void> {
  return replaceWhole(disk, SCRUB_NAME, encodeScrubProgress(progress));
}

export function encodeScrubProgress({ pass, checkedAsOfMs }: ScrubProgress): Buffer {
  return encodeFramed(FRAME, (writer) => {
    writer.varint(pass.beganMs);
    writer.varint(pass.next);
    writer.varint(pass.end);
    writer.varint(checkedAsOfMs);
  });
}

/**
 * Decodes the scrub progress. Returns undefined if the checksum is wrong or the format is unknown.
 */
export function decodeScrubProgress(bytes: Buffer): ScrubProgress | undefined {
  try {
    return decodeFramed(FRAME, bytes, (reader) => {
      const pass = { beganMs: reader.varint(), next: reader.varint(), end: reader.varint() };
      return { pass, checkedAsOfMs: reader.varint() };
    });
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return undefined;
  }
}

export interface ScrubPass {
  /** Start time of the pass, in milliseconds since 1970. */
  readonly beganMs: number;
  /** Files with smaller numbers have been verified. */
  readonly next: number;
  /** Files with this number or higher were created after the pass began. */
  readonly end: number;
}

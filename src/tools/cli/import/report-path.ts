// Keeps `kvorum import --report` from overwriting the source of the import, under any of its names.

import { type BigIntStats, fstatSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { badOption } from '../../../base/errors.ts';
import { findAofDirectory } from '../../admin/import/files/aof-manifest.ts';

const STANDARD_INPUT = 0;

/** `source` is a file, a directory, or `-`. Rejects with BAD_OPTION. */
export async function refuseReportOverSource(paths: {
  readonly report: string;
  readonly source: string;
}): Promise<void> {
  const report = await statIfPossible(paths.report);
  if (!report?.isFile()) return;
  const sources = await statSourceFiles(paths.source);
  if (!sources.some((each) => each?.dev === report.dev && each.ino === report.ino)) return;
  const why = `the report would overwrite ${paths.report}, which the import reads`;
  throw badOption(why, 'Nothing was written. Give --report another file.');
}

async function statSourceFiles(source: string): Promise<(BigIntStats | undefined)[]> {
  if (source === '-') return [fstatSync(STANDARD_INPUT, { bigint: true })];
  const directory = await findAofDirectory(source);
  const paths = directory === undefined ? [source] : [directory.manifest, ...directory.files];
  return await Promise.all(paths.map(statIfPossible));
}

/** The reader or the writer of an inaccessible file reports the cause. */
function statIfPossible(path: string): Promise<BigIntStats | undefined> {
  return stat(path, { bigint: true }).catch(() => undefined);
}

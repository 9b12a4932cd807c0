// Applies the lines of `kvorum export --follow` to a target. A cursor is saved only after the
// target has acknowledged the lines before it; feed-export.ts draws the whole cycle.

import { badOption, KvorumError } from '../../../../base/errors.ts';
import { readCursorFile, writeCursorFile } from '../../entries/cursor-file.ts';
import {
  describeOmissions,
  type FeedHeader,
  type FeedLine,
  parseFeedLine,
  parseHeader,
  parseHeaderIndexes,
} from '../../entries/feed-lines.ts';
import { JsonSplitter } from '../../entries/json-splitter.ts';
import { excerpt } from '../../entries/omissions.ts';
import type { ImportTarget } from '../target/import-target.ts';
import { describeOutcome, writeIndexes } from '../target/target-indexes.ts';
import { ChangeWriter, type ChangeWriterOptions } from './change-writer.ts';
import { FeedTarget } from './feed-target.ts';

export interface FeedImportOptions extends ChangeWriterOptions {
  readonly server: ImportTarget;
  readonly keyspace: string | undefined;
  readonly cursorFile: string | undefined;
  /** Whether keys that this import has not written may be deleted. */
  readonly isMirror: boolean;
  /** Is told what is left out, and which indexes are replaced. */
  readonly onNote: (text: string) => void;
}

interface ImportRun extends FeedImportOptions {
  readonly consumer: string;
  readonly target: FeedTarget;
  /** What the target's identify() returned at the start. */
  readonly identity: string;
  readonly writer: ChangeWriter;
}

const INPUT = 'standard input';
const PIPE_FIX =
  'Give both commands the same file: kvorum export --follow --resume-from FILE | ' +
  'kvorum import --follow --cursor FILE';

/**
 * Resolves when the export says that it has caught up, and all its lines are applied. Rejects with
 * IO_ERROR if the input ends before that, with BAD_OPTION, or with an error of the target.
 */
export async function importFeed(
  input: AsyncIterable<Buffer>,
  options: FeedImportOptions,
): Promise<void> {
  const splitter = new JsonSplitter(INPUT);
  let run: ImportRun | undefined;
  let isComplete = false;
  for await (const chunk of input) {
    for (const object of splitter.split(chunk)) {
      const where = `${INPUT}:${object.line}`;
      if (run === undefined) {
        run = await beginRun(parseHeader(object, where), options);
        continue;
      }
      const line = parseFeedLine(object, where);
      await applyLine(run, line, where);
      isComplete = line.kind === 'end';
    }
    if (run !== undefined) await settle(run);
  }
  if (isComplete) return;
  const message = 'the export has stopped, so the target may lack recent changes';
  throw new KvorumError('IO_ERROR', message, 'Start both commands again.');
}

async function beginRun(header: FeedHeader, options: FeedImportOptions): Promise<ImportRun> {
  const { server, keyspace, cursorFile, isMirror } = options;
  if (header.keysOnly) throw badOption('the export has no values', 'Omit --keys-only.');
  if (header.savedBy === 'export') {
    const why = 'export --cursor would skip the lines that are in the pipe when the import stops';
    throw badOption(why, PIPE_FIX);
  }
  const saved = cursorFile === undefined ? undefined : await readCursorFile(cursorFile);
  if (
    (header.savedBy === 'reader') !== (cursorFile !== undefined) ||
    header.cursor !== saved?.cursor
  ) {
    throw badOption('the export does not resume from the cursor file of this import', PIPE_FIX);
  }
  const target = await FeedTarget.open(server, keyspace, header);
  const identity = await target.identify();
  if (saved?.target !== identity) {
    if (saved?.cursor !== undefined) throw changedTargetError(options);
    const key = isMirror ? undefined : await target.findKey();
    if (key !== undefined) {
      const why = `database ${target.keyspace} of the target has keys, such as ${excerpt(key)}`;
      throw badOption(why, 'Nothing was written. With --mirror they are deleted before the copy.');
    }
  }
  for (const note of describeOmissions(header)) options.onNote(note);
  const indexes = parseHeaderIndexes(header, `${INPUT}:1`);
  const placed = indexes.map((index) => ({ ...index, keyspace: target.keyspace }));
  const outcomes = await writeIndexes(placed, server, { overwrites: isMirror });
  for (const note of outcomes.flatMap((each) => describeOutcome(each) ?? [])) options.onNote(note);
  const writer = new ChangeWriter(target, options);
  return { ...options, consumer: header.consumer, target, identity, writer };
}

async function applyLine(run: ImportRun, line: FeedLine, where: string): Promise<void> {
  if (line.kind === 'entry') await run.writer.write(line.entry, where);
  else if (line.kind === 'deleted') await run.writer.delete(line.key);
  else if (line.kind === 'cursor') await saveCursor(run, line.cursor);
  else if (line.kind === 'reset') {
    await saveCursor(run, undefined);
    await run.target.clear();
  }
}

async function saveCursor(run: ImportRun, cursor: string | undefined): Promise<void> {
  const { cursorFile, consumer, identity: target } = run;
  await settle(run);
  if (cursorFile !== undefined) await writeCursorFile(cursorFile, { consumer, cursor, target });
}

/** Waits for all writes, and checks that the target still has the earlier writes. */
async function settle(run: ImportRun): Promise<void> {
  await run.writer.settle();
  if ((await run.target.identify()) !== run.identity) throw changedTargetError(run);
}

function changedTargetError({ cursorFile }: FeedImportOptions): KvorumError {
  const message = 'the target may lack earlier changes: it has restarted, or never received them';
  const first = cursorFile === undefined ? '' : `delete ${cursorFile} and `;
  const fix = `Check --url. For a new copy, ${first}start both commands again with --mirror.`;
  return new KvorumError('CURSOR_EXPIRED', message, fix);
}

// Writes the change feed as lines, and keeps its cursor.
//
// Lines in a pipe are lost when its reader dies, so only the reader knows where to resume. With
// --resume-from, the reader saves each cursor, and the export waits for that before it requests the
// next page. The cluster therefore never gets a confirmation for lines that are not applied.
//
//   cluster ──page──► export ──lines, cursor──► reader ──writes──► target
//                       ▲                         │
//                       └─────── cursor file ◄────┘

import { setTimeout as sleep } from 'node:timers/promises';
import type { FeedPart } from '../../client/change-feed.ts';
import { readCursorFile, writeCursorFile } from '../entries/cursor-file.ts';
import type { FeedHeader } from '../entries/feed-lines.ts';
import type { FeedOutput } from './feed-output.ts';

export interface FeedExport {
  readonly header: FeedHeader;
  readonly parts: AsyncIterable<FeedPart>;
  readonly output: Pick<FeedOutput, 'write' | 'sync'>;
  /** The header says who saves it. */
  readonly cursorFile: string | undefined;
  readonly notify: (text: string) => void;
}

/** The pause between reads of the cursor file grows by a millisecond each time, up to this. */
const POLL_MS_MAX = 100;
const POLLS_PER_PROBE = 20;
/** This many reads take about ten seconds. */
const POLLS_BEFORE_NOTE = 150;

/** Resolves when `parts` ends. Rejects with the errors of the feed, the output and the file. */
export async function exportFeed(job: FeedExport): Promise<void> {
  const { header, parts, output, cursorFile, notify } = job;
  const { consumer, savedBy } = header;
  let hasCaughtUp = false;
  await output.write([JSON.stringify({ follow: header })]);
  for await (const part of parts) {
    if (cursorFile !== undefined && part.kind !== 'keys') {
      // A reset removes the cursor before it is written, and a cursor is saved after its lines.
      const cursor = part.kind === 'cursor' ? part.cursor : undefined;
      if (savedBy === 'export') {
        output.sync();
        await writeCursorFile(cursorFile, { consumer, cursor });
      } else if (cursor !== undefined) {
        await output.write([JSON.stringify({ consumer, cursor })]);
        await waitForReader({ ...job, cursorFile }, cursor);
      }
    }
    if (part.kind !== 'cursor') await output.write(part.lines);
    else if (part.isCaughtUp && !hasCaughtUp) {
      hasCaughtUp = true;
      notify(`The consumer ${consumer} has caught up with keyspace ${header.keyspace}.`);
    }
  }
  await output.write([JSON.stringify({ caughtUp: true })]);
}

async function waitForReader(
  { cursorFile, output, notify }: FeedExport & { readonly cursorFile: string },
  cursor: string,
): Promise<void> {
  for (let polls = 1; (await readCursorFile(cursorFile))?.cursor !== cursor; polls++) {
    // Only a write shows that the reader has died. Readers of JSON skip an empty line.
    if (polls % POLLS_PER_PROBE === 0) await output.write(['']);
    if (polls === POLLS_BEFORE_NOTE)
      notify(`Waiting for the reader to save its cursor in ${cursorFile}.`);
    await sleep(Math.min(polls, POLL_MS_MAX));
  }
}

// Reads a JSON file of entries, in UTF-8 or UTF-16. From the first header of a change feed on, the
// lines are changes.

import { TextDecoder } from 'node:util';
import { badOption } from '../../../../base/errors.ts';
import { ContentDigest } from '../../../../server/export-format/content-digest.ts';
import { isEntry, isUnsupportedKey, type SourceItem } from '../../entries/entry.ts';
import { isHeader } from '../../entries/feed-lines.ts';
import { formatEntryLine, parseEntry } from '../../entries/json-entries.ts';
import { JsonSplitter } from '../../entries/json-splitter.ts';
import { parseIndexLine } from '../../entries/moved-index.ts';
import { excerpt } from '../../entries/omissions.ts';
import { PieceJoiner } from '../../entries/piece-joiner.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { stagedParts } from '../../entries/staged-collections.ts';
import type { StagedItem } from '../../entries/staged-item.ts';
import type { StagingArea } from '../../entries/staging-area.ts';
import { FeedReplay } from './feed-replay.ts';
import type { OpenInput } from './open-input.ts';

/**
 * Adds the file's entries to `content`. Rejects with BAD_OPTION, which names the line, or with
 * IO_ERROR.
 */
export async function readJson(input: OpenInput, content: SourceContent): Promise<void> {
  const { name } = input;
  const splitter = new JsonSplitter(name);
  const collections = new PieceJoiner(content.keys);
  let feed: FeedReplay | undefined;
  for await (const piece of toUtf8(input)) {
    for (const object of splitter.split(piece)) {
      const { line } = object;
      // A feed in a pipe may never end, so parseEntry() rejects its header.
      if (feed === undefined && !content.mayBeCutOff && isHeader(object)) {
        checkRepeatedKeys(name, content);
        feed = new FeedReplay(content);
      }
      if (feed !== undefined) {
        feed.apply(object, `${name}:${line}`);
        continue;
      }
      const index = parseIndexLine(object, `${name}:${line}`);
      if (index !== undefined) {
        content.indexes.put(index.keyspace, index);
        continue;
      }
      const parsed = parseEntry(object, `${name}:${line}`);
      const found = 'parts' in parsed ? collections.add(parsed, `${name}:${line}`) : parsed;
      if (found !== undefined) content.add(found, line);
    }
  }
  if (feed === undefined) splitter.end();
  else feed.end({ isInsideLine: splitter.isInsideObject });
  collections.end(name);
  if (feed === undefined) checkRepeatedKeys(name, content);
}

/** Throws BAD_OPTION for the first line that contradicts an earlier line. */
function checkRepeatedKeys(name: string, { keys, notes }: SourceContent): void {
  let conflict: { first: StagedItem; repeated: StagedItem } | undefined;
  for (const pair of keys.listRepeatedKeys()) {
    if (isSame(keys, pair.first, pair.repeated)) {
      notes.add(`${name} repeats some entries exactly. Each is imported once.`);
    } else if (conflict === undefined || pair.repeated.line < conflict.repeated.line) {
      conflict = pair;
    }
  }
  if (conflict === undefined) return;
  const { first, repeated } = conflict;
  const what = `the key ${excerpt(first.key)} is also in line ${first.line}`;
  const fix = 'Nothing was written. Remove one of the two entries.';
  throw badOption(`${name}:${repeated.line}: ${what}, with a different value or expiry`, fix);
}

function isSame(staging: StagingArea, a: SourceItem, b: SourceItem): boolean {
  const describe = (found: SourceItem) => {
    if (isUnsupportedKey(found)) return 'unsupported';
    if (isEntry(found)) return formatEntryLine(found);
    const digest = new ContentDigest(found.type).addAll(stagedParts(staging, found));
    return `${found.expiresAt} ${digest}`;
  };
  return describe(a) === describe(b);
}

/** Yields UTF-8 without a byte-order mark. */
async function* toUtf8({ name, head, pieces }: OpenInput): AsyncGenerator<Buffer, void> {
  const encoding = detectEncoding(head, name);
  const decoder = encoding === 'utf-8' ? undefined : new TextDecoder(encoding, { fatal: true });
  let skipped = head.startsWith('\xef\xbb\xbf') ? 3 : 0;
  for await (const piece of pieces) {
    yield decoder === undefined ? piece.subarray(skipped) : decode(decoder, piece, name);
    skipped = 0;
  }
  if (decoder !== undefined) yield decode(decoder, undefined, name);
}

/**
 * Detects the encoding. Without a byte-order mark, UTF-16 is recognized by the zero byte next to
 * the first bracket.
 */
function detectEncoding(head: string, name: string): 'utf-8' | 'utf-16le' | 'utf-16be' {
  if (/^(\xff\xfe\0\0|\0\0\xfe\xff)/.test(head)) {
    throw badOption(`${name} is UTF-32`, 'Save it again, as UTF-8.');
  }
  if (/^(\xff\xfe|[^\0]\0)/.test(head)) return 'utf-16le';
  return /^(\xfe\xff|\0[^\0])/.test(head) ? 'utf-16be' : 'utf-8';
}

function decode(decoder: TextDecoder, piece: Buffer | undefined, name: string): Buffer {
  try {
    return Buffer.from(decoder.decode(piece, { stream: piece !== undefined }));
  } catch (error) {
    const what = `${name} starts as UTF-16 but is corrupt or truncated`;
    throw badOption(what, 'Save it again, as UTF-8.', error);
  }
}

// The lines that `kvorum export --follow` writes, and `kvorum import --follow` reads:
//
//   {"follow":{"consumer":"a","keyspace":"default",…}}   the header, once for each run
//   {"keyspace":"default","reset":"start"}
//   {"keyspace":"default","key":"k","value":"v"}         the lines of an export (json-entries.ts)
//   {"keyspace":"default","key":"k","deleted":true}
//   {"consumer":"a","cursor":"…"}                        if the reader saves the cursor
//   {"caughtUp":true}                                    the end, with --until-caught-up

import { escapeControls } from '../../../base/byte-text.ts';
import { badOption } from '../../../base/errors.ts';
import { parseBytes, parseEntry, parseJson, parseKeyspace } from './json-entries.ts';
import type { RawJsonObject } from './json-splitter.ts';
import { type FoundIndex, type JsonIndex, parseJsonIndex } from './moved-index.ts';

export interface FeedHeader {
  readonly consumer: string;
  /** The UUID of the source. */
  readonly cluster: string;
  readonly keyspace: string;
  /** The number of the keyspace; undefined if the user may not list keyspaces. */
  readonly database?: number | undefined;
  /** Whether the keyspace is the copy of a followed server, before the cutover. */
  readonly awaitsCutover?: boolean | undefined;
  readonly prefix?: string | undefined;
  readonly keysOnly?: boolean | undefined;
  /** Whether the user may read only some keys, so that the feed lacks the others. */
  readonly isConfined?: boolean | undefined;
  /** The search indexes when the run began. Undefined if they are unknown or not wanted. */
  readonly indexes?: readonly JsonIndex[] | undefined;
  /** Undefined if nobody saves the cursor. */
  readonly savedBy?: 'export' | 'reader' | undefined;
  /** The cursor from which the lines continue. */
  readonly cursor?: string | undefined;
}

export type FeedLine =
  | { readonly kind: 'entry'; readonly entry: ReturnType<typeof parseEntry> }
  | { readonly kind: 'deleted'; readonly keyspace: string; readonly key: Buffer }
  | { readonly kind: 'reset'; readonly keyspace: string }
  | { readonly kind: 'cursor'; readonly cursor: string }
  | { readonly kind: 'end' };

export const HEADER_START = '{"follow":{"consumer":';

export function isHeader({ json }: RawJsonObject): boolean {
  return /^\{\s*"follow"\s*:/.test(json.toString('latin1', 0, HEADER_START.length));
}

/** Throws BAD_OPTION. */
export function parseHeader({ json }: RawJsonObject, where: string): FeedHeader {
  const header = Object(Object(parseJson(json, where)).follow);
  const { consumer, cluster, keyspace, prefix = '', cursor = '', indexes = [] } = header;
  const texts = [consumer, cluster, keyspace, prefix, cursor];
  if (texts.every((text) => typeof text === 'string') && Array.isArray(indexes)) return header;
  const why = `${where}: this is not the first line of kvorum export --follow`;
  throw badOption(why, 'Give --follow to both commands, or to neither.');
}

/** Throws BAD_OPTION. */
export function parseHeaderIndexes({ indexes = [] }: FeedHeader, where: string): FoundIndex[] {
  return indexes.map((index) => parseJsonIndex(index, where));
}

/** Returns a note for each part of the keyspace that the feed lacks. */
export function describeOmissions({ keyspace, isConfined }: FeedHeader): string[] {
  if (!isConfined) return [];
  const place = escapeControls(keyspace);
  return [
    `The user of the export may read only some keys of keyspace ${place}. The other keys are ` +
      'left out: for a complete copy, allow ~* and start without a cursor.',
  ];
}

/** Parses a line after the header. Throws BAD_OPTION. */
export function parseFeedLine(object: RawJsonObject, where: string): FeedLine {
  const fields = Object(parseJson(object.json, where));
  const { key, deleted, reset, cursor, caughtUp } = fields;
  const keyspace = parseKeyspace(fields.keyspace, where);
  if (deleted === true && key !== undefined)
    return { kind: 'deleted', keyspace, key: parseBytes(key, `${where}: "key"`) };
  if (key === undefined) {
    if (typeof reset === 'string') return { kind: 'reset', keyspace };
    if (typeof cursor === 'string') return { kind: 'cursor', cursor };
    if (caughtUp === true) return { kind: 'end' };
  }
  return { kind: 'entry', entry: parseEntry(object, where) };
}

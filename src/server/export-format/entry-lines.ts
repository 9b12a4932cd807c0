// Formats entries as the JSON lines of an export. admin/entries/json-entries.ts parses them.

import { isUtf8 } from 'node:buffer';
import type { JsonBytes } from '../api/feed.ts';
import type { CollectionPiece, Entry } from './entries.ts';
import { formatItem } from './json-items.ts';
import { formatExpiry } from './json-times.ts';

/** Formats an entry as a JSON line, including the newline. */
export function formatEntryLine(entry: Entry | CollectionPiece): string {
  if (!('values' in entry)) return formatPieceLine(entry);
  const { keyspace, key, values } = entry;
  const [newest, ...siblings] = values.map(({ value, expiresAt }) => {
    return {
      value: toJsonBytes(value),
      ...(expiresAt === 0 ? {} : { expiresAt: formatExpiry(expiresAt) }),
    };
  });
  const others = siblings.length === 0 ? {} : { siblings };
  return `${JSON.stringify({ keyspace, key: toJsonBytes(key), ...newest, ...others })}\n`;
}

function formatPieceLine(piece: CollectionPiece): string {
  const { keyspace, key, type, expiresAt, parts, number, hasMore } = piece;
  const line = {
    keyspace,
    key: toJsonBytes(key),
    type,
    ...(expiresAt !== 0 && { expiresAt: formatExpiry(expiresAt) }),
    ...((number > 1 || hasMore) && { piece: number, more: hasMore }),
    items: parts.map((part) => formatItem(part, toJsonBytes)),
  };
  return `${JSON.stringify(line)}\n`;
}

/** Encodes bytes for JSON: as a string if they are valid UTF-8, otherwise as base64. */
export function toJsonBytes(bytes: Buffer): JsonBytes {
  return isUtf8(bytes) ? bytes.toString('utf8') : { base64: bytes.toString('base64') };
}

// Test helpers that run the import readers on in-memory bytes, split into chunks as a disk or
// network would deliver them.

import { AofReplay } from './aof-replay.ts';
import type { Found } from './entry.ts';
import { JsonCutter } from './json-cutter.ts';
import { entryIn } from './json-entries.ts';
import { RedisFileReader } from './redis-file.ts';
import { SourceContent } from './source-content.ts';

export function piecesOf(bytes: Buffer, length: number): Buffer[] {
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += length) pieces.push(bytes.subarray(at, at + length));
  return pieces;
}

/** Reads an RDB file or an append-only file. Throws the reader's errors. */
export function readRedisPieces(pieces: readonly Buffer[]) {
  const content = new SourceContent();
  try {
    const reader = new RedisFileReader('file', content, new AofReplay(content));
    for (const piece of pieces) reader.push(piece);
    const end = reader.end();
    return { ...end, content, found: [...content.keys.all({ hasValues: true })] };
  } finally {
    content.keys.close();
  }
}

export function foundInJson(pieces: readonly Buffer[]): Found[] {
  const cutter = new JsonCutter('keys.jsonl');
  const objects = pieces.flatMap((piece) => cutter.cut(piece));
  cutter.end();
  return objects.map((object) => entryIn(object, `keys.jsonl:${object.line}`));
}

// Test helpers that run the import readers on in-memory bytes, split into chunks as a disk or
// network would deliver them.

import { parseEntry } from '../../../src/tools/admin/entries/json-entries.ts';
import { JsonSplitter } from '../../../src/tools/admin/entries/json-splitter.ts';
import { SourceContent } from '../../../src/tools/admin/entries/source-content.ts';
import { AofReplay } from '../../../src/tools/admin/import/files/aof-replay.ts';
import { RedisFileReader } from '../../../src/tools/admin/import/files/redis-file.ts';
import { listStaged } from './test-source-server.ts';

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
    return { ...end, content, listing: listStaged(content.keys) };
  } finally {
    content.keys.close();
  }
}

export function foundInJson(pieces: readonly Buffer[]) {
  const splitter = new JsonSplitter('keys.jsonl');
  const objects = pieces.flatMap((piece) => splitter.split(piece));
  splitter.end();
  return objects.map((object) => parseEntry(object, `keys.jsonl:${object.line}`));
}

// Prepares the end of a file to which `kvorum export --follow` appends. A killed export may have
// written a part of a line, which its cursor does not cover, and which is removed. Any other last
// line without a line ending belongs to the user, and only gets that ending.

import { fstatSync, ftruncateSync, readSync, writeFileSync } from 'node:fs';
import { hasCode } from '../../../base/errors.ts';
import { HEADER_START } from '../entries/feed-lines.ts';
import { JsonSplitter } from '../entries/json-splitter.ts';

const BLOCK_BYTES = 64 * 1024;
const LINE_STARTS = [HEADER_START, '{"keyspace":"', '{"consumer":"', '{"caughtUp":'];

/** The file must be open for reading and appending. */
export function finishLastLine(file: number): void {
  const { size } = fstatSync(file);
  const offset = findLastLine(file, size);
  if (offset === size) return;
  if (isUnfinishedFeedLine(file, offset) && hasHeader(file)) ftruncateSync(file, offset);
  else writeFileSync(file, '\n');
}

/** Returns the offset after the last newline, or 0. */
function findLastLine(file: number, size: number): number {
  for (let offset = size; offset > 0;) {
    offset = Math.max(0, offset - BLOCK_BYTES);
    const newline = readBlock(file, offset).lastIndexOf('\n');
    if (newline >= 0) return offset + newline + 1;
  }
  return 0;
}

function isUnfinishedFeedLine(file: number, offset: number): boolean {
  // After a power failure, the end of a file may consist of zeros.
  const [text = ''] = readBlock(file, offset).toString('latin1').split('\0', 1);
  if (text === '')
    return readBlocks(file, offset).every((block) => block.every((byte) => byte === 0));
  if (!LINE_STARTS.some((start) => text.startsWith(start) || start.startsWith(text))) return false;
  const splitter = new JsonSplitter('the last line');
  try {
    return readBlocks(file, offset).every((block) => splitter.split(block).length === 0);
  } catch (error) {
    if (hasCode(error, 'BAD_OPTION')) return false;
    throw error;
  }
}

function hasHeader(file: number): boolean {
  let text = '\n';
  for (const block of readBlocks(file, 0)) {
    text = text.slice(-HEADER_START.length) + block.toString('latin1');
    if (text.includes(`\n${HEADER_START}`)) return true;
  }
  return false;
}

function* readBlocks(file: number, from: number): Generator<Buffer, void> {
  const { size } = fstatSync(file);
  for (let offset = from; offset < size; offset += BLOCK_BYTES) yield readBlock(file, offset);
}

function readBlock(file: number, position: number): Buffer {
  const block = Buffer.alloc(BLOCK_BYTES);
  return block.subarray(0, readSync(file, block, { position }));
}

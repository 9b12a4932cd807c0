// Copies all entries of a small dictionary from their pages into an encoded reply. As an item of an
// ordinary reply, each name and each value would need a view of about a hundred bytes.

import { ByteSpan } from '../../../base/bytes.ts';
import type { Collection } from '../../../parts/datatypes/collection.ts';
import { hashBytesOf } from '../../../parts/datatypes/dictionary.ts';
import type { Cell } from '../../../parts/datatypes/tree/node.ts';
import type { Call } from '../call.ts';
import type { Reply } from './reply.ts';
import { RespWriter } from './resp-writer.ts';

/** A larger collection is listed in steps, and measured before it is copied (elements-reply.ts). */
const BYTES_MAX = 16 * 1024;
const WRITERS = { names: writeName, values: writeValue, entries: writeEntry };
const writer = new RespWriter();
const span = new ByteSpan();

export type ListedPart = keyof typeof WRITERS;

/**
 * Returns undefined unless the collection is small, and the reply goes directly to a connection.
 */
export function encodeEntries(
  call: Call,
  collection: Collection,
  part: ListedPart,
): Reply | undefined {
  const { caller, script, transaction } = call;
  const isAlone = script === undefined && transaction?.journal.queuedCommands === undefined;
  if (!isAlone || caller.isHttp) return undefined;
  if (collection.expiries !== undefined || collection.tree(0).bytes > BYTES_MAX) return undefined;
  // An earlier command may have ended at a page that was on disk.
  writer.discardUnshared();
  writer.protocol = caller.protocol;
  if (part === 'entries') writer.mapOf(collection.count);
  else writer.arrayOf(collection.count);
  collection.tree(0).visitAll(WRITERS[part], hashBytesOf(collection));
  return writer.share();
}

function writeName({ keyFrom, node, valueFrom }: Cell, skipped: number): void {
  span.pointAt(node, keyFrom + skipped, valueFrom - keyFrom - skipped);
  writer.writeSpan(span);
}

function writeValue({ node, to, valueFrom }: Cell): void {
  span.pointAt(node, valueFrom, to - valueFrom);
  writer.writeSpan(span);
}

function writeEntry(cell: Cell, skipped: number): void {
  writeName(cell, skipped);
  writeValue(cell);
}

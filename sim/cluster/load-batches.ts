// Builds the batches of a load from keys that a test describes, as an import does.

import { BatchWriter } from '../../src/cluster/keyspace/bulk-load/load-batch.ts';
import { buildCollection } from '../../src/cluster/keyspace/bulk-load/loaded-collections.ts';
import type { Chunk } from '../../src/dynamo/protocol/messages/collection-chunks.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import { fieldPart } from '../../src/parts/datatypes/collection-part.ts';
import { DEFAULT_ENCODING_LIMITS } from '../../src/parts/datatypes/encoding-limits.ts';
import { encodeEnvelope } from '../../src/parts/datatypes/envelope.ts';
import { finish } from '../../src/parts/datatypes/steps.ts';
import { type DumpPayload, dumpOfCollection, unsealDump } from '../../src/parts/rdb/dump.ts';

export type Field = readonly [name: string, value: string, expiresAt?: number];

export type SourceKey = { readonly key: string; readonly expiresAt?: number } & (
  | { readonly strings: readonly string[] }
  | { readonly fields: readonly Field[] }
  | { readonly elements: readonly string[] }
);

/** Returns the fields of a hash. About five of them fill a page. */
export function createFields(count: number, text = 'v'): Field[] {
  return Array.from({ length: count }, (_, at) => [`f${at}`, `${text}${at}`.padEnd(200, '.')]);
}

export function sortBySlot<Key extends SourceKey>(keys: readonly Key[]): Key[] {
  return keys.toSorted((a, b) => slotOf(Buffer.from(a.key)) - slotOf(Buffer.from(b.key)));
}

/** The keys must be sorted by their slots. */
export function encodeBatch(keys: readonly SourceKey[]): Buffer {
  const writer = new BatchWriter();
  for (const each of keys) {
    const { expiresAt = 0 } = each;
    const key = Buffer.from(each.key);
    if (!('strings' in each)) writer.addDumpPayload(key, encodePayload(each));
    else {
      const strings = each.strings.map((text) => ({ value: Buffer.from(text), expiresAt }));
      writer.addStrings(key, strings);
    }
  }
  return writer.take();
}

/** Returns a batch for each chunk of a collection. */
export function encodeChunkBatches(source: SourceKey, count: number, token = 1): Buffer[] {
  const options = { encodingLimits: DEFAULT_ENCODING_LIMITS, nowMs: 0 };
  const built = buildCollection(encodePayload(source), options);
  if (typeof built === 'string') throw new Error(`${source.key} is ${built}`);
  const envelope = encodeEnvelope({ id: 1, head: built.head });
  const value = { value: envelope, expiresAt: source.expiresAt ?? 0, isCollection: true } as const;
  const size = Math.ceil(built.pages.length / count);
  return Array.from({ length: count }, (_, at) => {
    const isLast = at === count - 1;
    const chunk: Chunk = {
      key: Buffer.from(source.key),
      token,
      isFirst: at === 0,
      isLast,
      pages: built.pages.slice(at * size, (at + 1) * size),
      value: isLast ? value : undefined,
    };
    const writer = new BatchWriter();
    writer.addChunk(chunk);
    return writer.take();
  });
}

function encodePayload(source: SourceKey) {
  const payload = unsealDump(finish(dumpCollection(source))) as DumpPayload;
  return { ...payload, expiresAt: source.expiresAt ?? 0 };
}

function dumpCollection(source: SourceKey) {
  if ('fields' in source) {
    const parts = source.fields.map(([name, value, expiresAt]) => {
      return fieldPart(Buffer.from(name), Buffer.from(value), expiresAt);
    });
    return dumpOfCollection('hash', parts);
  }
  const texts = 'elements' in source ? source.elements : source.strings;
  const parts = texts.map((text) => ({ kind: 'element', value: Buffer.from(text) }) as const);
  return dumpOfCollection('list', parts);
}

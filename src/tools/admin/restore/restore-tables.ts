// Restores the saved slots of an empty keyspace as tables (load/table-load.ts).

import { ByteReader } from '../../../base/bytes.ts';
import { badOption, KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { BatchResult } from '../../../cluster/keyspace/bulk-load/load-batch.ts';
import type { RestoreCounts } from '../../../cluster/keyspace/restore/restore-counts.ts';
import {
  countOutcome,
  decodeItems,
  encodeItems,
  readChunk,
} from '../../../cluster/node/backup-format.ts';
import { LayerReader } from '../backup/layer-reader.ts';
import { BatchSender } from '../load/batch-sender.ts';
import type { TableLoad } from '../load/table-load.ts';
import { readSlot, type SavedContents } from './restore-portions.ts';

export interface SlotLoadOptions {
  readonly load: TableLoad;
  /** Ascending slots that the backup has. */
  readonly slots: readonly Slot[];
  /** Called when a part is on its way. */
  onSent(part: { readonly bytes: number; readonly slotCount: number }): void;
  /** Called when a batch is durable. */
  onCounts(counts: RestoreCounts): void;
}

/** Rejects with VALUE_TOO_LARGE or TOO_MANY_SIBLINGS if the keyspace cannot store a key. */
export async function loadSlots(contents: SavedContents, options: SlotLoadOptions): Promise<void> {
  const { load, onCounts, onSent } = options;
  const { match } = contents;
  const reader = new LayerReader(contents.store, contents.layers);
  const sender = new BatchSender({
    send: (batch) => load.send(batch),
    onResult: (result) => onCounts(countResult(result, load.keyspaceName)),
  });
  for (const slot of options.slots) {
    for await (const part of readSlot(contents, reader, slot)) {
      if (part.isChunk) {
        const chunk = readChunk(new ByteReader(part.items));
        if (match?.matches(chunk.key) ?? true) sender.addChunk(chunk);
      } else if (match === undefined) sender.addSavedItems(part);
      else {
        const items = decodeItems(part.items).filter(({ key }) => match.matches(key));
        sender.addSavedItems({ slot, items: encodeItems(items), keys: items.length });
      }
      onSent({ bytes: part.items.length, slotCount: Number(part.isLast) });
      if (sender.isFull) await sender.flush();
    }
  }
  await sender.settle();
}

function countResult({ keys, exceptions }: BatchResult, keyspace: string): RestoreCounts {
  const counts = { written: keys - exceptions.length, deleted: 0, left: 0 };
  for (const [, exception] of exceptions) {
    if (exception === 'too-large' || exception === 'too-many-siblings') {
      const isLarge = exception === 'too-large';
      const limit = isLarge ? 'object-max' : 'siblings-max';
      throw new KvorumError(
        isLarge ? 'VALUE_TOO_LARGE' : 'TOO_MANY_SIBLINGS',
        `a key of the backup exceeds the ${limit} of keyspace "${keyspace}"`,
        'Raise it with kvorum keyspace alter, and repeat the restore with --missing.',
      );
    }
    if (exception === 'unmergeable') {
      const why = `the active-active keyspace "${keyspace}" cannot store a saved collection`;
      throw badOption(why, 'Restore it into a keyspace without this preset.');
    }
    if (exception === 'kept') countOutcome(counts, 'left');
    else countOutcome(counts, exception === 'siblings-dropped' ? 'written' : exception);
  }
  return counts;
}

// Adds the writes of a committed transaction across groups to the write set of a batch. They keep
// the contexts, origins and times of their execution, so a plain write since then stays after them.
// They get their positions only here, because a purge watermark may cover any earlier position.

import type { Slot } from '../../../base/ids.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { COORDINATED_START } from '../../../dynamo/causality/position.ts';
import { renumbered } from '../../../dynamo/causality/renumbering.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { FinalPosition } from '../../../dynamo/protocol/messages/commit-messages.ts';
import { pageAt } from '../../../dynamo/protocol/page-keys.ts';
import { bytesOfPage } from '../pages/anchor.ts';
import type { BatchKeys } from '../write-set/batch-keys.ts';
import type { WriteSet } from '../write-set/write-set.ts';

/** Returns the slots of the writes. Adds the positions of the written keys to `positions`. */
export function resolveWrites(
  keys: BatchKeys,
  writes: Buffer,
  positions?: FinalPosition[],
): Set<Slot> {
  const { pages, writeSet } = keys;
  const slots = new Set<Slot>();
  writeSet.beginResolution();
  for (const reader = new ItemReader(writeSet.keyspace.number, writes); reader.next();) {
    const at = { slot: reader.key.slot, key: reader.key.view() };
    const object = decodeObject(reader.value.view());
    const page = pageAt(at);
    slots.add(at.slot);
    if (page === undefined) {
      const resolved = withFinalPositions(writeSet, object, positions);
      writeSet.put(keys.recordAt(at), resolved, reader.value.length);
    } else {
      // Only a page that the batch has read can keep its frozen version.
      if (pages.recordAt(page).state !== 'read') pages.freezes.end(page.slot, page.id);
      pages.write(page, bytesOfPage(object));
    }
  }
  return slots;
}

/** Replaces the provisional positions of an object with the next positions, in the same order. */
function withFinalPositions(
  writeSet: WriteSet,
  object: StoredObject,
  positions: FinalPosition[] | undefined,
): StoredObject {
  const hasTimes = writeSet.keyspace.isLinearizable;
  const provisional: number[] = [];
  const collect = (position: number) => {
    if (position > COORDINATED_START && !provisional.includes(position)) provisional.push(position);
    return position;
  };
  renumbered(object, { finalOf: collect, hasTimes });
  provisional.sort((a, b) => a - b);
  const final = provisional.map(() => writeSet.nextDot().counter);
  const finalOf = (position: number) =>
    position > COORDINATED_START ? final[provisional.indexOf(position)]! : position;
  positions?.push(...provisional.map((each) => ({ provisional: each, final: finalOf(each) })));
  return renumbered(object, { finalOf, hasTimes });
}

// Lists the keys that this node's engine has written or removed since a sequence. The work for one
// listing is bounded, however large a slot is and however few of its keys have changed.

import { scanClientKeys } from '../../../dynamo/local-data/client-keys.ts';
import type {
  ListChanges,
  ListedKeys,
  ScanPosition,
  SlotKey,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import { isPage } from '../../../dynamo/protocol/page-keys.ts';
import type { BaseContext } from '../../../dynamo/replication/replica/base-context.ts';
import type { ScanLimits, ScanRange } from '../../../parts/storage/engine.ts';
import { isCovered, mergeChanges } from '../../keyspace/slot-reads/merged-changes.ts';

const KEY_BYTES_MAX = 256 * 1024;
const REMOVALS_MAX = 4_096;
/** Number of reads of the engine for one listing. Each read takes at most a few milliseconds. */
const READS_MAX = 16;
const READ_LIMITS = {
  entriesMax: 512,
  bytesMax: 512 * 1024,
  isPrefixEnough: true,
  copiesLazily: true,
};

type ListedRange = Pick<ListChanges, 'keyspace' | 'from' | 'toSlot'>;

interface Changes {
  /** The sequence of the engine after which a write is a change. */
  readonly since: number;
  /** The keys with logged writes that the engine does not have yet, in any order. */
  readonly unapplied: readonly SlotKey[];
}

interface Portion {
  readonly keys: Iterable<SlotKey>;
  readonly next: ScanRange | undefined;
}

type ReadKeys = (range: ScanRange, limits: ScanLimits) => Promise<Portion>;

/** Lists the changed keys of clients that have the prefix. Rejects if Engine.scan does. */
export async function listChangedKeys(
  context: BaseContext,
  request: ListChanges,
  { since, unapplied }: Changes,
): Promise<ListedKeys> {
  const { engine } = context;
  const { count, prefix } = request;
  const isWanted = (at: SlotKey) => !isPage(at) && prefix.equals(at.key.subarray(0, prefix.length));
  const readStored: ReadKeys = async (range, limits) => {
    const recent = engine.recentKeys(range, since);
    if (recent !== undefined)
      return { keys: Iterator.from(recent).filter(isWanted), next: undefined };
    const { entries, next } = await scanClientKeys(engine, range, {
      ...limits,
      changedSince: since,
      prefix,
    });
    return { keys: entries, next };
  };
  const wanted = unapplied.filter(isWanted);
  return await collect(context, request, count, async (range, limits) => {
    return addKeys(await readStored(range, limits), range, wanted);
  });
}

/** Adds the keys that belong to a portion, which was read from the start of `range`. */
function addKeys(portion: Portion, range: ScanRange, keys: readonly SlotKey[]): Portion {
  const start = startOf(range);
  const added = keys.filter((at) => at.slot <= range.toSlot && !isCovered(at, start));
  if (added.length === 0) return portion;
  const { next } = portion;
  const merged = mergeChanges([
    { items: [...portion.keys], next: next && startOf(next) },
    { items: added, next: undefined },
  ]);
  return { keys: merged.keys.map(([first]) => first), next };
}

function startOf({ fromSlot, after }: ScanRange): ScanPosition {
  return { slot: fromSlot, after };
}

/** Lists the removed keys and pages. Rejects if Engine.scan does. */
export function listRemovedKeys(
  context: BaseContext,
  request: ListedRange,
  since: number,
): Promise<ListedKeys> {
  return collect(context, request, REMOVALS_MAX, async (range, limits) => {
    const { entries, next } = await context.engine.scan(range, { ...limits, changedSince: since });
    return { keys: entries.filter(({ value }) => value.length === 0), next };
  });
}

async function collect(
  { budget }: BaseContext,
  { keyspace, from, toSlot }: ListedRange,
  count: number,
  read: ReadKeys,
): Promise<ListedKeys> {
  const keys: SlotKey[] = [];
  let bytes = 0;
  let range: ScanRange = { keyspace, fromSlot: from.slot, toSlot, after: from.after };
  for (let reads = 0; reads < READS_MAX && count > 0; reads++) {
    const portion = await read(range, READ_LIMITS);
    for (const { slot, key } of portion.keys) {
      keys.push({ slot, key });
      bytes += key.length;
      if (keys.length >= count || bytes >= KEY_BYTES_MAX)
        return { keys, next: { slot, after: key } };
    }
    if (portion.next === undefined) return { keys, next: undefined };
    range = portion.next;
    await budget.turn('feed');
  }
  return { keys, next: startOf(range) };
}

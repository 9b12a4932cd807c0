// Lists the keys that this node's engine has written or removed since a sequence. The work for one
// listing is bounded, however large a slot is and however few of its keys have changed.

import type { Slot } from '../../../base/ids.ts';
import { scanClientKeys } from '../../../dynamo/local-data/client-keys.ts';
import type { SlotKey } from '../../../dynamo/protocol/addressing.ts';
import type {
  ChangeRange,
  ListedKeys,
  ScanPosition,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import { isPage } from '../../../dynamo/protocol/page-keys.ts';
import type { BaseContext } from '../../../dynamo/replication/replica/base-context.ts';
import type { ScanLimits, ScanRange } from '../../../parts/storage/engine.ts';
import { isCovered, mergeChanges } from '../../keyspace/slot-reads/merged-changes.ts';
import { PrefixSet } from './prefix-set.ts';

const KEY_BYTES_MAX = 256 * 1024;
const REMOVALS_MAX = 4_096;
/** Number of reads of the engine for one listing. Each read takes at most a few milliseconds. */
const READS_MAX = 16;
/** A copy scans the engine once for each prefix, so further prefixes are combined. */
const SCANNED_PREFIXES_MAX = 8;
const READ_LIMITS = {
  entriesMax: 512,
  bytesMax: 512 * 1024,
  isPrefixEnough: true,
  copiesLazily: true,
};

type ListedRange = Pick<ChangeRange, 'keyspace' | 'from' | 'toSlot'>;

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

/** Lists the changed keys of clients that have one of the prefixes. Rejects if Engine.scan does. */
export async function listChangedKeys(
  context: BaseContext,
  request: ChangeRange,
  { since, unapplied }: Changes,
): Promise<ListedKeys> {
  const { engine } = context;
  const { count, from, keyspace, toSlot } = request;
  const prefixes = PrefixSet.ofBuffers(request.prefixes);
  const isWanted = (at: SlotKey) => !isPage(at) && prefixes.covers(at.key.toString('latin1'));
  const range = { keyspace, fromSlot: from.slot, toSlot, after: from.after };
  const recent = engine.recentKeys(range, since, (key) => prefixes.covers(key));
  const listings: ListedKeys[] = [];
  if (recent !== undefined) {
    const keys = Iterator.from(recent).filter((at) => !isPage(at));
    listings.push(await collect(context, request, count, async () => ({ keys, next: undefined })));
  } else {
    // Each scan would pass over all later writes, so only a copy has several scans.
    for (const prefix of prefixes.widen(since === 0 ? SCANNED_PREFIXES_MAX : 1).toBuffers()) {
      const lastSlot = Math.min(
        toSlot,
        ...listings.map(({ next }) => next?.slot ?? toSlot),
      ) as Slot;
      const scan: ReadKeys = async (rest, limits) => {
        const found = await scanClientKeys(engine, rest, {
          ...limits,
          changedSince: since,
          prefix,
        });
        return { keys: found.entries.filter(isWanted), next: found.next };
      };
      listings.push(await collect(context, { ...request, toSlot: lastSlot }, count, scan));
    }
  }
  const marked = unapplied.filter(isWanted).filter((at) => {
    return at.slot <= toSlot && !isCovered(at, from);
  });
  if (marked.length > 0) listings.push({ keys: marked, next: undefined });
  if (listings.length === 1 && marked.length === 0) return listings[0] as ListedKeys;
  const merged = mergeChanges(listings.map(({ keys, next }) => ({ items: keys, next })));
  const keys = merged.keys.map(([first]) => first);
  const limited = await collect(context, request, count, async () => ({ keys, next: undefined }));
  return { keys: limited.keys, next: limited.next ?? merged.next };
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

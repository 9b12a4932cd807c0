// Runs a planned restore (restore-plan.ts): sends the slots that differ from the cluster to a node.
//
// Slot digests identify identical slots, which are the majority when restoring into the original
// cluster. The other slots are sent in portions (restore-portions.ts), several portions
// concurrently. A dry run sends the same slots, and the node counts their keys instead of writing
// them. The slots of an empty keyspace are loaded as tables instead (restore-tables.ts).
//
// A continuation keeps the deletes since the first run (keyspace/bulk-load/deleted-slots.ts). Where
// they have left tombstones, it restores with the time of that run. Where they may have been
// purged, it only counts the absent keys.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { RestoreSurvey } from '../../../cluster/keyspace/bulk-load/unfinished-restores.ts';
import type { RestoreCounts } from '../../../cluster/keyspace/restore/restore-counts.ts';
import { addCounts, countSavedKeys } from '../../../cluster/node/backup-format.ts';
import { onlySlotOf } from '../../../redis/commands/keys/pattern-slot.ts';
import { manifestName } from '../backup/backup-directory.ts';
import { hasSameUuid } from '../backup/backup-origin.ts';
import { corruptionError } from '../backup/backup-store.ts';
import type { RestoreOptions } from '../backup/cluster-copies.ts';
import { totalsOf } from '../backup/saved-slots.ts';
import { LoadLease } from '../load/load-lease.ts';
import { describeRefusal, TableLoad } from '../load/table-load.ts';
import { Progress } from '../progress.ts';
import {
  type DroppedSiblings,
  EXAMPLES,
  formatKey,
  type PlannedKeyspace,
  type RestorePlan,
} from './restore-plan.ts';
import {
  type RestorePortion,
  readRestorePortions,
  type SavedContents,
  selectContents,
} from './restore-portions.ts';
import { loadSlots, type SlotLoadOptions } from './restore-tables.ts';

export interface RestoredKeyspace extends RestoreCounts {
  readonly name: string;
  /** The siblings that the restore dropped; absent if there were none. */
  readonly dropped?: DroppedSiblings;
  /** The keys that were not written, because clients may have deleted them; absent if none. */
  readonly withheld?: number;
}

/** A keyspace whose slots have been compared with the cluster. */
interface ComparedKeyspace extends PlannedKeyspace {
  readonly differing: readonly Slot[];
  /** The saved slots that the cluster has unchanged. */
  readonly unchanged: readonly Slot[];
  readonly load?: TableLoad | undefined;
  /** Present if an interrupted restore is continued. */
  readonly survey?: RestoreSurvey | undefined;
  restorePortion(
    portion: RestorePortion,
    overrides?: Partial<RestoreOptions>,
  ): Promise<RestoreCounts>;
}

const CONCURRENT_PORTIONS = 4;
const DIGEST_BYTES = 8;

/**
 * Restores the keys. Rejects with CORRUPTION, after all other keys, if a collection lacks pages.
 */
export async function restoreKeys(
  plan: RestorePlan,
  onNote: (text: string) => void = () => undefined,
): Promise<RestoredKeyspace[]> {
  const leases: LoadLease[] = [];
  let isUnfinished = false;
  try {
    const loads = await beginLoads(plan, leases, onNote);
    const { cluster } = plan.request;
    const keyspaces: ComparedKeyspace[] = [];
    for (const keyspace of plan.keyspaces) {
      const { name } = keyspace.saved;
      const compared = await compareSlots(plan, keyspace);
      // The times of the load and of the comparison protect the deletes that follow the survey.
      const isContinued = plan.records.interrupted.includes(name);
      const survey = isContinued ? await cluster.surveyRestore(name) : undefined;
      keyspaces.push({ ...compared, survey, load: loads.get(keyspace) });
    }
    await cluster.beginRestore(plan.records.toBegin);
    isUnfinished = true;
    const results = await sendKeyspaces(plan, keyspaces);
    isUnfinished = false;
    return results;
  } finally {
    // A prompt continuation then still finds the tombstones of clients.
    if (isUnfinished) for (const lease of leases) lease.letExpire();
    else await Promise.all(leases.map((lease) => lease.end()));
  }
}

/**
 * Begins the loads, and adds their leases to `leases`. A keyspace that is written key by key needs
 * a lease too, or purges would erase the tombstones of clients before the restore has reached them.
 * Rejects with DISK_FULL.
 */
async function beginLoads(
  plan: RestorePlan,
  leases: LoadLease[],
  onNote: (text: string) => void,
): Promise<Map<PlannedKeyspace, TableLoad>> {
  const { cluster } = plan.request;
  const loads = new Map<PlannedKeyspace, TableLoad>();
  const refusals = new Set<string>();
  let bytes = 0;
  for (const keyspace of plan.request.isDryRun ? [] : plan.keyspaces) {
    const { name, number } = keyspace.saved;
    if (plan.slots.of(number).size === 0) continue;
    const load = await TableLoad.begin(cluster, name);
    if (load instanceof TableLoad) {
      loads.set(keyspace, load);
      leases.push(load.lease);
      const parts = plan.slots.partsOf([{ number }]).filter(({ slot }) => slot >= load.fromSlot);
      bytes += parts.reduce((sum, { length }) => sum + length, 0);
    } else {
      refusals.add(load.refusal);
      if (load.leaseTime === undefined) continue;
      const lease = new LoadLease(cluster, name, load.leaseTime);
      leases.push(lease);
      await lease.renew();
    }
  }
  for (const refusal of refusals) onNote(describeRefusal(refusal));
  // The keyspaces share the disks. The size of the keys that match a pattern is unknown.
  if (plan.glob !== undefined) return loads;
  for (const load of loads.values()) if (load.fromSlot < SLOT_COUNT) await load.checkRoom(bytes);
  return loads;
}

async function sendKeyspaces(
  plan: RestorePlan,
  keyspaces: readonly ComparedKeyspace[],
): Promise<RestoredKeyspace[]> {
  const total = keyspaces.reduce((sum, { differing }) => sum + differing.length, 0);
  const done = { slots: 0, keys: 0, bytes: 0 };
  const damaged: string[] = [];
  const onDamaged = (key: Buffer) => damaged.push(formatKey(key));
  const results: RestoredKeyspace[] = [];
  const { isDryRun, manifest } = plan.request;
  const progress = new Progress(isDryRun ? 'dry run' : 'restore');
  try {
    for (const keyspace of keyspaces) {
      const { dropped, saved } = keyspace;
      const sum = await countUnchangedKeys(plan, keyspace);
      const onCounts = (counts: RestoreCounts) => {
        addCounts(sum, counts);
        done.keys += sumCounts(counts);
      };
      const onSent = ({ bytes, slotCount }: { bytes: number; slotCount: number }) => {
        done.slots += slotCount;
        done.bytes += bytes;
        progress.show({ share: done.slots / total, keys: done.keys, bytes: done.bytes });
      };
      const contents = selectContents(plan, saved, onDamaged);
      const withheld = await sendSlots(keyspace, contents, { onSent, onCounts });
      // Most clusters have a dozen databases that nobody uses.
      const isUnused = plan.slots.of(saved.number).size === 0 && sumCounts(sum) === 0;
      if (isUnused && keyspaces.length > 1) continue;
      results.push({
        name: saved.name,
        ...sum,
        ...(dropped && { dropped }),
        ...(withheld > 0 && { withheld }),
      });
    }
  } finally {
    progress.end();
  }
  if (damaged.length === 0) return results;
  const examples = damaged.slice(0, EXAMPLES).join(', ');
  const what = `${damaged.length} collections lack pages (${examples})`;
  const others = `all other keys ${isDryRun ? 'would be' : 'were'} restored`;
  throw corruptionError(manifestName(manifest.number), `${what}; ${others}`);
}

/** Returns the number of keys that were withheld. */
async function sendSlots(
  { differing, load, restorePortion, survey }: ComparedKeyspace,
  contents: SavedContents,
  { onCounts, onSent }: Pick<SlotLoadOptions, 'onCounts' | 'onSent'>,
): Promise<number> {
  const groups = Object.groupBy(differing, (slot) => {
    if (survey?.doubtful.has(slot)) return 'doubtful';
    if (survey?.dated.has(slot)) return 'dated';
    return slot >= (load?.fromSlot ?? SLOT_COUNT) && contents.layers.has(slot) ? 'loaded' : 'other';
  });
  const { dated = [], doubtful = [], loaded = [], other = [] } = groups;
  const send = (slots: readonly Slot[], restore: ComparedKeyspace['restorePortion']) => {
    return sendPortions(readRestorePortions(contents, slots), async (portion) => {
      onCounts(await restore(portion));
      onSent({ bytes: portion.parts.length, slotCount: portion.slotCount });
    });
  };
  let withheld = 0;
  await send(doubtful, async (portion) => {
    const counts = await restorePortion(portion, { dryRun: true });
    withheld += counts.written;
    return { ...counts, written: 0 };
  });
  await send(dated, (portion) => restorePortion(portion, { time: String(survey?.time) }));
  await send(other, restorePortion);
  if (load !== undefined && loaded.length > 0) {
    await loadSlots(contents, { load, slots: loaded, onSent, onCounts });
  }
  return withheld;
}

function sumCounts({ written, deleted, left }: RestoreCounts): number {
  return written + deleted + left;
}

async function compareSlots(
  plan: RestorePlan,
  keyspace: PlannedKeyspace,
): Promise<ComparedKeyspace> {
  const { cluster, extent = 'missing', isDryRun, manifest, match } = plan.request;
  const { name, number } = keyspace.saved;
  const isSaved = (slot: Slot) => plan.slots.of(number).has(slot);
  const slots = listMatchingSlots(match);
  if (isDryRun && keyspace.isNew) {
    // No node can count the keys, because a dry run does not define the keyspace.
    const restorePortion = async ({ parts }: RestorePortion) => {
      return countSavedKeys(parts, { outcome: 'written', match: plan.glob, nowMs: Date.now() });
    };
    return { ...keyspace, differing: slots.filter(isSaved), unchanged: [], restorePortion };
  }
  const { digests, time } = await cluster.digests(name);
  // A digest covers keys and versions but not values, and two clusters may have identical versions.
  const trustsDigests = hasSameUuid(manifest, cluster);
  const isUnchanged = (slot: Slot) => {
    const digest = digests.readBigUInt64BE(slot * DIGEST_BYTES);
    return digest === plan.slots.digestOf(number, slot) && (trustsDigests || digest === 0n);
  };
  return {
    ...keyspace,
    differing: slots.filter((slot) => (extent === 'all' || isSaved(slot)) && !isUnchanged(slot)),
    unchanged: slots.filter((slot) => isSaved(slot) && isUnchanged(slot)),
    restorePortion: ({ parts }, overrides) => {
      const options = { extent, time, match, dryRun: isDryRun, ...overrides };
      return cluster.restore(name, options, parts);
    },
  };
}

/** Returns the slots that can have a key which matches the pattern. */
function listMatchingSlots(pattern: string | undefined): Slot[] {
  const only = pattern === undefined ? undefined : onlySlotOf(Buffer.from(pattern));
  return only === undefined ? Array.from({ length: SLOT_COUNT }, (_, at) => at as Slot) : [only];
}

async function countUnchangedKeys(
  plan: RestorePlan,
  { saved, unchanged }: ComparedKeyspace,
): Promise<RestoreCounts> {
  const sum = { written: 0, deleted: 0, left: 0 };
  // These slots are not restored, so their damage does not matter.
  const contents = selectContents(plan, saved, () => undefined);
  const { layers, match } = contents;
  if (match === undefined) {
    for (const slot of unchanged) sum.left += totalsOf(layers.get(slot) ?? []).keys;
    return sum;
  }
  for await (const { parts } of readRestorePortions(contents, unchanged)) {
    addCounts(sum, countSavedKeys(parts, { outcome: 'left', match, nowMs: Date.now() }));
  }
  return sum;
}

async function sendPortions(
  portions: AsyncIterable<RestorePortion>,
  send: (portion: RestorePortion) => Promise<void>,
): Promise<void> {
  const pending: Promise<void>[] = [];
  for await (const portion of portions) {
    while (pending.length >= (portion.isContinuation ? 1 : CONCURRENT_PORTIONS))
      await pending.shift();
    const sending = send(portion);
    // A failure is reported when the request is awaited.
    sending.catch(() => undefined);
    pending.push(sending);
  }
  await Promise.all(pending);
}

// Runs one restore: verifies the backup's files and sends the slots that differ from the cluster to
// a node.
//
// Slot digests identify identical slots, which are the majority when restoring into the original
// cluster. The other slots are sent in pages (restore-pages.ts), several pages concurrently.

import { printable } from '../../base/byte-text.ts';
import { badOption, KvorumError } from '../../base/errors.ts';
import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { countValues, type RestoreCounts, type RestoreExtent } from '../../node/store.ts';
import { Progress } from '../progress.ts';
import { type Manifest, manifestName, type SavedKeyspace, timeOf } from './backup-directory.ts';
import { hasSameUuid } from './backup-origin.ts';
import { type BackupStore, corruptionError } from './backup-store.ts';
import type { ClusterCopies, ClusterKeyspace, Digests } from './cluster-copies.ts';
import { LayerReader, sortSlots } from './layer-reader.ts';
import { type RestorePage, readRestorePages } from './restore-pages.ts';
import { SavedSlots, totalsOf } from './saved-slots.ts';

export interface RestoreRequest {
  readonly store: BackupStore;
  readonly manifest: Manifest;
  readonly cluster: ClusterCopies;
  /** Which keys to restore. If undefined, the keyspaces must be empty. */
  readonly extent: RestoreExtent | undefined;
  /** Name of the only keyspace to restore. */
  readonly keyspace: string | undefined;
  /** Whether a keyspace with the conflict rule `latest` may keep only the newest sibling. */
  readonly mayDropSiblings: boolean;
}

export interface RestoredKeyspace extends RestoreCounts {
  readonly name: string;
  /** The siblings that the restore dropped; absent if there were none. */
  readonly dropped?: DroppedSiblings;
}

/** The siblings that a keyspace with the conflict rule `latest` cannot keep. */
export interface DroppedSiblings {
  readonly keys: number;
  readonly values: number;
  /** The first few affected keys, in printable form. */
  readonly examples: readonly string[];
}

/** A restore that has passed all checks. */
export interface CheckedRestore {
  readonly request: RestoreRequest;
  readonly slots: SavedSlots;
  readonly keyspaces: readonly CheckedKeyspace[];
}

interface CheckedKeyspace {
  readonly saved: SavedKeyspace;
  readonly dropped: DroppedSiblings | undefined;
}

/** The restore plan for one keyspace. */
type Plan = CheckedKeyspace & Digests;

const CONCURRENT_PAGES = 4;
const DIGEST_BYTES = 8;
const EXAMPLES = 3;
const EXAMPLE_BYTES_MAX = 80;

/**
 * Restores the keys. Rejects with CORRUPTION, after all other keys, if a collection lacks pages.
 */
export async function restore(checked: CheckedRestore): Promise<RestoredKeyspace[]> {
  const { cluster, extent = 'missing', manifest, store } = checked.request;
  const plans: (Plan & { readonly slots: readonly Slot[] })[] = [];
  for (const each of checked.keyspaces) {
    const plan = { ...each, ...(await cluster.digests(each.saved.name)) };
    plans.push({ ...plan, slots: listDifferingSlots(plan, checked) });
  }
  const total = plans.reduce((sum, { slots }) => sum + slots.length, 0);
  const done = { slots: 0, keys: 0, bytes: 0 };
  const damaged: string[] = [];
  const results: RestoredKeyspace[] = [];
  const progress = new Progress('restore');
  try {
    for (const { dropped, saved, slots, time } of plans) {
      const left = countSkippedKeys(checked.slots, saved, slots);
      const sum = { written: 0, deleted: 0, left };
      let expired = 0;
      const contents = {
        store,
        layers: checked.slots.of(saved.number),
        savedAtMs: timeOf(manifest),
        flushed: saved.flushed ?? 0,
        onDamaged: (key: Buffer) => damaged.push(formatKey(key)),
      };
      await sendPages(readRestorePages(contents, slots), async ({ parts, slotCount }) => {
        const keys = await cluster.restore(saved.name, { extent, time }, parts);
        sum.written += keys.written;
        sum.deleted += keys.deleted;
        sum.left += keys.left;
        expired += keys.expired ?? 0;
        done.slots += slotCount;
        done.bytes += parts.length;
        done.keys += keys.written + keys.deleted + keys.left;
        progress.show({ share: done.slots / total, keys: done.keys, bytes: done.bytes });
      });
      const losses = { ...(expired > 0 && { expired }), ...(dropped && { dropped }) };
      results.push({ name: saved.name, ...sum, ...losses });
    }
  } finally {
    progress.end();
  }
  if (damaged.length === 0) return results;
  const examples = damaged.slice(0, EXAMPLES).join(', ');
  const what = `${damaged.length} collections lack pages (${examples})`;
  throw corruptionError(manifestName(manifest.number), `${what}; all other keys were restored`);
}

/** Counts the saved keys of the slots that are not sent, because the cluster has them unchanged. */
function countSkippedKeys(
  slots: SavedSlots,
  { number }: SavedKeyspace,
  sent: readonly Slot[],
): number {
  const skipped = new Map(slots.of(number));
  for (const slot of sent) skipped.delete(slot);
  return skipped.values().reduce((sum, layers) => sum + totalsOf(layers).keys, 0);
}

async function sendPages(
  pages: AsyncIterable<RestorePage>,
  send: (page: RestorePage) => Promise<void>,
): Promise<void> {
  const pending: Promise<void>[] = [];
  for await (const page of pages) {
    while (pending.length >= (page.isContinuation ? 1 : CONCURRENT_PAGES)) await pending.shift();
    const sending = send(page);
    // A failure is reported when the request is awaited.
    sending.catch(() => undefined);
    pending.push(sending);
  }
  await Promise.all(pending);
}

function formatKey(key: Buffer): string {
  return printable(key.toString('latin1', 0, EXAMPLE_BYTES_MAX));
}

/**
 * Checks a restore against the cluster as it will be once the `planned` keyspaces are defined, and
 * changes nothing. Rejects with NO_SUCH_KEYSPACE, or with BAD_OPTION if a keyspace has keys or
 * would lose siblings.
 */
export async function checkRestore(
  request: RestoreRequest,
  planned: readonly ClusterKeyspace[],
): Promise<CheckedRestore> {
  const { store, manifest, cluster, extent, keyspace } = request;
  const files = manifest.files.map(({ name }) => name);
  const slots = await SavedSlots.read(store, files);
  const targets = [...planned, ...(await cluster.keyspaces())];
  const chosen = manifest.keyspaces.filter(({ name }) => name === (keyspace ?? name));
  if (chosen.length === 0 && planned.length === 0 && keyspace !== undefined) {
    const names = manifest.keyspaces.map(({ name }) => name).join(', ');
    throw badOption(`the backup has no keyspace "${keyspace}"`, `It has: ${names}.`);
  }
  refuseMissing(manifest, chosen, targets);
  const keyspaces: CheckedKeyspace[] = [];
  for (const saved of chosen) {
    const target = targets.find(({ name }) => name === saved.name) as ClusterKeyspace;
    const isNarrower = target.conflictRule === 'latest' && saved.conflictRule !== 'latest';
    const dropped = isNarrower ? await countSiblings(store, slots, saved) : undefined;
    if (dropped !== undefined && !request.mayDropSiblings) throw siblingLossError(saved, dropped);
    if (extent === undefined && !planned.includes(target) && (await hasKeys(cluster, saved))) {
      const fix =
        'Nothing was changed. Add --missing to write only absent keys or to continue an ' +
        'interrupted restore, or --replace to revert all keys to the backup.';
      throw badOption(`the keyspace "${saved.name}" has keys`, fix);
    }
    keyspaces.push({ saved, dropped });
  }
  return { request, slots, keyspaces };
}

/** Throws NO_SUCH_KEYSPACE, naming all keyspaces of the backup that are missing in the cluster. */
function refuseMissing(
  { definitions }: Manifest,
  chosen: readonly SavedKeyspace[],
  targets: readonly ClusterKeyspace[],
): void {
  const missing = chosen.filter((saved) => !targets.some(({ name }) => name === saved.name));
  if (missing.length === 0) return;
  const names = missing.map(({ name, keys }) => `"${name}" (${keys} keys)`).join(', ');
  const how =
    definitions === undefined
      ? 'Create it as in the cluster of the backup (kvorum keyspace create)'
      : 'Restore without --keys-only, which creates it';
  const fix = `Nothing was changed. ${how}, or restore others with --keyspace.`;
  throw new KvorumError('NO_SUCH_KEYSPACE', `there is no keyspace ${names}`, fix);
}

/**
 * Counts the surplus siblings by reading all objects of the keyspace. Returns undefined if no key
 * has several values.
 */
async function countSiblings(
  store: BackupStore,
  slots: SavedSlots,
  { number }: SavedKeyspace,
): Promise<DroppedSiblings | undefined> {
  const dropped = { keys: 0, values: 0, examples: [] as string[] };
  const nowMs = Date.now();
  const reader = new LayerReader(store, slots.of(number));
  for (const [, layers] of sortSlots(slots.of(number))) {
    for await (const items of reader.readItems(layers)) {
      for (const item of items) {
        const surplus = countValues(item, nowMs) - 1;
        if (surplus <= 0) continue;
        dropped.keys += 1;
        dropped.values += surplus;
        if (dropped.keys <= EXAMPLES) dropped.examples.push(formatKey(item.key));
      }
    }
  }
  return dropped.keys === 0 ? undefined : dropped;
}

export function describeDropped({ keys, values, examples }: DroppedSiblings): string {
  const more = keys > examples.length ? ', …' : '';
  return `${values} siblings of ${keys} keys (${examples.join(', ')}${more})`;
}

function siblingLossError(
  { name, conflictRule }: SavedKeyspace,
  dropped: DroppedSiblings,
): KvorumError {
  const rules = `has the conflict rule latest, and had ${conflictRule}`;
  const message = `the keyspace "${name}" ${rules}: it would lose ${describeDropped(dropped)}`;
  const fix =
    'Nothing was changed. Give the keyspace its former rule, or keep only the newest value of ' +
    'each key with --drop-siblings.';
  return badOption(message, fix);
}

async function hasKeys(cluster: ClusterCopies, { name }: SavedKeyspace): Promise<boolean> {
  const { digests } = await cluster.digests(name);
  return digests.some((byte) => byte !== 0) && !(await cluster.isEmpty(name));
}

function listDifferingSlots(
  { saved: { number }, digests }: Plan,
  { request, slots }: CheckedRestore,
): Slot[] {
  // A digest covers keys and versions but not values, and two clusters may have identical versions.
  const trustsDigests = hasSameUuid(request.manifest, request.cluster);
  return Array.from({ length: SLOT_COUNT }, (_, slot) => slot as Slot).filter((slot) => {
    const digest = digests.readBigUInt64BE(slot * DIGEST_BYTES);
    if (digest === slots.digestOf(number, slot) && (trustsDigests || digest === 0n)) return false;
    return request.extent === 'all' || slots.of(number).has(slot);
  });
}

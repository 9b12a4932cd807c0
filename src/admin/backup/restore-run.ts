// Runs one restore: verifies the backup's files and sends the slots that differ from the cluster to
// a node.
//
// Slot digests identify identical slots, which are the majority when restoring into the original
// cluster. The other slots are sent in the pages in which they were fetched, several pages
// concurrently.

import { printable } from '../../base/byte-text.ts';
import { ByteWriter } from '../../base/bytes.ts';
import { badOption, KvorumError } from '../../base/errors.ts';
import { fanOut } from '../../base/fan-out.ts';
import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import {
  countValues,
  type RestoreCounts,
  type RestoreExtent,
  readCopies,
  writePart,
} from '../../node/store.ts';
import { Progress } from '../progress.ts';
import {
  hashDefinitions,
  type Manifest,
  manifestName,
  type SavedKeyspace,
  SavedSlots,
} from './backup-directory.ts';
import { hasSameUuid } from './backup-origin.ts';
import { type BackupStore, corruptionError, readAhead } from './backup-store.ts';
import type { ClusterCopies, ClusterKeyspace, Digests } from './cluster-copies.ts';
import { checkFile, type PartRun, readParts, type StoredPart } from './slot-file.ts';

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

/** The payload of one request: a contiguous range of a data file, or slots to be emptied. */
type Piece = PartRun | { readonly emptySlots: readonly Slot[] };

const PAGE_BYTES = 1024 * 1024;
const EMPTY_SLOTS_MAX = 256;
const CONCURRENT_PAGES = 4;
const DIGEST_BYTES = 8;
const EXAMPLES = 3;
const EXAMPLE_BYTES_MAX = 80;

/** Verifies all files of the backup. Rejects with CORRUPTION, naming the first corrupt file. */
export async function checkFiles(store: BackupStore, manifest: Manifest): Promise<void> {
  const { files, definitions, definitionsSha256 } = manifest;
  if ((definitions && hashDefinitions(definitions)) !== definitionsSha256) {
    const why = 'its users, functions and keyspaces fail their checksum';
    throw corruptionError(manifestName(manifest.number), why);
  }
  const progress = new Progress('check');
  const total = files.reduce((sum, file) => sum + file.bytes, 0);
  let bytes = 0;
  try {
    for (const file of files) {
      await checkFile(store, file, (count) => {
        bytes += count;
        progress.show({ share: bytes / total, bytes });
      });
    }
  } finally {
    progress.end();
  }
}

/** Restores the keys. */
export async function restore(checked: CheckedRestore): Promise<RestoredKeyspace[]> {
  const { request, slots: saved } = checked;
  const plans: Plan[] = [];
  for (const each of checked.keyspaces) {
    plans.push({ ...each, ...(await request.cluster.digests(each.saved.name)) });
  }
  const pieces = plans.map((plan) => ({ plan, pieces: [...piecesFor(plan, saved, request)] }));
  const total = pieces.reduce((sum, each) => sum + each.pieces.length, 0);
  const done = { pieces: 0, keys: 0, bytes: 0 };
  const results: RestoredKeyspace[] = [];
  const progress = new Progress('restore');
  try {
    for (const { plan, pieces: own } of pieces) {
      const sum = { written: 0, deleted: 0, left: 0 };
      let expired = 0;
      let previous: Promise<unknown> = Promise.resolve();
      await fanOut(own, CONCURRENT_PAGES, async (piece) => {
        const ready = mayBeginWithChunk(piece) ? previous : Promise.resolve();
        const sending = ready.then(() => send(request, plan, piece));
        previous = sending;
        const { keys, bytes } = await sending;
        sum.written += keys.written;
        sum.deleted += keys.deleted;
        sum.left += keys.left;
        expired += keys.expired ?? 0;
        done.pieces += 1;
        done.bytes += bytes;
        done.keys += keys.written + keys.deleted + keys.left;
        progress.show({ share: done.pieces / total, keys: done.keys, bytes: done.bytes });
      });
      const { dropped } = plan;
      const losses = { ...(expired > 0 && { expired }), ...(dropped && { dropped }) };
      results.push({ name: plan.saved.name, ...sum, ...losses });
    }
  } finally {
    progress.end();
  }
  return results;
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
  const filled = [...slots.of(number).values()].flat().filter(({ keys }) => keys > 0);
  for await (const page of readAhead(groupIntoPages(filled), (run) => readParts(store, run))) {
    for (const copy of readCopies(number, page)) {
      const surplus = countValues(copy, nowMs) - 1;
      if (surplus <= 0) continue;
      dropped.keys += 1;
      dropped.values += surplus;
      if (dropped.keys > EXAMPLES) continue;
      dropped.examples.push(printable(copy.key.toString('latin1', 0, EXAMPLE_BYTES_MAX)));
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

/** Yields the slots that differ from the cluster, in page-sized pieces. */
function* piecesFor(
  { saved: { number }, digests }: Plan,
  saved: SavedSlots,
  { cluster, extent, manifest }: RestoreRequest,
): Generator<Piece> {
  // A digest covers keys and versions but not values, and two clusters may have identical versions.
  const trustsDigests = hasSameUuid(manifest, cluster);
  const parts: StoredPart[] = [];
  let emptySlots: Slot[] = [];
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
    const clusterDigest = digests.readBigUInt64BE(slot * DIGEST_BYTES);
    if (clusterDigest === saved.digestOf(number, slot) && (trustsDigests || clusterDigest === 0n))
      continue;
    const own = saved.of(number).get(slot) ?? [];
    if (own.length === 0 && extent === 'all') emptySlots.push(slot);
    if (emptySlots.length === EMPTY_SLOTS_MAX) {
      yield { emptySlots };
      emptySlots = [];
    }
    for (const part of own) parts.push(part);
  }
  yield* groupIntoPages(parts);
  if (emptySlots.length > 0) yield { emptySlots };
}

/** Groups parts that follow each other in a file into runs of about one page. */
function* groupIntoPages(parts: readonly StoredPart[]): Generator<PartRun> {
  let run: [StoredPart, ...StoredPart[]] | undefined;
  for (const part of parts) {
    const last = run?.at(-1);
    const isNext = last?.file === part.file && last.offset + last.length === part.offset;
    if (run !== undefined && isNext && part.offset - run[0].offset < PAGE_BYTES) {
      run.push(part);
      continue;
    }
    if (run !== undefined) yield run;
    run = [part];
  }
  if (run !== undefined) yield run;
}

/** The chunks of a collection must be restored in order. Their parts have no keys and no digest. */
function mayBeginWithChunk(piece: Piece): boolean {
  return !('emptySlots' in piece) && piece[0].keys === 0 && piece[0].digest === 0n;
}

async function send({ store, cluster, extent }: RestoreRequest, plan: Plan, piece: Piece) {
  const { saved, time } = plan;
  const bytes =
    'emptySlots' in piece ? emptyParts(piece.emptySlots) : await readParts(store, piece);
  const how = { extent: extent ?? 'missing', time } as const;
  return { keys: await cluster.restore(saved.name, how, bytes), bytes: bytes.length };
}

function emptyParts(slots: readonly Slot[]): Buffer {
  const w = new ByteWriter();
  const nothing = { after: undefined, isLast: true, keys: 0, items: Buffer.alloc(0) };
  for (const slot of slots) writePart(w, { slot, ...nothing, digest: { high: 0, low: 0 } });
  return w.view();
}

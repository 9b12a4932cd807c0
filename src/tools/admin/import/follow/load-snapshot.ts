// Makes the copy equal to the snapshots of the source's primaries. They are staged completely
// first, so a source with unsupported data changes no key.

import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises';
import { badBytes } from '../../../../base/bytes.ts';
import { COLLECTION_TRAITS } from '../../../../base/data-types.ts';
import { badOption, hasCode } from '../../../../base/errors.ts';
import {
  BATCH_LIMITS,
  batchesOf,
  type CollectionPart,
  fieldPart,
} from '../../../../parts/datatypes/collection-part.ts';
import { findInliningObstacle } from '../../../../parts/datatypes/inlining.ts';
import { ByteInput } from '../../../../parts/rdb/byte-input.ts';
import type { ClusterRequest } from '../../../client/cluster.ts';
import {
  ARGUMENT_BYTES_MAX,
  type Entry,
  isEntry,
  isUnsupportedKey,
  KEY_BYTES_MAX,
  LONG_KEY,
  type MovedValue,
} from '../../entries/entry.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import type { StagedItem } from '../../entries/staged-item.ts';
import { readRdb } from '../files/rdb-reader.ts';
import {
  prepareCollection,
  type ReadyCollection,
  writeCollection,
} from '../target/collection-writer.ts';
import type { SourceSize } from '../target/keyspace-loads.ts';
import { type Copy, copyLibraries, refuseOmissions } from './copy.ts';
import type { ExpiringItem } from './expiry-schedule.ts';
import { isOwnKey } from './fenced-target.ts';
import { SnapshotNeeded, tooLargeError } from './interruptions.ts';
import { hasKeys } from './keyspace-claims.ts';
import type { ReplicaLink } from './replica-link.ts';
import { endRecordedLoad, SnapshotTables } from './snapshot-tables.ts';
import { ALL_SLOTS } from './source-primaries.ts';
import { expiryCommand, translateDump } from './translate-command.ts';

const POLL_MS = 20;
/** The links and the heartbeat get a turn after this many staged keys. */
const KEYS_PER_TICK = 1_000;

/** Reads the snapshot of a link into the staging area while it arrives. */
export async function stageSnapshot(
  link: ReplicaLink,
  content: SourceContent,
  signal: AbortSignal,
): Promise<void> {
  const input = new ByteInput();
  const parser = readRdb(input, content);
  while (!parser.next().done || !link.hasSnapshot) {
    const bytes = link.snapshot.take();
    if (bytes !== undefined) input.add(bytes);
    else if (link.hasSnapshot) throw badBytes(`the snapshot of ${link.address} is truncated`);
    await (bytes === undefined ? sleep(POLL_MS) : nextTick());
    signal.throwIfAborted();
  }
  link.snapshot.close();
}

export interface SnapshotProgress {
  /** The keys of the snapshot, as far as it has been received. */
  readonly keys: number;
  readonly loadedKeys: number;
  /** The size of the keys and values; 0 until the whole snapshot has been received. */
  readonly bytes: number;
  readonly loadedBytes: number;
}

export async function loadSnapshot(
  copy: Copy,
  onProgress: (progress: SnapshotProgress) => void,
): Promise<void> {
  const { claims, content, target } = copy;
  const { keys, bytes } = await countKeys(copy);
  refuseOmissions(content);
  let loadedKeys = 0;
  let loadedBytes = 0;
  onProgress({ keys, loadedKeys, bytes, loadedBytes });
  const onKey = ({ sizeBytes }: StagedItem) => {
    loadedKeys += 1;
    loadedBytes += sizeBytes;
    onProgress({ keys, loadedKeys, bytes, loadedBytes });
  };
  const databases = content.keys.keyspaces();
  await claims.claim(databases.flatMap((each) => claims.keyspaceOf(each) ?? []));
  for (const keyspace of target.keyspaces) await endRecordedLoad(copy, keyspace);
  if (keys === 0) await refuseToEmpty(copy);
  await deleteSurplusKeys(copy);
  await copyLibraries(copy);
  try {
    for (const database of databases) {
      const remaining = { keys: keys - loadedKeys, bytes: bytes - loadedBytes };
      await writeDatabase(copy, { database, remaining, onKey });
    }
  } catch (error) {
    // The next snapshot would exceed the same limit.
    if (!(error instanceof SnapshotNeeded && hasCode(error.cause, 'VALUE_TOO_LARGE'))) throw error;
    throw tooLargeError(error.message);
  }
}

/** Counts the keys of the followed databases, and records the unsupported keys as omissions. */
async function countKeys({ claims, content }: Copy): Promise<SourceSize> {
  const total = { keys: 0, bytes: 0 };
  let visited = 0;
  const merging = content.keys.keyspaces().filter((database) => {
    return claims.isActiveActive(claims.keyspaceOf(database) ?? '');
  });
  for (const found of content.keys.all({ hasValues: merging.length > 0 })) {
    if (++visited % KEYS_PER_TICK === 0) await nextTick();
    if (claims.keyspaceOf(found.keyspace) === undefined || isOwnKey(found.key)) continue;
    const isMerged = 'envelope' in found && merging.includes(found.keyspace);
    const obstacle = isMerged ? findInliningObstacle(found.envelope) : undefined;
    if (obstacle !== undefined) content.omissions.add(obstacle, found.key);
    else if (isUnsupportedKey(found)) content.omissions.add(found.misfit, found.key);
    else if (found.key.length > KEY_BYTES_MAX) content.omissions.add(LONG_KEY, found.key);
    else {
      total.keys += 1;
      total.bytes += found.sizeBytes;
    }
  }
  return total;
}

/** If the source has restarted without its data, the copy may be all that is left. */
async function refuseToEmpty({ target }: Copy): Promise<void> {
  for (const keyspace of target.keyspaces) {
    if (!(await hasKeys(target, keyspace))) continue;
    throw badOption(
      `the source is empty, so following it would delete all keys of keyspace ${keyspace}`,
      'Check the source. If it should be empty, run FLUSHDB in the cluster and start again.',
    );
  }
}

async function deleteSurplusKeys({ content, target, writer }: Copy): Promise<void> {
  for (const keyspace of target.keyspaces) {
    const database = content.database ?? keyspace;
    const isInSource = (key: Buffer) => content.keys.peek(database, key) !== undefined;
    await writer.deleteKeys(keyspace, ALL_SLOTS, isInSource);
  }
}

interface DatabaseOptions {
  readonly database: string;
  /** The size of this database and of those that follow. */
  readonly remaining: SourceSize;
  onKey(found: StagedItem): void;
}

/** Expired keys are written too, because the stream may extend them. */
async function writeDatabase(copy: Copy, options: DatabaseOptions): Promise<void> {
  const { claims, content, target, writer } = copy;
  const keyspace = claims.keyspaceOf(options.database);
  if (keyspace === undefined) return;
  const isEmpty = !(await hasKeys(target, keyspace));
  const tables = isEmpty
    ? await SnapshotTables.begin(copy, keyspace, options.remaining)
    : undefined;
  let visited = 0;
  try {
    for (const found of content.keys.all({ keyspace: options.database, hasValues: true })) {
      if (++visited % KEYS_PER_TICK === 0) await Promise.all([writer.flush(), nextTick()]);
      if (isUnsupportedKey(found) || isOwnKey(found.key)) continue;
      if (!tables?.tryAdd(found)) {
        if (isEntry(found)) addString(copy, { ...found, keyspace });
        else await addCollection(copy, prepareCollection(content.keys, { ...found, keyspace }));
        if (writer.isFull) await writer.flush();
      } else if (tables.isFull) await tables.flush();
      options.onKey(found);
    }
    await tables?.settle();
  } finally {
    await tables?.end();
  }
  await endRecordedLoad(copy, keyspace);
  await writer.flush();
}

function addString({ schedule, writer }: Copy, entry: Entry): void {
  const { keyspace, key } = entry;
  const { value, expiresAt } = entry.values[0] as MovedValue;
  const expiry = expiresAt === 0 ? [] : ['PXAT', schedule.add([entry], expiresAt)];
  writer.add(keyspace, [['SET', key, value.subarray(0, ARGUMENT_BYTES_MAX), ...expiry]]);
  if (value.length > ARGUMENT_BYTES_MAX) {
    writer.add(keyspace, [['APPEND', key, value.subarray(ARGUMENT_BYTES_MAX)]]);
  }
}

async function addCollection(copy: Copy, collection: ReadyCollection): Promise<void> {
  const { schedule, writer } = copy;
  const { keyspace, key, dump, expiresAt } = collection;
  if (dump === undefined) return await writeLargeCollection(copy, collection);
  const storedMs = expiresAt === 0 ? 0 : schedule.add([collection], expiresAt);
  const payload = translateDump(key, dump, { keyspace, schedule });
  writer.add(keyspace, [['RESTORE', key, storedMs, payload, 'ABSTTL', 'REPLACE']]);
}

/** The expiries come last, because building the collection may take longer than the margin. */
async function writeLargeCollection(copy: Copy, collection: ReadyCollection): Promise<void> {
  const { schedule, target, writer } = copy;
  const { keyspace, key, type, expiresAt } = collection;
  const send = async (_: string, { words, isRead }: ClusterRequest) => {
    await writer.flush();
    if (isRead) return await target.read(keyspace, words);
    const [reply = null] = await target.commit(keyspace, [words]);
    return reply;
  };
  const parts = () => Iterator.from(collection.parts()).map(withoutExpiry);
  await writeCollection({ send }, { ...collection, expiresAt: 0, parts }, { overwrites: true });
  const addExpiry = (item: ExpiringItem, time: number) => {
    writer.add(keyspace, [expiryCommand(item, schedule.add([item], time))]);
  };
  if (expiresAt !== 0) addExpiry(collection, expiresAt);
  if (!COLLECTION_TRAITS[type].hasFieldExpiry) return;
  for (const batch of batchesOf(collection.parts(), BATCH_LIMITS)) {
    for (const part of batch) {
      if (part.kind !== 'field' || part.expiresAt === undefined) continue;
      addExpiry({ keyspace, key, field: part.field }, part.expiresAt);
    }
    await Promise.all([writer.flush(), nextTick()]);
  }
}

function withoutExpiry(part: CollectionPart): CollectionPart {
  return part.kind === 'field' ? fieldPart(part.field, part.value) : part;
}

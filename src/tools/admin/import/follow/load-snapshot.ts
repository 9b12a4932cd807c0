// Makes the copy equal to the snapshots of the source's primaries. They are staged completely
// first, so a source with unsupported data changes no key.

import { setImmediate as nextTick, setTimeout as sleep } from 'node:timers/promises';
import { badBytes } from '../../../../base/bytes.ts';
import { COLLECTION_TRAITS } from '../../../../base/data-types.ts';
import { badOption, hasCode, KvorumError } from '../../../../base/errors.ts';
import {
  BATCH_LIMITS,
  batchesOf,
  type CollectionPart,
  fieldPart,
} from '../../../../parts/datatypes/collection-part.ts';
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
import { readRdb } from '../files/rdb-reader.ts';
import {
  prepareCollection,
  type ReadyCollection,
  writeCollection,
} from '../target/collection-writer.ts';
import { type Copy, copyLibraries, refuseOmissions } from './copy.ts';
import type { ExpiringItem } from './expiry-schedule.ts';
import { isOwnKey } from './fenced-target.ts';
import { SnapshotNeeded } from './interruptions.ts';
import { hasKeys } from './keyspace-claims.ts';
import type { ReplicaLink } from './replica-link.ts';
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

export async function loadSnapshot(
  copy: Copy,
  onProgress: (loaded: number, total: number) => void,
): Promise<void> {
  const { claims, content } = copy;
  const total = await countKeys(copy);
  refuseOmissions(content);
  onProgress(0, total);
  await claims.claim(content.keys.keyspaces().flatMap((each) => claims.keyspaceOf(each) ?? []));
  if (total === 0) await refuseToEmpty(copy);
  await deleteSurplusKeys(copy);
  await copyLibraries(copy);
  try {
    await writeKeys(copy, (loaded) => onProgress(loaded, total));
  } catch (error) {
    // The next snapshot would exceed the same limit.
    if (!(error instanceof SnapshotNeeded && hasCode(error.cause, 'VALUE_TOO_LARGE'))) throw error;
    const fix = 'Raise the object-max of the keyspace, or delete the key, and start again.';
    throw new KvorumError('VALUE_TOO_LARGE', error.message, fix);
  }
}

/** Counts the keys of the followed databases, and records the unsupported keys as omissions. */
async function countKeys({ claims, content }: Copy): Promise<number> {
  let count = 0;
  let visited = 0;
  for (const found of content.keys.all({ hasValues: false })) {
    if (++visited % KEYS_PER_TICK === 0) await nextTick();
    if (claims.keyspaceOf(found.keyspace) === undefined || isOwnKey(found.key)) continue;
    if (isUnsupportedKey(found)) content.omissions.add(found.misfit, found.key);
    else if (found.key.length > KEY_BYTES_MAX) content.omissions.add(LONG_KEY, found.key);
    else count += 1;
  }
  return count;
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

/** Expired keys are written too, because the stream may extend them. */
async function writeKeys(copy: Copy, onProgress: (loaded: number) => void): Promise<void> {
  const { claims, content, writer } = copy;
  let loaded = 0;
  let visited = 0;
  for (const found of content.keys.all({ hasValues: true })) {
    if (++visited % KEYS_PER_TICK === 0) await Promise.all([writer.flush(), nextTick()]);
    const keyspace = claims.keyspaceOf(found.keyspace);
    if (keyspace === undefined || isUnsupportedKey(found) || isOwnKey(found.key)) continue;
    if (isEntry(found)) addString(copy, { ...found, keyspace });
    else await addCollection(copy, prepareCollection(content.keys, { ...found, keyspace }));
    if (writer.isFull) await writer.flush();
    onProgress(++loaded);
  }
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

// Reads all entries of a cluster key by key, for an export that has no snapshot. Each worker has
// its own slot range and client, so that some workers list keys while others read values.

import { parseCollectionType, typeOfRedisName } from '../../../base/data-types.ts';
import { KvorumError } from '../../../base/errors.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import { PieceSequence } from '../../../server/export-format/entries.ts';
import { Cluster, type ClusterOptions } from '../../client/cluster.ts';
import { isWrongType } from '../../client/failure.ts';
import type { RespValue } from '../../client/reply-parser.ts';
import { scanPages } from '../../client/scan-pages.ts';
import {
  CollectionReader,
  DumpBudget,
  KVORUM_DUMP_BYTES_MAX,
  UNREAD_MESSAGES_NOTE,
} from '../entries/collection-reader.ts';
import type { CollectionPiece, Entry } from '../entries/entry.ts';
import { excerpt } from '../entries/omissions.ts';
import type { ListedKeyspace } from '../listed-keyspaces.ts';

const WORKERS_MAX = 4;
/** Number of keys that justifies an additional worker. */
const KEYS_PER_WORKER = 2_500;
/** Minimum and maximum number of entries that a worker reads concurrently. */
const CONCURRENCY_MIN = 8;
const CONCURRENCY_MAX = 256;
/**
 * Target total size of concurrently read entries. It is estimated from the previous entries, which
 * works because keys come in random order.
 */
const CONCURRENT_BYTES = 8 * 1024 * 1024;

/**
 * Passes all entries of the keyspace to `onEntries` in batches, awaiting each call. Keys that exist
 * throughout are delivered exactly once; other keys may be missed. Returns notes for the user.
 */
export async function readKeyspace(
  { name, keys }: ListedKeyspace,
  clusterOptions: Omit<ClusterOptions, 'keyspace'>,
  onEntries: OnEntries,
): Promise<ReadonlySet<string>> {
  const notes = new Set<string>();
  const options = { ...clusterOptions, keyspace: name };
  const count = Math.min(WORKERS_MAX, 1 + Math.floor(keys / KEYS_PER_WORKER));
  const width = Math.ceil(SLOT_COUNT / count);
  const workers = Array.from({ length: count }, async (_, index) => {
    await using cluster = new Cluster(options);
    await cluster.open();
    const slots = [index * width, Math.min((index + 1) * width, SLOT_COUNT) - 1] as const;
    const budget = new DumpBudget(KVORUM_DUMP_BYTES_MAX);
    await readSlots({ cluster, keyspace: name, budget, notes, onEntries }, slots);
  });
  await Promise.all(workers);
  return notes;
}

type OnEntries = (entries: readonly (Entry | CollectionPiece)[]) => Promise<void>;

interface Worker {
  readonly cluster: Cluster;
  readonly keyspace: string;
  readonly budget: DumpBudget;
  readonly notes: Set<string>;
  readonly onEntries: OnEntries;
}

async function readSlots(worker: Worker, slots: readonly [number, number]): Promise<void> {
  const { cluster, onEntries } = worker;
  let concurrency = CONCURRENCY_MIN;
  const pages = scanPages((cursor) => {
    const words = ['KV.SCAN', cursor, 'SLOTS', ...slots];
    return cluster.send({ key: undefined, words, isRead: true });
  });
  for await (const keys of pages) {
    for (let at = 0; at < keys.length;) {
      const batch = keys.slice(at, at + concurrency);
      at += batch.length;
      const entries = await Promise.all(batch.map((key) => readKey(worker, key)));
      // A collection, or a key that was deleted after it was listed, has no values.
      await onEntries(entries.filter(({ values }) => values.length > 0));
      const fitting = Math.floor(CONCURRENT_BYTES / (1 + bytesOf(entries) / batch.length));
      concurrency = Math.max(1, Math.min(fitting, 2 * concurrency, CONCURRENCY_MAX));
    }
  }
}

/** Returns the values of a string. A collection is passed to `onEntries` instead. */
async function readKey(worker: Worker, key: Buffer): Promise<Entry> {
  try {
    return await readEntry(worker, key);
  } catch (error) {
    if (!isWrongType(error)) throw error;
  }
  if (await readCollection(worker, key)) return { keyspace: worker.keyspace, key, values: [] };
  return readKey(worker, key);
}

/** Returns false if the key is no collection any more. */
async function readCollection(worker: Worker, key: Buffer) {
  const { cluster, keyspace, budget, notes, onEntries } = worker;
  const send = (...words: (string | number | Buffer)[]) => {
    return cluster.send({ key, words, isRead: true });
  };
  const [name, time] = await Promise.all([send('TYPE', key), send('PEXPIRETIME', key)]);
  if (name === 'string' || name === 'none') return false;
  const type = parseCollectionType(typeOfRedisName(name));
  const pieces = new PieceSequence({ keyspace, key, type, expiresAt: Math.max(0, Number(time)) });
  try {
    const reader = new CollectionReader({ send, key, type, budget });
    const misfit = await reader.read((parts) => onEntries(pieces.add(parts)));
    if (misfit !== undefined) {
      const why = `${excerpt(key)} is a ${misfit}, which only a snapshot can export`;
      throw new KvorumError('VALUE_TOO_LARGE', why, 'Export with @admin, without --no-snapshot.');
    }
    if (reader.hasUnreadMessages) notes.add(UNREAD_MESSAGES_NOTE);
  } catch (error) {
    if (!isWrongType(error)) throw error;
    if (pieces.isEmpty) return false;
  }
  await onEntries(pieces.finish());
  return true;
}

async function readEntry({ cluster, keyspace }: Worker, key: Buffer): Promise<Entry> {
  const request = { key, words: ['KV.GET', key], isRead: true, isPlain: true };
  const reply = (await cluster.send(request)) as ReadonlyMap<RespValue, RespValue>;
  const expiries = reply.get('expiries') as readonly number[];
  const values = (reply.get('values') as readonly Buffer[]).map((value, index) => {
    return { value, expiresAt: expiries[index] ?? 0 };
  });
  return { keyspace, key, values };
}

function bytesOf(entries: readonly Entry[]): number {
  let sum = 0;
  for (const { values } of entries) for (const { value } of values) sum += value.length;
  return sum;
}

// The file `cluster`, which records the UUID of the cluster that a data directory belongs to:
//
//   magic "KVCL" u32 · format u32 · bytes UUID, empty if unknown · text folder · bytes topology ·
//   crc32 u32 of everything before
//
// Folder and topology are empty, except while the directory is being replaced (PendingRejoin). The
// file is replaced as a whole. It is separate from `identity` so that earlier releases, which
// ignore it, still open the directory.

import { NO_BYTES } from '../../../base/bytes.ts';
import type { Disk } from '../../../base/host/host.ts';
import { type ClusterUuid, UUID_BYTES, uuidFromBytes, uuidToBytes } from '../../../base/ids.ts';
import { corruption } from '../storage-errors.ts';
import { decodeFramed, encodeFramed, readWhole, replaceWhole } from './whole-file.ts';

export const CLUSTER_NAME = 'cluster';
const FRAME = { name: CLUSTER_NAME, magic: 'KVCL', format: 1 };

export interface ClusterRecord {
  readonly uuid: ClusterUuid | undefined;
  readonly rejoin?: PendingRejoin | undefined;
}

/**
 * An in-progress replacement of the directory's contents, which must be finished before the node
 * starts.
 */
export interface PendingRejoin {
  /** The subdirectory to which the current files are moved. */
  readonly folder: string;
  /** The encoded topology with which the emptied directory starts. */
  readonly topology: Buffer;
}

/**
 * Reads the cluster file. Resolves with undefined if it does not exist. Rejects with CORRUPTION or
 * NEWER_FORMAT.
 */
export async function readClusterRecord(disk: Disk): Promise<ClusterRecord | undefined> {
  const bytes = await readWhole(disk, CLUSTER_NAME);
  return bytes && decodeClusterRecord(bytes);
}

/** Replaces the cluster file. The record is durable when the promise resolves. */
export function writeClusterRecord(disk: Disk, record: ClusterRecord): Promise<void> {
  return replaceWhole(disk, CLUSTER_NAME, encodeClusterRecord(record));
}

export function encodeClusterRecord({ uuid, rejoin }: ClusterRecord): Buffer {
  return encodeFramed(FRAME, (writer) => {
    writer.bytes(uuid === undefined ? NO_BYTES : uuidToBytes(uuid));
    writer.text(rejoin?.folder ?? '');
    writer.bytes(rejoin?.topology ?? NO_BYTES);
  });
}

/** Decodes the contents of a cluster file. Throws CORRUPTION, NEWER_FORMAT or OLDER_FORMAT. */
export function decodeClusterRecord(bytes: Buffer): ClusterRecord {
  return decodeFramed(FRAME, bytes, (reader) => {
    const uuid = reader.bytes();
    const folder = reader.text();
    const topology = Buffer.from(reader.bytes());
    if (![0, UUID_BYTES].includes(uuid.length) || !/^[\w-]*$/.test(folder)) {
      throw corruption(CLUSTER_NAME, 'its UUID or its folder is not valid');
    }
    return {
      uuid: uuid.length === 0 ? undefined : uuidFromBytes(uuid),
      rejoin: folder === '' ? undefined : { folder, topology },
    };
  });
}

// The file `address`, which records where a node has last worked as a member. A start at another
// address is a move (node/identity/own-move.ts). Without the file, the stored topology has the
// last address.
//
//   magic "KVAD" u32 · format u32 · text peer address · varint count · text configured address* ·
//   bytes UUID · bytes parent UUID · bytes UUID of the clone · text refusal ·
//   crc32 u32 of everything before
//
// Absent values are empty. The file is replaced as a whole, and earlier releases ignore it.

import { messageOf } from '../../../base/errors.ts';
import type { Disk, Host } from '../../../base/host/host.ts';
import {
  type Address,
  type ClusterUuid,
  UUID_BYTES,
  uuidFromBytes,
  uuidToBytes,
} from '../../../base/ids.ts';
import { isCorruption } from '../engine.ts';
import { corruption } from '../storage-errors.ts';
import { decodeFramed, encodeFramed, readWhole, replaceWhole } from './whole-file.ts';

export const ADDRESS_NAME = 'address';
const FRAME = { name: ADDRESS_NAME, magic: 'KVAD', format: 1 };

export interface AddressRecord {
  readonly peerAddress: Address;
  /** The addresses of other nodes in the member list and the seeds when this record was written. */
  readonly configured: readonly Address[];
  /**
   * The latest change of the cluster's UUID. It is recorded here first, so that it takes effect
   * together with the address.
   */
  readonly uuid?: ClusterUuid | undefined;
  readonly parent?: ClusterUuid | undefined;
  /** The UUID that `kvorum clone` has given to the directory. */
  readonly clonedAs?: ClusterUuid | undefined;
  /** Why the directory was found to be a copy, which starts at no other address, or is lost. */
  readonly refusal?: string | undefined;
}

/** A corrupt file counts as missing. Rejects with IO_ERROR or NEWER_FORMAT. */
export async function readAddressRecord({
  disk,
  log,
}: Pick<Host, 'disk' | 'log'>): Promise<AddressRecord | undefined> {
  const bytes = await readWhole(disk, ADDRESS_NAME);
  try {
    return bytes && decodeAddressRecord(bytes);
  } catch (error) {
    if (!isCorruption(error)) throw error;
    log.warn('address not read', { why: messageOf(error) });
    return undefined;
  }
}

/** The record is durable when the promise resolves. */
export function writeAddressRecord(disk: Disk, record: AddressRecord): Promise<void> {
  return replaceWhole(disk, ADDRESS_NAME, encodeAddressRecord(record));
}

export function encodeAddressRecord(record: AddressRecord): Buffer {
  return encodeFramed(FRAME, (writer) => {
    writer.text(record.peerAddress);
    writer.varint(record.configured.length);
    for (const address of record.configured) writer.text(address);
    for (const uuid of [record.uuid, record.parent, record.clonedAs]) {
      writer.bytes(uuid === undefined ? Buffer.alloc(0) : uuidToBytes(uuid));
    }
    writer.text(record.refusal ?? '');
  });
}

/** Throws CORRUPTION, NEWER_FORMAT or OLDER_FORMAT. */
export function decodeAddressRecord(bytes: Buffer): AddressRecord {
  return decodeFramed(FRAME, bytes, (reader) => {
    const readAddresses = () => {
      const addresses: Address[] = [];
      for (let left = reader.varint(); left > 0; left--) addresses.push(reader.text() as Address);
      return addresses;
    };
    const readUuid = () => {
      const uuid = reader.bytes();
      if (uuid.length === 0) return undefined;
      if (uuid.length === UUID_BYTES) return uuidFromBytes(uuid);
      throw corruption(ADDRESS_NAME, 'a UUID is not valid');
    };
    return {
      peerAddress: reader.text() as Address,
      configured: readAddresses(),
      uuid: readUuid(),
      parent: readUuid(),
      clonedAs: readUuid(),
      refusal: reader.text() || undefined,
    };
  });
}

// The name of a replica group, and its encoding:
//
//   u8 keyspace │ varint count │ varint member index*, ascending

import { type ByteReader, type ByteWriter, badBytes } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MemberIndex } from './addressing.ts';
import { readKeyspace, readMany, VARINT } from './field-codec.ts';

/** Names a replica group: the slots of a keyspace that have this set of primaries. */
export interface GroupId {
  readonly keyspace: KeyspaceNumber;
  /** In ascending order. */
  readonly members: readonly MemberIndex[];
}

export function writeGroupId(w: ByteWriter, { keyspace, members }: GroupId): void {
  w.u8(keyspace);
  w.varint(members.length);
  for (let index = 0; index < members.length; index++) w.varint(members[index]!);
}

/** Throws BAD_BYTES. */
export function readGroupId(r: ByteReader): GroupId {
  const keyspace = readKeyspace(r);
  const members = readMany(r, VARINT.read);
  if (members.length === 0 || members.some(isOutOfOrder)) {
    throw badBytes('the members of a replica group are missing or not in ascending order');
  }
  return { keyspace, members };
}

function isOutOfOrder(member: number, index: number, members: readonly number[]): boolean {
  return index > 0 && member <= members[index - 1]!;
}

// The name of a replica group, and its encoding:
//
//   u8 keyspace │ varint count │ varint member index*, ascending

import { type ByteReader, type ByteWriter, badBytes, readMany } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import type { MemberIndex } from './addressing.ts';
import { type Codec, type Fields, KEYSPACE, list, readKeyspace, VARINT } from './field-codec.ts';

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
  return { keyspace: readKeyspace(r), members: readMembers(r) };
}

export const GROUP: Codec<GroupId> = { write: writeGroupId, read: readGroupId };
/** The same encoding, for a record that extends `GroupId`. */
export const GROUP_FIELDS: Fields<GroupId> = {
  keyspace: KEYSPACE,
  members: { write: list(VARINT).write, read: readMembers },
};

function readMembers(r: ByteReader): MemberIndex[] {
  const members = readMany(r, VARINT.read);
  if (members.length === 0 || members.some(isOutOfOrder)) {
    throw badBytes('the members of a replica group are missing or not in ascending order');
  }
  return members;
}

function isOutOfOrder(member: number, index: number, members: readonly number[]): boolean {
  return index > 0 && member <= members[index - 1]!;
}

// The JSON encoding of a topology, used between nodes and in the file `identity`. Per-slot lists
// are run-length encoded, so a topology of 100 members takes about 50 KB.
//
//   owners, next   [member, slot count, member, slot count, …]
//   copysets, nextCopysets   { order: [member, …], lists: [[member, …], …],
//                              slots: [index in lists, slot count, …] }
//   stages         [stage, slot count, stage, slot count, …]
//   homes, nextHomes   { keyspace number: home slot, … }
//   partitions     [{ keyspace, partition, by, reason, changeCount, atMs }, …]
//   definitions    [{ keyspace, since, erasing }, …]; see topology-schema.ts
//   closing        { keyspaces, id, since }, during SWAPDB
//   quorums, nextQuorums   { keyspace number: { n, copies, r, w }, … }
//   consumers      [{ id, name, user, database, retentionMs, registeredMs, isOfIndexes }, …]
//   indexes        [{ database, words, aliases }, …], one character per byte
//   users          [{ name, rules, deletedIn }, …]; a deleted user has no rules
//   libraries      [text, …], one character per byte
//   release        the cluster's release (base/release.ts), from 4 on
//
// Unknown fields are ignored, because a later release may add fields.

import { badBytes } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import { SLOT_COUNT } from '../../base/ids.ts';
import { formatRelease, OWN_RELEASE, UNNUMBERED_RELEASE } from '../../base/release.ts';
import { uniformSpans } from '../../base/slot-set.ts';
import { type Copysets, ownersIn, type SlotAssignment } from '../../dynamo/ring/ring.ts';
import { decodeConsumer, encodeConsumer } from './consumer-records.ts';
import { type AgreedTopology, ARRIVED, type Migration, type Placement } from './topology.ts';
import { type EncodedCopysets, invalidFieldError, parseTopology } from './topology-schema.ts';

const SCATTERED_FORMAT = 1;
const COPYSET_FORMAT = 2;
/**
 * The format of a topology with a release. Releases up to 0.3.0 would ignore that field, but refuse
 * to start with an unknown format. Their error quotes the format, so it tells the operator the way.
 */
const RELEASE_FORMAT = '3: the cluster is upgraded, so start this node with release 0.4.0 or later';
const FORMATS: readonly unknown[] = [SCATTERED_FORMAT, COPYSET_FORMAT, RELEASE_FORMAT];

/** Whether `next` follows `before`, and changes only users, libraries or search indexes. */
export function keepsStructure(before: AgreedTopology, next: AgreedTopology): boolean {
  if (next.epoch !== before.epoch + 1) return false;
  const { epoch, indexes, libraries, users } = before;
  const isRenewal =
    JSON.stringify([indexes, libraries, users]) ===
    JSON.stringify([next.indexes, next.libraries, next.users]);
  if (isRenewal) return false;
  const undone = { ...next, epoch, indexes, libraries, users };
  return encodeTopology(undone).equals(encodeTopology(before));
}

export function encodeTopology(topology: AgreedTopology): Buffer {
  const { clusterId, copies, epoch, members, placement, voters, wanted } = topology;
  const { closing, definitions, libraries, partitions, users } = topology;
  const { owners, copysets, homes, moving, quorums } = placement;
  const release = topology.release === UNNUMBERED_RELEASE ? undefined : topology.release;
  const earlierFormat = copysets || moving?.copysets ? COPYSET_FORMAT : SCATTERED_FORMAT;
  const text = JSON.stringify({
    format: release === undefined ? earlierFormat : RELEASE_FORMAT,
    release,
    clusterId,
    epoch,
    wanted,
    voters,
    members,
    copies,
    users,
    libraries,
    partitions,
    homes,
    nextHomes: moving?.homes,
    closing,
    consumers: topology.consumers?.map(encodeConsumer),
    indexes: topology.indexes,
    definitions,
    hasTwoPhaseCommit: topology.hasTwoPhaseCommit,
    quorums,
    nextQuorums: moving?.quorums,
    owners: encodeRuns(owners),
    next: moving && encodeRuns(moving.owners),
    copysets: copysets && encodeCopysets(copysets),
    nextCopysets: moving?.copysets && encodeCopysets(moving.copysets),
    stages: moving && encodeRuns(moving.stages),
    isOriginal: moving?.isOriginal,
  });
  return Buffer.from(text);
}

/** Decodes and validates a topology. Throws BAD_BYTES or NEWER_FORMAT. */
export function decodeTopology(bytes: Buffer): AgreedTopology {
  const json = parseJson(bytes);
  checkRelease(json.release);
  if (!FORMATS.includes(json.format)) {
    throw badBytes(`unsupported topology format ${json.format}`);
  }
  const { owners, copysets, homes, quorums, ...withMigration } = parseTopology(json, 'topology');
  const { next, nextCopysets, nextHomes, nextQuorums, stages, isOriginal, consumers, ...rest } =
    withMigration;
  const isMember = (index: number) => index < rest.members.length;
  if (!rest.voters.every(({ member }) => isMember(member))) throw invalidFieldError('voters');
  const moving: Migration | undefined = next && {
    ...decodeAssignment(decodeRuns(next, 'next', isMember), nextCopysets),
    ...(nextHomes && { homes: nextHomes }),
    ...(nextQuorums && { quorums: nextQuorums }),
    ...(isOriginal && { isOriginal }),
    stages: new Uint8Array(decodeRuns(stages ?? [], 'stages', (stage) => stage <= ARRIVED)),
  };
  const placement: Placement = {
    ...decodeAssignment(decodeRuns(owners, 'owners', isMember), copysets),
    ...(homes && { homes }),
    ...(quorums && { quorums }),
    ...(moving && { moving }),
  };
  return { ...rest, placement, ...(consumers && { consumers: consumers.map(decodeConsumer) }) };
}

function parseJson(bytes: Buffer): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(bytes.toString()));
  } catch {
    throw badBytes('a topology is not valid JSON');
  }
}

/** Precedes all other checks, because a later release may have changed any field. */
function checkRelease(release: unknown): void {
  if (typeof release !== 'number') return;
  if (!Number.isSafeInteger(release) || release < UNNUMBERED_RELEASE) {
    throw invalidFieldError('release');
  }
  if (release <= OWN_RELEASE) return;
  const needed = formatRelease(release);
  const why = `the cluster has been upgraded to release ${needed}`;
  throw new KvorumError('NEWER_FORMAT', why, `Start this node with release ${needed}.`);
}

function encodeCopysets({ order, lists, listOf }: Copysets): EncodedCopysets {
  return { order, lists, slots: encodeRuns(listOf) };
}

function decodeAssignment(owners: Uint16Array, copysets?: EncodedCopysets): SlotAssignment {
  if (copysets === undefined) return { owners };
  const { order, lists, slots } = copysets;
  const owning = ownersIn(owners);
  const hasDistinctOwners = (list: readonly number[]) => {
    return list.length > 0 && owning.intersection(new Set(list)).size === list.length;
  };
  const listOf = decodeRuns(slots, 'slots', (index) => index < lists.length);
  const beginWithOwners = uniformSpans(owners, listOf).every(({ fromSlot }) => {
    return lists[listOf[fromSlot] as number]?.[0] === owners[fromSlot];
  });
  const areOwners = order.length === owning.size && [order, ...lists].every(hasDistinctOwners);
  if (areOwners && beginWithOwners) return { owners, copysets: { order, lists, listOf } };
  throw badBytes('the copysets of a topology do not match its owners');
}

function encodeRuns(values: Uint8Array | Uint16Array): number[] {
  return uniformSpans(values).flatMap(({ fromSlot, toSlot }) => {
    return [values[fromSlot] as number, toSlot + 1 - fromSlot];
  });
}

function decodeRuns(
  runs: readonly number[],
  field: string,
  isValid: (value: number) => boolean,
): Uint16Array {
  const values = new Uint16Array(SLOT_COUNT);
  let slots = 0;
  for (let i = 0; i < runs.length; i += 2) {
    const value = runs[i] as number;
    const count = runs[i + 1] ?? 0;
    if (!isValid(value) || count === 0) throw invalidFieldError(field);
    values.fill(value, slots, slots + count);
    slots += count;
  }
  if (slots !== SLOT_COUNT) throw badBytes(`"${field}" covers the wrong number of slots: ${slots}`);
  return values;
}

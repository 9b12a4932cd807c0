// The JSON encoding of a topology, used between nodes and in the file `identity`. Per-slot lists
// are run-length encoded, so a topology of 100 members takes about 50 KB.
//
//   owners, next   [member, slot count, member, slot count, …]
//   copysets, nextCopysets   { order: [member, …], lists: [[member, …], …],
//                              slots: [index in lists, slot count, …] }
//   stages         [stage, slot count, stage, slot count, …]
//   homes, nextHomes   { keyspace number: home slot, … }
//   partitions     [{ keyspace, partition, by, reason, changeCount, atMs }, …]
//   definitions    [{ keyspace, since, erasing }, …]; see keyspace-codec.ts
//   closing        { keyspaces, id, since }, during SWAPDB
//   quorums, nextQuorums   { keyspace number: { n, copies, r, w }, … }
//   consumers      [{ id, name, user, database, retentionMs, registeredMs, isOfIndexes }, …]
//   indexes        [{ database, words, aliases }, …], one character per byte
//   users          [{ name, rules }, …]; a deleted user has no rules
//   libraries      [text, …], one character per byte
//   release        the cluster's release (base/release.ts), from 4 on
//
// Unknown fields are ignored, because a later release may add fields.

import { badBytes } from '../../base/bytes.ts';
import { KvorumError } from '../../base/errors.ts';
import {
  asClusterId,
  asNodeId,
  type KeyspaceNumber,
  SLOT_COUNT,
  type Slot,
} from '../../base/ids.ts';
import { formatRelease, OWN_RELEASE, UNNUMBERED_RELEASE } from '../../base/release.ts';
import { uniformSpans } from '../../base/slot-set.ts';
import type { DiskState } from '../../dynamo/protocol/disk-state.ts';
import { type Copysets, ownersIn, type SlotAssignment } from '../../dynamo/ring/ring.ts';
import type { UserRecord } from '../../parts/access/user.ts';
import { encodeConsumer, parseConsumers } from './consumer-records.ts';
import { parseIndexes } from './index-records.ts';
import { parseClosing, parsePins, parseRecords } from './keyspace-codec.ts';
import type { KeyspaceCopies } from './keyspace-copies.ts';
import {
  type AgreedTopology,
  ARRIVED,
  type CapacityReduction,
  type ClusterMember,
  type Homes,
  MEMBERSHIPS,
  PARTITION_CHOOSERS,
  PARTITION_REASONS,
  type PartitionChoice,
  type Placement,
  type Voter,
} from './topology.ts';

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
  const release = parseRelease(json.release);
  if (!FORMATS.includes(json.format)) {
    throw badBytes(`unsupported topology format ${json.format}`);
  }
  const members = requireList(json, 'members').map(parseMember);
  const isMember = (index: number) => index < members.length;
  const voters = requireList(json, 'voters').map(parseVoter);
  if (voters.length === 0 || !voters.every(({ member }) => isMember(member))) {
    throw badBytes('the topology has no valid voters');
  }
  const assignment = parseAssignment(decodeRuns(json, 'owners', isMember), json.copysets);
  const current = { ...assignment, ...parseHomes(json.homes), ...parsePins(json.quorums) };
  const placement: Placement =
    json.next === undefined ? current : { ...current, moving: parseMigration() };
  const epoch = requireInteger(json.epoch, 'the epoch');
  const clusterId = asClusterId(requireString(json, 'clusterId'));
  const wanted = json.wanted === undefined ? undefined : requireInteger(json.wanted, 'a count');
  const copies =
    json.copies === undefined ? undefined : requireList(json, 'copies').map(parseCopies);
  const users = json.users === undefined ? undefined : requireList(json, 'users').map(parseUser);
  const libraries =
    json.libraries === undefined ? undefined : requireList(json, 'libraries').map(text);
  const partitions =
    json.partitions === undefined ? undefined : requireList(json, 'partitions').map(parseChoice);
  const definitions = {
    users,
    libraries,
    ...release,
    ...(partitions && { partitions }),
    ...(json.hasTwoPhaseCommit === true && { hasTwoPhaseCommit: true as const }),
    ...parseRecords(json.definitions),
    ...parseClosing(json.closing),
    ...parseConsumers(json.consumers),
    ...parseIndexes(json.indexes),
  };
  return { clusterId, epoch, members, placement, voters, wanted, copies, ...definitions };

  function parseMigration() {
    const stages = decodeRuns(json, 'stages', (stage) => stage <= ARRIVED);
    const owners = decodeRuns(json, 'next', isMember);
    const next = { ...parseAssignment(owners, json.nextCopysets), ...parseHomes(json.nextHomes) };
    const origin = json.isOriginal === true && { isOriginal: true as const };
    return { ...next, ...parsePins(json.nextQuorums), ...origin, stages: new Uint8Array(stages) };
  }
}

function parseRelease(value: unknown): { release?: number } {
  if (value === undefined) return {};
  const release = requireInteger(value, 'the release');
  if (release < UNNUMBERED_RELEASE) throw badBytes('the release of a topology is too low');
  if (release <= OWN_RELEASE) return { release };
  const needed = formatRelease(release);
  const why = `the cluster has been upgraded to release ${needed}`;
  throw new KvorumError('NEWER_FORMAT', why, `Start this node with release ${needed}.`);
}

function encodeCopysets({ order, lists, listOf }: Copysets): Json {
  return { order, lists, slots: encodeRuns(listOf) };
}

function parseAssignment(owners: Uint16Array, copysets: unknown): SlotAssignment {
  if (copysets === undefined) return { owners };
  const json = requireObject(copysets, 'the table of copysets');
  const owning = ownersIn(owners);
  const order = parseOwners(json.order, owning);
  const lists = requireList(json, 'lists').map((list) => parseOwners(list, owning));
  const listOf = decodeRuns(json, 'slots', (index) => index < lists.length);
  const beginWithOwners = uniformSpans(owners, listOf).every(({ fromSlot }) => {
    return lists[listOf[fromSlot] as number]?.[0] === owners[fromSlot];
  });
  if (order.length !== owning.size || !beginWithOwners) {
    throw badBytes('the copysets of a topology do not match its owners');
  }
  return { owners, copysets: { order, lists, listOf } };
}

function parseOwners(value: unknown, owning: ReadonlySet<number>): number[] {
  const isList = Array.isArray(value) && value.length > 0 && new Set(value).size === value.length;
  if (isList && value.every((member) => owning.has(member))) return value;
  throw badBytes('a copyset of a topology is not a list of distinct owners');
}

function parseHomes(value: unknown): { homes?: Homes } {
  if (value === undefined) return {};
  const entries = Object.entries(requireObject(value, 'the list of homes')).map(([name, slot]) => {
    if (requireInteger(slot, 'a home') >= SLOT_COUNT) throw badBytes('a home is not a slot');
    return [requireInteger(Number(name), 'the number of a keyspace'), slot as Slot] as const;
  });
  return { homes: Object.fromEntries(entries) };
}

function parseChoice(each: unknown): PartitionChoice {
  const json = requireObject(each, 'a partition choice');
  const { changeCount, partition } = json;
  const by = PARTITION_CHOOSERS.find((name) => name === json.by);
  const reason = PARTITION_REASONS.find((name) => name === json.reason);
  if (by === undefined || (partition !== 'slots' && partition !== 'none')) {
    throw badBytes('a partition choice of a topology is unknown');
  }
  return {
    keyspace: requireInteger(json.keyspace, 'the number of a keyspace') as KeyspaceNumber,
    partition,
    by,
    ...(reason && { reason }),
    ...(changeCount !== undefined && { changeCount: requireInteger(changeCount, 'a count') }),
    atMs: requireInteger(json.atMs, 'a time'),
  };
}

function parseVoter(each: unknown): Voter {
  const { member, birth } = requireObject(each, 'a voter');
  return { member: requireInteger(member, 'a voter'), birth: requireInteger(birth, 'a birth') };
}

function parseCopies(each: unknown): KeyspaceCopies {
  const json = requireObject(each, 'a keyspace');
  const number = requireInteger(json.number, 'the number of a keyspace');
  const name = requireString(json, 'name');
  if (typeof json.copies === 'number') return { number, name, copies: json.copies };
  const dataCenters = Object.entries(requireObject(json.copies, 'a list of copies'));
  const copies = dataCenters.map(
    ([dataCenter, count]) => [dataCenter, requireInteger(count, 'a count')] as const,
  );
  return { number, name, copies: Object.fromEntries(copies) };
}

function parseUser(each: unknown): UserRecord {
  const json = requireObject(each, 'a user');
  const name = requireString(json, 'name');
  return json.rules === undefined ? { name } : { name, rules: requireString(json, 'rules') };
}

function text(each: unknown): string {
  if (typeof each === 'string') return each;
  throw badBytes('a library of a topology is not a string');
}

type Json = Readonly<Record<string, unknown>>;

function parseJson(bytes: Buffer): Json {
  try {
    const json: unknown = JSON.parse(bytes.toString());
    if (typeof json === 'object' && json !== null) return json as Json;
  } catch {
    throw badBytes('a topology is not valid JSON');
  }
  throw badBytes('a topology is not a JSON object');
}

function parseMember(each: unknown): ClusterMember {
  const json = requireObject(each, 'a member');
  const { awayIn, number, membership, configuredCapacity, lastIncarnation: last } = json;
  const { historyStart, historyLostIn: lostIn } = json;
  const known = MEMBERSHIPS.find((name) => name === membership);
  if (membership !== undefined && known === undefined)
    throw badBytes(`unknown membership ${membership}`);
  return {
    id: asNodeId(requireString(json, 'id')),
    name: requireString(json, 'name'),
    host: requireString(json, 'host'),
    rack: requireString(json, 'rack'),
    dataCenter: requireString(json, 'dataCenter'),
    capacity: parseCapacity(json.capacity),
    clientAddress: requireString(json, 'clientAddress') as ClusterMember['clientAddress'],
    httpAddress: requireString(json, 'httpAddress') as ClusterMember['httpAddress'],
    peerAddress: requireString(json, 'peerAddress') as ClusterMember['peerAddress'],
    ...(number === undefined ? {} : { number: requireInteger(number, 'the number of a member') }),
    ...(known === undefined ? {} : { membership: known }),
    ...(last === undefined ? {} : { lastIncarnation: requireInteger(last, 'an incarnation') }),
    ...(json.relief === undefined ? {} : { relief: parseCapacityReduction(json.relief) }),
    ...(historyStart === undefined ? {} : { historyStart: parseDiskState(historyStart) }),
    ...(lostIn === undefined ? {} : { historyLostIn: requireInteger(lostIn, 'an epoch') }),
    ...(awayIn === undefined ? {} : { awayIn: requireInteger(awayIn, 'an epoch') }),
    ...(configuredCapacity === undefined
      ? {}
      : { configuredCapacity: parseCapacity(configuredCapacity) }),
  };
}

function parseDiskState(value: unknown): DiskState {
  const { run, sequence } = requireObject(value, 'the state of a disk');
  return { run: requireInteger(run, 'a run'), sequence: requireInteger(sequence, 'a sequence') };
}

function parseCapacity(value: unknown): number {
  if (typeof value === 'number' && value > 0) return value;
  throw badBytes('a member has no valid capacity');
}

function parseCapacityReduction(value: unknown): CapacityReduction {
  const json = requireObject(value, 'the capacity reduction of a member');
  const { share } = json;
  if (typeof share !== 'number' || !(share >= 0 && share < 1))
    throw badBytes("a member's capacity reduction is out of range");
  return { share, slots: requireList(json, 'slots').map((slot) => requireInteger(slot, 'a slot')) };
}

function requireObject(value: unknown, what: string): Json {
  if (typeof value === 'object' && value !== null) return value as Json;
  throw badBytes(`${what} of a topology is not an object`);
}

function requireString(json: Json, field: string): string {
  const value = json[field];
  if (typeof value === 'string' && value !== '') return value;
  throw badBytes(`the field "${field}" of a topology is not a string`);
}

function requireList(json: Json, field: string): readonly unknown[] {
  const value = json[field];
  if (Array.isArray(value)) return value;
  throw badBytes(`the field "${field}" of a topology is not a list`);
}

function requireInteger(value: unknown, what: string): number {
  if (Number.isSafeInteger(value) && (value as number) >= 0) return value as number;
  throw badBytes(`${what} is not a non-negative integer`);
}

function encodeRuns(values: Uint8Array | Uint16Array): number[] {
  return uniformSpans(values).flatMap(({ fromSlot, toSlot }) => {
    return [values[fromSlot] as number, toSlot + 1 - fromSlot];
  });
}

function decodeRuns(json: Json, field: string, isValid: (value: number) => boolean): Uint16Array {
  const runs = requireList(json, field);
  const values = new Uint16Array(SLOT_COUNT);
  const what = `a part of "${field}"`;
  let slots = 0;
  for (let i = 0; i < runs.length; i += 2) {
    const value = requireInteger(runs[i], what);
    const count = requireInteger(runs[i + 1], what);
    if (!isValid(value) || count === 0 || slots + count > SLOT_COUNT) {
      throw badBytes(`the run-length encoding of "${field}" is invalid`);
    }
    values.fill(value, slots, slots + count);
    slots += count;
  }
  if (slots !== SLOT_COUNT) throw badBytes(`"${field}" covers the wrong number of slots: ${slots}`);
  return values;
}

// The JSON encoding of a topology, used between nodes and in the file `identity`. Per-slot lists
// are run-length encoded, so a topology of 100 members takes about 50 KB.
//
//   owners, next   [member, slot count, member, slot count, …]
//   stages         [stage, slot count, stage, slot count, …]
//   users          [{ name, rules }, …]; a deleted user has no rules
//   libraries      [text, …], one character per byte
//
// Unknown fields are ignored, because a later release may add fields.

import type { UserRecord } from '../access/user.ts';
import { badBytes } from '../base/bytes.ts';
import { asClusterId, asNodeId, SLOT_COUNT } from '../base/ids.ts';
import { evenSpans } from '../base/slot-set.ts';
import type { KeyspaceCopies } from './keyspace-copies.ts';
import {
  type AgreedTopology,
  ARRIVED,
  type ClusterMember,
  MEMBERSHIPS,
  type Placement,
  type Relief,
  type Voter,
} from './topology.ts';

const FORMAT = 1;

export function encodeTopology(topology: AgreedTopology): Buffer {
  const { clusterId, copies, epoch, members, placement, voters, wanted } = topology;
  const { libraries, users } = topology;
  const { owners, moving } = placement;
  const text = JSON.stringify({
    ...{ format: FORMAT, clusterId, epoch, wanted, voters, members, copies },
    ...{ users, libraries },
    owners: runsIn(owners),
    next: moving && runsIn(moving.owners),
    stages: moving && runsIn(moving.stages),
  });
  return Buffer.from(text);
}

/** Decodes and validates a topology. Throws BAD_BYTES. */
export function decodeTopology(bytes: Buffer): AgreedTopology {
  const json = parsed(bytes);
  if (json.format !== FORMAT) throw badBytes(`topology format ${json.format}`);
  const members = listIn(json, 'members').map(memberIn);
  const isMember = (index: number) => index < members.length;
  const voters = listIn(json, 'voters').map(voterIn);
  if (voters.length === 0 || !voters.every(({ member }) => isMember(member))) {
    throw badBytes('the topology has no valid voters');
  }
  const owners = slotsIn(json, 'owners', isMember);
  const placement: Placement =
    json.next === undefined ? { owners } : { owners, moving: movingIn() };
  const epoch = wholeNumber(json.epoch, 'the epoch');
  const clusterId = asClusterId(textIn(json, 'clusterId'));
  const wanted = json.wanted === undefined ? undefined : wholeNumber(json.wanted, 'a count');
  const copies = json.copies === undefined ? undefined : listIn(json, 'copies').map(copiesIn);
  const users = json.users === undefined ? undefined : listIn(json, 'users').map(userIn);
  const libraries = json.libraries === undefined ? undefined : listIn(json, 'libraries').map(text);
  const ofClients = { users, libraries };
  return { clusterId, epoch, members, placement, voters, wanted, copies, ...ofClients };

  function movingIn() {
    const stages = slotsIn(json, 'stages', (stage) => stage <= ARRIVED);
    return { owners: slotsIn(json, 'next', isMember), stages: new Uint8Array(stages) };
  }
}

function voterIn(each: unknown): Voter {
  const { member, birth } = objectIn(each, 'a voter');
  return { member: wholeNumber(member, 'a voter'), birth: wholeNumber(birth, 'a birth') };
}

function copiesIn(each: unknown): KeyspaceCopies {
  const json = objectIn(each, 'a keyspace');
  const number = wholeNumber(json.number, 'the number of a keyspace');
  const name = textIn(json, 'name');
  if (typeof json.copies === 'number') return { number, name, copies: json.copies };
  const places = Object.entries(objectIn(json.copies, 'a list of copies'));
  const copies = places.map(([place, count]) => [place, wholeNumber(count, 'a count')] as const);
  return { number, name, copies: Object.fromEntries(copies) };
}

function userIn(each: unknown): UserRecord {
  const json = objectIn(each, 'a user');
  const name = textIn(json, 'name');
  return json.rules === undefined ? { name } : { name, rules: textIn(json, 'rules') };
}

function text(each: unknown): string {
  if (typeof each === 'string') return each;
  throw badBytes('a library of a topology is no text');
}

type Json = Readonly<Record<string, unknown>>;

function parsed(bytes: Buffer): Json {
  try {
    const json: unknown = JSON.parse(bytes.toString());
    if (typeof json === 'object' && json !== null) return json as Json;
  } catch {
    throw badBytes('a topology is no JSON');
  }
  throw badBytes('a topology is no JSON object');
}

function memberIn(each: unknown): ClusterMember {
  const json = objectIn(each, 'a member');
  const { awayIn, number, membership, configuredCapacity, lastIncarnation: last } = json;
  const known = MEMBERSHIPS.find((name) => name === membership);
  if (membership !== undefined && known === undefined) throw badBytes(`no member is ${membership}`);
  return {
    id: asNodeId(textIn(json, 'id')),
    name: textIn(json, 'name'),
    host: textIn(json, 'host'),
    rack: textIn(json, 'rack'),
    dataCenter: textIn(json, 'dataCenter'),
    capacity: capacityIn(json.capacity),
    clientAddress: textIn(json, 'clientAddress') as ClusterMember['clientAddress'],
    httpAddress: textIn(json, 'httpAddress') as ClusterMember['httpAddress'],
    peerAddress: textIn(json, 'peerAddress') as ClusterMember['peerAddress'],
    ...(number === undefined ? {} : { number: wholeNumber(number, 'the number of a member') }),
    ...(known === undefined ? {} : { membership: known }),
    ...(last === undefined ? {} : { lastIncarnation: wholeNumber(last, 'an incarnation') }),
    ...(json.relief === undefined ? {} : { relief: reliefIn(json.relief) }),
    ...(awayIn === undefined ? {} : { awayIn: wholeNumber(awayIn, 'an epoch') }),
    ...(configuredCapacity === undefined
      ? {}
      : { configuredCapacity: capacityIn(configuredCapacity) }),
  };
}

function capacityIn(value: unknown): number {
  if (typeof value === 'number' && value > 0) return value;
  throw badBytes('a member has no capacity');
}

function reliefIn(value: unknown): Relief {
  const json = objectIn(value, 'the relief of a member');
  const { share } = json;
  if (typeof share !== 'number' || !(share >= 0 && share < 1)) throw badBytes('a wrong relief');
  return { share, slots: listIn(json, 'slots').map((slot) => wholeNumber(slot, 'a slot')) };
}

function objectIn(value: unknown, what: string): Json {
  if (typeof value === 'object' && value !== null) return value as Json;
  throw badBytes(`${what} of a topology is no object`);
}

function textIn(json: Json, field: string): string {
  const value = json[field];
  if (typeof value === 'string' && value !== '') return value;
  throw badBytes(`the field "${field}" of a topology is no text`);
}

function listIn(json: Json, field: string): readonly unknown[] {
  const value = json[field];
  if (Array.isArray(value)) return value;
  throw badBytes(`the field "${field}" of a topology is no list`);
}

function wholeNumber(value: unknown, what: string): number {
  if (Number.isSafeInteger(value) && (value as number) >= 0) return value as number;
  throw badBytes(`${what} is no whole number`);
}

function runsIn(values: Uint8Array | Uint16Array): number[] {
  return evenSpans(values).flatMap(({ fromSlot, toSlot }) => {
    return [values[fromSlot] as number, toSlot + 1 - fromSlot];
  });
}

function slotsIn(json: Json, field: string, isValid: (value: number) => boolean): Uint16Array {
  const runs = listIn(json, field);
  const values = new Uint16Array(SLOT_COUNT);
  const what = `a part of "${field}"`;
  let slots = 0;
  for (let i = 0; i < runs.length; i += 2) {
    const value = wholeNumber(runs[i], what);
    const count = wholeNumber(runs[i + 1], what);
    if (!isValid(value) || count === 0 || slots + count > SLOT_COUNT) {
      throw badBytes(`a run of "${field}" is not valid`);
    }
    values.fill(value, slots, slots + count);
    slots += count;
  }
  if (slots !== SLOT_COUNT) throw badBytes(`"${field}" has ${slots} slots`);
  return values;
}

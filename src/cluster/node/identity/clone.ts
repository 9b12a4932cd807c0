// Turns the copied directory of a stopped process into that of an independent cluster. The new UUID
// and the new topology depend only on the original and on the list of members, so each machine can
// be converted by itself. Keys, logs and votes stay as they are.
//
//   1. the file `address` records the new UUID, which a start then takes in any case
//   2. the file `identity` gets the new topology
//   3. the file `cluster` gets the new UUID
//
// A conversion that a crash has interrupted is completed by repeating it.

import { crc32 } from '../../../base/checksum.ts';
import { badOption } from '../../../base/errors.ts';
import type { Host } from '../../../base/host/host.ts';
import {
  type ClusterUuid,
  ORIGIN_BYTES,
  UUID_BYTES,
  uuidFromBytes,
  uuidToBytes,
} from '../../../base/ids.ts';
import { isFirstProcess } from '../../../base/process-names.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import { totalOf } from '../../../dynamo/ring/replica-rule.ts';
import {
  readAddressRecord,
  readIdentity,
  writeAddressRecord,
  writeClusterRecord,
  writeIdentity,
} from '../../../parts/storage/open-engine.ts';
import { UNKNOWN_DISK_ID } from '../../consensus/acceptor.ts';
import { PlacedTopology } from '../../topology/placed-topology.ts';
import { withChangedMember } from '../../topology/steps.ts';
import { type Addresses, type AgreedTopology, isPresent } from '../../topology/topology.ts';
import { decodeTopology, encodeTopology } from '../../topology/topology-codec.ts';
import { generateUuid, readIntactRecord, uuidTimeMs } from './cluster-identity.ts';

export interface CloneOptions {
  /** The machines of the clone. The original's other members are declared lost. */
  readonly machines: readonly (Addresses & { readonly name: string })[];
  /** Returns the addresses of a further process, or undefined if its machine is left out. */
  readonly locateProcess: (name: string) => Addresses | undefined;
  /** Whether keys may be missing because all their replicas are left out. */
  readonly isForced: boolean;
}

export interface ClonePlan {
  readonly uuid: ClusterUuid;
  /** The name of the member; undefined if the directory has no topology. */
  readonly name: string | undefined;
  readonly leftOut: readonly string[];
  /** Writes the plan to the directory. Rejects with DISK_FULL or IO_ERROR. */
  apply(): Promise<void>;
}

/**
 * Reads a directory, whose lock the caller holds. Resolves with undefined if no node has used it.
 * Rejects with BAD_OPTION, and with the errors of readIdentity().
 */
export async function planClone(
  host: Pick<Host, 'disk' | 'log'>,
  options: CloneOptions,
): Promise<ClonePlan | undefined> {
  const { disk } = host;
  const identity = await readIdentity(disk);
  if (identity === undefined) return undefined;
  const current = (await readIntactRecord(host))?.uuid;
  const record = await readAddressRecord(host);
  const isRepeated = record !== undefined && record.clonedAs === deriveUuid(record.parent, options);
  const parent = isRepeated ? record.parent : current;
  const uuid = deriveUuid(parent, options);
  const original = identity.topology && decodeTopology(identity.topology);
  const topology = original && cloneTopology(original, options);
  const own = topology?.members.find(({ id }) => id === identity.nodeId);
  if (own !== undefined && !isPresent(own)) {
    const why = `the directory belongs to ${own.name}, which --cluster does not list`;
    throw badOption(why, 'List every member whose disk you have copied.');
  }
  const peerAddress = (own ?? options.machines[0])?.peerAddress;
  const apply = async () => {
    if (peerAddress === undefined || (isRepeated && current === uuid)) return;
    await writeAddressRecord(disk, { peerAddress, configured: [], uuid, parent, clonedAs: uuid });
    if (topology !== undefined) {
      await writeIdentity(disk, { ...identity, topology: encodeTopology(topology) });
    }
    await writeClusterRecord(disk, { uuid });
  };
  const present = original?.members.filter((each) => isPresent(each) && isFirstProcess(each)) ?? [];
  const leftOut = present.flatMap(({ name }) => (findMachine(name, options) ? [] : name));
  return { uuid, name: own?.name, leftOut, apply };
}

function findMachine(name: string, { machines }: CloneOptions) {
  return machines.find((machine) => machine.name === name);
}

/** Derives the clone's UUID. It keeps the parent's timestamp, so all machines agree. */
function deriveUuid(parent: ClusterUuid | undefined, { machines }: CloneOptions): ClusterUuid {
  const bytes = parent === undefined ? Buffer.alloc(UUID_BYTES) : uuidToBytes(parent);
  const list = machines.map(({ name, peerAddress }) => `${name}=${peerAddress}`).sort();
  const source = `${bytes.toString('hex', 0, ORIGIN_BYTES)} ${list.join()}`;
  const digest = Buffer.alloc(UUID_BYTES);
  for (let at = 0; at < UUID_BYTES; at += 4) {
    digest.writeUInt32BE(crc32(Buffer.from(`${source} ${at}`)), at);
  }
  return uuidFromBytes(generateUuid(uuidTimeMs(bytes), digest));
}

/**
 * The next epoch voids the votes that were under way. Snapshots of different instants cost voters
 * their votes, and may have different epochs, so the next decision needs all machines, whatever
 * their disks are, as the first decision of a cluster does. The backups and the readers of the feed
 * stay with the original, so the clone retains no removals for them.
 */
function cloneTopology(original: AgreedTopology, options: CloneOptions): AgreedTopology {
  const present = original.members.filter(isPresent);
  const unknown = options.machines.find(({ name }) => !present.some((each) => each.name === name));
  if (unknown !== undefined) {
    const names = present.filter(isFirstProcess).map(({ name }) => name);
    const fix = `Its members are ${names.join(', ')}. Further nodes can join the clone later.`;
    throw badOption(`the copied cluster has no member "${unknown.name}"`, fix);
  }
  let topology = original;
  for (const { id, name } of present) {
    const found = findMachine(name, options) ?? options.locateProcess(name);
    if (found === undefined) topology = withChangedMember(topology, id, { membership: 'lost' });
    else {
      const { clientAddress, httpAddress, peerAddress } = found;
      topology = withChangedMember(topology, id, { clientAddress, httpAddress, peerAddress });
    }
  }
  if (!options.isForced) refuseMissingKeys(original, topology);
  const voters = topology.members.flatMap((each, member) => {
    return isPresent(each) && isFirstProcess(each) ? { member, birth: UNKNOWN_DISK_ID } : [];
  });
  return { ...topology, epoch: original.epoch + 1, voters, consumers: undefined };
}

function refuseMissingKeys(original: AgreedTopology, clone: AgreedTopology): void {
  const isKept = clone.members.map(isPresent);
  if (original.members.every((member, index) => isPresent(member) === isKept[index])) return;
  // Of a configured keyspace, the topology has only the number of copies.
  const keyspaces = original.copies?.map(({ copies, name, number }) => {
    const placed = typeof copies === 'number' ? { n: copies } : { n: totalOf(copies), copies };
    return { ...DEFAULT_KEYSPACE, name, number, r: 1, w: 1, ...placed } as Keyspace;
  });
  const topology = new PlacedTopology({ ...original, keyspaces: keyspaces ?? [DEFAULT_KEYSPACE] });
  for (const keyspace of topology.configured) {
    const { size } = topology.slotsWhere((slot) => {
      return !topology.primaries(keyspace, slot).some((member) => isKept[member]);
    });
    if (size === 0) continue;
    const why = `${size} slots of the keyspace ${keyspace.name} have no copy on the listed members`;
    throw badOption(why, 'Copy and list more disks, or accept the missing keys with --force.');
  }
}

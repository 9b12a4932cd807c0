// Compares the address with which a node starts with the address at which its data directory has
// last worked, and keeps the record of that address (storage/files/address-file.ts).

import { messageOf } from '../../../base/errors.ts';
import type { Host } from '../../../base/host/host.ts';
import { type Address, type ClusterUuid, type NodeId, uuidToBytes } from '../../../base/ids.ts';
import type { Identity } from '../../../parts/storage/engine.ts';
import {
  type AddressRecord,
  encodeAddressRecord,
  readAddressRecord,
  writeAddressRecord,
} from '../../../parts/storage/open-engine.ts';
import { type AgreedTopology, type ClusterMember, isPresent } from '../../topology/topology.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { NodeOptions } from '../node-options.ts';
import type { ClusterIdentity } from './cluster-identity.ts';
import { DECLARED_LOST, lostNodeError, refusedCopyError } from './copy-advice.ts';
import type { ResolveHost } from './host-names.ts';
import type { Contacts } from './own-move.ts';

type RecordHost = Pick<Host, 'disk' | 'log'>;

interface LastAddressParts {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  /** The identity with which the engine was opened. */
  readonly directory: Identity;
}

/**
 * Returns where a member has last worked, if that is not `peerAddress`. A node without other
 * members is free to move.
 */
export function findMove(
  { members }: Pick<AgreedTopology, 'members'>,
  { id, peerAddress }: { readonly id: NodeId; readonly peerAddress: Address },
  record: AddressRecord | undefined,
): AddressRecord | undefined {
  const present = members.filter(isPresent);
  const own = present.find((member) => member.id === id);
  if (own === undefined || present.length === 1) return undefined;
  const last = record ?? { peerAddress: own.peerAddress, configured: [] };
  return last.peerAddress === peerAddress ? undefined : last;
}

export class LastAddress {
  /** The peer address with which the node has started. */
  readonly current: Address;
  readonly contacts: Contacts;
  /** See NodeOptions for this field and the next. */
  readonly directoryCreatedMs: number | undefined;
  readonly resolveHost: ResolveHost | undefined;
  /** The peer addresses in the member list that the previous start did not have. */
  newlyListed: readonly Address[] = [];
  /** Where the directory has last worked; undefined unless the node has moved. */
  movedFrom: AddressRecord | undefined;
  readonly #host: RecordHost;
  readonly #identity: ClusterIdentity;
  #record: AddressRecord | undefined;

  private constructor(host: RecordHost, { identity, map }: LastAddressParts, options: NodeOptions) {
    this.#host = host;
    this.#identity = identity;
    this.current = (options.addresses ?? (map.members[map.self] as ClusterMember)).peerAddress;
    this.contacts = options.contacts ?? { listed: [], seeds: [] };
    this.directoryCreatedMs = options.directoryCreatedMs;
    this.resolveHost = options.resolveHost;
  }

  /** Rejects with BAD_OPTION for a known copy or a lost node, and with IO_ERROR or NEWER_FORMAT. */
  static async load(
    host: RecordHost,
    parts: LastAddressParts,
    options: NodeOptions,
  ): Promise<LastAddress> {
    const { directory, identity, map } = parts;
    const last = new LastAddress(host, parts, options);
    // Without addresses of its own, a node has those of its topology.
    if (options.addresses === undefined) return last;
    const isUsed = directory.incarnationBefore > 0;
    const record = isUsed ? await readAddressRecord(host) : undefined;
    if (record?.refusal === DECLARED_LOST) throw lostNodeError(map.nameOf(map.self));
    last.#record = record;
    const listed = last.contacts.listed.map(({ peerAddress }) => peerAddress);
    const known = record?.configured ?? map.members.map(({ peerAddress }) => peerAddress);
    last.newlyListed = listed.filter((address) => !known.includes(address));
    if (record?.uuid !== undefined && record.parent !== undefined) {
      // A crash has interrupted the change of the UUID.
      if (record.parent === identity.uuid) identity.adopt(uuidToBytes(record.uuid));
    }
    const self = { id: options.self, peerAddress: last.current };
    last.movedFrom = isUsed ? findMove(map.topology, self, record) : undefined;
    const { refusal } = last.movedFrom ?? {};
    if (refusal !== undefined) throw refusedCopyError(map.nameOf(map.self), refusal);
    if (last.movedFrom === undefined) await last.recordAdmission(undefined);
    return last;
  }

  /** The UUID that the cluster had before most of its nodes moved, as frames carry it. */
  get parent(): Buffer | undefined {
    const { clonedAs, parent, uuid } = this.#record ?? {};
    return uuid !== clonedAs && uuid === this.#identity.uuid
      ? parent && uuidToBytes(parent)
      : undefined;
  }

  /**
   * Records that the node works at its address, in the cluster with this UUID. Rejects only if a
   * new UUID cannot be recorded. Otherwise the next start merely asks for admission again.
   */
  async recordAdmission(uuid: ClusterUuid | undefined): Promise<void> {
    const { listed, seeds } = this.contacts;
    const configured = [...listed.map(({ peerAddress }) => peerAddress), ...seeds];
    const record = { ...this.#record, peerAddress: this.current, configured, refusal: undefined };
    const parent = this.#identity.uuid;
    if (uuid === undefined || uuid === parent) return await this.#tryToWrite(record);
    await this.#write({ ...record, uuid, parent });
    this.#identity.adopt(uuidToBytes(uuid));
  }

  async recordRefusal(why: string): Promise<void> {
    if (this.movedFrom !== undefined) await this.#tryToWrite({ ...this.movedFrom, refusal: why });
  }

  /** Records that the cluster has declared this node lost, so that it starts at no address. */
  async recordLoss(): Promise<void> {
    const record = this.#record ?? { peerAddress: this.current, configured: [] };
    await this.#tryToWrite({ ...record, refusal: DECLARED_LOST });
  }

  async #tryToWrite(record: AddressRecord): Promise<void> {
    const stored = this.#record && encodeAddressRecord(this.#record);
    if (stored?.equals(encodeAddressRecord(record))) return;
    await this.#write(record).catch((error) => {
      this.#host.log.warn('address not recorded', { why: messageOf(error) });
    });
  }

  async #write(record: AddressRecord): Promise<void> {
    await writeAddressRecord(this.#host.disk, record);
    this.#record = record;
  }
}

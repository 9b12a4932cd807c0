// Tells which branches of a cluster continue this node's own cluster. Moved nodes replace the end
// of their UUID (move-verdict.ts), so the UUIDs with one origin form a tree. A node may only follow
// a branch that descends from its own UUID. If it followed any other, it would carry the writes of
// copies to their originals.
//
//   U0 ── U1 ── U2     A node with U0 or U1 may follow U2.
//    └─── V1           A node with V1 may follow neither of them.
//
// A node records only the parent of its UUID, so the members' disks must prove a longer descent. A
// majority of the machines has founded this node's UUID, and this node has seen their runs since.
// Any half of the machines includes such a founder, which lacks those runs in every other branch.
// The first UUID has no parent, and needs no such proof.

import { ORIGIN_BYTES } from '../../../base/ids.ts';
import { isFirstProcess } from '../../../base/process-names.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Introduction } from '../../../dynamo/protocol/wire/introduction.ts';
import type { FrameHeader } from '../../../dynamo/protocol/wire/wire.ts';
import type { ClusterMap } from '../cluster-map.ts';
import type { ClusterIdentity } from './cluster-identity.ts';

interface LineageDependencies {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  /** Has the parent of this node's UUID, if that is known. */
  readonly lastAddress: { readonly parent: Buffer | undefined };
}

/** The answer of a member of another branch. */
interface Witness {
  readonly uuid: Buffer;
  readonly hasDiverged: boolean;
  readonly isMachine: boolean;
}

export class Lineage {
  readonly #dependencies: LineageDependencies;
  /** The latest answers, by node number. */
  readonly #witnesses = new Map<number, Witness>();

  constructor(dependencies: LineageDependencies) {
    this.#dependencies = dependencies;
  }

  /** Whether the UUID differs from this node's, but has the same origin. */
  isBranch(uuid: Buffer | undefined): uuid is Buffer {
    const { bytes } = this.#dependencies.identity;
    if (uuid === undefined || bytes === undefined || bytes.equals(uuid)) return false;
    return bytes.compare(uuid, 0, ORIGIN_BYTES, 0, ORIGIN_BYTES) === 0;
  }

  /** Records an introduction, if it is the answer of a member of another branch. */
  record({ clusterUuid, sender }: FrameHeader, introduction: Introduction): void {
    const { map } = this.#dependencies;
    const { hasDiverged, isQuestion, standing } = introduction;
    const member = map.memberNumbered(sender);
    const isAnswer = standing === 'member' && !isQuestion;
    if (member === undefined || !isAnswer || !this.isBranch(clusterUuid)) return;
    const isMachine = listMachines(map).includes(member);
    this.#witnesses.set(sender, { uuid: Buffer.from(clusterUuid), hasDiverged, isMachine });
  }

  /** Whether the sender of an introduction is known to have a descendant of this node's UUID. */
  isDescendant(uuid: Buffer, { parent }: Pick<Introduction, 'parent'>): boolean {
    const { identity, lastAddress, map } = this.#dependencies;
    if (identity.has(parent)) return true;
    if (lastAddress.parent?.equals(uuid) || this.hasDiverged(uuid)) return false;
    const witnesses = this.#listWitnesses(uuid);
    if (lastAddress.parent === undefined) return witnesses.length > 0;
    return 2 * witnesses.filter(({ isMachine }) => isMachine).length >= listMachines(map).length;
  }

  /** Whether this node's UUID descends from that of the sender of an introduction. */
  isAncestor(uuid: Buffer, { parent }: Pick<Introduction, 'parent'>): boolean {
    const ownParent = this.#dependencies.lastAddress.parent;
    return ownParent !== undefined && (parent === undefined || uuid.equals(ownParent));
  }

  /** Whether this node has seen a run of a member that the member has never had in this branch. */
  hasDiverged(uuid: Buffer): boolean {
    return this.#listWitnesses(uuid).some(({ hasDiverged }) => hasDiverged);
  }

  #listWitnesses(uuid: Buffer): Witness[] {
    return [...this.#witnesses.values()].filter((witness) => witness.uuid.equals(uuid));
  }
}

/** Returns the first process of each present machine. */
export function listMachines(map: ClusterMap): MemberIndex[] {
  return map.present.filter((member) => isFirstProcess({ name: map.nameOf(member) }));
}

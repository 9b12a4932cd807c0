// The receipts that all commands of a batch share. The commands get them while they run, and they
// are filled in as the batch is checked and committed.

import type { NodeId } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { GroupId } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { Receipt, WriteReceipt } from '../../../dynamo/protocol/request.ts';
import { lastOf } from '../../raft/log-state.ts';
import type { Group } from '../log/group.ts';

/** A receipt does not grow after its reply. WAIT asks for further copies (copy-count.ts). */
const SETTLED = Promise.resolve();
const NO_FALLBACKS: Receipt['fallbacks'] = [];

export class BatchReceipts {
  readonly read: Receipt & { readonly nodes: NodeId[] };
  readonly #view: ClusterView;
  readonly #entries: { readonly group: GroupId; readonly previous: number; last: number };
  /** Undefined until a command writes. */
  #write: (WriteReceipt & { readonly nodes: NodeId[] }) | undefined;

  constructor(view: ClusterView, group: Group, { durability }: Keyspace) {
    const nodes = [view.nodeId(view.self)];
    this.read = { fallbacks: NO_FALLBACKS, durability, epoch: view.epoch, nodes };
    this.#view = view;
    this.#entries = { group: group.id, previous: lastOf(group.log), last: 0 };
  }

  get write(): WriteReceipt {
    if (this.#write !== undefined) return this.#write;
    const { durability, epoch, fallbacks } = this.read;
    this.#write = {
      fallbacks,
      durability,
      epoch,
      nodes: [],
      settled: SETTLED,
      entries: this.#entries,
    };
    return this.#write;
  }

  noteChecked(members: readonly MemberIndex[]): void {
    this.#replace(this.read.nodes, members);
  }

  noteLogged(position: number): void {
    this.#entries.last = position;
  }

  /** Records the members that have the batch's entry. */
  noteCopies(members: readonly MemberIndex[]): void {
    const nodes = this.#write?.nodes;
    if (nodes !== undefined && members.length > nodes.length) this.#replace(nodes, members);
  }

  #replace(nodes: NodeId[], members: readonly MemberIndex[]): void {
    nodes.length = members.length;
    for (let at = 0; at < members.length; at++) nodes[at] = this.#view.nodeId(members[at]!);
  }
}

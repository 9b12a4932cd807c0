// The store that the Redis server uses while the node is still opening its data directory, because
// the server starts first. The server itself replies LOADING to data and ring commands. Other
// commands (INFO) see an empty cluster until the node is open. The store also rejects all data
// requests while the node is suspended (node/identity/).

import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { SlotSet } from '../../base/slot-set.ts';
import { NO_LIMITS } from '../../cluster/keyspace/eviction/size-limits.ts';
import type { Node } from '../../cluster/node/node.ts';
import { ServerLink } from '../../cluster/node/server-link.ts';
import {
  type ClusterInfo,
  type ClusterStatus,
  HEALTHY,
  type MemberStatus,
} from '../../cluster/node/status.ts';
import type { ChangeLibraries, Store } from '../../cluster/node/store.ts';
import type { Topology } from '../../cluster/topology/topology.ts';
import type { Gate } from '../../dynamo/admission/admission.ts';
import type { TransactionRequest, TransactionRunner } from '../../dynamo/protocol/execution.ts';
import {
  type GetRequest,
  type IssuedWrite,
  type KeyPosition,
  type ListRequest,
  NO_FAST_PATH,
} from '../../dynamo/protocol/request.ts';
import type { Issuer } from '../../dynamo/protocol/write-guard.ts';

/** A gate that admits everything, because every request gets a LOADING reply anyway. */
const OPEN_GATE: Gate = {
  isFull: () => false,
  isBacklogged: false,
  refusal: () => undefined,
  whenFree: () => undefined,
};

export class StartingStore implements Store {
  readonly #topology: Topology;
  readonly #self: MemberStatus;
  readonly #wallMs: () => number;
  /** The link to the servers, which is passed to the node when it opens. */
  readonly servers = new ServerLink();
  #node: Node | undefined;
  #runner: TransactionRunner | undefined;
  readonly cluster: ClusterInfo = {
    route: (keyspace, slot) => this.#requireNode().cluster.route(keyspace, slot),
    status: () => this.node?.cluster.status() ?? this.#startingStatus(),
    ownersTag: () => this.node?.cluster.ownersTag() ?? '',
    ownersWithoutSelf: () => this.node?.cluster.ownersWithoutSelf() ?? [],
    nodeName: (id) => this.node?.cluster.nodeName(id) ?? id,
    nodeDataCenter: (id) => this.node?.cluster.nodeDataCenter(id) ?? '',
  };

  readonly transactions: Store['transactions'] = {
    submit: (request) => {
      const node = this.#servingNode;
      if (node === undefined) this.#rejectTransaction(request);
      else node.transactions.submit(request);
    },
    wait: (request) => this.#requireNode().transactions.wait(request),
    countCopies: (request) => this.#requireNode().transactions.countCopies(request),
    setRunner: (runner) => {
      this.#runner = runner;
      this.#node?.transactions.setRunner(runner);
    },
  };

  readonly partitioning: Store['partitioning'] = {
    admit: (keyspace) => this.#requireNode().partitioning.admit(keyspace),
    refusal: (keyspace) => this.node?.partitioning.refusal(keyspace),
    commitsAcrossGroups: (keyspace) =>
      this.node?.partitioning.commitsAcrossGroups(keyspace) ?? false,
    migratesAcrossGroups: (keyspace) =>
      this.node?.partitioning.migratesAcrossGroups(keyspace) ?? false,
  };

  constructor(topology: Topology, self: Topology['members'][number], wallMs: () => number) {
    this.#topology = topology;
    this.#self = { ...self, isAlive: true, state: 'joining', health: HEALTHY, slots: 0 };
    this.#wallMs = wallMs;
  }

  /** The node, once it is open. */
  get node(): Node | undefined {
    return this.#node;
  }

  set node(node: Node) {
    this.#node = node;
    this.servers.databaseUsers?.follow();
    if (this.#runner !== undefined) node.transactions.setRunner(this.#runner);
  }

  get keyspaces(): Store['keyspaces'] {
    return this.node?.keyspaces ?? this.#topology.keyspaces;
  }

  get gate(): Gate {
    return this.node?.gate ?? OPEN_GATE;
  }

  get clockInquiry(): Promise<void> | undefined {
    return this.node?.clockInquiry;
  }

  get limits(): Store['limits'] {
    return this.node?.limits ?? NO_LIMITS;
  }

  get libraries() {
    return this.node?.libraries ?? [];
  }

  async changeLibraries(change: ChangeLibraries) {
    return await this.#requireNode().changeLibraries(change);
  }

  get search() {
    return this.node?.search;
  }

  async swapDatabases(databases: readonly number[]) {
    await this.#requireNode().swapDatabases(databases);
  }

  get replicaReads() {
    return this.#servingNode?.replicaReads;
  }

  get plain() {
    return this.#servingNode?.plain ?? NO_FAST_PATH;
  }

  get(request: GetRequest) {
    return this.#requireNode().get(request);
  }

  write(request: IssuedWrite) {
    return this.#requireNode().write(request);
  }

  async listKeys(request: ListRequest) {
    return this.#requireNode().listKeys(request);
  }

  saveCursor(keyspace: KeyspaceNumber, position: KeyPosition, previous: number) {
    return this.#requireNode().saveCursor(keyspace, position, previous);
  }

  async loadCursor(keyspace: KeyspaceNumber, cursor: number) {
    return this.#requireNode().loadCursor(keyspace, cursor);
  }

  async pickKey(keyspace: KeyspaceNumber, slots: SlotSet) {
    return this.#requireNode().pickKey(keyspace, slots);
  }

  async countKeys(keyspace: KeyspaceNumber) {
    return this.#requireNode().countKeys(keyspace);
  }

  async flush(keyspace: KeyspaceNumber, issuer: Issuer) {
    return this.#requireNode().flush(keyspace, issuer);
  }

  async explain(keyspace: KeyspaceNumber, key: Buffer) {
    return this.#requireNode().explain(keyspace, key);
  }

  keyFigures() {
    return this.node?.keyFigures() ?? { keyspaces: [], expired: 0 };
  }

  whenCountable(keyspace: KeyspaceNumber, slots: SlotSet): Promise<void> | undefined {
    return this.node?.whenCountable(keyspace, slots);
  }

  countKeysInSlot(keyspace: KeyspaceNumber, slot: Slot): number {
    return this.node?.countKeysInSlot(keyspace, slot) ?? 0;
  }

  wallMs(): number {
    return this.node?.wallMs() ?? this.#wallMs();
  }

  get timeLeadMs(): number | undefined {
    return this.node?.timeLeadMs;
  }

  wallUs(): number {
    return this.node?.wallUs() ?? this.#wallMs() * 1_000;
  }

  #startingStatus(): ClusterStatus {
    const { clusterId, epoch } = this.#topology;
    const nobody = { members: [this.#self], owners: [], isServing: false };
    return { clusterId, epoch, self: this.#self.id, ...nobody };
  }

  /** The node, unless it must reject clients. Their requests then reach #requireNode(). */
  get #servingNode(): Node | undefined {
    return this.#node?.foreignClusters.isSuspended ? undefined : this.#node;
  }

  #requireNode(): Node {
    const node = this.#servingNode;
    if (node === undefined) throw this.#unreachable();
    return node;
  }

  #rejectTransaction(request: TransactionRequest): void {
    const error = this.#unreachable();
    void Promise.resolve().then(() => request.onOutcome({ kind: 'failed', error }));
  }

  #unreachable(): KvorumError {
    if (this.#node === undefined) {
      return new KvorumError('UNREACHABLE', 'this node is starting', 'Try again in a second.');
    }
    const fix = `The request was not executed. ${this.#node.foreignClusters.suspension}.`;
    return new KvorumError('UNREACHABLE', 'this node is suspended', fix);
  }
}

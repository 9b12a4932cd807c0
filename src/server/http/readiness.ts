// Determines whether clients should send requests to this node, for /readyz and the metric
// kvorum_serving.

import type { NodeMetrics } from '../../node/metrics.ts';
import type {
  ClusterWarning,
  Extent,
  MemberStatus,
  MigrationProgress,
  PartitionReport,
  SyncState,
} from '../../node/store.ts';
import type { NodeView, RunningNode, Stage } from './node-view.ts';

/** The values of `for` in /readyz?for=. If it is omitted, either kind is enough. */
export const REQUEST_KINDS = ['reads', 'writes'] as const;

export type RequestKind = (typeof REQUEST_KINDS)[number];

export interface Readiness {
  /** Whether the node has started and serves a requested kind for at least some keys. */
  readonly isReady: boolean;
  readonly stage: Stage;
  readonly hasQuorum: boolean;
  /** Whether reads and writes are served for all, some or none of the keys. */
  readonly reads: Extent;
  readonly writes: Extent;
  /** The reason why the node is not ready. */
  readonly reason: string | undefined;
}

const NOTHING_SERVED = { reads: 'none', writes: 'none', hasQuorum: false } as const;

/**
 * A node is ready if it serves at least some requests. All other nodes reject the same requests, so
 * removing them all from a load balancer would only stop what still works: with full disks, the
 * reads and the deletes that free space.
 */
export function readinessOf(
  view: NodeView,
  kinds: readonly RequestKind[] = REQUEST_KINDS,
): Readiness {
  const stage = view.stage();
  const { reads, writes, hasQuorum } = view.running()?.served() ?? NOTHING_SERVED;
  const refused = kinds.filter((kind) => ({ reads, writes })[kind] === 'none');
  const isReady = stage === 'serving' && refused.length < kinds.length;
  const why = hasQuorum ? 'the disks of too many nodes are full' : 'too few nodes are alive';
  const reason = stage === 'serving' ? `${refused.join(' and ')} are refused: ${why}` : undefined;
  return {
    isReady,
    stage,
    hasQuorum,
    reads,
    writes,
    reason: isReady ? undefined : (reason ?? `this node is ${stage}`),
  };
}

/** The JSON of /v1/status, for `kvorum status` and for operators' scripts. */
export interface StatusPage {
  readonly clusterId: string;
  readonly clusterUuid?: string | undefined;
  readonly epoch: number;
  /** The responding node. */
  readonly self: { readonly id: string; readonly name: string; readonly stage: Stage };
  /** Whether every slot has a live primary and some reads are served. */
  readonly isServing: boolean;
  /** Whether every slot has enough live primaries for its read and write quorums. */
  readonly hasQuorum: boolean;
  /** Whether reads and writes are served for `all`, `some` or `none` of the keys. */
  readonly reads: Extent;
  readonly writes: Extent;
  /** Problems that an operator should know about even though requests are served. */
  readonly warnings: readonly ClusterWarning[];
  readonly members: readonly MemberStatus[];
  /** Slot ranges and the member that clients should contact for each: [from, to, name]. */
  readonly owners: readonly (readonly [from: number, to: number, name: string])[];
  readonly engine: NodeMetrics['engine'];
  /** Maps each other member's name to the state of synchronization between it and this node. */
  readonly sync: Readonly<Record<string, SyncState>>;
  /**
   * Number of slots, summed over keyspaces, that do not count towards read quorums until they are
   * rebuilt.
   */
  readonly slotsRefilling: number;
  readonly moves: MigrationProgress | undefined;
  readonly partitions: readonly PartitionReport[];
}

type StatusView = Pick<NodeView, 'name' | 'stage' | 'security' | 'directoryWarnings'>;

export function statusPage(node: RunningNode, view: StatusView): StatusPage {
  const { name, security } = view;
  const status = node.cluster.status();
  const { engine, sync, slotsRebuilding } = node.metrics();
  const { moves, partitions } = node.members.report();
  const names = new Map(status.members.map(({ id, name }) => [id, name]));
  return {
    clusterId: status.clusterId,
    clusterUuid: status.clusterUuid,
    epoch: status.epoch,
    self: { id: status.self, name: view.name, stage: view.stage() },
    isServing: status.isServing,
    ...node.served(),
    warnings: [
      ...node.warnings(),
      ...(view.directoryWarnings?.() ?? []),
      ...security.warnings().map((why) => {
        return { kind: 'security', name, message: `${name}: ${why}` } as const;
      }),
    ],
    members: status.members,
    owners: status.owners.map(({ from, to, owner }) => [from, to, names.get(owner) ?? owner]),
    engine,
    sync: Object.fromEntries(sync),
    slotsRefilling: slotsRebuilding,
    moves,
    partitions,
  };
}

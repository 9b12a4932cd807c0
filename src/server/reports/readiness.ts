// Determines whether clients should send requests to this node, for /readyz and the metric
// kvorum_serving.

import {
  NOTHING_SERVED,
  reportExtents,
  type ServedToClients,
} from '../../cluster/node/served-requests.ts';
import type { ReadinessResponse } from '../api/status.ts';
import type { ObservedNode, ProcessView } from './process-view.ts';

/** The values of `for` in /readyz?for=. If it is omitted, either kind is enough. */
export const REQUEST_KINDS = ['reads', 'writes'] as const;

type RequestKind = (typeof REQUEST_KINDS)[number];

/**
 * A node is ready if it serves at least some requests. All other nodes reject the same requests, so
 * removing them all from a load balancer would only stop what still works: with full disks, the
 * reads and the deletes that free space, and without a majority, GET and SET. For the same reason a
 * node with an unusable disk gives up its clients only to a machine in a better state. A machine is
 * starting until all its processes have begun to serve, so that a rolling restart waits for them.
 */
export function readinessOf(
  view: Pick<ProcessView, 'machine' | 'running' | 'stage'>,
  kinds: readonly RequestKind[] = REQUEST_KINDS,
): ReadinessResponse {
  const own = view.stage();
  const stage = own === 'serving' && view.machine?.isStarting ? 'starting' : own;
  const node = view.running();
  const served: ServedToClients = node?.servedToClients() ?? NOTHING_SERVED;
  const reason =
    node === undefined || stage !== 'serving'
      ? `this node is ${stage}`
      : findReasonToRefuse(node, served, kinds);
  const { hasQuorum, refusals } = served;
  const extents = { ...reportExtents(served), ...(refusals && { refusals: [...refusals] }) };
  return { isReady: reason === undefined, stage, hasQuorum, ...extents, reason };
}

function findReasonToRefuse(
  node: ObservedNode,
  served: ServedToClients,
  kinds: readonly RequestKind[],
): string | undefined {
  if (!served.hasQuorum && node.addressGuard.isMeetingMembers) {
    return 'this node has not yet reached the members that have moved';
  }
  if (kinds.some((kind) => served[kind] !== 'none')) return node.findReasonToYield()?.problem;
  const why = served.hasQuorum
    ? (served.refusals?.join('; ') ?? 'the disks of too many nodes are full or unusable')
    : explainMissingQuorum(node);
  return `${kinds.join(' and ')} are refused: ${why}`;
}

function explainMissingQuorum({ cluster }: ObservedNode): string {
  return cluster.status().members.some(({ outage }) => outage?.state === 'unreachable')
    ? 'this node reaches too few nodes, and may be cut off'
    : 'too few nodes are alive';
}

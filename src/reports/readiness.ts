// Determines whether clients should send requests to this node, for /readyz and the metric
// kvorum_serving.

import type { ReadinessResponse } from '../api/status.ts';
import type { ProcessView } from './process-view.ts';

/** The values of `for` in /readyz?for=. If it is omitted, either kind is enough. */
export const REQUEST_KINDS = ['reads', 'writes'] as const;

type RequestKind = (typeof REQUEST_KINDS)[number];

const NOTHING_SERVED = { reads: 'none', writes: 'none', hasQuorum: false } as const;

/**
 * A node is ready if it serves at least some requests. All other nodes reject the same requests, so
 * removing them all from a load balancer would only stop what still works: with full disks, the
 * reads and the deletes that free space. A machine is starting until all its processes have begun
 * to serve, so that a rolling restart waits for them.
 */
export function readinessOf(
  view: ProcessView,
  kinds: readonly RequestKind[] = REQUEST_KINDS,
): ReadinessResponse {
  const own = view.stage();
  const stage = own === 'serving' && view.machine?.isStarting ? 'starting' : own;
  const { reads, writes, hasQuorum } = view.running()?.served() ?? NOTHING_SERVED;
  const refused = kinds.filter((kind) => ({ reads, writes })[kind] === 'none');
  const isReady = stage === 'serving' && refused.length < kinds.length;
  const explain = () => {
    if (stage !== 'serving') return `this node is ${stage}`;
    const why = hasQuorum ? 'the disks of too many nodes are full' : explainMissingQuorum(view);
    return `${refused.join(' and ')} are refused: ${why}`;
  };
  return {
    isReady,
    stage,
    hasQuorum,
    reads,
    writes,
    reason: isReady ? undefined : explain(),
  };
}

function explainMissingQuorum(view: ProcessView): string {
  const members = view.running()?.cluster.status().members ?? [];
  return members.some(({ outage }) => outage?.state === 'unreachable')
    ? 'this node reaches too few nodes, and may be cut off'
    : 'too few nodes are alive';
}

// Sets the cluster time of a node in ways that no step of its clock does.

import { mock } from 'node:test';
import type { Node } from '../../src/cluster/node/node.ts';
import { ClusterTime } from '../../src/cluster/node/time/cluster-time.ts';

/** Acts like a frame from a member that is ahead, such as a member with a fast clock. */
export function advanceClusterTime(node: Node | undefined, ms: number): void {
  const time = clusterTimeOf(node!);
  time.observe(time.wallMs() + ms);
}

/** Lets cluster time stand still with `wallMs`, although the monotonic clock goes on. */
export function tieClusterTime(node: Node, wallMs: () => number): void {
  Object.assign(clusterTimeOf(node), { wallMs, leadMs: () => 0 });
}

function clusterTimeOf(node: Node): ClusterTime {
  const spy = mock.method(ClusterTime.prototype, 'wallMs');
  node.wallMs();
  const time = spy.mock.calls[0]!.this as ClusterTime;
  spy.mock.restore();
  return time;
}
